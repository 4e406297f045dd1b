//! Where the gateway may differ from the identity provider: writes that were refused, and users
//! whom the provider has never sent.

use alloc::collections::BTreeSet;
use alloc::string::ToString as _;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use super::SCIM_ACTOR;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::command::{Micros, ScimId, ScimRefusal};
use crate::scim::table::ScimTables;
use crate::{State, UserKey, limits};

/// A provider may never repeat a write, so a refusal is not shown for longer than 30 days.
const SHOWN_FOR_US: u64 = 30 * 86_400_000_000;

impl ScimTables {
    /// Whether the provider has sent users, and not this one. It then cannot suspend them either.
    #[must_use]
    pub fn is_unprovisioned(&self, owner: &str) -> bool {
        self.setting().is_some_and(|setting| setting.is_enabled)
            && !self.users.is_empty()
            && self.user_for(owner).is_none()
    }

    /// Forgets the refused change of the resource `id`, and the refused creation of `name`.
    pub(super) fn forget_refusal(&mut self, entry: &mut Entry, id: Option<ScimId>, name: &str) {
        let is_settled = |refusal: &ScimRefusal| match refusal.id {
            Some(_) => refusal.id == id,
            None => UserKey::matches(&refusal.name, name),
        };
        if self.refusals.iter().any(is_settled) {
            self.refusals.get_mut(entry).retain(|refusal| !is_settled(refusal));
        }
    }
}

impl State {
    /// The refused writes for users and groups that no later write has changed, oldest first.
    pub fn scim_refusals(&self) -> impl DoubleEndedIterator<Item = &ScimRefusal> {
        let all = self.scim.refusals.iter();
        all.filter(|refusal| self.now().0 < refusal.time.0.saturating_add(SHOWN_FOR_US))
    }

    /// Whether the provider's last write for this user was refused.
    #[must_use]
    pub fn has_scim_refusal(&self, owner: &str) -> bool {
        let id = self.scim.user_for(owner).map(|user| user.id);
        let mut of_users = self.scim_refusals().filter(|it| it.request.ends_with("/Users"));
        of_users.any(|it| (id.is_some() && it.id == id) || UserKey::matches(&it.name, owner))
    }

    /// The users with an active grant or role for whom `is_unprovisioned` holds.
    #[must_use]
    pub fn unprovisioned_users(&self, now: Micros) -> BTreeSet<&str> {
        let grants = self.grants.iter().filter(|grant| grant.revoked_at.is_none());
        let grants = grants.filter(|grant| grant.expires.is_none_or(|end| now < end));
        let roles = self.roles.iter().filter(|role| now < role.expires).map(|role| &*role.user);
        let users = grants.filter_map(|grant| grant.owner.as_deref()).chain(roles);
        users.filter(|user| self.scim.is_unprovisioned(user)).collect()
    }

    pub(super) fn scim_refuse(
        &mut self,
        entry: &mut Entry,
        refusal: ScimRefusal,
    ) -> CommandStepResult {
        within("name", refusal.name.len().max(refusal.request.len()), limits::SCIM_NAME_BYTES)?;
        within("reason", refusal.reason.len(), limits::SCIM_REASON_BYTES)?;
        let fields = [("request", refusal.request.clone()), ("reason", refusal.reason.clone())];
        let target = refusal.id.map(|id| id.to_string()).unwrap_or_default();
        let event = AdminEvent {
            actor: SCIM_ACTOR,
            action: AdminAction::ScimRefused,
            target: &target,
            name: &refusal.name,
        };
        self.described_record(entry, event, &(Vec::new(), fields.into()));
        self.scim.forget_refusal(entry, refusal.id, &refusal.name);
        let refusals = self.scim.refusals.get_mut(entry);
        if refusals.len() >= limits::SCIM_REFUSALS {
            refusals.remove(0);
        }
        refusals.push(ScimRefusal { time: entry.t, ..refusal });
        Ok(DONE)
    }
}
