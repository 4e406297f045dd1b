//! Admin API errors, and the conversion of command results into them.

mod access;
mod closed_request;
mod exposure;
mod policies;
mod response;
mod secrets;

use thiserror::Error;

use tollbook_api::{Finding, IssuedSecrets, PendingChange};
use tollbook_control::admin_token::AdminTokenError;
use tollbook_control::cluster::ca_rotation::AuthorityError;
use tollbook_control::dir::DirError;
use tollbook_control::log_key_store::LogKeyError;
use tollbook_control::reload::ReloadError;
use tollbook_control::vault::RotateError;
use tollbook_export::archive::SegmentCopyError;
use tollbook_export::delivery::DeliveryError;
use tollbook_gate::known::ValueKeyError;
use tollbook_gate::token::TokenError;
use tollbook_identity::oauth::rules::RulesError;
use tollbook_oauth::error::OAuthError;
use tollbook_raft::{ChangeError, CommitError, NodeId};
use tollbook_state::errors::TeamFault;
use tollbook_state::limits::SET_COMMANDS;
use tollbook_state::{ApprovalFailure, CommandResult, Rejection, SystemLimit};
use tollbook_upstream::routes::RouteError;
use tollbook_upstream::secret::SecretError;
use tollbook_upstream::stdio::StdioFailure;
use tollbook_upstream::vault::VaultError;

pub(crate) use self::access::AccessRefusal;
pub(crate) use self::closed_request::ClosedRequest;
pub(crate) use self::exposure::SecretExposure;
pub(crate) use self::policies::UnmatchedRule;
use self::policies::summary;
use crate::servers::sandbox::StdioConflict;

/// Why an admin request is rejected.
#[derive(Debug, Error)]
pub(crate) enum AdminApiError {
    #[error("the cluster CA was not rotated on every node")]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Reload(#[from] ReloadError),
    #[error(
        "no checkpoint covering the backup or export was signed in time; check `tollbook cluster \
         status`, then try again"
    )]
    BackupNotSigned,
    #[error("the time of the backup was not stored")]
    BackupTime(#[source] DirError),
    #[error("timed out waiting for the request body")]
    BodyLate,
    #[error("the capture setting was not changed: {0}")]
    Capture(&'static str),
    #[error("no credential is named `{name}`; see `tollbook credential list`")]
    CredentialUnknown { name: String },
    #[error("the credential was not stored")]
    CredentialValue(#[source] SecretError),
    #[error("no grant or credential belongs to a user named `{name}`")]
    OwnerUnknown { name: String },
    #[error("there is no recovery key yet; store a credential first")]
    NoVault,
    #[error(
        "the recovery key is shown only once; if it is lost, `tollbook seal rotate --leaked` \
         creates a new one"
    )]
    RecoveryShown,
    #[error("this node cannot decrypt the credentials; see `tollbook seal status`")]
    Sealed(#[source] VaultError),
    #[error(
        "node `{}` runs a version that is too old for this; upgrade it to this version, then try \
         again",
        node.as_deref().unwrap_or("?")
    )]
    TooOld { node: Option<String> },
    #[error("the data key for credentials was not rotated")]
    Vault(#[source] RotateError),
    #[error(transparent)]
    LogKey(#[from] LogKeyError),
    #[error(transparent)]
    AdminToken(#[from] AdminTokenError),
    #[error(
        "this node is still copying part of the audit log; use another node, or try again later"
    )]
    AuditLogPartial,
    #[error("cannot read older records from the archive: {0}")]
    ArchiveRead(String),
    #[error("the request body exceeds the limit of {limit} bytes")]
    BodyTooLarge { limit: usize },
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error(
        "the change was not confirmed and may or may not have been applied; check, then try again"
    )]
    Commit(#[from] CommitError),
    #[error(
        "the object has changed and is now at revision {revision}; read it again, then repeat the \
         change"
    )]
    Conflict { revision: u64 },
    #[error("that would shorten the grant, which is valid until {until}; give a longer time")]
    GrantShortened { until: String },
    #[error(
        "`expires` cannot be `{found}`; give a future time within ten years, such as `90d` or \
         `2027-01-31T00:00:00Z`"
    )]
    Expires { found: String },
    #[error("{}", summary(.0))]
    Findings(Vec<Finding>),
    #[error(transparent)]
    Unmatched(#[from] UnmatchedRule),
    #[error("the cluster has reached its limit of {0}; remove some")]
    Full(SystemLimit),
    #[error("grant `{name}` is permanently revoked; create a new grant")]
    GrantRevoked { name: String },
    #[error("an active grant is already named `{name}`; revoke it first, or choose another name")]
    GrantNameTaken { name: String },
    #[error(
        "no commitment key exists for this call: the grant has no such call, its policy records no \
         commitments, or the key for that day was erased"
    )]
    CallUnknown,
    #[error("this node's audit log has no denied call with that ID; see `tollbook audit calls`")]
    DenialUnknown,
    #[error("give the day as YYYY-MM-DD in UTC, such as `2026-12-31`")]
    Day,
    #[error("no grant is named `{name}`; see `tollbook grant list`")]
    GrantUnknown { name: String },
    #[error(
        "the request's host name is not allowed on this listener; use an allowed name, or add it \
         to `[http] allowed_hosts`"
    )]
    HostUnknown,
    #[error(
        "there is nothing to erase for {0}: there were no calls, or the keys are already erased"
    )]
    NothingToErase(String),
    #[error("nothing was erased: {0}")]
    Erasure(&'static str),
    #[error("several users have had the name `{name}`; give one of their IDs: {holders}")]
    UserAmbiguous { name: String, holders: String },
    #[error(
        "the cluster is still reading its users' former names from the audit log after an upgrade; \
         try again later"
    )]
    UsersMigrating,
    #[error(
        "there is nothing to prune: no closed audit log segment is that old, or it is already \
         pruned"
    )]
    NothingToPrune,
    #[error("the change returned an unexpected result; see the node's process log")]
    Internal,
    #[error("the request body is not valid for this route")]
    Json(#[source] serde_json::Error),
    #[error(
        "cannot read the audit log on this node; run `tollbook audit verify` on its data directory"
    )]
    Log,
    #[error("this route does not support that HTTP method")]
    MethodUnknown,
    #[error("`{name}` is not a valid {what} name; use 1 to 64 letters, digits, `.`, `-`, `_`")]
    Name { what: &'static str, name: String },
    #[error("web pages of this origin may not use the admin API; see `[http] allowed_origins`")]
    OriginForbidden,
    #[error(
        "`overlap` cannot be `{found}`; give a duration of at most 30 days, such as `1h` or `0s`"
    )]
    Overlap { found: String },
    #[error(
        "`{0}` is no certificate subject or SPIFFE ID; give at most 512 bytes, such as \
         `CN=ci-bot,O=Acme` or `spiffe://acme.example/ci`; `openssl x509 -noout -subject -nameopt \
         RFC2253 -in FILE` prints the subject"
    )]
    BindingCertificate(String),
    #[error(
        "`{0}` is not a network; give an address, or a network's first address and its prefix \
         length, \
         such as `10.0.0.0/8`"
    )]
    BindingNetwork(String),
    #[error("`binding` has no condition; give it `certificate` or `networks`, or remove it")]
    BindingEmpty,
    #[error("the arguments cannot be read: {0}; give a JSON object")]
    Arguments(String),
    #[error(
        "this node cannot admit new nodes because it cannot use its keys; restore `keys/` in its \
         data directory"
    )]
    NoAuthority(#[source] DirError),
    #[error("no node is named `{name}`; see `tollbook cluster status`")]
    NodeUnknown { name: String },
    #[error("no other voter is reachable to take over as leader; see `tollbook cluster status`")]
    NoOtherVoter,
    #[error(
        "node {node} was asked to become the leader but has not yet; see `tollbook cluster status`"
    )]
    NotHandedOver { node: NodeId },
    #[error(
        "a user name has 1 to 128 bytes in Unicode form NFC, no control or invisible characters \
         and no space at either end, and is not `shared`; type it again if it was pasted"
    )]
    Owner,
    #[error("this grant was created by single sign-on, so it has no token or expiry of its own")]
    GrantOfSignIns,
    #[error("`{0}` stands for one server of a grant; rotate or extend that grant instead")]
    GrantIsPart(String),
    #[error("the grant's servers were not changed: {0}")]
    GrantServers(String),
    #[error(transparent)]
    OAuth(#[from] OAuthError),
    #[error(
        "upstream OAuth needs a Streamable HTTP server with no `Authorization` header and no \
         credential in its URL; change the server, or run `tollbook server disconnect-oauth`"
    )]
    OAuthServer,
    #[error("upstream OAuth is not set up for this server")]
    OAuthUnknown,
    #[error("`{name}` was not removed and has never signed in, so there is nothing to allow")]
    OwnerNotBarred { name: String },
    #[error("this node has no SSO listener; set `sso.listen` and `sso.url`")]
    SsoOff,
    #[error(
        "a team never sees a user's token, and the user needs SSO to collect it; have `sso.listen` \
         and `sso.url` set, or ask a central administrator for the grant"
    )]
    TeamNeedsSso,
    #[error("this link was used already; if that was not you, tell an administrator")]
    LinkUsed,
    #[error("this link has expired; ask for a new one")]
    LinkLate,
    #[error(
        "this link is incomplete, expired long ago, or was not issued here; if its grant still \
         waits for approval, try again after that, and otherwise ask for a new one"
    )]
    LinkUnknown,
    #[error("your session has ended; sign in again")]
    SessionOver,
    #[error("another user has signed in from this browser; sign in again")]
    OtherUser,
    #[error("your role was removed or its token was rotated; ask an administrator")]
    RoleOver,
    #[error("`admin.token` is not a reviewer; use your own role token, or `tollbook login`")]
    NoReviewer,
    #[error("break-glass access needs the `admin.token` from a node's data directory")]
    BreakGlass,
    #[error(
        "the text of this revision is no longer stored; only the last 20 revisions are retained"
    )]
    RevisionUnknown,
    #[error("this node is already running a policy replay; try again in a few seconds")]
    ReplayBusy,
    #[error(
        "no inclusion proof is available for this record; if it is new, try again after the next \
         checkpoint"
    )]
    NoProof(#[source] tollbook_audit::dir::ProveError),
    #[error("request a range of at most 4 MiB, such as `Range: bytes=0-1048575`")]
    Range,
    #[error(transparent)]
    SignInRules(#[from] RulesError),
    #[error("no sign-in has this id; see `tollbook sso list`")]
    SignInUnknown,
    #[error("no such path")]
    PathUnknown,
    #[error("no policy is named `{name}`; see `tollbook policy list`")]
    PolicyUnknown { name: String },
    #[error("the policy `{name}` has no shadow; add one with `tollbook policy apply --shadow`")]
    ShadowUnknown { name: String },
    #[error(
        "the server `{name}` has no accepted tools; `tollbook server tools {name}` says why, and \
         `--tools FILE` takes a saved list"
    )]
    NoAcceptedTools { name: String },
    #[error(transparent)]
    Unwritable(#[from] tollbook_authoring::UnwritablePolicy),
    #[error("`If-Match` must be a revision in quotes; send the `ETag`, or quote the `revision`")]
    PreconditionInvalid,
    #[error(
        "the object has changed since it was read, and is at revision {revision}; load it again"
    )]
    PreconditionFailed { revision: u64 },
    #[error("an object of this name exists already; choose another name, or change that object")]
    AlreadyExists,
    /// For an object whose revisions are no count, and so would tell the user nothing.
    #[error(
        "nothing was changed, because someone has changed or removed the object since it was \
         read; check it, and try again"
    )]
    Changed,
    #[error(
        "stdio servers are disabled on this node; set `[stdio] mode = \"confined\"` in each node's \
         `tollbook.toml` and restart it"
    )]
    StdioOff,
    #[error(transparent)]
    StdioRefused(StdioFailure),
    #[error("invalid query for this route: {reason}")]
    Query { reason: String },
    #[error("too many concurrent readers of the audit log; try again")]
    ReadersBusy,
    #[error("the change was rejected")]
    Rejected(#[source] Rejection),
    #[error("the policy is in use by grant `{first}` ({count} in total); revoke its grants first")]
    PolicyInUse { count: u64, first: String },
    #[error("the server is in use by grant `{first}` ({count} in total); revoke its grants first")]
    ServerInUse { count: u64, first: String },
    #[error("the server definition is invalid")]
    ServerInvalid(#[source] RouteError),
    #[error(transparent)]
    ServerSandbox(#[from] StdioConflict),
    #[error("another server is named `{name}`; choose another name")]
    ServerNameTaken { name: String },
    #[error("a server needs either `url` (with optional `headers`), `program` or `hooks`")]
    ServerShape,
    #[error("`{name}` is a hooks server, so {reason}")]
    HooksServer { name: String, reason: String },
    #[error("a server cannot change to or from a hooks server; add one with another name")]
    ServerKind,
    #[error("no server is named `{name}`; see `tollbook server list`")]
    ServerUnknown { name: String },
    #[error("the operating system's random number generator failed; try again")]
    Random,
    #[error("no admin token; send `Authorization: Bearer tba_…`")]
    TokenMissing,
    #[error("the admin token is not valid on this node")]
    TokenUnknown,
    #[error("the admin token is not valid on this node")]
    TokenWrong(#[source] TokenError),
    #[error("the request body must be `application/json` in UTF-8, without a content encoding")]
    TypeUnsupported,
    #[error("the body is not UTF-8; save it as UTF-8")]
    Utf8,
    #[error(transparent)]
    NotDecided(ApprovalFailure),
    #[error("a label must have 1 to 32 characters from `a-z 0-9 _ -`")]
    Label,
    #[error(
        "a user name has 1 to 128 bytes in Unicode form NFC, no control or invisible characters \
         and no space at either end, and is none that the gateway uses in its own records"
    )]
    User,
    #[error("give a reason of 1 to 200 bytes; it is recorded in the audit log")]
    Reason,
    #[error(
        "no such approval request: the ID is wrong, it has expired, or its call was made; see \
         `tollbook approval list`"
    )]
    RequestUnknown,
    #[error(
        "reading arguments and results needs the role `auditor`, and yours is `{has}`; an \
         administrator assigns it with `tollbook role add USER --role auditor`"
    )]
    NoAuditor { has: &'static str },
    #[error("this needs the role `{needed}`, and yours is `{has}`; ask an administrator")]
    Role { needed: &'static str, has: &'static str },
    #[error(
        "`{name}` already has a role and a token; use `tollbook role set`, `role rotate` or \
         `role remove`"
    )]
    RoleTaken { name: String },
    #[error("`{name}` has no role; see `tollbook role list`")]
    RoleUnknown { name: String },
    #[error("your role has expired; an administrator can renew it with `tollbook role rotate`")]
    TokenExpired,
    #[error(
        "the hash does not match the server's current tools; review them again with `tollbook \
         server tools`"
    )]
    ToolsChanged,
    #[error("the server lists no tool `{name}`; see `tollbook server tools`")]
    ToolUnknown { name: String },
    /// Not a failure: it is sent with status 202.
    #[error("{}", .0.detail)]
    Pending(Box<PendingChange>),
    #[error("{}", configuration_errors(*.0, .1))]
    Configuration(usize, Vec<Finding>),
    #[error(
        "the files have no servers, policies, grants or roles, so `--prune` would remove all of \
         them; check the path, or add `--allow-empty`"
    )]
    PruneAll,
    #[error(
        "the cluster or the files have changed since the plan, so nothing was applied; run \
         `tollbook plan` again"
    )]
    PlanOutdated,
    #[error(transparent)]
    RequestClosed(#[from] ClosedRequest),
    #[error(
        "the plan has {0} changes, and one apply can have {SET_COMMANDS}; apply some of the files \
         first, without `--prune`"
    )]
    PlanTooLarge(usize),
    #[error(
        "the apply was not confirmed, so either all of it was applied or none; run `tollbook plan` \
         to see which"
    )]
    ApplyUnknown,
    /// A change that may have been applied, and its new tokens.
    #[error("{0}")]
    Unconfirmed(Box<Self>, Box<IssuedSecrets>),
    #[error("the source, such as a git commit, must have 1 to 200 bytes")]
    Source,
    #[error(
        "a server needs either `url`, or `command` with optional `env` and `writes`, or `hooks`"
    )]
    ServerConfigShape,
    #[error(transparent)]
    SecretExposure(#[from] SecretExposure),
    #[error("only the role `approver` can be limited to servers; remove the servers")]
    RoleServers,
    #[error("{0}")]
    Team(String),
    #[error(transparent)]
    TeamRule(TeamFault),
    #[error("no team is named `{0}`; see `tollbook team list`")]
    TeamUnknown(String),
    #[error(
        "this covers the whole cluster, and your roles are for teams; ask a central administrator"
    )]
    CentralOnly,
    #[error(
        "this covers the whole cluster, so it cannot act for a team; leave out `--team`, and see \
         `--help` for how the command names one"
    )]
    NotForTeam,
    #[error("this needs the role `{needed}` {place}, and you have {has}; ask an administrator")]
    TeamRole { needed: &'static str, place: String, has: String },
    #[error("{0}")]
    Guardrail(String),
    #[error(
        "the role of `{name}` comes from the identity provider; change their groups or the SSO \
         rules"
    )]
    RoleFromSso { name: String },
    #[error(
        "under two-person control of everything, another user's token is never shown; `{name}` \
         can run `tollbook role rotate`, or send you the hash from `tollbook role token` for \
         `--token-hash`"
    )]
    TokenOfOther { name: String },
    #[error(
        "the token hash must be the 64 hex digits that `tollbook role token` prints, and not in use"
    )]
    TokenHash,
    #[error(
        "only a role's own token can replace itself; pass it with `--token-file`, or ask another \
         administrator"
    )]
    NoRoleToken,
    #[error("this token does not come from `tollbook login`, so there is no sign-in to end")]
    NoLoginToken,
    #[error("your sign-in has expired or was ended; run `tollbook login`")]
    LoginOver,
    #[error("the identity provider no longer confirms your account; sign in again")]
    AccountClosed,
    #[error(transparent)]
    Access(#[from] AccessRefusal),
    #[error("the SCIM setting was not changed: {0}")]
    Scim(&'static str),
    #[error("no SSO rule gives your groups a role; ask an administrator")]
    NoSsoRole,
    #[error("an approver could not see all of `{field}`, which has a name twice; remove one")]
    NotReviewable { field: &'static str },
    #[error("another user is named `{name}`; choose another name")]
    UserNameTaken { name: String },
    #[error("the destination is invalid: {0}")]
    Destination(String),
    #[error("{0}")]
    Issuer(String),
    #[error("no trusted issuer is named `{0}`; see `tollbook issuer list`")]
    IssuerUnknown(String),
    #[error("{0}")]
    Check(String),
    #[error("no check is named `{0}`; see `tollbook check list`")]
    CheckUnknown(String),
    #[error("no destination is named `{0}`; see `tollbook destination list`")]
    DestinationUnknown(String),
    #[error("the test notification was not delivered")]
    DestinationTest(#[source] DeliveryError),
    #[error("the retention was not changed: {0}")]
    Retention(&'static str),
    #[error("no lock was placed or changed: {0}")]
    Lock(String),
    #[error("no active lock has the ID `{0}`; see `tollbook lock list`")]
    LockUnknown(String),
    #[error("no lost marks have the name `{}`; see `tollbook status`", .0.escape_debug())]
    MarkNotLost(String),
    #[error("{0}")]
    Set(String),
    #[error("nothing was added: {}", .0.first().map_or("", |first| &first.message))]
    SetValues(Vec<Finding>),
    #[error("there is no set `{name}` for {whose}; see `tollbook set list`")]
    SetUnknown { name: String, whose: String },
    #[error("nothing was removed, because the set `{name}` of {whose} has no such value")]
    SetValueUnknown { name: String, whose: String },
    #[error(transparent)]
    ValueKey(#[from] ValueKeyError),
    #[error("the legal hold was not placed: {0}")]
    Hold(String),
    #[error("no legal hold is named `{0}`; see `tollbook audit hold list`")]
    HoldUnknown(String),
    #[error(
        "nothing was deleted, because the legal hold `{0}` covers it; see `tollbook audit hold \
         list`"
    )]
    Held(String),
    #[error(
        "nothing was pruned, because the export `{0}` has not received these records; see \
         `tollbook destination list`, or give them up with `--skip-exports REASON`"
    )]
    NotExported(String),
    #[error("nothing was pruned, because the records could not be archived")]
    Archive(#[source] SegmentCopyError),
}

impl AdminApiError {
    /// Adds warnings to a pending change, whose author gets no other response.
    pub(crate) fn with_warnings(mut self, warnings: &[String]) -> Self {
        if let Self::Pending(pending) = &mut self {
            pending.detail.extend(warnings.iter().flat_map(|it| ["; note that ", it]));
        }
        self
    }
}

pub(crate) async fn path_unknown() -> AdminApiError {
    AdminApiError::PathUnknown
}

pub(crate) async fn method_unknown() -> AdminApiError {
    AdminApiError::MethodUnknown
}

/// Converts a command's result into the new revision and whether anything changed, or into an
/// error. `name` is the requested object, `unknown` builds the error if it does not exist, and
/// `held_to` is the revision that `If-Match` required.
pub(crate) fn put(
    result: CommandResult,
    name: &str,
    unknown: fn(String) -> AdminApiError,
    held_to: Option<u64>,
) -> Result<(u64, bool), AdminApiError> {
    match result {
        CommandResult::Put { revision, changed } => Ok((revision, changed)),
        CommandResult::Conflict { revision } => Err(match held_to {
            Some(0) => AdminApiError::AlreadyExists,
            Some(_) => AdminApiError::PreconditionFailed { revision },
            None => AdminApiError::Conflict { revision },
        }),
        CommandResult::Full(bound) => Err(AdminApiError::Full(bound)),
        CommandResult::InUse { grant, count } => {
            let first = grant.0.iter().copied().map(char::from).collect();
            Err(AdminApiError::ServerInUse { count, first })
        }
        CommandResult::NameTaken { .. } => {
            Err(AdminApiError::ServerNameTaken { name: name.to_owned() })
        }
        CommandResult::NotDecided(why) => Err(AdminApiError::NotDecided(why)),
        CommandResult::NotFound => Err(unknown(name.to_owned())),
        CommandResult::Rejected(Rejection::Team(fault)) => Err(AdminApiError::TeamRule(fault)),
        CommandResult::Rejected(Rejection::Exists) => Err(AdminApiError::AlreadyExists),
        CommandResult::Rejected(Rejection::Changed) => Err(AdminApiError::Changed),
        CommandResult::Rejected(rejection) => Err(AdminApiError::Rejected(rejection)),
        other @ (CommandResult::Admitted(_)
        | CommandResult::Denied(_)
        | CommandResult::JoinRefused(_)
        | CommandResult::Joined { .. }
        | CommandResult::LabelTaken { .. }
        | CommandResult::NotOpen
        | CommandResult::NotSpoken { .. }
        | CommandResult::NothingToSeal
        | CommandResult::Recorded { .. }
        | CommandResult::Sealed(_)
        | CommandResult::Settled { .. }
        | CommandResult::Stale
        | CommandResult::StartRefused { .. }
        | CommandResult::Unauthorised(_)) => {
            tracing::error!(
                result = %other,
                "the change returned the result of a different command; this is a bug"
            );
            Err(AdminApiError::Internal)
        }
    }
}

/// Succeeds if the command was applied; otherwise returns why it was rejected.
pub(crate) fn done(result: CommandResult) -> Result<(), AdminApiError> {
    if matches!(result, CommandResult::Recorded { .. }) {
        return Ok(());
    }
    put(result, "", |_| AdminApiError::Internal, None).map(drop)
}

/// Returns the index of the first record that a command wrote, or why it was rejected.
pub(crate) fn recorded(result: CommandResult) -> Result<u64, AdminApiError> {
    if let CommandResult::Recorded { first, .. } = result {
        return Ok(first);
    }
    put(result, "", |_| AdminApiError::Internal, None).and(Err(AdminApiError::Internal))
}

fn configuration_errors(count: usize, findings: &[Finding]) -> String {
    let first = findings.first().map(|first| (&*first.pointer, &*first.message));
    let (pointer, message) = first.unwrap_or_default();
    format!(
        "nothing was changed, because the configuration has errors ({count}); the first is at \
         `{pointer}`: {message}"
    )
}
