//! Stores grants with their indexes, and finds them by owner, server, policy and name.

use alloc::collections::BTreeSet;
use alloc::string::String;
use core::ops::Bound::{Excluded, Unbounded};

use crate::audit::entry::Entry;
use crate::command::{GrantId, Micros, ServerId};
use crate::index::{GroupIndex, NameIndex};
use crate::rows::encoding::raw_key;
use crate::rows::{Rows, row, table};
use crate::table::{InlineTable, KeyTable, StateTable};
use crate::{CommandResult, Grant, State, UserKey};

/// The grants and their indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GrantTable {
    pub(crate) rows: Rows<row::Grant>,
    /// Only the grants that are not revoked.
    pub(crate) by_label: InlineTable<String, GrantId>,
    revoked_by_label: NameIndex<GrantId>,
    /// No set is empty.
    by_owner: StateTable<UserKey, BTreeSet<GrantId>>,
    by_server: GroupIndex<ServerId, GrantId>,
    /// Only the grants that are not revoked.
    by_policy: GroupIndex<String, GrantId>,
    /// By the time of their revocation or expiry, if they have one.
    by_end: KeyTable<(Micros, GrantId)>,
    /// By the end of their requested access.
    by_access_end: KeyTable<(Micros, GrantId)>,
}

table! {
    Grant: GrantId => Grant, in grants.rows;
    key: b"t" + raw_key;
    codec: custom(|_, grant| grant.to_row(), |row| Grant::from_row(row).map(|it| (it.id, it)));
    kind: Grant;
    archive: WriteOnce;
    insert: |state, entry, _, grant| drop(state.grants.insert(entry, grant));
    topics: |state, id, changed| state.add_grant_topics(*id, changed);
}

/// The refusal to remove an object that these grants use, if there are any.
pub(crate) fn in_use_by<'s>(mut grants: impl Iterator<Item = &'s Grant>) -> Option<CommandResult> {
    let grant = grants.next()?.id;
    Some(CommandResult::InUse { grant, count: (grants.count() as u64).saturating_add(1) })
}

impl GrantTable {
    /// Returns the grant that it replaces.
    pub(super) fn insert(&mut self, entry: &mut Entry, grant: Grant) -> Option<Grant> {
        let old = self.remove(entry, grant.id);
        self.index(&grant, true);
        self.rows.insert(entry, grant.id, grant);
        old
    }

    pub(crate) fn remove(&mut self, entry: &mut Entry, id: GrantId) -> Option<Grant> {
        let old = self.rows.remove(entry, &id)?;
        self.index(&old, false);
        Some(old)
    }

    pub(crate) fn contains(&self, id: &GrantId) -> bool {
        self.rows.contains_key(id)
    }

    pub(crate) fn share(&mut self, from: &Self, grant: &Grant) {
        self.rows.share(&from.rows, &grant.id);
        self.index(grant, true);
    }

    /// The grants that were revoked or expired at or before this time, earliest first.
    pub(crate) fn ended_by(&self, time: Micros) -> impl Iterator<Item = GrantId> {
        self.by_end.due(move |(end, _)| *end <= time).map(|(_, id)| *id)
    }

    /// Including revoked grants.
    pub(crate) fn ids_on(&self, server: &ServerId) -> Option<&KeyTable<GrantId>> {
        self.by_server.get(server)
    }

    pub(crate) fn ids_with_policy(&self, name: &str) -> Option<&KeyTable<GrantId>> {
        self.by_policy.get(name)
    }

    /// The requested access that ends first, and its grant.
    pub(crate) fn first_access_end(&self) -> Option<(Micros, GrantId)> {
        self.by_access_end.first().copied()
    }

    fn index(&mut self, grant: &Grant, is_present: bool) {
        let id = grant.id;
        self.by_server.set(&grant.server, id, is_present);
        if let Some(owner) = &grant.owner {
            let ids = self.by_owner.get_or_default(UserKey::of(owner));
            if is_present {
                ids.insert(id);
            } else if ids.remove(&id) && ids.is_empty() {
                self.by_owner.remove(&UserKey::of(owner));
            }
        }
        if let Some(end) = grant.end() {
            self.by_end.set((end, id), is_present);
        }
        if grant.revoked_at.is_some() {
            return self.revoked_by_label.set(&grant.label, id, is_present);
        }
        if let Some(policy) = &grant.policy {
            self.by_policy.set(policy, id, is_present);
        }
        if let Some(end) = grant.access_end() {
            self.by_access_end.set(end, is_present);
        }
        if is_present {
            self.by_label.insert(grant.label.clone(), id);
        } else {
            self.by_label.remove(&grant.label);
        }
    }

    /// The grants whose owner's key is `first` or a later one, ordered by that key.
    pub fn by_owner_from(&self, first: UserKey) -> impl Iterator<Item = &Grant> {
        let ids = self.by_owner.range(first..).flat_map(|(_, ids)| ids);
        ids.filter_map(|id| self.get(id))
    }

    /// The grants and parts for a server, including revoked ones, ordered by ID.
    pub fn on_server(&self, server: ServerId) -> impl Iterator<Item = &Grant> {
        let ids = self.by_server.get(&server).into_iter().flat_map(KeyTable::iter);
        ids.filter_map(|id| self.get(id))
    }

    /// The unrevoked grants and parts with a policy, ordered by ID.
    pub fn with_policy(&self, name: &str) -> impl Iterator<Item = &Grant> {
        let ids = self.by_policy.get(name).into_iter().flat_map(KeyTable::iter);
        ids.filter_map(|id| self.get(id))
    }

    /// The revoked grants of this name, ordered by ID, and then the one that is not revoked.
    pub fn labelled(&self, label: &str) -> impl Iterator<Item = &Grant> {
        let ids = self.revoked_by_label.candidates(label);
        let revoked = ids.filter_map(|id| self.get(id)).filter(move |grant| grant.label == label);
        revoked.chain(self.by_label(label))
    }

    /// A grant by its ID, including revoked and expired grants.
    #[must_use]
    pub fn get(&self, id: &GrantId) -> Option<&Grant> {
        self.rows.get(id)
    }

    /// The one grant of this label that is not revoked.
    #[must_use]
    pub fn by_label(&self, label: &str) -> Option<&Grant> {
        self.by_label.get(label).and_then(|id| self.rows.get(id))
    }

    /// All grants, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Grant> {
        self.rows.values()
    }

    /// The grants that are not revoked and expire after the first time, up to the second one.
    pub fn expiring(&self, after: Micros, until: Micros) -> impl Iterator<Item = &Grant> {
        let first = (Micros(after.0.saturating_add(1)), GrantId([0; 12]));
        let ending = self.by_end.range(first..);
        let ending = ending.take_while(move |(end, _)| *end <= until);
        let grants = ending.filter_map(|(_, id)| self.rows.get(id));
        grants.filter(|grant| grant.revoked_at.is_none())
    }

    /// The grants with a higher ID, including revoked ones.
    pub fn after_id(&self, id: GrantId) -> impl Iterator<Item = &Grant> {
        self.rows.range((Excluded(id), Unbounded)).map(|(_, grant)| grant)
    }

    /// Whether any requested access is over at this time. The next entry ends it.
    #[must_use]
    pub fn has_access_to_end(&self, now: Micros) -> bool {
        self.first_access_end().is_some_and(|(until, _)| until <= now)
    }

    /// Whether a grant that once existed is revoked. A deleted grant counts as revoked.
    #[must_use]
    pub fn is_revoked(&self, grant: &GrantId) -> bool {
        self.rows.get(grant).is_none_or(|grant| grant.revoked_at.is_some())
    }
}

impl State {
    /// A user's grants, including parts and revoked ones, ordered by ID.
    pub fn grants_of_owner(&self, name: &str) -> impl Iterator<Item = &Grant> {
        let ids = self.grants.by_owner.get(&UserKey::of(name)).into_iter().flatten();
        let similar = ids.filter_map(|id| self.grants.get(id));
        similar.filter(move |grant| self.is_owned_by(grant.owner.as_deref(), name))
    }
}
