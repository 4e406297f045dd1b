//! Fills the directory of users after an upgrade or a restore.
//!
//! Before user IDs, the state did not remember renames, so the owner's name in a revoked grant may
//! belong to another user by now. The leader imports these grants from its audit log.

use alloc::string::String;
use alloc::vec::Vec;

use super::names::UserKey;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::audit::evidence::day_of;
use crate::command::{GrantHistory, GrantId, SsoUser, User};
use crate::users::directory::UserTables;
use crate::{State, limits};

impl UserTables {
    /// Whether former names and ended grants have yet to be imported from the audit log.
    #[must_use]
    pub fn is_import_due(&self) -> bool {
        *self.is_import_due
    }
}

impl State {
    /// Gives an ID to each user with an SSO account, a role, a credential or an active grant.
    pub(crate) fn migrate_user_ids(&mut self, entry: &mut Entry) {
        let mut sso_users: Vec<_> = self.sso_users.iter().cloned().collect();
        // The name that an account has used last becomes the one that is shown.
        sso_users.sort_by_key(|sso_user| sso_user.confirmed);
        for sso_user in sso_users {
            self.register_sso_user(entry, &sso_user);
        }
        let owners = self.credentials.iter().filter_map(|one| one.owner.clone());
        let names = self.roles.iter().map(|staff| staff.user.clone()).chain(owners);
        for name in names.collect::<Vec<String>>() {
            self.register_user(entry, &name, None);
        }
        for id in Vec::from_iter(self.grants.after_label("").map(|grant| grant.id)) {
            self.register_grant(entry, id);
        }
        if !self.grants.rows.is_empty() || !self.day_keys.plain.is_empty() {
            *self.directory.is_import_due.get_mut(entry) = true;
        }
    }

    pub(crate) fn register_sso_user(&mut self, entry: &mut Entry, sso_user: &SsoUser) {
        self.register_user(entry, &sso_user.owner, sso_user.subject.as_ref());
        if sso_user.removed {
            self.release_name(entry, &sso_user.owner);
        }
    }

    pub(crate) fn import_users(
        &mut self,
        entry: &mut Entry,
        users: Vec<User>,
        grants: Vec<GrantHistory>,
    ) -> CommandStepResult {
        within("users", users.len(), limits::IMPORTED)?;
        within("grants", grants.len(), limits::IMPORTED)?;
        let labels = grants.iter().map(|grant| &*grant.label);
        for name in users.iter().flat_map(User::all_names).chain(labels) {
            within("name", name.len(), limits::NAME_BYTES)?;
        }
        for user in users {
            let merged = self.merged_user(user);
            self.directory.insert(entry, merged);
        }
        for mut history in grants {
            if self.directory.grant_history(&history.grant).is_none() {
                let is_deleted = self.grants.get(&history.grant).is_none();
                history.deleted_on = is_deleted.then(|| day_of(entry.t));
                self.directory.insert_grant(entry, history);
            }
        }
        Ok(DONE)
    }

    /// The row to store for an imported user. An import never takes a name from its present
    /// holder: a new user gets such a name as a former one. A known user only gains former names.
    fn merged_user(&self, mut new: User) -> User {
        let Some(known) = self.directory.get(&new.id) else {
            let is_taken = |name: &mut String| {
                let holder = self.user_named(name);
                // Two SSO accounts may have names that differ only in letter case, so only the same
                // spelling takes an account's name.
                holder.is_some_and(|user| new.subject.is_none() || user.names.contains(name))
            };
            new.former_names.extend(new.names.extract_if(.., is_taken));
            return new;
        };
        let is_new = |name: &&str| !known.all_names().any(|it| UserKey::matches(it, name));
        let earlier = new.all_names().filter(is_new).map(String::from);
        User { former_names: earlier.chain(known.former_names.clone()).collect(), ..known.clone() }
    }

    /// A grant that the audit log did not explain goes to the only user who has had its owner's
    /// name. Otherwise its user stays unknown, and every legal hold covers it.
    pub(crate) fn finish_user_import(&mut self, entry: &mut Entry) {
        let unknown =
            self.grants.iter().filter(|it| self.directory.grant_history(&it.id).is_none());
        let found = unknown.filter_map(|grant| match &grant.owner {
            None => Some((grant.id, None)),
            Some(owner) => match self.directory.ever_named(owner).as_slice() {
                [only] => Some((grant.id, Some(only.id))),
                _ => None,
            },
        });
        for (id, user) in found.collect::<Vec<(GrantId, _)>>() {
            self.store_grant_history(entry, id, user);
        }
        if self.directory.is_import_due() {
            *self.directory.is_import_due.get_mut(entry) = false;
            self.baseline_begin(entry);
        }
    }
}
