//! Decides which commands need two-person approval.
//!
//! In the mode `everything`, a command needs approval unless this file exempts it, so a new command
//! needs approval by default.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::State;
use crate::audit::text;
use crate::command::TeamCommand;
use crate::command::{
    AdminCommand, ChangeKind, Command, ConsoleCommand, CredentialPut, ExportCommand, GrantId,
    GrantPut, KnownCommand, LOCKS, LockCommand, OAuthCommand, PartCommand, ProposedChange,
    SenderCommand, TicketHolder, ToolCommand, TwoPersonMode, USER_IDS, UserCommand, VaultCommand,
    generation_of, signing_start,
};
use crate::rows::Grant;

/// The prefix of the actor name of a node's `admin.token` in the mode `everything`. Such an actor
/// never counts as a user, even if a role has the same name.
pub const TOKEN_ACTOR: &str = "admin.token ";
const TOKEN_ID_CHARS: usize = 12;

/// The actor name for actions through a grant's link. A link does not identify its holder.
#[must_use]
pub fn link_actor(grant: &GrantId) -> String {
    format!("link for {}", text::grant(grant))
}

/// The part of the SSO rules that two-person control depends on.
#[derive(Deserialize)]
struct RoleRuleList {
    roles: Option<Vec<IgnoredAny>>,
}

impl State {
    /// The actor name for actions with the `admin.token` that has this ID.
    #[must_use]
    pub fn token_actor(&self, id: &str) -> String {
        let is_marked = self.two_person() == TwoPersonMode::Everything;
        format!("{}{id}", if is_marked { TOKEN_ACTOR } else { "" })
    }

    /// An actor for a reader. Most records name an `admin.token` by its ID alone.
    #[must_use]
    pub fn shown_actor(&self, actor: &str) -> String {
        let is_id =
            actor.len() == TOKEN_ID_CHARS && actor.bytes().all(|it| it.is_ascii_alphanumeric());
        let is_token = is_id && self.user_named(actor).is_none();
        format!("{}{actor}", if is_token { TOKEN_ACTOR } else { "" })
    }

    /// Whether the SSO rules give roles. Rules that cannot be read count as giving them.
    #[must_use]
    pub fn has_role_rules(&self) -> bool {
        self.sign_in_rules().is_some_and(|rules| {
            // Members of an earlier release decide this way, and all members must agree.
            if self.version() < USER_IDS {
                return rules.text.contains(r#""roles":[{"#);
            }
            let parsed = serde_json::from_str::<RoleRuleList>(&rules.text);
            !parsed.is_ok_and(|it| it.roles.is_none_or(|roles| roles.is_empty()))
        })
    }

    /// Whether this command must be approved before it is applied.
    #[must_use]
    pub fn needs_approval(&self, command: &Command) -> bool {
        if let Command::Console(inner) = command
            && let ConsoleCommand::Propose(_, change, kind) = &**inner
        {
            return self.change_waits(change, *kind);
        }
        if let Command::PolicyPut(put) = command {
            return self.two_person() != TwoPersonMode::Never && !self.is_active(put);
        }
        if let Command::Known(inner) = command {
            let widens = !is_routine(command) && !matches!(**inner, KnownCommand::Remove { .. });
            return self.two_person() != TwoPersonMode::Never && widens;
        }
        if let Command::Team(inner) = command
            && let TeamCommand::GuardrailPut { policy, scopes, .. } = &**inner
        {
            let least = if self.detaches(policy, scopes) {
                TwoPersonMode::Loosens
            } else {
                TwoPersonMode::Always
            };
            return self.two_person() >= least;
        }
        if let Command::Team(inner) = command
            && let TeamCommand::Move { .. } = &**inner
        {
            // A server can leave its team's guardrails behind.
            return self.two_person() != TwoPersonMode::Never;
        }
        if let Command::Check(inner) = command {
            return self.two_person() != TwoPersonMode::Never && !self.narrows_check(inner);
        }
        if let Command::Lock(inner) = command {
            return self.two_person() != TwoPersonMode::Never && self.weakens_lock(inner);
        }
        self.two_person() == TwoPersonMode::Everything
            && !is_routine(command)
            && !self.only_restricts(command)
            && !self.is_self_service(command)
    }

    /// Whether a command of a batch must be rejected because it lacks a required approval.
    pub(crate) fn lacks_approval(&self, command: &Command) -> bool {
        let is_proposal = matches!(command, Command::Console(inner)
            if matches!(**inner, ConsoleCommand::Propose(..)));
        self.two_person() != TwoPersonMode::Never && !is_proposal && self.needs_approval(command)
    }

    pub(crate) fn change_waits(&self, change: &ProposedChange, kind: ChangeKind) -> bool {
        match change {
            ProposedChange::Policy(put) => {
                let revision = self.policy(&put.name).map_or(0, |policy| policy.revision);
                let is_conflict = put.expected.is_some_and(|expected| expected != revision);
                !self.is_active(put)
                    && !is_conflict
                    && self.needs_two_person_approval(&put.name, kind)
            }
            ProposedChange::Setting(_, setting) => *setting < self.two_person(),
            ProposedChange::Set(set) => set
                .commands()
                .map_or(true, |commands| commands.iter().any(|one| self.needs_approval(one))),
            ProposedChange::Action(..) => self.two_person() == TwoPersonMode::Everything,
            ProposedChange::Access(_) => true,
        }
    }

    /// How many approvers a change by this author needs. In the mode `everything`, a node's
    /// `admin.token` and an author without a role do not count towards the two users.
    #[must_use]
    pub fn approvals_needed(&self, author: &str) -> u8 {
        let is_user = self.role_assignment_of(author).is_some() && !author.starts_with(TOKEN_ACTOR);
        if is_user || self.two_person() != TwoPersonMode::Everything { 1 } else { 2 }
    }

    /// The short list of changes that can only take access away.
    fn only_restricts(&self, command: &Command) -> bool {
        use VaultCommand::{CredentialRemove, OwnerRemove};
        if let Command::Tools(inner) = command {
            // Without an assigned role, a user gets the one that the SSO rules give.
            matches!(&**inner, ToolCommand::RoleRemove { user, .. }
                if !self.has_role_rules() || self.is_sso_role(user))
        } else if let Command::OAuth(inner) = command {
            matches!(**inner, OAuthCommand::ConnectorRemove { .. })
        } else if let Command::GrantPut(put) = command {
            self.version() >= LOCKS && self.narrows_grant(put)
        } else if let Command::Issuer(inner) = command {
            self.narrows_issuer(inner)
        } else if let Command::Parts(inner) = command {
            matches!(**inner, PartCommand::Remove { .. })
        } else if let Command::Vault(CredentialRemove { name, owner, .. }) = command {
            // Without its credential, an export or a webhook would stop.
            owner.is_some() || !self.is_destination_credential(name)
        } else {
            matches!(
                command,
                Command::GrantRevoke { .. }
                    | Command::PolicyRemove { .. }
                    | Command::ServerRemove { .. }
                    | Command::Vault(OwnerRemove { .. })
            )
        }
    }

    /// Whether `put` changes a grant only by an earlier expiry, or by taking its policy away.
    fn narrows_grant(&self, put: &GrantPut) -> bool {
        self.grant(&put.grant).is_some_and(|old| {
            (&old.label, &old.owner, old.server) == (&put.label, &put.owner, put.server)
                && (old.token, old.not_before) == (put.token, put.not_before)
                && (put.policy.is_none() || put.policy == old.policy)
                && old.expires.is_none_or(|old| put.expires.is_some_and(|new| new <= old))
        })
    }

    /// Whether the command only replaces a secret that belongs to its actor.
    fn is_self_service(&self, command: &Command) -> bool {
        if let Command::GrantRotate(rotate) = command {
            let grant = self.grant(&rotate.grant);
            grant.is_some_and(|grant| self.holds(&rotate.actor, grant))
        } else if let Command::Vault(VaultCommand::CredentialPut(put)) = command {
            self.is_own_credential(put)
        } else if let Command::Tools(inner) = command
            && let ToolCommand::RolePut { actor, staff, .. } = &**inner
        {
            self.role_assignment_of(actor).is_some_and(|old| {
                (&old.user, old.role) == (&staff.user, staff.role) && staff.expires <= old.expires
            })
        } else {
            false
        }
    }

    fn holds(&self, actor: &str, grant: &Grant) -> bool {
        self.is_owned_by(grant.owner.as_deref(), actor) || actor == link_actor(&grant.id)
    }

    fn is_own_credential(&self, put: &CredentialPut) -> bool {
        put.owner.as_deref().is_some_and(|owner| {
            let mut grants = self.grants_after("");
            self.is_same_user(owner, &put.actor)
                || grants.any(|grant| {
                    self.is_owned_by(grant.owner.as_deref(), owner) && self.holds(&put.actor, grant)
                })
        })
    }
}

/// Whether this is a routine command and not an administrator's change: a call, a sign-in, a
/// decision on a request, or a node's own work.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new command must wait")]
#[expect(clippy::too_many_lines, reason = "an arm for each command")]
pub(crate) fn is_routine(command: &Command) -> bool {
    match command {
            Command::Intent(_)
            | Command::IntentClear { .. }
            | Command::IntentFrom(_)
            | Command::IntentSignedIn(..)
            | Command::IntentControlled(..)
            | Command::IntentWith(..)
            | Command::Outcome(_)
            | Command::OutcomeCause { .. }
            | Command::OutcomeAsks { .. }
            | Command::OutcomeSent { .. }
            | Command::OutcomeInspected { .. }
            | Command::OutcomeWith(..)
            | Command::List(_)
            | Command::Refused(_)
            | Command::RefusedWorkloads(_)
            | Command::HandlesPut { .. }
            | Command::DayKeyPut { .. }
            | Command::SealedKeysPut { .. }
            | Command::HookPut(..)
            | Command::Connections(_)
            | Command::SoftwareSeen(_)
            | Command::ManifestPut { .. }
            | Command::Access { .. }
            | Command::ReviewDecide(_)
            | Command::ReviewTotals(_)
            // It changes no setting, and an incident cannot wait for an approver.
            | Command::ProcessRestart { .. }
            | Command::Census
            | Command::CensusOf { .. }
            | Command::Baseline
            | Command::Settle { .. }
            | Command::Seal
            | Command::Genesis(_)
            | Command::NodeStart { .. }
            | Command::NodeStop { .. }
            | Command::Version { .. }
            // These begin on the nodes before their commands exist, and are approved as actions.
            | Command::LogKeyRotate(_)
            | Command::AdminTokenRotate(_)
            // Creating the join token needed approval.
            | Command::Join(_)
            // These two come only from a node's own machine.
            | Command::ClockAccept { .. }
            | Command::Recover { .. } => true,
            Command::Lock(inner) => matches!(**inner, LockCommand::BreakGlass { .. }),
            Command::Scim(inner) => inner.is_from_provider(),
// The command within is checked when it is applied.
Command::Team(inner) => matches!(**inner, TeamCommand::OnBehalf { .. }),
            Command::Known(inner) => is_routine_for_values(inner),
            Command::Vault(inner) => is_routine_in_vault(inner),
            Command::OAuth(inner) => is_routine_in_oauth(inner),
            Command::Tools(inner) => is_routine_in_tools(inner),
            Command::Console(inner) => is_routine_in_console(inner),
            Command::Admin(inner) => matches!(
                **inner,
                AdminCommand::SsoRole { .. }
                | AdminCommand::SsoRoles { .. }
                | AdminCommand::Approve { .. }
            ),
            Command::Parts(inner) => matches!(**inner, PartCommand::SsoServers { .. }),
            Command::Sender(inner) => matches!(
                **inner,
                SenderCommand::Redeem { .. } | SenderCommand::UseProof(_)
            ),
            Command::User(inner) => matches!(
                **inner,
                UserCommand::Import { .. } | UserCommand::ImportDone
            ),
            Command::Export(inner) => matches!(
                **inner,
                ExportCommand::Delivered { .. }
                    | ExportCommand::PruneExpired { .. }
                    | ExportCommand::Evict { .. }
            ),
            _ => false,
        }
}

/// Key rotation is exempt here: it begins on the nodes before its command exists, so it is approved
/// as an action instead.
fn is_routine_in_vault(command: &VaultCommand) -> bool {
    use VaultCommand::{CredentialPut, Forget, KeyPut, Reseal};
    if let CredentialPut(put) = command {
        let is_own = generation_of(&put.name).is_some() || signing_start(&put.name).is_some();
        return put.owner.is_none() && is_own;
    }
    matches!(command, KeyPut(_) | Reseal { .. } | Forget)
}

/// These add values only in the ways that an approved policy provides.
const fn is_routine_for_values(command: &KnownCommand) -> bool {
    use KnownCommand::{Decide, KeyPut, Learn};
    matches!(command, KeyPut(..) | Learn { .. } | Decide(_))
}

const fn is_routine_in_oauth(command: &OAuthCommand) -> bool {
    matches!(
        command,
        OAuthCommand::SsoUserPut(_)
            | OAuthCommand::CodePut(_)
            | OAuthCommand::Redeem { .. }
            | OAuthCommand::Refresh { .. }
            | OAuthCommand::End { .. }
            | OAuthCommand::Connect { .. }
            | OAuthCommand::Lease(_)
            | OAuthCommand::Renewed { .. }
            | OAuthCommand::RenewalFailed { .. }
            | OAuthCommand::SignedOut(_)
            | OAuthCommand::Asserted(_)
    )
}

const fn is_routine_in_tools(command: &ToolCommand) -> bool {
    matches!(
        command,
        ToolCommand::Listed(_)
            | ToolCommand::ListedTo(..)
            | ToolCommand::TaskPut(..)
            | ToolCommand::Seen { .. }
            | ToolCommand::Decide { .. }
            | ToolCommand::Reject { .. }
    )
}

/// Break-glass is the one exception to two-person control, and is always recorded with its reason.
const fn is_routine_in_console(command: &ConsoleCommand) -> bool {
    match command {
        ConsoleCommand::Decide { .. } | ConsoleCommand::TicketUse(..) => true,
        ConsoleCommand::Force { reason, .. } => reason.is_some(),
        ConsoleCommand::TicketPut(ticket) => matches!(ticket.holder, TicketHolder::User(_)),
        ConsoleCommand::Propose(..) => false,
    }
}
