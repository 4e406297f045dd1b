//! Captured payloads, and the setting that says which ones are captured.

use alloc::format;
use alloc::string::String;
use core::fmt;

use bytes::Bytes;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::RELEASE_2_0;
use crate::limits;

const DAY_US: u64 = 86_400_000_000;

/// Which payloads are captured. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CaptureLevel {
    None,
    /// The arguments of calls.
    Arguments,
    /// Arguments and results.
    All,
}

impl CaptureLevel {
    /// The level's name in commands, policies and records.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Arguments => "arguments",
            Self::All => "all",
        }
    }

    /// The level with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::None, Self::Arguments, Self::All];
        all.into_iter().find(|level| level.name() == name)
    }
}

/// The cluster's capture setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaptureSetting {
    /// Applies where a policy does not say otherwise.
    pub level: CaptureLevel,
    /// A larger payload is not stored. At most `limits::PAYLOAD_BYTES`, or
    /// [`Self::REQUEST_LIMIT`].
    pub limit_bytes: u32,
    /// How long payloads are retained.
    pub retention_us: u64,
}

impl CaptureSetting {
    /// The `limit_bytes` that stands for each node's limit on the size of a request.
    pub const REQUEST_LIMIT: u32 = 0;
    /// The default of `limit_bytes` before [`RELEASE_2_0`].
    pub const FORMER_LIMIT_BYTES: u32 = 256 << 10;

    /// A cluster's setting until it is first changed.
    #[must_use]
    pub const fn off(version: u16) -> Self {
        let is_former = version < RELEASE_2_0;
        Self {
            level: CaptureLevel::None,
            limit_bytes: if is_former { Self::FORMER_LIMIT_BYTES } else { Self::REQUEST_LIMIT },
            retention_us: 90 * DAY_US,
        }
    }

    /// The setting that a new cluster is given. A quarter is audited after it has ended, so its
    /// first arguments must outlast it by far.
    #[must_use]
    pub const fn new_cluster(version: u16) -> Self {
        Self { level: CaptureLevel::Arguments, retention_us: 180 * DAY_US, ..Self::off(version) }
    }

    /// The size of the largest payload that a node with this limit on requests stores.
    #[must_use]
    pub fn limit_under(self, request_bytes: usize) -> usize {
        match self.limit_bytes {
            Self::REQUEST_LIMIT => request_bytes.min(limits::PAYLOAD_BYTES),
            bytes => usize::try_from(bytes).unwrap_or(usize::MAX),
        }
    }
}

/// A payload that was to be captured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Captured {
    /// The payload is stored with the record.
    Stored(Ciphertext),
    /// The payload is not stored, and the record says why.
    Missing(NotCaptured),
}

/// Why a payload is not stored. Append variants, never reorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotCaptured {
    TooLarge,
    /// The grant has no key for the day: it was erased, or there is no room for it.
    NoKey,
    /// The grant has used up the day's budget for large payloads, or for those of denied calls.
    OverBudget,
}

impl NotCaptured {
    /// The reason's name in records.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::TooLarge => "too_large",
            Self::NoKey => "no_key",
            Self::OverBudget => "over_budget",
        }
    }
}

/// An encrypted payload, opaque to the state. It is encoded in one piece, not byte by byte, and
/// clones share its memory.
#[derive(Clone, PartialEq, Eq)]
pub struct Ciphertext(pub Bytes);

impl fmt::Debug for Ciphertext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ciphertext({} bytes)", self.0.len())
    }
}

impl Serialize for Ciphertext {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Ciphertext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(CiphertextVisitor)
    }
}

struct CiphertextVisitor;

impl Visitor<'_> for CiphertextVisitor {
    type Value = Ciphertext;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Ciphertext, E> {
        Ok(Ciphertext(Bytes::copy_from_slice(bytes)))
    }
}

const SECRET_PREFIX: &str = "payload:";

/// The name of the internal credential that holds this generation of the payload secret.
#[must_use]
pub fn payload_secret(generation: u32) -> String {
    format!("{SECRET_PREFIX}{generation}")
}

/// The generation of the payload secret that a credential of this name holds.
pub fn generation_of(name: &str) -> Option<u32> {
    name.strip_prefix(SECRET_PREFIX)?.parse().ok()
}
