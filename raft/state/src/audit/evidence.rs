//! Audit records other than calls and changes: reads of the audit log, server tool lists, and
//! record counts per grant. Also erasure and pruning.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops;

use tollbook_audit::tile::TILE_HASHES;
use tollbook_audit::{ARCHIVE_ACTOR, Head, Record, hex, record};

use super::entry::Entry;
use super::text;
use crate::apply_helpers::CommandStepResult;
use crate::audit::table::AuditLogTables;
use crate::cluster::genesis::too_large;
use crate::command::{CUSTODY, Evicted, GrantId, Micros, Pruned, RELEASE_1_2, ServerId};
use crate::effects::{CommandResult, Rejection};
use crate::rows::CensusProgress;
use crate::{State, limits};

pub(crate) const DAY_US: u64 = 86_400_000_000;

impl AuditLogTables {
    /// How far nodes may have evicted the audit log.
    #[must_use]
    pub fn evicted(&self) -> Option<&Evicted> {
        self.evicted.as_ref()
    }

    /// The first record that every node must have on its disk: earlier ones are pruned or evicted.
    #[must_use]
    pub fn local_boundary(&self) -> Option<&Pruned> {
        let evicted = self.evicted.as_ref().map(|evicted| &evicted.boundary);
        let both = self.pruned.iter().chain(evicted);
        both.max_by_key(|boundary| boundary.before)
    }
}

impl State {
    /// Deletes a day key (crypto-shredding), so that the arguments of the grant's calls on that day
    /// can no longer be verified.
    pub(crate) fn erase(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        grant: GrantId,
        day: u32,
    ) -> CommandResult {
        if let Err(rejection) = too_large("actor", actor.len(), limits::NAME_BYTES) {
            return CommandResult::Rejected(rejection);
        }
        if self.hold_on(&grant, day).is_some() {
            return Rejection::Held.into();
        }
        let had_key = self.day_keys.erase(entry, grant, day);
        if !self.erase_requests(entry, grant, day) && !had_key {
            return CommandResult::NotFound;
        }
        // Every release has written the row of the plaintext key, even if there was none.
        self.day_keys.plain.write_again(entry, (grant, day));
        let grant = text::grant(&grant);
        let record = Record::Erase(record::EraseRecord {
            actor,
            grant: &grant,
            day: Micros(u64::from(day).saturating_mul(DAY_US)),
        });
        let first = self.write(entry, None, &record);
        CommandResult::Recorded { first, count: 1 }
    }

    pub(crate) fn record_access(
        &self,
        entry: &mut Entry,
        actor: &str,
        action: &str,
        query: &str,
    ) -> CommandResult {
        let sizes = [("actor", actor), ("action", action), ("query", query)];
        for (what, text) in sizes {
            if let Err(rejection) = too_large(what, text.len(), limits::QUERY_BYTES) {
                return CommandResult::Rejected(rejection);
            }
        }
        let query = (!query.is_empty()).then_some(query);
        let record = Record::Access(record::Access { actor, action, query });
        let first = self.write(entry, None, &record);
        CommandResult::Recorded { first, count: 1 }
    }

    /// Records that a server's tool list has changed. The same hash again writes no record.
    pub(crate) fn manifest_put(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        tools: u32,
        hash: [u8; 32],
    ) -> CommandResult {
        let Some(named) = self.servers.get(&server) else {
            return CommandResult::NotFound;
        };
        let before = self.servers.manifests.get(&server);
        if before == Some(&hash) {
            let revision = 1;
            let changed = false;
            return CommandResult::Put { revision, changed };
        }
        let id = text::server(&server);
        let before = text::hex_option(before);
        let after = hex(&hash);
        let record = Record::Manifest(record::Manifest {
            server: &id,
            server_name: &named.name,
            tools,
            before: before.as_deref(),
            after: &after,
            tool: None,
        });
        let first = self.write(entry, None, &record);
        self.servers.set_manifest(entry, server, hash);
        CommandResult::Recorded { first, count: 1 }
    }

    /// Records the latest `gs` (record count) of each grant that has new records since the last
    /// census. Each command handles a bounded batch, and visits no grant twice, even if it gets
    /// more records meanwhile.
    pub(crate) fn census(&mut self, entry: &mut Entry) -> CommandResult {
        let first = self.next_index(entry);
        let upto = self.record_counts.census.and_then(|census| census.upto);
        let after = upto.map_or(ops::Bound::Unbounded, ops::Bound::Excluded);
        // Members of an earlier version read on until they have a whole batch.
        let most = if self.version() >= RELEASE_1_2 { limits::CENSUS_READS } else { usize::MAX };
        let mut untold = Vec::new();
        let mut upto = None;
        for (read, (grant, gs)) in
            (1..).zip(self.record_counts.gs.range((after, ops::Bound::Unbounded)))
        {
            if self.record_counts.counted.get(grant) != Some(gs) {
                untold.push((*grant, *gs));
            }
            if untold.len() == limits::CENSUS_GRANTS || read == most {
                upto = Some(*grant);
                break;
            }
        }
        self.write_census(entry, &untold);
        let today = day_of(entry.t);
        let day = today.saturating_sub(u32::from(upto.is_some()));
        self.record_counts.census.set(entry, Some(CensusProgress { day, upto }));
        for (grant, gs) in untold {
            self.record_counts.counted.insert(entry, grant, gs);
        }
        self.recorded_since(entry, first)
    }

    /// Records the latest `gs` of these grants only. The daily census is not affected.
    pub(crate) fn census_of(&self, entry: &mut Entry, grants: &[GrantId]) -> CommandResult {
        if let Err(rejection) = too_large("grants", grants.len(), limits::CENSUS_GRANTS) {
            return CommandResult::Rejected(rejection);
        }
        let first = self.next_index(entry);
        let grants: BTreeSet<&GrantId> = grants.iter().collect();
        let counted = grants.iter().filter_map(|id| Some((**id, *self.record_counts.gs.get(*id)?)));
        self.write_census(entry, &counted.collect::<Vec<_>>());
        // A deleted grant may have had records, so only existing grants are reported as unused.
        let is_unused =
            |id: &GrantId| self.grants.contains(id) && !self.record_counts.gs.contains_key(id);
        let unused = grants.into_iter().copied().filter(is_unused);
        self.write_unused(entry, &unused.collect::<Vec<_>>());
        self.recorded_since(entry, first)
    }

    /// Records grants that have no records. Older verifiers reject a count of zero, so these grants
    /// have a field of their own.
    pub(crate) fn write_unused(&self, entry: &mut Entry, unused: &[GrantId]) {
        for part in unused.chunks(tollbook_audit::limits::UNUSED_MAX) {
            let names: Vec<String> = part.iter().map(text::grant).collect();
            let unused: Vec<&str> = names.iter().map(String::as_str).collect();
            let record = record::CensusRecord { grants: &[], unused: &unused };
            self.write(entry, None, &Record::Census(record));
        }
    }

    pub(crate) fn write_census(&self, entry: &mut Entry, counted: &[(GrantId, u64)]) {
        for part in counted.chunks(tollbook_audit::limits::CENSUS_MAX) {
            let names: Vec<(String, u64)> =
                part.iter().map(|(grant, gs)| (text::grant(grant), *gs)).collect();
            let grants: Vec<(&str, u64)> = names.iter().map(|(id, gs)| (&**id, *gs)).collect();
            let record = record::CensusRecord { grants: &grants, unused: &[] };
            self.write(entry, None, &Record::Census(record));
        }
    }

    /// Lets the nodes delete records that a checkpoint covers. The pruning point only moves
    /// forward.
    pub(crate) fn prune(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        pruned: Pruned,
    ) -> CommandResult {
        if let Err(rejection) = too_large("actor", actor.len(), limits::NAME_BYTES) {
            return CommandResult::Rejected(rejection);
        }
        let former = self.log.pruned.as_ref().map_or(0, |pruned| pruned.before);
        let sealed = self.head.as_ref().map_or(0, Head::sealed_size);
        let is_next = former < pruned.before && pruned.before <= sealed;
        if !is_next || !is_edge(pruned.before, &pruned.edge) {
            return CommandResult::NotFound;
        }
        let objects = hex(&self.objects_digest());
        // A user of that name must not make a pruning look like an eviction.
        let is_reserved = actor == ARCHIVE_ACTOR && self.version() >= CUSTODY;
        let record = Record::Prune(record::PruneRecord {
            actor: if is_reserved { "user tollbook archive" } else { actor },
            before: pruned.before,
            objects: &objects,
        });
        let first = self.write(entry, None, &record);
        self.log.pruned.set(entry, Some(pruned));
        self.baseline_begin(entry);
        CommandResult::Recorded { first, count: 1 }
    }

    /// Like `prune`, and also starts deleting the day keys of the pruned records.
    pub(crate) fn prune_before(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        pruned: Pruned,
        since: Micros,
    ) -> CommandResult {
        let result = self.prune(entry, actor, pruned);
        if matches!(result, CommandResult::Recorded { .. }) {
            self.day_keys.start_sweep(entry, since);
        }
        result
    }

    /// Lets the nodes delete their own copies of archived records. The records remain part of the
    /// audit log, so keys, holds and exports are not affected. The `prune` record and the baseline
    /// keep a node's directory verifiable by itself.
    pub(crate) fn evict(
        &mut self,
        entry: &mut Entry,
        previous: Option<[u8; 32]>,
        evicted: Evicted,
    ) -> CommandStepResult {
        let former = self.log.local_boundary().map_or(0, |boundary| boundary.before);
        let sealed = self.head.as_ref().map_or(0, Head::sealed_size);
        let before = evicted.boundary.before;
        let is_next = former < before && before <= sealed;
        let extends = previous == self.log.evicted.as_ref().map(|evicted| evicted.catalog);
        if !is_next || !extends || !is_edge(before, &evicted.boundary.edge) {
            return Err(CommandResult::Stale);
        }
        let record = Record::Prune(record::PruneRecord {
            actor: ARCHIVE_ACTOR,
            before,
            objects: &hex(&self.objects_digest()),
        });
        let first = self.write(entry, None, &record);
        self.log.evicted.set(entry, Some(evicted));
        self.baseline_begin(entry);
        Ok(CommandResult::Recorded { first, count: 1 })
    }

    /// Whether a new day has begun since the last census or, before the first one, since genesis.
    #[must_use]
    pub fn census_is_due(&self) -> bool {
        let begun = self.cluster.genesis().map(|origin| day_of(origin.created));
        let last = self.record_counts.census.map(|census| census.day).or(begun);
        last.is_some_and(|last| last < day_of(self.meta.now))
    }
}

/// Whether `edge` has the right number of hashes for each level's last tile in a tree of this size.
fn is_edge(size: u64, edge: &[Vec<[u8; 32]>]) -> bool {
    const WIDTH: u64 = TILE_HASHES as u64;
    let mut left = size;
    let fits = edge.iter().all(|level| {
        let width = u64::try_from(level.len()).ok();
        let fits = left > 0 && width == Some(left % WIDTH);
        left /= WIDTH;
        fits
    });
    fits && left == 0
}

/// Days since the Unix epoch.
pub(crate) fn day_of(time: Micros) -> u32 {
    u32::try_from(time.0 / DAY_US).unwrap_or(u32::MAX)
}
