//! The stored rows about access, and their index.

use alloc::string::String;

use crate::audit::entry::Entry;
use crate::command::{
    AccessRecord, AccessRemoval, ListScope, Micros, RemovedAccess, ServerId, TeamReach, TokenHash,
};
use crate::rows::{ReachRow, Row};
use crate::table::{InlineTable, KeyTable, StateTable};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AccessTables {
    pub(super) removals: StateTable<RemovedAccess, AccessRemoval>,
    /// The removals that no file is known to name, in the order of their eviction.
    pub(crate) evictable: KeyTable<EvictionRank>,
    pub(super) seen_tokens: KeyTable<TokenHash>,
    /// No value is the default.
    pub(crate) team_reach: InlineTable<String, TeamReach>,
    pub(crate) first_lists: InlineTable<(ServerId, ListScope), Micros>,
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
        (!removal.is_in_files).then(|| Self {
            is_lasting: !matches!(removal.access, RemovedAccess::Membership { user: Some(_), .. }),
            time: removal.time,
            access: removal.access.clone(),
        })
    }
}

impl AccessTables {
    pub(crate) fn rows(&self) -> impl Iterator<Item = ReachRow> {
        let removals = self.removals.keys().cloned().map(ReachRow::Removal);
        removals
            .chain(self.seen_tokens.iter().copied().map(ReachRow::SeenToken))
            .chain(self.team_reach.keys().cloned().map(ReachRow::TeamReach))
            .chain(self.first_lists.keys().map(|key| ReachRow::FirstList(key.0, key.1)))
    }

    pub(crate) fn get(&self, row: &ReachRow) -> Option<AccessRecord> {
        Some(match row {
            ReachRow::Removal(access) => AccessRecord::Removal(self.removals.get(access)?.clone()),
            ReachRow::SeenToken(token) => {
                self.seen_tokens.contains(token).then_some(AccessRecord::SeenToken(*token))?
            }
            ReachRow::TeamReach(team) => {
                AccessRecord::TeamReach(team.clone(), *self.team_reach.get(team)?)
            }
            &ReachRow::FirstList(server, scope) => {
                AccessRecord::FirstList(server, scope, *self.first_lists.get(&(server, scope))?)
            }
        })
    }

    /// Adds or replaces a row.
    pub(crate) fn insert(&mut self, record: AccessRecord) -> Row {
        Row::from(match record {
            AccessRecord::Removal(removal) => {
                let access = removal.access.clone();
                self.take_removal(&access);
                self.evictable.extend(EvictionRank::of(&removal));
                self.removals.insert(access.clone(), removal);
                ReachRow::Removal(access)
            }
            AccessRecord::SeenToken(token) => {
                self.seen_tokens.insert(token);
                ReachRow::SeenToken(token)
            }
            AccessRecord::TeamReach(team, reach) => {
                self.team_reach.insert(team.clone(), reach);
                ReachRow::TeamReach(team)
            }
            AccessRecord::FirstList(server, scope, end) => {
                self.first_lists.insert((server, scope), end);
                ReachRow::FirstList(server, scope)
            }
        })
    }

    pub(crate) fn remove(&mut self, entry: &mut Entry, row: ReachRow) {
        let existed = match &row {
            ReachRow::Removal(access) => self.take_removal(access).is_some(),
            ReachRow::SeenToken(token) => self.seen_tokens.remove(token),
            ReachRow::TeamReach(team) => self.team_reach.remove(team).is_some(),
            &ReachRow::FirstList(server, scope) => {
                self.first_lists.remove(&(server, scope)).is_some()
            }
        };
        if existed {
            entry.touch(row.into());
        }
    }

    fn take_removal(&mut self, access: &RemovedAccess) -> Option<AccessRemoval> {
        let removal = self.removals.remove(access)?;
        if let Some(rank) = EvictionRank::of(&removal) {
            self.evictable.remove(&rank);
        }
        Some(removal)
    }
}
