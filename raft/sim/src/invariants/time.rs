//! Raft log time never goes back, whatever the clocks do and whichever node leads. An entry gets
//! its leader's time, but at least a microsecond more than the previous entry. Its frames and
//! records carry that time.

use super::{Evidence, InvariantMonitor};

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut before = (0, 0, 0);
    for (index, entry) in evidence.audit_log.entries.iter().enumerate() {
        let wall = entry.wall_us;
        let t = entry.number("t");
        let log_index = entry.log_index;
        if wall < before.0 || t < before.1 {
            return Err(format!(
                "record {index} is of {t} (frame {wall}), the one before of {} (frame {})",
                before.1, before.0
            ));
        }
        // Each entry's time is strictly later than the previous entry's.
        if log_index > before.2 && t == before.1 {
            return Err(format!("record {index} is of the time of an earlier entry"));
        }
        if log_index < before.2 {
            return Err(format!("record {index} is of an earlier entry"));
        }
        before = (wall, t, log_index);
    }
    Ok(())
}
