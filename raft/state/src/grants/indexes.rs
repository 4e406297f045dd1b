//! Stores grants with their indexes, and finds them by owner, server, policy and name.

use alloc::collections::BTreeSet;
use alloc::string::String;

use crate::command::{GrantId, ServerId};
use crate::index::{GroupIndex, NameIndex};
use crate::table::{KeyTable, StateTable};
use crate::{CommandResult, Grant, State, UserKey};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct GrantIndexes {
    /// No set is empty.
    by_owner: StateTable<UserKey, BTreeSet<GrantId>>,
    pub(crate) by_server: GroupIndex<ServerId, GrantId>,
    /// Only the grants that are not revoked.
    pub(crate) by_policy: GroupIndex<String, GrantId>,
    revoked_by_label: NameIndex<GrantId>,
}

/// The refusal to remove an object that these grants use, if there are any.
pub(crate) fn in_use_by<'s>(mut grants: impl Iterator<Item = &'s Grant>) -> Option<CommandResult> {
    let grant = grants.next()?.id;
    Some(CommandResult::InUse { grant, count: (grants.count() as u64).saturating_add(1) })
}

impl State {
    /// A user's grants, including parts and revoked ones, ordered by ID.
    pub fn grants_of_owner(&self, name: &str) -> impl Iterator<Item = &Grant> {
        let ids = self.grant_indexes.by_owner.get(&UserKey::of(name)).into_iter().flatten();
        let similar = ids.filter_map(|id| self.grant(id));
        similar.filter(move |grant| self.is_owned_by(grant.owner.as_deref(), name))
    }

    /// The grants whose owner's key is `first` or a later one, ordered by that key.
    pub fn grants_by_owner_from(&self, first: UserKey) -> impl Iterator<Item = &Grant> {
        let ids = self.grant_indexes.by_owner.range(first..).flat_map(|(_, ids)| ids);
        ids.filter_map(|id| self.grant(id))
    }

    /// The grants and parts for a server, including revoked ones, ordered by ID.
    pub fn grants_on(&self, server: ServerId) -> impl Iterator<Item = &Grant> {
        let ids = self.grant_indexes.by_server.get(&server).into_iter().flat_map(KeyTable::iter);
        ids.filter_map(|id| self.grant(id))
    }

    /// The unrevoked grants and parts with a policy, ordered by ID.
    pub fn grants_with_policy(&self, name: &str) -> impl Iterator<Item = &Grant> {
        let ids = self.grant_indexes.by_policy.get(name).into_iter().flat_map(KeyTable::iter);
        ids.filter_map(|id| self.grant(id))
    }

    /// The revoked grants of this name, ordered by ID, and then the one that is not revoked.
    pub fn grants_labelled(&self, label: &str) -> impl Iterator<Item = &Grant> {
        let ids = self.grant_indexes.revoked_by_label.candidates(label);
        let revoked = ids.filter_map(|id| self.grant(id)).filter(move |grant| grant.label == label);
        revoked.chain(self.grant_by_label(label))
    }

    /// Returns the grant that it replaces.
    pub(crate) fn insert_grant(&mut self, grant: Grant) -> Option<Grant> {
        let old = self.remove_grant(grant.id);
        self.index_grant(&grant, true);
        self.grants.insert(grant.id, grant);
        old
    }

    pub(crate) fn remove_grant(&mut self, id: GrantId) -> Option<Grant> {
        let old = self.grants.remove(&id)?;
        self.index_grant(&old, false);
        Some(old)
    }

    pub(crate) fn index_grant(&mut self, grant: &Grant, is_present: bool) {
        let id = grant.id;
        let indexes = &mut self.grant_indexes;
        indexes.by_server.set(&grant.server, id, is_present);
        if let Some(owner) = &grant.owner {
            let ids = indexes.by_owner.get_or_default(UserKey::of(owner));
            if is_present {
                ids.insert(id);
            } else if ids.remove(&id) && ids.is_empty() {
                indexes.by_owner.remove(&UserKey::of(owner));
            }
        }
        if let Some(end) = grant.end() {
            self.ended.set((end, id), is_present);
        }
        if grant.revoked_at.is_some() {
            return indexes.revoked_by_label.set(&grant.label, id, is_present);
        }
        if let Some(policy) = &grant.policy {
            indexes.by_policy.set(policy, id, is_present);
        }
        if let Some(end) = grant.access_end() {
            self.access_ends.set(end, is_present);
        }
        if is_present {
            self.grant_labels.insert(grant.label.clone(), id);
        } else {
            self.grant_labels.remove(&grant.label);
        }
    }
}
