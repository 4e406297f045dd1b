//! Settings for stdio servers: whether this node runs them, and how many.

use std::time::Duration;

use super::{StdioFailure, StdioServer};

/// Whether a node runs stdio servers. Off by default, so an admin token alone can start nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StdioMode {
    /// Only in a sandbox, in which the kernel protects the node's files.
    Sandboxed,
    /// Stdio servers are disabled.
    #[default]
    Off,
    /// With all permissions of the node's user, including access to its keys.
    Unconfined,
}

/// The settings for servers that this node runs itself (`server add --stdio`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StdioSettings {
    pub mode: StdioMode,
    /// The most concurrent server processes. Each may have child processes.
    pub processes: usize,
    /// The memory limit of one server in bytes, including its child processes.
    pub memory: usize,
    /// A server that is idle for this long is stopped.
    pub idle: Duration,
    /// Whether no server may open its sandbox, or reach hosts that it does not list.
    pub strict: bool,
}

impl Default for StdioSettings {
    fn default() -> Self {
        Self {
            mode: StdioMode::Off,
            processes: 64,
            memory: 1 << 30,
            idle: Duration::from_secs(30 * 60),
            strict: false,
        }
    }
}

impl StdioSettings {
    /// Checks that a node with these settings runs a server.
    pub fn check(&self, stdio: &StdioServer) -> Result<(), StdioFailure> {
        match self.mode {
            StdioMode::Off => return Err(StdioFailure::Off),
            StdioMode::Unconfined if self.strict || stdio.is_limited() => {
                return Err(StdioFailure::Unconfined);
            }
            StdioMode::Sandboxed | StdioMode::Unconfined => {}
        }
        let has_hosts = stdio.network.as_ref().is_some_and(|it| !it.observes);
        let required = [
            (has_hosts, "`--network` with hosts or `none`"),
            (stdio.reads.is_some(), "`--read` with directories or `none`"),
            (stdio.has_home_per_user(), "`--home-per-user`"),
            (!stdio.has_unix_sockets, "`--without unix-sockets`"),
        ];
        let missing = required.iter().filter(|(is_set, _)| self.strict && !is_set);
        let missing = Vec::from_iter(missing.map(|(_, flag)| *flag)).join(", ");
        if missing.is_empty() { Ok(()) } else { Err(StdioFailure::Strict { missing }) }
    }
}

impl StdioMode {
    /// The mode's name in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sandboxed => "confined",
            Self::Off => "off",
            Self::Unconfined => "unconfined",
        }
    }

    /// Parses a mode's name.
    pub fn named(text: &str) -> Option<Self> {
        [Self::Sandboxed, Self::Off, Self::Unconfined].into_iter().find(|mode| mode.name() == text)
    }
}
