//! The users of an audit log: the holders of each name over time, and the owner of each grant.
//!
//! Records from cluster version 18 on have users' IDs. Earlier ones have only names, so the
//! directory follows renames and removals, and derives an ID until a record gives the real one.

mod selection;

use std::borrow::{Cow, ToOwned};
use std::collections::{BTreeMap, BTreeSet};
use std::format;
use std::string::String;
use std::vec::Vec;

use sha2::{Digest as _, Sha256};

pub use self::selection::{AmbiguousUser, RecordedUser, SelectedUser};
use crate::read::fields::Fields;
use crate::read::{RecordKind, RecordText};
use crate::user_names::{folded, is_same_user};
use crate::{hex, is_of_grant};

/// A position in [`UserDirectory::users`].
type UserNumber = usize;

#[derive(Clone, Debug, Default)]
struct DirectoryUser {
    user: RecordedUser,
    /// Whether the ID comes from a record, rather than being derived.
    is_identified: bool,
    is_removed: bool,
    has_grants: bool,
    /// The time of the first record.
    since: u64,
    /// Set if a later record has shown that this entry and another are the same user.
    same_as: Option<UserNumber>,
}

/// A grant as the records describe it.
#[derive(Clone, Debug, Default)]
pub struct RecordedGrant {
    pub label: String,
    /// The ID of the grant that it is a part of.
    pub parent: Option<String>,
    /// Whether a record has named its owner, or shown that it has none.
    pub is_owner_known: bool,
    /// Whether it has more records than a baseline's note of its owner.
    has_records: bool,
    user: Option<UserNumber>,
}

/// The users and grants of one audit log. Add the log's records in order.
#[derive(Clone, Debug, Default)]
pub struct UserDirectory {
    users: Vec<DirectoryUser>,
    by_id: BTreeMap<String, UserNumber>,
    /// By case-folded name: each holder, with the record index from which they held it.
    holders: BTreeMap<String, Vec<(u64, UserNumber)>>,
    grants: BTreeMap<String, RecordedGrant>,
    /// The indices of the records that tied a name, an ID or a grant to a user.
    sources: BTreeSet<u64>,
    /// The index and time of the current record.
    now: (u64, u64),
}

impl UserDirectory {
    /// Whether a record other than an intent can change a directory.
    #[must_use]
    pub fn reads(record: &[u8]) -> bool {
        let subject = if RecordKind::Admin.is_of(record) {
            raw_field(record, ",\"action\":\"")
        } else if RecordKind::Baseline.is_of(record) {
            raw_field(record, ",\"object\":\"")
        } else {
            None
        };
        let subject = subject.and_then(|text| text.split('_').next());
        matches!(subject, Some("credential" | "grant" | "owner" | "role" | "user"))
    }

    /// Adds the next record. Only the first intent of each grant is needed.
    pub fn add(&mut self, index: u64, record: &[u8]) {
        let is_new_grant = RecordKind::Intent.is_of(record) && {
            let grant = raw_field(record, ",\"grant\":\"").and_then(|id| self.grants.get(id));
            grant.is_none_or(|grant| !grant.is_owner_known)
        };
        if !is_new_grant && !Self::reads(record) {
            return;
        }
        let fields = Fields::of(str::from_utf8(record).unwrap_or_default());
        self.now = (index, fields.integer("t").unwrap_or(0));
        let text = |name| fields.text(name).map(RecordText::decode).unwrap_or_default();
        if is_new_grant {
            let owner = Some(text("owner")).filter(|owner| !owner.is_empty());
            let user = owner.map(|owner| self.user_named(&owner, None));
            let grant = self.grant_of(&text("grant"), &text("label"), user);
            (grant.is_owner_known, grant.has_records) = (true, true);
            return;
        }
        let target = text("target");
        let name = text("name");
        let id = fields.values("user_id").next();
        match (&*text("action"), &*text("object")) {
            ("owner_rename", _) => self.rename(&target, &name, id.as_deref()),
            ("owner_remove", _) if id.is_some() || self.holder(&name).is_some() => {
                let user = self.user_named(&name, id.as_deref());
                self.release(user, &name);
                self.change(user, |user| user.is_removed = true);
            }
            ("role_put" | "role_remove", _) | (_, "role") => {
                self.user_named(&target, id.as_deref());
            }
            ("credential_set", _) if fields.values("user").next().is_some() => {
                self.user_named(&target, None);
            }
            (_, "user") if fields.values("status").any(|status| status == "former") => {
                self.add_former_name(&target, &name);
            }
            (_, "user") => {
                let holder = self.holder(&name);
                let user = self.identify(holder, &target);
                self.give(user, &name);
            }
            (action, object) if action.starts_with("grant_") || object.starts_with("grant") => {
                self.add_grant(&target, &name, &fields).has_records |= object != "grant_owner";
            }
            _ => {}
        }
    }

    fn add_grant(&mut self, id: &str, label: &str, fields: &Fields<'_>) -> &mut RecordedGrant {
        let mut owners = fields.values("owner");
        let owner = owners.next();
        let new_owner = owners.next();
        let owner_id = fields.values("owner_id").next();
        // A revoked grant keeps its owner's name, which may have passed to another user.
        let status = fields.values("status").next();
        let holder = if status.as_deref() == Some("revoked") { None } else { owner.as_ref() };
        let known = self.grants.get(id).and_then(|grant| grant.user);
        let user = match (known.map(|user| self.root(user)), holder, owner_id) {
            (None, Some(name), id) => Some(self.user_named(name, id.as_deref())),
            (known, _, Some(id)) => Some(self.identify(known, &id)),
            (known, _, None) => known,
        };
        if let Some((user, name)) = user.zip(new_owner.filter(|new| Some(new) != owner.as_ref())) {
            self.give(user, &name);
        }
        let grant = self.grant_of(id, label, user);
        grant.is_owner_known |= user.is_some() || (status.is_some() && owner.is_none());
        if let Some(parent) = fields.values("parent").next()
            && label.contains('/')
        {
            grant.parent = Some(Cow::into_owned(parent));
        }
        grant
    }

    fn grant_of(&mut self, id: &str, label: &str, user: Option<UserNumber>) -> &mut RecordedGrant {
        let known = self.grants.get(id).and_then(|grant| grant.user);
        if let Some(user) = user.filter(|user| known != Some(*user)) {
            self.change(user, |user| user.has_grants = true);
        }
        let grant = self.grants.entry(id.to_owned()).or_default();
        grant.user = user;
        if !label.is_empty() {
            label.clone_into(&mut grant.label);
        }
        grant
    }

    fn rename(&mut self, from: &str, to: &str, id: Option<&str>) {
        let user = self.user_named(from, id);
        self.release(user, from);
        self.give(user, to);
        // A rename can take the name of a user whose grants have all ended.
        let has_it = |it: &DirectoryUser| it.user.names.iter().any(|it| is_same_user(it, to));
        let other = self.holders_of(to).find(|it| *it != user && self.is(*it, has_it));
        if let Some(other) = other {
            self.release(other, to);
        }
    }

    fn add_former_name(&mut self, id: &str, name: &str) {
        // The upgrade gives an ID to the user who was last removed under this name.
        let removed = self
            .holders_of(name)
            .find(|user| self.is(*user, |it| it.is_removed && is_same_user(it.user.name(), name)));
        let removed = if self.by_id.contains_key(id) { None } else { removed };
        let user = self.identify(removed, id);
        if !self.is(user, |it| it.user.former_names.iter().any(|it| is_same_user(it, name))) {
            self.release(user, name);
        }
    }

    /// The user who has this name in the current record. A free name gets a new user.
    fn user_named(&mut self, name: &str, id: Option<&str>) -> UserNumber {
        let user = match (self.holder(name), id) {
            (Some(holder), None) => return holder,
            (holder, Some(id)) => {
                let holder = if self.by_id.contains_key(id) { None } else { holder };
                self.identify(holder, id)
            }
            (None, None) => {
                let digest = Sha256::digest(format!("{} {} {name}", self.now.0, self.now.1));
                self.create(&format!("usr_{}", hex(digest.get(..8).unwrap_or_default())))
            }
        };
        self.give(user, name);
        user
    }

    /// The user with this ID. `candidate` is the same user, unless a record gave them another ID.
    fn identify(&mut self, candidate: Option<UserNumber>, id: &str) -> UserNumber {
        let known = self.by_id.get(id).map(|user| self.root(*user));
        let user = known.unwrap_or_else(|| self.create(id));
        if self.is(user, |it| !it.is_identified) {
            self.change(user, |it| it.is_identified = true);
        }
        if let Some(candidate) = candidate.filter(|it| self.is(*it, |it| !it.is_identified)) {
            self.merge(candidate, user);
        }
        user
    }

    fn create(&mut self, id: &str) -> UserNumber {
        let user = RecordedUser { id: id.to_owned(), ..RecordedUser::default() };
        self.by_id.insert(id.to_owned(), self.users.len());
        self.users.push(DirectoryUser { user, since: self.now.1, ..DirectoryUser::default() });
        self.users.len() - 1
    }

    fn merge(&mut self, from: UserNumber, into: UserNumber) {
        let mut moved = RecordedUser::default();
        self.change(from, |it| {
            (moved, it.same_as) = (core::mem::take(&mut it.user), Some(into));
        });
        self.change(into, |it| {
            it.user.names.extend(moved.names);
            it.user.former_names.extend(moved.former_names);
        });
    }

    fn give(&mut self, user: UserNumber, name: &str) {
        // A role or credential record can use a new name before any record links it to a user.
        let is_identified = self.is(user, |it| it.is_identified);
        let is_provisional = |it: &DirectoryUser| {
            !it.is_identified && !it.has_grants && (is_identified || it.since == self.now.1)
        };
        // Two SSO accounts from an early release may differ only in letter case.
        let keeps_it =
            |it: &DirectoryUser| it.is_identified && it.user.names.iter().all(|it| it != name);
        match self.holder(name) {
            Some(holder) if holder == user => return,
            Some(holder) if self.is(holder, is_provisional) => self.merge(holder, user),
            Some(holder) if self.is(holder, keeps_it) => {}
            Some(holder) => self.release(holder, name),
            None => {}
        }
        self.change(user, |it| {
            forget(&mut it.user, name);
            it.user.names.push(name.to_owned());
        });
        self.holders.entry(folded(name)).or_default().push((self.now.0, user));
    }

    fn release(&mut self, user: UserNumber, name: &str) {
        self.change(user, |it| {
            forget(&mut it.user, name);
            it.user.former_names.push(name.to_owned());
        });
    }

    fn change(&mut self, user: UserNumber, change: impl FnOnce(&mut DirectoryUser)) {
        self.sources.insert(self.now.0);
        if let Some(user) = self.users.get_mut(user) {
            change(user);
        }
    }

    fn is(&self, user: UserNumber, test: impl FnOnce(&DirectoryUser) -> bool) -> bool {
        self.users.get(user).is_some_and(test)
    }

    fn root(&self, mut user: UserNumber) -> UserNumber {
        while let Some(other) = self.users.get(user).and_then(|it| it.same_as) {
            user = other;
        }
        user
    }

    fn get(&self, user: UserNumber) -> Option<&RecordedUser> {
        self.users.get(self.root(user)).map(|it| &it.user)
    }

    /// The users who have held a name, newest first.
    fn holders_of(&self, name: &str) -> impl Iterator<Item = UserNumber> {
        let holders = self.holders.get(&folded(name)).into_iter().flatten();
        holders.rev().map(|(_, user)| self.root(*user))
    }

    /// The present holder of a name. An exact match wins over a case-insensitive one.
    fn holder(&self, name: &str) -> Option<UserNumber> {
        let find = |is_same: fn(&str, &str) -> bool| {
            let has_it = |it: &DirectoryUser| it.user.names.iter().any(|it| is_same(it, name));
            self.holders_of(name).find(|user| self.is(*user, has_it))
        };
        find(|one, other| one == other).or_else(|| find(is_same_user))
    }

    /// All users, in the order of their first records.
    pub fn users(&self) -> impl Iterator<Item = &RecordedUser> {
        self.users.iter().filter(|it| it.same_as.is_none()).map(|it| &it.user)
    }

    /// All grants, by ID.
    #[must_use]
    pub const fn grants(&self) -> &BTreeMap<String, RecordedGrant> {
        &self.grants
    }

    /// The user of the grant with this ID.
    #[must_use]
    pub fn owner_of(&self, grant: &str) -> Option<&RecordedUser> {
        self.get(self.grants.get(grant)?.user?)
    }

    /// The user whom a name means in the record with this index.
    #[must_use]
    pub fn holder_at(&self, name: &str, index: u64) -> Option<&RecordedUser> {
        let holders = self.holders.get(&folded(name))?;
        let earlier = holders.partition_point(|(since, _)| *since <= index);
        self.get(holders.get(earlier.saturating_sub(1))?.1)
    }

    /// The user with this ID, or the name's present holder, or else its only former one.
    pub fn select(&self, wanted: &str) -> Result<Option<SelectedUser>, AmbiguousUser> {
        let has_had = |user: &&RecordedUser| user.all_names().any(|it| is_same_user(it, wanted));
        let mut others: Vec<RecordedUser> = self.users().filter(has_had).cloned().collect();
        let by_id = self.by_id.get(&wanted.to_ascii_lowercase()).copied();
        let found = by_id.or_else(|| self.holder(wanted));
        let user = match (found.and_then(|user| self.get(user)), others.as_slice()) {
            (Some(user), _) | (None, [user]) => user.clone(),
            (None, []) => return Ok(None),
            (None, _) => return Err(AmbiguousUser(others)),
        };
        others.retain(|other| other.id != user.id);
        let is_theirs = |id: &&String| self.owner_of(id).is_some_and(|it| it.id == user.id);
        let grants = self.grants.keys().filter(is_theirs).cloned().collect();
        Ok(Some(SelectedUser { user, grants, others }))
    }

    /// The IDs of the grants that have records here, and this name or ID, with their parts.
    pub fn grants_named(&self, wanted: Option<&str>) -> BTreeSet<String> {
        let is_meant = |(id, grant): &(&String, &RecordedGrant)| match wanted {
            // An ID means one grant, even if another grant has that text as its name.
            Some(wanted) if self.grants.contains_key(wanted) => {
                *id == wanted || grant.parent.as_deref() == Some(wanted)
            }
            Some(wanted) => is_of_grant(&grant.label, wanted),
            None => true,
        };
        let all = self.grants.iter().filter(|(_, grant)| grant.has_records);
        all.filter(is_meant).map(|(id, _)| id.clone()).collect()
    }

    /// Whether this record tied a name, an ID or a grant to a user.
    pub fn is_source(&self, index: u64) -> bool {
        self.sources.contains(&index)
    }
}

fn forget(user: &mut RecordedUser, name: &str) {
    user.names.retain(|it| !is_same_user(it, name));
    user.former_names.retain(|it| !is_same_user(it, name));
}

/// The string after `start`. A quote inside a string is escaped, so the search finds only a field.
fn raw_field<'r>(record: &'r [u8], start: &str) -> Option<&'r str> {
    let (_, rest) = str::from_utf8(record).ok()?.split_once(start)?;
    rest.split('"').next()
}
