//! Creates, updates and deletes provisioned groups.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use super::SCIM_ACTOR;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::command::{
    AccessRemoval, RemovedAccess, ScimGroup, ScimGroupChange, ScimId, ScimRecord,
};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::scim::table::ScimTables;
use crate::topics::Topic;
use crate::{State, UserKey, limits};

/// As many IDs as fit in one field of a record.
const MEMBERS_PER_RECORD: usize = 15;

impl ScimTables {
    pub(super) fn leave_groups(&mut self, entry: &mut Entry, user: ScimId) {
        for group in Vec::from_iter(self.groups_with(user)) {
            self.remove_member(entry, group, user);
        }
    }
}

impl State {
    /// `Conflict`: another group has the name. `Stale`: a new member is not a provisioned user.
    pub(super) fn scim_group_put(
        &mut self,
        entry: &mut Entry,
        id: ScimId,
        is_new: bool,
        change: ScimGroupChange,
    ) -> CommandStepResult {
        let old = self.scim.group(id).cloned();
        if old.is_none() != is_new {
            return Err(CommandResult::NotFound);
        }
        let (added, removed) = self.member_changes(id, &change)?;
        let name = old.as_ref().map(|old| old.display_name.clone());
        let external_id = old.as_ref().and_then(|old| old.external_id.clone());
        let mut group = ScimGroup {
            id,
            display_name: change.display_name.or(name).ok_or(Rejection::Line)?,
            external_id: change.external_id.unwrap_or(external_id),
            created: old.as_ref().map_or(entry.t, |old| old.created),
            modified: old.as_ref().map_or(entry.t, |old| old.modified),
        };
        let name = &group.display_name;
        let external_bytes = group.external_id.as_ref().map_or(0, String::len);
        within("displayName", name.len(), limits::SCIM_NAME_BYTES)?;
        within("externalId", external_bytes, limits::SCIM_NAME_BYTES)?;
        let groups = self.scim.groups.len().saturating_add(is_new.into());
        within("SCIM groups", groups, self.limit(Bound::ScimGroups).max)?;
        if self.scim.group_named(name).is_some_and(|it| it.id != id) {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        if old.as_ref() != Some(&group) {
            let fields = (group_fields(old.as_ref()), group_fields(Some(&group)));
            let event = AdminEvent {
                actor: SCIM_ACTOR,
                action: AdminAction::ScimGroupPut,
                target: &id.to_string(),
                name,
            };
            self.described_record(entry, event, &fields);
        } else if added.is_empty() && removed.is_empty() {
            return Ok(UNCHANGED);
        }
        let old_name = old.as_ref().map(|old| &*old.display_name);
        if old_name != Some(name) {
            // Groups are mapped by their names. A new one replaces the claims about it.
            if old_name.is_some() || self.scim.mapping.contains_key(&UserKey::of(name)) {
                entry.changed.insert(Topic::SsoAccess);
            }
            if let Some(old_name) = old_name {
                self.note_membership_end(entry, old_name, None);
                self.note_former_name(entry, id, old_name);
            }
            self.access.forget_removal(entry, &membership(name, None));
            if let Some(renamed) = self.access.group_formerly_named(name) {
                self.access.forget_removal(entry, &former_name(renamed, name));
            }
        }
        let mapped_as = String::from(self.mapping_key(&group));
        for user in &removed {
            self.note_membership_end(entry, &mapped_as, Some(*user));
            self.scim.remove_member(entry, id, *user);
        }
        for user in &added {
            self.access.forget_removal(entry, &membership(&mapped_as, Some(*user)));
            self.scim.insert(entry, ScimRecord::Member(id, *user));
        }
        self.record_members(entry, &group, &removed, false);
        self.record_members(entry, &group, &added, true);
        group.modified = entry.t;
        self.scim.insert(entry, ScimRecord::Group(group));
        Ok(DONE)
    }

    /// Remembers that a member or a whole group is gone, so that an older claim no longer counts.
    fn note_membership_end(&mut self, entry: &mut Entry, group: &str, user: Option<ScimId>) {
        if self.scim.mapping.contains_key(&UserKey::of(group)) {
            let access = membership(group, user);
            let removal = AccessRemoval { access, time: entry.t, is_in_files: false };
            self.remember_removal(entry, removal);
        }
    }

    /// Remembers the mapped name that a rename takes from a group, in place of an earlier one.
    fn note_former_name(&mut self, entry: &mut Entry, group: ScimId, name: &str) {
        if !self.scim.mapping.contains_key(&UserKey::of(name)) {
            return;
        }
        self.forget_former_name(entry, group);
        let access = former_name(group, name);
        let removal = AccessRemoval { access, time: entry.t, is_in_files: false };
        self.remember_removal(entry, removal);
    }

    fn forget_former_name(&mut self, entry: &mut Entry, group: ScimId) {
        if let Some(name) = self.access.former_group_names.get(&group).cloned() {
            self.access.forget_removal(entry, &former_name(group, &name));
        }
    }

    /// The users who join the group, and those who leave it.
    fn member_changes(
        &self,
        group: ScimId,
        change: &ScimGroupChange,
    ) -> Result<(Vec<ScimId>, Vec<ScimId>), CommandResult> {
        let changing = |joins: bool| {
            let named = change.members.iter().filter(|(_, is)| **is == joins);
            let named = named.map(|(user, _)| *user);
            Vec::from_iter(named.filter(|user| self.scim.is_member(group, *user) != joins))
        };
        let added = changing(true);
        if added.iter().any(|user| self.scim.user(*user).is_none()) {
            return Err(CommandResult::Stale);
        }
        let removed = if change.replaces_members {
            let leaves = |user: &ScimId| change.members.get(user) != Some(&true);
            self.scim.members_of(group).filter(leaves).collect()
        } else {
            changing(false)
        };
        let total = self.scim.members.len().saturating_add(added.len());
        let total = total.saturating_sub(removed.len());
        within("SCIM memberships", total, self.limit(Bound::ScimMemberships).max)?;
        Ok((added, removed))
    }

    fn record_members(&self, entry: &mut Entry, group: &ScimGroup, users: &[ScimId], join: bool) {
        for chunk in users.chunks(MEMBERS_PER_RECORD) {
            let ids = Vec::from_iter(chunk.iter().map(ScimId::to_string));
            let members = describe::single("members", ids.join(" "));
            let (action, fields) = if join {
                (AdminAction::ScimMembersAdd, (Vec::new(), members))
            } else {
                (AdminAction::ScimMembersRemove, (members, Vec::new()))
            };
            let event = AdminEvent {
                actor: SCIM_ACTOR,
                action,
                target: &group.id.to_string(),
                name: &group.display_name,
            };
            self.described_record(entry, event, &fields);
        }
    }

    pub(super) fn scim_group_delete(&mut self, entry: &mut Entry, id: ScimId) -> CommandStepResult {
        let group = self.scim.remove_group(entry, id).ok_or(CommandResult::NotFound)?;
        for user in Vec::from_iter(self.scim.members_of(id)) {
            self.scim.remove_member(entry, id, user);
        }

        entry.changed.insert(Topic::SsoAccess);
        self.note_membership_end(entry, &group.display_name, None);
        self.forget_former_name(entry, id);
        let fields = (group_fields(Some(&group)), Vec::new());
        let event = AdminEvent {
            actor: SCIM_ACTOR,
            action: AdminAction::ScimGroupDelete,
            target: &id.to_string(),
            name: &group.display_name,
        };
        self.described_record(entry, event, &fields);
        Ok(DONE)
    }
}

fn membership(group: &str, user: Option<ScimId>) -> RemovedAccess {
    RemovedAccess::Membership { group: UserKey::of(group).into(), user }
}

fn former_name(group: ScimId, name: &str) -> RemovedAccess {
    RemovedAccess::GroupName { name: UserKey::of(name).into(), group }
}

fn group_fields(group: Option<&ScimGroup>) -> DescribedFields {
    Vec::from_iter(group.map(|group| ("name", group.display_name.clone())))
}
