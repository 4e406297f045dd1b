//! How far the audit log was counted, described, pruned and evicted.

use serde::{Deserialize, Serialize};

use super::baseline_cursor::BaselineCursor;
use crate::audit::entry::Entry;
use crate::command::{Evicted, GrantId, Micros, Pruned};
use crate::rows::encoding::raw_key;
use crate::rows::{CensusProgress, InlineRows, OptionalRow, row, table};

/// The payload file that is being filled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PayloadFile {
    /// The file's name: the index of the first record whose payload is in it.
    pub file: u64,
    /// The file's length.
    pub bytes: u64,
    /// The time of the file's first payload.
    #[serde(with = "crate::times::micros")]
    pub began: Micros,
}

/// The audit log's progress, apart from its head.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AuditLogTables {
    /// The progress of an unfinished baseline.
    pub(super) baseline: OptionalRow<row::Baseline>,
    pub(super) pruned: OptionalRow<row::Pruned>,
    pub(super) evicted: OptionalRow<row::Evicted>,
    pub(super) payload_file: OptionalRow<row::PayloadFile>,
}

table! {
    Baseline: () => BaselineCursor, in log.baseline;
    key: b"b" + raw_key;
    codec: value(|_| ());
    kind: LogProgress;
    archive: WriteOnce;
}

table! {
    Pruned: () => Pruned, in log.pruned;
    key: b"r" + raw_key;
    codec: value(|_| ());
    kind: LogProgress;
    archive: WriteOnce;
}

table! {
    Evicted: () => Evicted, in log.evicted;
    key: b"<" + raw_key;
    codec: value(|_| ());
    kind: LogProgress;
    archive: WriteOnce;
}

table! {
    PayloadFile: () => PayloadFile, in log.payload_file;
    key: b"z" + raw_key;
    codec: value(|_| ());
    kind: LogProgress;
    archive: WriteOnce;
}

/// The number of audit records of each grant.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RecordCountTables {
    /// The latest record sequence number of each grant that has a record.
    pub(super) gs: InlineRows<row::Gs>,
    /// Each grant's `gs` at the last census that included the grant.
    pub(super) counted: InlineRows<row::Counted>,
    pub(super) census: OptionalRow<row::Census>,
}

table! {
    Gs: GrantId => u64, in record_counts.gs;
    key: b"n" + raw_key;
    codec: pair();
    kind: LogProgress;
    archive: WriteOnce;
}

table! {
    Counted: GrantId => u64, in record_counts.counted;
    key: b"f" + raw_key;
    codec: pair();
    kind: LogProgress;
    archive: WriteOnce;
}

table! {
    Census: () => CensusProgress, in record_counts.census;
    key: b"e" + raw_key;
    codec: value(|_| ());
    kind: LogProgress;
    archive: WriteOnce;
}

impl RecordCountTables {
    /// Increments and returns `gs`, the gapless sequence number of the grant's audit records.
    pub(crate) fn next_gs(&mut self, entry: &mut Entry, grant: &GrantId) -> u64 {
        let gs = self.gs.get_or_default(entry, *grant);
        *gs = gs.saturating_add(1);
        *gs
    }

    /// Whether a census has recorded the grant's current record count.
    pub(crate) fn is_counted(&self, grant: &GrantId) -> bool {
        self.gs.get(grant) == self.counted.get(grant)
    }

    /// Returns the grant's last `gs`, if it has had a record.
    pub(crate) fn remove(&mut self, entry: &mut Entry, grant: GrantId) -> Option<u64> {
        self.counted.remove(entry, &grant);
        self.gs.remove(entry, &grant)
    }

    /// The gapless sequence number of the grant's latest audit record; 0 before the first.
    #[must_use]
    pub fn gs(&self, grant: &GrantId) -> u64 {
        self.gs.get(grant).copied().unwrap_or_default()
    }
}

impl AuditLogTables {
    /// How far nodes may have pruned the audit log.
    #[must_use]
    pub fn pruned(&self) -> Option<&Pruned> {
        self.pruned.as_ref()
    }
}
