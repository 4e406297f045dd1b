//! Settings for stdio servers: whether this node runs them, and how many.

use std::time::Duration;

/// Whether a node runs programs: by default an admin token alone can start nothing on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProgramMode {
    /// Only where the kernel keeps them from the node's files.
    Confined,
    /// None.
    #[default]
    Off,
    /// With all that the node's own user may do: its keys, too.
    Unconfined,
}

/// Servers that this node runs itself (`server add --stdio`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Programs {
    /// Whether there are any.
    pub mode: ProgramMode,
    /// Processes of servers at once; each may have processes of its own.
    pub processes: usize,
    /// Bytes of memory of one, its own processes included.
    pub memory: usize,
    /// One that nobody has asked for so long is ended.
    pub idle: Duration,
}

impl Default for Programs {
    fn default() -> Self {
        Self {
            mode: ProgramMode::Off,
            processes: 64,
            memory: 1 << 30,
            idle: Duration::from_secs(30 * 60),
        }
    }
}

impl ProgramMode {
    /// Its word in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Confined => "confined",
            Self::Off => "off",
            Self::Unconfined => "unconfined",
        }
    }

    /// The mode of that word.
    pub fn named(text: &str) -> Option<Self> {
        [Self::Confined, Self::Off, Self::Unconfined]
            .into_iter()
            .find(|mode| mode.name() == text)
    }
}
