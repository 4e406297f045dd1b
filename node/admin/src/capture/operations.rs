//! The operation that changes the payload capture setting.

use std::ops::RangeInclusive;

use tollbook_api::CaptureChange;
use tollbook_state::State;
use tollbook_state::command::{CaptureLevel, CaptureSetting, PAYLOADS};
use tollbook_state::limits::PAYLOAD_BYTES;

use crate::change::checks;
use crate::change::keys::KeysNeeded;
use crate::web::problem::AdminApiError;

pub(crate) const SECOND_US: u64 = 1_000_000;
const LIMIT_BYTES: RangeInclusive<u64> = 1..=PAYLOAD_BYTES as u64;
const RETENTION_SECONDS: RangeInclusive<u64> = 1..=36_500 * 86_400;

/// Returns the setting with the request's fields applied. The payload secret must be created first,
/// so that no call is rejected because it is missing.
pub(crate) fn put(
    state: &State,
    change: &CaptureChange,
) -> Result<(CaptureSetting, KeysNeeded), AdminApiError> {
    checks::version(state, PAYLOADS)?;
    let setting = changed(state.capture(), change).map_err(AdminApiError::Capture)?;
    let keys = KeysNeeded {
        vault: false,
        payloads: setting.level > CaptureLevel::None,
    };
    Ok((setting, keys))
}

fn changed(
    mut setting: CaptureSetting,
    change: &CaptureChange,
) -> Result<CaptureSetting, &'static str> {
    if let Some(level) = &change.level {
        let level = CaptureLevel::parse(level);
        setting.level = level.ok_or("the level must be `none`, `arguments` or `all`")?;
    }
    if let Some(bytes) = change.limit_bytes {
        let limit = u32::try_from(bytes).ok();
        let limit = limit.filter(|_| LIMIT_BYTES.contains(&bytes));
        setting.limit_bytes = limit.ok_or("the size limit must be between 1 byte and 16 MiB")?;
    }
    if let Some(seconds) = change.retention_seconds {
        if !RETENTION_SECONDS.contains(&seconds) {
            return Err("the retention must be between 1 second and 100 years");
        }
        setting.retention_us = seconds * SECOND_US;
    }
    Ok(setting)
}
