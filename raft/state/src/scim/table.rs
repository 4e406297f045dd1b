//! The stored rows about SCIM, and their indexes.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::UserKey;
use crate::audit::entry::Entry;
use crate::command::{
    ScimGroup, ScimId, ScimProfile, ScimRecord, ScimRefusal, ScimSetting, ScimUser,
};
use crate::effects::{CommandResult, Unauthorised};
use crate::rows::encoding::postcard_key;
use crate::rows::{DefaultRow, InlineRows, OptionalRow, Rows, row, table};
use crate::table::{InlineTable, KeyTable, StateTable};
use crate::topics::Topic;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScimTables {
    pub(super) setting: OptionalRow<row::ScimSetting, Arc<ScimSetting>>,
    pub(super) users: Rows<row::ScimUser>,
    pub(super) groups: Rows<row::ScimGroup>,
    /// Each group with each of its members.
    pub(super) members: InlineRows<row::ScimMember>,
    pub(super) refusals: DefaultRow<row::ScimRefusals>,
    /// Each user with each of their groups.
    memberships: KeyTable<(ScimId, ScimId)>,
    /// The setting's mapping, by display name. Empty while SCIM is off.
    pub(crate) mapping: StateTable<UserKey, String>,
    /// The reverse of `mapping`.
    mapped_from: KeyTable<(String, UserKey)>,
    /// The keys of `mapping` for which no group exists.
    pub(crate) absent: KeyTable<UserKey>,
    /// All names of the users who are not active.
    pub(super) suspended: KeyTable<UserKey>,
    users_by_name: InlineTable<UserKey, ScimId>,
    groups_by_name: InlineTable<UserKey, ScimId>,
    /// Users and groups.
    by_external_id: KeyTable<(String, ScimId)>,
}

// Suspensions and groups decide calls, so they must not depend on erasable objects. Their archive
// classes name each field, so that a new one does not compile until it is decided there.
table! {
    ScimSetting: () => ScimSetting, in scim.setting;
    key: b"&\x01\x00" + postcard_key;
    codec: tagged_value(0, |_| ());
    kind: Scim;
    archive: Private(|setting| {
        let ScimSetting { is_enabled, groups, token } = setting.clone();
        Some(ScimSetting { is_enabled, groups, token })
    });
    insert: |state, entry, (), setting| state.scim.insert(entry, ScimRecord::Setting(setting));
    topics: |_, _, changed| changed.insert(Topic::SsoAccess);
}

table! {
    ScimUser: ScimId => ScimUser, in scim.users;
    key: b"&\x01\x01" + postcard_key;
    codec: tagged_value(1, |user| user.id);
    kind: Scim;
    archive: Private(|user| Some(without_profile(user.clone())));
    insert: |state, entry, _, user| state.scim.insert(entry, ScimRecord::User(user));
    topics: |state, id, changed| {
        changed.insert(Topic::ScimUser(*id));
        for name in state.scim.names_of(*id) {
            changed.insert(Topic::owner(name));
            if state.scim.is_suspended(name) {
                changed.insert(Topic::Locks);
            }
        }
    };
}

// A group's row changes with each of its members, so it has no topic. Other changes add their own.
table! {
    ScimGroup: ScimId => ScimGroup, in scim.groups;
    key: b"&\x01\x02" + postcard_key;
    codec: tagged_value(2, |group| group.id);
    kind: Scim;
    archive: Private(|group| {
        let ScimGroup { id, display_name, created, modified, external_id: _ } = group.clone();
        Some(ScimGroup { id, display_name, created, modified, external_id: None })
    });
    insert: |state, entry, _, group| state.scim.insert(entry, ScimRecord::Group(group));
}

table! {
    ScimMember: (ScimId, ScimId) => (), in scim.members;
    key: b"&\x01\x03" + postcard_key;
    codec: tagged_pair(3);
    kind: Scim;
    archive: Private(|()| Some(()));
    insert: |state, entry, (group, user), ()| {
        state.scim.insert(entry, ScimRecord::Member(group, user));
    };
    topics: |_, (_, user), changed| changed.insert(Topic::ScimUser(*user));
}

// An error can repeat an attribute, so nothing of it is written once.
table! {
    ScimRefusals: () => Vec<ScimRefusal>, in scim.refusals;
    key: b"&\x01\x04" + postcard_key;
    codec: tagged_value(4, |_| ());
    kind: Scim;
    archive: Private(|_| None);
}

fn without_profile(user: ScimUser) -> ScimUser {
    let ScimUser { id, profile, names, is_deleted, created, modified, revision } = user;
    let profile = ScimProfile {
        user_name: profile.user_name,
        is_active: profile.is_active,
        external_id: None,
        attributes: String::from("{}"),
    };
    ScimUser { id, profile, names, is_deleted, created, modified, revision }
}

impl ScimTables {
    /// All rows as a restore sends them, with the setting first.
    pub(super) fn records(&self) -> Vec<ScimRecord> {
        let mut records = Vec::from_iter(self.setting.as_deref().cloned().map(ScimRecord::Setting));
        records.extend(self.users.values().cloned().map(ScimRecord::User));
        records.extend(self.groups.values().cloned().map(ScimRecord::Group));
        records.extend(self.members.keys().map(|(group, user)| ScimRecord::Member(*group, *user)));
        if !self.refusals.is_empty() {
            records.push(ScimRecord::Refusals(self.refusals.to_vec()));
        }
        records
    }

    /// Adds or replaces a row. Its names must not be those of another user or group.
    pub(super) fn insert(&mut self, entry: &mut Entry, record: ScimRecord) {
        match record {
            ScimRecord::Setting(setting) => {
                let mapping = if setting.is_enabled {
                    Vec::from_iter(setting.groups.iter())
                } else {
                    Vec::new()
                };
                let mapping =
                    mapping.into_iter().map(|(group, name)| (UserKey::of(group), name.clone()));
                self.mapping = mapping.collect();
                self.index_mapping();
                self.setting.set(entry, Some(setting));
            }
            ScimRecord::User(user) => {
                let id = user.id;
                let external = user.profile.external_id.clone();
                self.remove_user(entry, id);
                for name in &user.names {
                    self.users_by_name.insert(UserKey::of(name), id);
                }
                self.suspended.extend(suspended_names(&user));
                self.by_external_id.extend(external.map(|it| (it, id)));
                self.users.insert(entry, id, user);
            }
            ScimRecord::Group(group) => {
                let id = group.id;
                let external = group.external_id.clone();
                self.remove_group(entry, id);
                let key = UserKey::of(&group.display_name);
                self.absent.remove(&key);
                self.groups_by_name.insert(key, id);
                self.by_external_id.extend(external.map(|it| (it, id)));
                self.groups.insert(entry, id, group);
            }
            ScimRecord::Member(group, user) => {
                self.members.insert(entry, (group, user), ());
                self.memberships.insert((user, group));
            }
            ScimRecord::Refusals(refusals) => *self.refusals.get_mut(entry) = refusals,
        }
    }

    fn index_mapping(&mut self) {
        self.mapped_from = KeyTable::default();
        self.absent = KeyTable::default();
        for (group, name) in self.mapping.iter() {
            self.mapped_from.insert((name.clone(), group.clone()));
            self.absent.set(group.clone(), !self.groups_by_name.contains_key(group));
        }
    }

    /// The display names of the groups that are mapped to this name.
    pub(crate) fn groups_mapped_to<'s>(
        &'s self,
        name: &'s str,
    ) -> impl Iterator<Item = &'s UserKey> {
        let later = self.mapped_from.range((name.into(), UserKey::of(""))..);
        later.take_while(move |(found, _)| found == name).map(|(_, group)| group)
    }

    pub(super) fn remove_user(&mut self, entry: &mut Entry, id: ScimId) -> Option<ScimUser> {
        let user = self.users.remove(entry, &id)?;
        for key in user.names.iter().map(|name| UserKey::of(name)) {
            self.users_by_name.remove(&key);
            self.suspended.remove(&key);
        }
        if let Some(external) = user.profile.external_id.clone() {
            self.by_external_id.remove(&(external, id));
        }
        Some(user)
    }

    pub(super) fn remove_group(&mut self, entry: &mut Entry, id: ScimId) -> Option<ScimGroup> {
        let group = self.groups.remove(entry, &id)?;
        let key = UserKey::of(&group.display_name);
        self.groups_by_name.remove(&key);
        self.absent.set(key.clone(), self.mapping.contains_key(&key));
        if let Some(external) = group.external_id.clone() {
            self.by_external_id.remove(&(external, id));
        }
        Some(group)
    }

    pub(super) fn remove_member(&mut self, entry: &mut Entry, group: ScimId, user: ScimId) {
        self.members.remove(entry, &(group, user));
        self.memberships.remove(&(user, group));
    }

    pub(super) fn groups_with(&self, user: ScimId) -> impl Iterator<Item = ScimId> {
        let all = (user, ScimId::FIRST)..=(user, ScimId::LAST);
        self.memberships.range(all).map(|(_, group)| *group)
    }

    /// A provisioned user who is not deleted.
    #[must_use]
    pub fn user(&self, id: ScimId) -> Option<&ScimUser> {
        self.users.get(&id).filter(|user| !user.is_deleted)
    }

    /// The provisioned user whose status applies to this name. It may be deleted.
    #[must_use]
    pub fn user_for(&self, name: &str) -> Option<&ScimUser> {
        let id = self.users_by_name.get(&UserKey::of(name))?;
        self.users.get(id)
    }

    /// The provisioned users, ordered by ID, including deleted ones.
    pub fn users(&self) -> impl Iterator<Item = &ScimUser> {
        self.users.values()
    }

    /// Whether any user is provisioned. Callers can otherwise skip all other checks.
    #[must_use]
    pub fn has_users(&self) -> bool {
        !self.users.is_empty()
    }

    #[must_use]
    pub fn group(&self, id: ScimId) -> Option<&ScimGroup> {
        self.groups.get(&id)
    }

    /// The group with this display name, in any letter case.
    #[must_use]
    pub fn group_named(&self, name: &str) -> Option<&ScimGroup> {
        self.group(*self.groups_by_name.get(&UserKey::of(name))?)
    }

    /// All provisioned groups, ordered by ID.
    pub fn groups(&self) -> impl Iterator<Item = &ScimGroup> {
        self.groups.values()
    }

    /// A group's members, ordered by ID.
    pub fn members_of(&self, group: ScimId) -> impl Iterator<Item = ScimId> {
        let all = (group, ScimId::FIRST)..=(group, ScimId::LAST);
        self.members.range(all).map(|((_, user), ())| *user)
    }

    #[must_use]
    pub fn is_member(&self, group: ScimId, user: ScimId) -> bool {
        self.members.contains_key(&(group, user))
    }

    /// The users and groups with this external ID.
    #[must_use]
    pub fn with_external_id(&self, external_id: &str) -> Vec<ScimId> {
        let all = (external_id.into(), ScimId::FIRST)..=(external_id.into(), ScimId::LAST);
        let found = self.by_external_id.range(all);
        found.map(|(_, id)| *id).collect()
    }

    pub(crate) fn check_not_suspended(&self, owner: &str) -> Result<(), CommandResult> {
        if self.is_suspended(owner) {
            return Err(CommandResult::Unauthorised(Unauthorised::Suspended));
        }
        Ok(())
    }
}

pub(super) fn suspended_names(user: &ScimUser) -> impl Iterator<Item = UserKey> {
    let names = if user.profile.is_active { &[] } else { &user.names[..] };
    names.iter().map(|name| UserKey::of(name))
}
