//! Creates, updates and deletes provisioned users, and keeps their names through renames.
//!
//! The provider and the gateway rename a user at different times, so a provisioned user keeps each
//! name that the user still has in the gateway. No other provisioned user can get such a name.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use tollbook_audit::actions::{AdminAction, ObjectKind};

use super::SCIM_ACTOR;
use super::table::suspended_names;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::BaselineObject;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::command::{ScimId, ScimProfile, ScimRecord, ScimUser};
use crate::effects::{Bound, CommandResult};
use crate::scim::table::ScimTables;
use crate::{State, UserKey, limits};

const NAME_TAKEN: CommandResult = CommandResult::Conflict { revision: 0 };

impl ScimTables {
    /// Rejects a rename in the gateway from one provisioned user's name to another's.
    pub(crate) fn check_rename(&self, from: &str, to: &str) -> Result<(), CommandResult> {
        match (self.user_for(from), self.user_for(to)) {
            (Some(own), Some(other)) if own.id != other.id => Err(NAME_TAKEN),
            _ => Ok(()),
        }
    }

    /// The names that a provisioned user applies to, even after the user's deletion.
    pub(crate) fn names_of(&self, id: ScimId) -> &[String] {
        self.users.get(&id).map_or(&[], |user| &user.names)
    }

    pub(crate) fn has_suspensions(&self) -> bool {
        !self.suspended.is_empty()
    }
}

impl State {
    /// `Conflict`: the name is another user's. `Stale`: another change came first.
    pub(super) fn scim_user_put(
        &mut self,
        entry: &mut Entry,
        id: ScimId,
        expected: u64,
        profile: ScimProfile,
    ) -> CommandStepResult {
        let external_bytes = profile.external_id.as_ref().map_or(0, String::len);
        within("userName", profile.user_name.len(), limits::SCIM_NAME_BYTES)?;
        within("externalId", external_bytes, limits::SCIM_NAME_BYTES)?;
        let bytes = profile.attributes.len();
        within("bytes of attributes", bytes, limits::SCIM_USER_BYTES)?;
        let old = self.scim.users.get(&id);
        if old.map_or(0, |old| old.revision) != expected || old.is_some_and(|old| old.is_deleted) {
            return Err(CommandResult::Stale);
        } else if old.is_some_and(|old| old.profile == profile) {
            return Ok(UNCHANGED);
        }
        let name = &*profile.user_name;
        let holder = self.scim.user_for(name);
        // The same account, provisioned again after its deletion.
        let predecessor = holder.filter(|it| {
            let is_same = profile.external_id == it.profile.external_id;
            old.is_none() && it.is_deleted && is_same && profile.external_id.is_some()
        });
        let is_own = holder.is_some_and(|it| it.id == id) || predecessor.is_some();
        // Only a new user adopts the gateway's user of that name.
        let inherits = self.user_named(name).is_some() && (old.is_some() || holder.is_some());
        if !is_own && (inherits || holder.is_some_and(|it| is_present_name(it, name))) {
            return Err(NAME_TAKEN);
        }
        if old.is_none() && predecessor.is_none() {
            within(
                "SCIM users",
                self.scim.users.len().saturating_add(1),
                self.limit(Bound::ScimUsers).max,
            )?;
        }
        let user = ScimUser {
            id,
            names: self.names_after(old.or(predecessor), &profile)?,
            profile,
            is_deleted: false,
            created: old.map_or(entry.t, |old| old.created),
            modified: entry.t,
            revision: expected.saturating_add(1),
        };
        if let Some(predecessor) = predecessor.map(|it| it.id) {
            self.store_scim_user(entry, SCIM_ACTOR, AdminAction::ScimUserForget, predecessor, None);
        } else if !is_own {
            self.release_scim_name(entry, SCIM_ACTOR, &user.profile.user_name);
        }
        self.store_scim_user(entry, SCIM_ACTOR, AdminAction::ScimUserPut, id, Some(user));
        Ok(DONE)
    }

    /// The new name, the earlier ones that the gateway uses, and while the user is suspended also
    /// the other earlier ones, up to the limit.
    fn names_after(
        &self,
        old: Option<&ScimUser>,
        new: &ScimProfile,
    ) -> Result<Vec<String>, CommandResult> {
        let earlier = old.iter().flat_map(|old| &old.names);
        let earlier = earlier.filter(|name| !UserKey::matches(name, &new.user_name));
        let (used, unused): (Vec<_>, Vec<_>) =
            earlier.partition(|it| self.user_named(it).is_some());
        within("former names", used.len(), limits::SCIM_FORMER_NAMES)?;
        let unused = if new.is_active { Vec::new() } else { unused };
        let earlier = used.into_iter().chain(unused);
        let earlier = earlier.take(limits::SCIM_FORMER_NAMES);
        Ok(core::iter::once(&new.user_name).chain(earlier).cloned().collect())
    }

    pub(super) fn scim_user_delete(&mut self, entry: &mut Entry, id: ScimId) -> CommandStepResult {
        let mut user = self.scim.user(id).ok_or(CommandResult::NotFound)?.clone();
        user.profile.attributes = String::new();
        (user.profile.is_active, user.is_deleted, user.modified) = (false, true, entry.t);
        self.scim.leave_groups(entry, id);
        self.store_scim_user(entry, SCIM_ACTOR, AdminAction::ScimUserDelete, id, Some(user));
        Ok(DONE)
    }

    /// Follows a rename in the gateway, so that the status and the groups stay with the user.
    pub(crate) fn follow_scim_rename(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        from: &str,
        to: &str,
    ) {
        if let Some(mut user) = self.scim.user_for(from).cloned() {
            let keeps_former = UserKey::matches(&user.profile.user_name, from);
            user.names.retain(|it| keeps_former || !UserKey::matches(it, from));
            if !user.names.iter().any(|it| UserKey::matches(it, to)) {
                user.names.push(to.into());
            }
            self.store_scim_user(entry, actor, AdminAction::ScimUserPut, user.id, Some(user));
        }
    }

    /// Takes a name from its provisioned user, unless it is that user's present `userName`.
    pub(crate) fn release_scim_name(&mut self, entry: &mut Entry, actor: &str, name: &str) {
        let holder = self.scim.user_for(name);
        if let Some(mut user) = holder.filter(|it| !is_present_name(it, name)).cloned() {
            user.names.retain(|it| !UserKey::matches(it, name));
            if user.names.is_empty() {
                self.store_scim_user(entry, actor, AdminAction::ScimUserForget, user.id, None);
            } else {
                self.store_scim_user(entry, actor, AdminAction::ScimUserPut, user.id, Some(user));
            }
        }
    }

    /// Stores or removes a user. Records that, and each suspension that begins or ends.
    pub(super) fn store_scim_user(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        action: AdminAction,
        id: ScimId,
        new: Option<ScimUser>,
    ) {
        let old = self.scim.remove_user(entry, id);
        let name = new.as_ref().or(old.as_ref());
        let name = name.map_or("", |user| &user.profile.user_name);
        let fields = (user_fields(old.as_ref()), user_fields(new.as_ref()));
        let event = AdminEvent { actor, action, target: &id.to_string(), name };
        self.described_record(entry, event, &fields);
        let [before, after] =
            [&old, &new].map(|side| BTreeSet::from_iter(side.iter().flat_map(suspended_names)));
        for key in before.symmetric_difference(&after) {
            let (verb, fields) = if after.contains(key) {
                (AdminAction::SuspensionAdd, (Vec::new(), suspension_fields()))
            } else {
                (AdminAction::SuspensionRemove, (suspension_fields(), Vec::new()))
            };
            let name = &String::from(key.clone());
            let event = AdminEvent { actor, action: verb, target: name, name };
            self.described_record(entry, event, &fields);
        }
        if let Some(user) = new {
            self.scim.insert(entry, ScimRecord::User(user));
        }
    }

    /// Records the first suspended name from `from` on in a baseline. Returns the next one.
    pub(crate) fn describe_suspension(&self, entry: &mut Entry, from: &str) -> Option<String> {
        let all = self.scim.suspended.range(UserKey::of(from)..);
        let mut names = all.cloned().map(String::from);
        let name = &names.next()?;
        let object = BaselineObject::named(ObjectKind::Suspension, name);
        self.describe(entry, object, 0, &suspension_fields());
        names.next()
    }
}

fn is_present_name(user: &ScimUser, name: &str) -> bool {
    !user.is_deleted && UserKey::matches(&user.profile.user_name, name)
}

fn suspension_fields() -> DescribedFields {
    describe::single("status", "suspended")
}

/// Only the names and the status. The other attributes are personal data that decides nothing.
fn user_fields(user: Option<&ScimUser>) -> DescribedFields {
    user.map_or_else(Vec::new, |user| {
        let status = match (user.is_deleted, user.profile.is_active) {
            (true, _) => "deleted",
            (false, false) => "inactive",
            (false, true) => "active",
        };
        Vec::from([
            ("name", user.profile.user_name.clone()),
            ("applies_to", user.names.join(", ")),
            ("status", status.into()),
        ])
    })
}
