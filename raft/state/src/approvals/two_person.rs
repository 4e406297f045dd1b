//! Applies the two-person setting to the approval class that the catalog gives each change.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::State;
use crate::audit::text;
use crate::catalog::rules::ApprovalClass;
use crate::catalog::{ApprovalChange, StateChange};
use crate::command::{
    ChangeKind, Command, GrantId, ProposedChange, RELEASE_1_2, TwoPersonMode, USER_IDS,
};
use crate::rows::Grant;

/// The prefix of the actor name of a node's `admin.token` in the mode `everything`. Such an actor
/// never counts as a user, even if a role has the same name.
pub const TOKEN_ACTOR: &str = "admin.token ";
const TOKEN_ID_CHARS: usize = 12;
const LINK_ACTOR: &str = "link for ";

/// The actor name for actions through a grant's link. A link does not identify its holder.
#[must_use]
pub fn link_actor(grant: &GrantId) -> String {
    format!("{LINK_ACTOR}{}", text::grant(grant))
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
        let is_marked = self.changes.two_person_mode() == TwoPersonMode::Everything;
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
        self.sso_rules.get().is_some_and(|rules| {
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
        self.change_needs_approval(StateChange::of(command))
    }

    fn change_needs_approval(&self, change: StateChange<'_>) -> bool {
        match change.rules().approval(self) {
            ApprovalClass::Routine | ApprovalClass::Immediate => false,
            ApprovalClass::WaitsFrom(mode) => self.changes.two_person_mode() >= mode,
        }
    }

    /// Whether a command of a batch must be rejected because it lacks a required approval.
    pub(crate) fn lacks_approval(&self, change: StateChange<'_>) -> bool {
        // A proposal is stored until it has its approval.
        let is_proposal = matches!(change, StateChange::Approval(ApprovalChange::Propose { .. }));
        self.changes.two_person_mode() != TwoPersonMode::Never
            && !is_proposal
            && self.change_needs_approval(change)
    }

    pub(crate) fn change_waits(&self, change: &ProposedChange, kind: ChangeKind) -> bool {
        match change {
            ProposedChange::Policy(put) => {
                let revision = self.policies.get(&put.name).map_or(0, |policy| policy.revision);
                let is_conflict = put.expected.is_some_and(|expected| expected != revision);
                !self.policies.is_active(put)
                    && !is_conflict
                    && self.needs_two_person_approval(&put.name, kind)
            }
            ProposedChange::Setting(_, setting) => *setting < self.changes.two_person_mode(),
            ProposedChange::Set(_)
                if kind == ChangeKind::Proposal && self.version() >= RELEASE_1_2 =>
            {
                true
            }
            ProposedChange::Set(set) => set
                .commands()
                .map_or(true, |commands| commands.iter().any(|one| self.needs_approval(one))),
            ProposedChange::Action(..) => {
                self.changes.two_person_mode() == TwoPersonMode::Everything
            }
            ProposedChange::Access(_) => true,
        }
    }

    /// How many approvers a change by this author needs. In the mode `everything`, a node's
    /// `admin.token` and an author without a role do not count towards the two users.
    #[must_use]
    pub fn approvals_needed(&self, author: &str) -> u8 {
        let is_user = self.role_assignment_of(author).is_some() && !author.starts_with(TOKEN_ACTOR);
        if is_user || self.changes.two_person_mode() != TwoPersonMode::Everything { 1 } else { 2 }
    }

    /// Whether the actor is the grant's owner, or has its link.
    pub(crate) fn holds_grant(&self, actor: &str, grant: &Grant) -> bool {
        self.is_owned_by(grant.owner.as_deref(), actor) || actor == link_actor(&grant.id)
    }

    /// The grant through whose link this actor acts.
    pub(crate) fn linked_grant(&self, actor: &str) -> Option<&Grant> {
        let id = actor.strip_prefix(LINK_ACTOR)?.as_bytes().try_into().ok()?;
        self.grants.get(&GrantId(id))
    }
}
