//! The kinds of stored rows. A restore must handle each kind explicitly.

/// The kind of a stored row. A kind comes after the kinds that its rows refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowKind {
    /// The audit log's identity and head, and the cluster's members, node starts and join tokens.
    Cluster,
    /// How far records were counted and pruned, and the hashes of servers' tool lists.
    LogProgress,
    /// An upstream server.
    Server,
    /// A server's pinned tools, and what happens when they change.
    Inventory,
    /// The versions that a server has run.
    Software,
    Policy,
    /// The text of a former revision of a policy, or the revisions' authors.
    FormerPolicy,
    /// A policy's shadow.
    Shadow,
    Team,
    /// A user's ID and names.
    User,
    /// A user who has signed in.
    SsoUser,
    Grant,
    /// A trusted issuer.
    Issuer,
    /// The key of a grant's day.
    DayKey,
    /// A quota counter.
    Counter,
    /// How the gateway gets OAuth tokens for a server.
    Connector,
    /// The SSO rules.
    SignInRules,
    /// A user's label counters.
    Sums,
    /// A user's role.
    Role,
    /// A stored credential, or the keys that encrypt them.
    Credential,
    /// A destination for audit events, notifications or checkpoints.
    Destination,
    LegalHold,
    Lock,
    /// A known value, the key of its holder, or the values that agents have supplied.
    KnownValue,
    /// A mark that a call has left.
    Mark,
    /// An external check.
    Check,
    /// The recent denials of a grant, and the bytes of their payloads.
    Denials,
    /// The SCIM setting, or a provisioned user, group or membership.
    Scim,
    /// A removal of access, a role token to rotate, a team's reach, or the end of a first list.
    Access,
    /// A setting other than the two-person setting.
    Setting,
    /// The team of an object, or the guardrails on some servers.
    TeamObject,
    /// A call that is open or was just settled, or that goes on after user input or as a task.
    Call,
    /// A call or a change that waits for approval.
    Request,
    /// A sign-in, an authorization code, a one-time link, or the lease of a token's renewal.
    Session,
    /// The two-person setting. It is last, because it makes other changes wait.
    ChangeControl,
}
