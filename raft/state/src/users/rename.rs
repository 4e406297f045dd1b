//! Renames a user. Quotas and label counters move too, so that a new name resets nothing.

use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use super::names::UserKey;
use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::command::{Account, USER_IDS};
use crate::effects::CommandResult;
use crate::rows::Grant;
use crate::{State, limits};

impl State {
    /// Whether an active grant, a credential, a role or an SSO account belongs to this user.
    #[must_use]
    pub fn knows_user(&self, name: &str) -> bool {
        self.sso_user(name).is_some()
            || self.role_assignment_of(name).is_some()
            || self.grants_of_owner(name).any(|grant| grant.revoked_at.is_none())
            || self.credentials_of(name).next().is_some()
    }

    /// `Conflict`: the new name is another user's. `NotFound`: the user is unknown, or was removed.
    pub(crate) fn user_rename(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        from: &str,
        to: &str,
    ) -> CommandStepResult {
        within("user", to.len(), limits::NAME_BYTES)?;
        if !self.knows_user(from) || self.sso_user(from).is_some_and(|sso_user| sso_user.removed) {
            return Err(CommandResult::NotFound);
        }
        if self.knows_user(to) && !self.is_same_user(from, to) {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        let grants = self.grants_of_owner(from).filter(|grant| grant.revoked_at.is_none());
        let mut grants: Vec<Grant> = grants.cloned().collect();
        // Every release writes their records in this order.
        grants.sort_by(|one, other| one.label.cmp(&other.label));
        within("grants", grants.len(), limits::OWNER_GRANTS)?;
        let former = self.user_named(from).map(|user| user.former_names.len());
        within("former names", former.unwrap_or(0), limits::FORMER_NAMES)?;
        self.scim.check_rename(from, to)?;
        self.follow_scim_rename(entry, actor, from, to);
        if let Some(id) = self.release_name(entry, from) {
            // If the new name's holder has only revoked grants left, that user gives the name up.
            self.release_name(entry, to);
            self.give_name(entry, id, to);
        }
        // Whether two spellings are one user depends on the SSO account, so that moves last.
        self.rename_credentials(entry, from, to);
        self.rename_role(entry, actor, from, to);
        self.rename_sso_user(entry, from, to);
        if self.version() < USER_IDS {
            self.rename_in_holds(entry, actor, from, to);
        }
        // A grant passes its new owner on to its parts.
        for mut grant in grants.into_iter().filter(|grant| !grant.is_part()) {
            grant.owner = Some(to.into());
            grant.revision = grant.revision.saturating_add(1);
            self.grant_change(entry, actor, AdminAction::GrantPut, grant);
        }
        let [old, new] = [from, to].map(|name| Account::Owner(UserKey::of(name).into()));
        if old != new {
            self.move_accounts(entry, &[(old, new)].into());
        }
        // Under the new name, the user could approve their own earlier requests.
        self.void_changes_of(entry, from);
        self.void_outdated_requests(entry);
        let side = |name: &str| Vec::from([("name", name.into()), self.user_id_field(to)]);
        let fields = (side(from), side(to));
        let event = AdminEvent { actor, action: AdminAction::OwnerRename, target: from, name: to };
        Ok(self.described_record(entry, event, &fields))
    }
}
