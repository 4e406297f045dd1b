//! Tells from signed records whether a payload may have expired.

use std::time::SystemTime;

use crate::read::RecordKind;
use crate::read::fields::Fields;
use crate::record::Micros;

/// No release keeps payloads for a shorter time unless a record says so.
const DEFAULT_SECONDS: u64 = 90 * 86_400;
/// Clocks differ, a node can learn late of a longer retention, and the reader of an archive without
/// keys assumes that expiry went on for 70 minutes after the last record.
const TOLERANCE_US: u64 = 2 * 3_600_000_000;

/// The retention of payloads over time, as the records name it.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordedRetention {
    /// The newest retention that a record has named.
    seconds: Option<u64>,
    /// Payloads up to this time may have expired under an earlier retention.
    ended_until: u64,
}

impl RecordedRetention {
    /// Takes the records in order. A baseline has the retention, and a change also the former one.
    pub fn note(&mut self, record: &[u8]) {
        if !RecordKind::Admin.is_of(record) && !RecordKind::Baseline.is_of(record) {
            return;
        }
        let fields = Fields::of(str::from_utf8(record).unwrap_or_default());
        let subject = fields.text("action").or_else(|| fields.text("object"));
        if subject.is_some_and(|subject| matches!(subject.raw(), "capture" | "capture_set")) {
            let values = fields.values("retention_seconds").filter_map(|it| it.parse::<u64>().ok());
            let time = fields.integer("t").unwrap_or(0);
            for seconds in self.seconds.into_iter().chain(values) {
                // A retention that has been replaced cannot end later payloads.
                self.ended_until = self.ended_until.max(cutoff(time, seconds).min(time));
                self.seconds = Some(seconds);
            }
        }
    }

    /// Whether a payload of this time has outlived the present retention, or an earlier one.
    #[must_use]
    pub fn has_ended(self, time: Micros) -> bool {
        time.0 <= self.ended_until.max(cutoff(now(), self.seconds.unwrap_or(DEFAULT_SECONDS)))
    }
}

/// The time of the newest payload that this retention may have ended by `time`.
const fn cutoff(time: u64, seconds: u64) -> u64 {
    time.saturating_add(TOLERANCE_US).saturating_sub(seconds.saturating_mul(1_000_000))
}

fn now() -> u64 {
    #[expect(clippy::disallowed_methods, reason = "an idle log's own clock stands still")]
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now.as_secs().saturating_mul(1_000_000)
}
