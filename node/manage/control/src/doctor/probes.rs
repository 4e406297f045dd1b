//! The result of asking another system whether it works.

use std::time::Duration;

pub const PROBE_WITHIN: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub enum ProbeResult {
    /// The system is not configured, or the first probe has not ended.
    #[default]
    NotTried,
    Works,
    /// What is wrong, and what to do.
    Fails(String),
    /// Why this node cannot tell.
    Unknown(String),
}
