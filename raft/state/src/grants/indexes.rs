//! Stores grants with their indexes, and finds them by owner, server, policy and name.

use alloc::string::String;

use crate::command::{GrantId, ServerId};
use crate::index::{GroupIndex, NameIndex};
use crate::table::{InlineTable, KeyTable};
use crate::{CommandResult, Grant, State};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct GrantIndexes {
    by_owner: NameIndex<GrantId>,
    pub(crate) by_server: GroupIndex<ServerId, GrantId>,
    /// Only the grants that are not revoked.
    pub(crate) by_policy: GroupIndex<String, GrantId>,
    revoked_by_label: NameIndex<GrantId>,
    /// Each grant's part in the basis of plans, which `approvals/basis.rs` keeps current.
    pub(crate) digests: InlineTable<(ServerId, GrantId), [u8; 32]>,
}

/// The refusal to remove an object that these grants use, if there are any.
pub(crate) fn in_use_by<'s>(mut grants: impl Iterator<Item = &'s Grant>) -> Option<CommandResult> {
    let grant = grants.next()?.id;
    Some(CommandResult::InUse { grant, count: (grants.count() as u64).saturating_add(1) })
}

impl State {
    /// A user's grants, including parts and revoked ones, ordered by ID.
    pub fn grants_of_owner(&self, name: &str) -> impl Iterator<Item = &Grant> {
        let similar = self.grant_indexes.by_owner.candidates(name).filter_map(|id| self.grant(id));
        similar.filter(move |grant| self.is_owned_by(grant.owner.as_deref(), name))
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
        self.grant_indexes.digests.remove(&(old.server, id));
        Some(old)
    }

    pub(crate) fn index_grant(&mut self, grant: &Grant, is_present: bool) {
        let id = grant.id;
        let indexes = &mut self.grant_indexes;
        indexes.by_server.set(&grant.server, id, is_present);
        if let Some(owner) = &grant.owner {
            indexes.by_owner.set(owner, id, is_present);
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
