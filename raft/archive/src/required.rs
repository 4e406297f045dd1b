//! Reads from the signed records what the archive must have besides them, and what may be gone.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;

use tollbook_audit::ARCHIVE_ACTOR;
use tollbook_audit::dir::Records;
use tollbook_audit::read::RecordKind;

use crate::points::{BEGIN_ACTION, POINT_ACTION, PointId};

/// The `action` of the records in which versions 1.0.0 and 1.1.0 have the digest of a snapshot.
const DIGEST_ACTION: &str = "archive_state";
/// The same of the records which say that such a state is stored.
const STORED_ACTION: &str = "archive_state_stored";

pub(crate) const DAY_US: u64 = 86_400_000_000;
/// An idle cluster writes a record only with its daily point, and its payloads expire meanwhile.
const IDLE_US_MAX: u64 = DAY_US;

/// The fields that matter here, of any kind of record.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CustodyFields {
    t: u64,
    actor: String,
    action: String,
    query: String,
    grant: String,
    day: u64,
    /// A number in a `prune` record, and a digest in an `admin` record.
    before: serde_json::Value,
    fields: Vec<(String, String, String)>,
}

/// What an audit log says about the archive's other objects.
#[derive(Debug, Default)]
pub(crate) struct RequiredObjects {
    /// The first record that was not pruned. An eviction is no pruning: it relies on the archive.
    pub(crate) pruned_before: u64,
    /// Each point, with the index of its first record.
    pub(crate) points: BTreeMap<PointId, u64>,
    /// The same for the digests of snapshots, as `sha256=HEX`.
    pub(crate) digests: BTreeMap<String, u64>,
    /// The size of each snapshot that was stored, with the index of the record that says so.
    pub(crate) states: Vec<(u64, u64)>,
    /// The grants and days whose keys were erased, each with the index of that record.
    pub(crate) erased: BTreeMap<(String, u64), u64>,
    /// Payloads before this time had expired under an earlier retention.
    expired_until_us: u64,
    /// The payload retention, if a record has changed it.
    retention_us: Option<u64>,
    last_us: u64,
}

impl RequiredObjects {
    /// Reads the records from `first` to `signed`. The verifier reports those that it cannot read.
    pub(crate) fn read(log: &Path, first: u64, signed: u64) -> Self {
        let mut required = Self::default();
        let kinds = [RecordKind::Access, RecordKind::Admin, RecordKind::Erase, RecordKind::Prune];
        let mut last = Vec::new();
        for (index, record) in signed_records(log, first, signed) {
            if let Some(kind) = kinds.into_iter().find(|kind| kind.is_of(&record))
                && let Ok(fields) = serde_json::from_slice(&record)
            {
                required.add(index, kind, fields);
            }
            last = record;
        }
        required.last_us = time_of(&last).unwrap_or(0);
        required
    }

    fn add(&mut self, index: u64, kind: RecordKind, record: CustodyFields) {
        if kind == RecordKind::Prune && record.actor != ARCHIVE_ACTOR {
            self.pruned_before = self.pruned_before.max(record.before.as_u64().unwrap_or(0));
        } else if kind == RecordKind::Erase {
            self.erased.insert((record.grant, record.day / DAY_US), index);
        } else if kind == RecordKind::Access && record.action == POINT_ACTION {
            if let Some(point) = PointId::of_query(&record.query) {
                self.points.entry(point).or_insert(index);
            }
        } else if kind == RecordKind::Access && record.action == BEGIN_ACTION {
            self.points.clear();
            self.states.clear();
        } else if kind == RecordKind::Access && record.action == DIGEST_ACTION {
            self.digests.insert(record.query, index);
        } else if kind == RecordKind::Access && record.action == STORED_ACTION {
            let size = record.query.strip_prefix("size=").and_then(|size| size.parse().ok());
            self.states.extend(size.map(|size| (size, index)));
        } else if kind == RecordKind::Admin && record.action == "capture_set" {
            let micros = |seconds: &str| seconds.parse::<u64>().ok()?.checked_mul(1_000_000);
            let changed = record.fields.iter().find(|(name, ..)| name == "retention_seconds");
            if let Some((_, old, new)) = changed {
                let expired = record.t.saturating_sub(micros(old).unwrap_or(u64::MAX));
                self.expired_until_us = self.expired_until_us.max(expired);
                self.retention_us = micros(new);
            }
        }
    }

    /// The time before which payloads may have expired. `stored_us` is the retention in the state.
    pub(crate) fn expired_until_us(&self, stored_us: u64) -> u64 {
        let now = self.last_us.saturating_add(IDLE_US_MAX);
        self.expired_until_us.max(now.saturating_sub(self.retention_us.unwrap_or(stored_us)))
    }
}

/// The readable records from `first` to `end`.
pub(crate) fn signed_records(
    log: &Path,
    first: u64,
    end: u64,
) -> impl Iterator<Item = (u64, Vec<u8>)> + use<> {
    let records = Records::open(log, first).into_iter().flatten().map_while(Result::ok);
    records.take_while(move |(index, _)| *index < end)
}

/// The field `t`. No text can imitate it, because a record escapes its quotes.
pub(crate) fn time_of(record: &[u8]) -> Option<u64> {
    let (_, rest) = str::from_utf8(record).ok()?.split_once(",\"t\":")?;
    rest.split_once(',')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_may_expire_for_a_day_after_the_last_record() {
        let required = RequiredObjects { last_us: 100 * DAY_US, ..RequiredObjects::default() };
        assert_eq!(required.expired_until_us(90 * DAY_US), 11 * DAY_US);
    }
}
