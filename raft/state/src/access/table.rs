//! The stored rows about access, and their index.

use alloc::string::String;
use alloc::vec::Vec;

use crate::audit::entry::Entry;
use crate::codec::encode;
use crate::command::{
    AccessRecord, AccessRemoval, ListScope, Micros, RemovedAccess, ScimId, ServerId, TeamReach,
    TokenHash,
};
use crate::rows::encoding::{decode_tagged, postcard_key};
use crate::rows::{InlineRows, Rows, row, table};
use crate::table::{InlineTable, KeyTable};
use crate::topics::Topic;

/// What was taken away, and what was allowed beyond the default.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessTables {
    pub(super) removals: Rows<row::Removal>,
    /// The removals that may be evicted, in that order.
    pub(crate) evictable: KeyTable<EvictionRank>,
    /// The removals of names, by SCIM group. A group has at most one.
    pub(crate) former_group_names: InlineTable<ScimId, String>,
    pub(super) seen_tokens: InlineRows<row::SeenToken>,
    /// No value is the default.
    pub(crate) team_reach: InlineRows<row::TeamReach>,
    pub(crate) first_lists: InlineRows<row::FirstList>,
}

// The removal of a membership comes with a SCIM row, which has its topic.
table! {
    Removal: RemovedAccess => AccessRemoval, in access.removals;
    key: b"-\x01\x00" + postcard_key;
    codec: tagged_value(0, |removal| removal.access.clone());
    kind: Access;
    archive: WriteOnce;
    insert: |state, entry, _, removal| state.access.insert_removal(entry, removal);
}

table! {
    SeenToken: TokenHash => (), in access.seen_tokens;
    key: b"-\x01\x01" + postcard_key;
    codec: tagged_pair(1);
    kind: Access;
    archive: WriteOnce;
}

table! {
    TeamReach: String => TeamReach, in access.team_reach;
    key: b"-\x01\x02" + postcard_key;
    codec: tagged_pair(2);
    kind: Access;
    archive: WriteOnce;
    topics: |_, _, changed| changed.insert(Topic::SsoAccess);
}

table! {
    FirstList: (ServerId, ListScope) => Micros, in access.first_lists;
    key: b"-\x01\x03" + postcard_key;
    codec: custom(|key, end| encode(&(3_u8, key, end.0)), |row| {
        decode_tagged(&3_u8, row).map(|(key, end)| (key, Micros(end)))
    });
    kind: Access;
    archive: WriteOnce;
}

/// Single memberships go first. They are many, and matter only until the user's next token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EvictionRank {
    is_lasting: bool,
    time: Micros,
    pub(super) access: RemovedAccess,
}

impl EvictionRank {
    fn of(removal: &AccessRemoval) -> Option<Self> {
        // Without these, a group's members would get other access. They need no eviction: a group
        // has at most one former name, and only a name that an administrator has mapped is noted.
        let is_of_group = matches!(
            removal.access,
            RemovedAccess::GroupName { .. } | RemovedAccess::Membership { user: None, .. }
        );
        (!removal.is_in_files && !is_of_group).then(|| Self {
            is_lasting: !matches!(removal.access, RemovedAccess::Membership { user: Some(_), .. }),
            time: removal.time,
            access: removal.access.clone(),
        })
    }
}

impl AccessTables {
    /// All rows, as a restore sends them.
    pub(super) fn records(&self) -> Vec<AccessRecord> {
        let mut records =
            Vec::from_iter(self.removals.values().cloned().map(AccessRecord::Removal));
        records.extend(self.seen_tokens.keys().copied().map(AccessRecord::SeenToken));
        for (team, reach) in self.team_reach.iter() {
            records.push(AccessRecord::TeamReach(team.clone(), *reach));
        }
        for ((server, scope), end) in self.first_lists.iter() {
            records.push(AccessRecord::FirstList(*server, *scope, *end));
        }
        records
    }

    pub(super) fn insert_removal(&mut self, entry: &mut Entry, removal: AccessRemoval) {
        self.forget_removal(entry, &removal.access);
        self.evictable.extend(EvictionRank::of(&removal));
        if let RemovedAccess::GroupName { name, group } = &removal.access {
            self.former_group_names.insert(*group, name.clone());
        }
        self.removals.insert(entry, removal.access.clone(), removal);
    }

    /// The access is given again.
    pub(crate) fn forget_removal(&mut self, entry: &mut Entry, access: &RemovedAccess) {
        let removal = self.removals.remove(entry, access);
        if let Some(rank) = removal.as_ref().and_then(EvictionRank::of) {
            self.evictable.remove(&rank);
        }
        if removal.is_some()
            && let RemovedAccess::GroupName { group, .. } = access
        {
            self.former_group_names.remove(group);
        }
    }

    pub(crate) fn insert_seen_token(&mut self, entry: &mut Entry, token: TokenHash) {
        self.seen_tokens.insert(entry, token, ());
    }

    /// Ends the first list of a scope at `end` at the latest.
    pub(crate) fn limit_first_list(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        scope: ListScope,
        end: Micros,
    ) {
        let stored = self.first_lists.get(&(server, scope));
        let end = stored.map_or(end, |stored| end.min(*stored));
        self.first_lists.insert(entry, (server, scope), end);
    }

    pub(crate) fn forget_first_lists(&mut self, entry: &mut Entry, server: ServerId) {
        let all = (server, ListScope::Instructions)..=(server, ListScope::PersonalTools(u64::MAX));
        let scopes = Vec::from_iter(self.first_lists.range(all).map(|(key, _)| key.1));
        for scope in scopes {
            self.first_lists.remove(entry, &(server, scope));
        }
    }
}
