//! What commands say about hook calls, and what they carry from one hook request to a later one.

use alloc::string::String;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{CallId, Handle, SetHolder};

/// The kinds of [`HookFact`]. Each has its own limits. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum HookFactKind {
    Workspace,
    Call,
    Conversation,
}

/// Identifies a fact among those of one user or grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HookKey {
    pub kind: HookFactKind,
    pub holder: SetHolder,
    name: [u8; 32],
}

impl HookKey {
    /// The client chooses `name`, so only its hash is stored.
    #[must_use]
    pub fn new(kind: HookFactKind, holder: SetHolder, name: &[u8]) -> Self {
        let name = Sha256::digest(name).into();
        Self { kind, holder, name }
    }
}

/// Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookFact {
    /// A session's first directory, which a later one never replaces. The path itself is an
    /// argument value, so only its length and hash are stored.
    Workspace { bytes: u32, hash: Handle },
    /// An allowed call whose end the client has not reported yet, with a keyed hash of its
    /// arguments.
    Call(CallId, [u8; 32]),
    /// The conversation of an MCP call that the client is about to make.
    Conversation(String),
}

/// What an intent records about a hook call, beyond the call itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookDetails {
    pub stage: Option<ClaimedStage>,
    /// The earlier calls that the client says it ran without a decision.
    pub unreported: u32,
    /// Whether the client's prompt stands in for the approval that the call's rules ask for.
    pub is_left_to_prompt: bool,
}

/// The stage that a client says it is in. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimedStage {
    Pilot,
    Enforce,
}

impl ClaimedStage {
    /// The word in audit records.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pilot => "pilot",
            Self::Enforce => "enforce",
        }
    }
}
