//! The stored rows about SCIM, and their indexes.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::command::{ScimGroup, ScimId, ScimRecord, ScimRefusal, ScimSetting, ScimUser};
use crate::rows::{Row, ScimRow};
use crate::table::{InlineTable, KeyTable, StateTable};
use crate::{State, UserKey};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ScimTables {
    pub(super) setting: Option<Arc<ScimSetting>>,
    pub(crate) users: StateTable<ScimId, ScimUser>,
    pub(crate) groups: StateTable<ScimId, ScimGroup>,
    /// Each group with each of its members.
    pub(crate) members: KeyTable<(ScimId, ScimId)>,
    pub(super) refusals: Vec<ScimRefusal>,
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

impl ScimTables {
    pub(crate) fn rows(&self) -> impl Iterator<Item = ScimRow> {
        let members = self.members.iter();
        let setting = self.setting.iter().map(|_| ScimRow::Setting);
        setting
            .chain(self.users.keys().copied().map(ScimRow::User))
            .chain(self.groups.keys().copied().map(ScimRow::Group))
            .chain(members.map(|(group, user)| ScimRow::Member(*group, *user)))
            .chain(self.refusals.first().map(|_| ScimRow::Refusals))
    }

    pub(crate) fn get(&self, row: ScimRow) -> Option<ScimRecord> {
        match row {
            ScimRow::Setting => self.setting.as_deref().cloned().map(ScimRecord::Setting),
            ScimRow::User(id) => self.users.get(&id).cloned().map(ScimRecord::User),
            ScimRow::Group(id) => self.groups.get(&id).cloned().map(ScimRecord::Group),
            ScimRow::Member(group, user) => {
                let is_member = self.members.contains(&(group, user));
                is_member.then_some(ScimRecord::Member(group, user))
            }
            ScimRow::Refusals => {
                self.refusals.first().map(|_| ScimRecord::Refusals(self.refusals.clone()))
            }
        }
    }

    /// Adds or replaces a row. Its names must not be those of another user or group.
    pub(crate) fn insert(&mut self, record: ScimRecord) -> Row {
        Row::from(match record {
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
                self.setting = Some(Arc::new(setting));
                ScimRow::Setting
            }
            ScimRecord::User(user) => {
                let id = user.id;
                let external = user.profile.external_id.clone();
                self.remove_user(id);
                for name in &user.names {
                    self.users_by_name.insert(UserKey::of(name), id);
                }
                self.suspended.extend(suspended_names(&user));
                self.by_external_id.extend(external.map(|it| (it, id)));
                self.users.insert(id, user);
                ScimRow::User(id)
            }
            ScimRecord::Group(group) => {
                let id = group.id;
                let external = group.external_id.clone();
                self.remove_group(id);
                let key = UserKey::of(&group.display_name);
                self.absent.remove(&key);
                self.groups_by_name.insert(key, id);
                self.by_external_id.extend(external.map(|it| (it, id)));
                self.groups.insert(id, group);
                ScimRow::Group(id)
            }
            ScimRecord::Member(group, user) => {
                self.members.insert((group, user));
                self.memberships.insert((user, group));
                ScimRow::Member(group, user)
            }
            ScimRecord::Refusals(refusals) => {
                self.refusals = refusals;
                ScimRow::Refusals
            }
        })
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

    pub(super) fn remove_user(&mut self, id: ScimId) -> Option<ScimUser> {
        let user = self.users.remove(&id)?;
        for key in user.names.iter().map(|name| UserKey::of(name)) {
            self.users_by_name.remove(&key);
            self.suspended.remove(&key);
        }
        if let Some(external) = user.profile.external_id.clone() {
            self.by_external_id.remove(&(external, id));
        }
        Some(user)
    }

    pub(super) fn remove_group(&mut self, id: ScimId) -> Option<ScimGroup> {
        let group = self.groups.remove(&id)?;
        let key = UserKey::of(&group.display_name);
        self.groups_by_name.remove(&key);
        self.absent.set(key.clone(), self.mapping.contains_key(&key));
        if let Some(external) = group.external_id.clone() {
            self.by_external_id.remove(&(external, id));
        }
        Some(group)
    }

    pub(super) fn remove_member(&mut self, group: ScimId, user: ScimId) -> Row {
        self.members.remove(&(group, user));
        self.memberships.remove(&(user, group));
        ScimRow::Member(group, user).into()
    }

    pub(super) fn groups_with(&self, user: ScimId) -> impl Iterator<Item = ScimId> {
        let all = (user, ScimId::FIRST)..=(user, ScimId::LAST);
        self.memberships.range(all).map(|(_, group)| *group)
    }
}

pub(super) fn suspended_names(user: &ScimUser) -> impl Iterator<Item = UserKey> {
    let names = if user.profile.is_active { &[] } else { &user.names[..] };
    names.iter().map(|name| UserKey::of(name))
}

impl State {
    /// A provisioned user who is not deleted.
    #[must_use]
    pub fn scim_user(&self, id: ScimId) -> Option<&ScimUser> {
        self.scim.users.get(&id).filter(|user| !user.is_deleted)
    }

    /// The provisioned user whose status applies to this name. It may be deleted.
    #[must_use]
    pub fn scim_user_for(&self, name: &str) -> Option<&ScimUser> {
        let id = self.scim.users_by_name.get(&UserKey::of(name))?;
        self.scim.users.get(id)
    }

    /// The provisioned users, ordered by ID, including deleted ones.
    pub fn scim_users(&self) -> impl Iterator<Item = &ScimUser> {
        self.scim.users.values()
    }

    /// Whether any user is provisioned. Callers can otherwise skip all other checks.
    #[must_use]
    pub fn has_scim_users(&self) -> bool {
        !self.scim.users.is_empty()
    }

    #[must_use]
    pub fn scim_group(&self, id: ScimId) -> Option<&ScimGroup> {
        self.scim.groups.get(&id)
    }

    /// The group with this display name, in any letter case.
    #[must_use]
    pub fn scim_group_named(&self, name: &str) -> Option<&ScimGroup> {
        self.scim_group(*self.scim.groups_by_name.get(&UserKey::of(name))?)
    }

    /// All provisioned groups, ordered by ID.
    pub fn scim_groups(&self) -> impl Iterator<Item = &ScimGroup> {
        self.scim.groups.values()
    }

    /// A group's members, ordered by ID.
    pub fn scim_members(&self, group: ScimId) -> impl Iterator<Item = ScimId> {
        let all = (group, ScimId::FIRST)..=(group, ScimId::LAST);
        self.scim.members.range(all).map(|(_, user)| *user)
    }

    #[must_use]
    pub fn is_scim_member(&self, group: ScimId, user: ScimId) -> bool {
        self.scim.members.contains(&(group, user))
    }

    /// The users and groups with this external ID.
    #[must_use]
    pub fn scim_ids_of(&self, external_id: &str) -> Vec<ScimId> {
        let all = (external_id.into(), ScimId::FIRST)..=(external_id.into(), ScimId::LAST);
        let found = self.scim.by_external_id.range(all);
        found.map(|(_, id)| *id).collect()
    }
}
