//! `[replay]`: retention of call arguments, so that calls can be replayed against a draft policy.

use std::time::Duration;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RehearsalSettings {
    /// How long they are kept; none keeps nothing.
    pub keep: Option<Duration>,
    /// Their files together.
    pub bytes: usize,
}

impl Default for RehearsalSettings {
    fn default() -> Self {
        Self {
            keep: None,
            bytes: 1 << 30,
        }
    }
}
