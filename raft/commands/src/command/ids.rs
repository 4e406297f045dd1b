//! The identifier types used in commands.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

use tollbook_audit::{hex, sha256};

/// A grant's public ID: the 12 base62 characters in its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GrantId(pub [u8; 12]);

/// UUID of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServerId(pub [u8; 16]);

impl ServerId {
    /// The placeholder server of a grant whose servers are all in its parts.
    pub const ALL: Self = Self([u8::MAX; 16]);
}

/// `UUIDv7` of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallId(pub [u8; 16]);

/// The hash of a value that a server issues and a client sends back later: a task ID, or the state
/// of a request for input. Servers see the gateway as one client, so only the gateway can tell
/// which grant owns the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Handle(pub [u8; 16]);

impl Handle {
    #[must_use]
    pub fn of(text: &str) -> Self {
        let digest = sha256(&[b"tollbook handle v1\0", text.as_bytes()]);
        Self(digest.first_chunk().copied().unwrap_or_default())
    }
}

/// The key for the argument commitments of one grant and day. Anyone who has it can test guesses of
/// the arguments.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayKey(pub [u8; 32]);

impl fmt::Debug for DayKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DayKey(..)")
    }
}

/// A day key that is encrypted with the payload secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedDayKey {
    /// The generation of that secret.
    pub generation: u32,
    /// The encrypted key.
    pub bytes: [u8; 32],
}

/// Digest of a policy's canonical form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PolicyDigest(pub [u8; 32]);

/// Domain-separated SHA-256 of a whole grant token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenHash(pub [u8; 32]);

/// Public id of a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JoinTokenId(pub [u8; 12]);

/// Formats a base62 ID. An invalid one, which has other bytes, is shown as hex.
#[must_use]
pub fn id_text(id: &[u8; 12]) -> String {
    match str::from_utf8(id) {
        Ok(text) if id.iter().all(u8::is_ascii_alphanumeric) => text.into(),
        Ok(_) | Err(_) => hex(id),
    }
}
