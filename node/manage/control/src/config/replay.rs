//! `[replay]`: retention of call arguments, so that calls can be replayed against a draft policy.

use std::time::Duration;

/// The `[replay]` section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplaySettings {
    /// If set, this node captures arguments, and retains payloads for at least this long.
    pub keep: Option<Duration>,
    /// Limits the files of the node-local store that earlier releases wrote.
    pub bytes: usize,
}

impl Default for ReplaySettings {
    fn default() -> Self {
        Self { keep: None, bytes: 1 << 30 }
    }
}
