//! Tells from signed records whether a payload may have expired.

use std::time::SystemTime;

use crate::read::RecordKind;
use crate::read::fields::Fields;
use crate::record::Micros;

/// No release keeps payloads for a shorter time unless a record says so.
const DEFAULT_SECONDS: u64 = 90 * 86_400;

/// The shortest retention of payloads that the records have named.
#[derive(Clone, Copy, Debug)]
pub struct RecordedRetention {
    seconds: u64,
}

impl Default for RecordedRetention {
    fn default() -> Self {
        Self { seconds: DEFAULT_SECONDS }
    }
}

impl RecordedRetention {
    pub fn note(&mut self, record: &[u8]) {
        if !RecordKind::Admin.is_of(record) && !RecordKind::Baseline.is_of(record) {
            return;
        }
        let fields = Fields::of(str::from_utf8(record).unwrap_or_default());
        let subject = fields.text("action").or_else(|| fields.text("object"));
        if subject.is_some_and(|subject| matches!(subject.raw(), "capture" | "capture_set")) {
            let values = fields.values("retention_seconds").filter_map(|it| it.parse().ok());
            self.seconds = values.fold(self.seconds, u64::min);
        }
    }

    /// Whether a payload of this time has outlived that retention by now.
    #[must_use]
    pub fn has_ended(self, time: Micros) -> bool {
        #[expect(clippy::disallowed_methods, reason = "an idle log's own clock stands still")]
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        (time.0 / 1_000_000).saturating_add(self.seconds) <= now.as_secs()
    }
}
