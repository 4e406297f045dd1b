//! The headers that `tollbook hook` and the gateway exchange beside a client's message.

/// Names the client's managed MCP entry, whose calls reach the gateway anyway.
pub const MANAGED_SERVER_HEADER: &str = "tollbook-managed-server";
/// Has the name of a [`RolloutStage`].
pub const STAGE_HEADER: &str = "tollbook-stage";
/// The number of earlier calls that passed without a decision.
pub const UNREPORTED_HEADER: &str = "tollbook-unreported";

/// How far a machine relies on the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutStage {
    /// Takes no feature away, and lets a call pass if it cannot be checked.
    Pilot,
    /// Blocks every call that the gateway has not allowed.
    Enforce,
}

impl RolloutStage {
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Pilot, Self::Enforce].into_iter().find(|stage| stage.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Pilot => "pilot",
            Self::Enforce => "enforce",
        }
    }
}

/// What became of a request. The HTTP status cannot say so, because some clients run a tool after
/// any other than 200. A response without this header is a pass or a denial that has no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookHandling {
    /// The audit log has the call.
    Recorded,
    Unauthenticated,
    /// The gateway could not decide.
    Unavailable,
}

impl HookHandling {
    pub const HEADER: &str = "tollbook-handling";

    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Recorded, Self::Unauthenticated, Self::Unavailable];
        all.into_iter().find(|handling| handling.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Recorded => "recorded",
            Self::Unauthenticated => "unauthenticated",
            Self::Unavailable => "unavailable",
        }
    }
}
