//! Polling for a condition, with a timeout.

use std::time::{Duration, Instant};

/// The timeout for anything that must happen. Exceeding it indicates a hang.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Retries until `attempt` succeeds. Panics with its last error after 60 seconds.
#[track_caller]
pub fn retry<T>(attempt: impl FnMut() -> Result<T, String>) -> T {
    retry_for(TIMEOUT, attempt)
}

/// Retries until `attempt` returns `Some`. Panics after 60 seconds.
#[track_caller]
pub fn eventually<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    retry(|| attempt().ok_or_else(|| "the condition was not met in time".to_owned()))
}

#[track_caller]
pub(crate) fn retry_for<T>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(found) => return found,
            Err(why) => assert!(began.elapsed() < timeout, "{why}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
