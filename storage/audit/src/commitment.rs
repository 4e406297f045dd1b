//! Commitments (keyed hashes) to a call's values. The audit log reveals none of the values, but a
//! value that is disclosed later can be verified. Each commitment has its own key, called its
//! *opening*, so disclosing one key reveals nothing about other commitments.

use blake3::hazmat::HasherExt as _;

/// The hash of an opening's BLAKE3 `derive_key` context, `tollbook 2026 commitment opening v1`.
/// Every call has several openings, and hashing the context is half the work of each.
const OPENING_CONTEXT_KEY: [u8; 32] = [
    0x33, 0x9f, 0xc9, 0x38, 0xb7, 0x0f, 0xf3, 0x15, 0x7a, 0x74, 0xbe, 0xa1, 0xd6, 0xcb, 0xe9, 0x6a,
    0x91, 0x45, 0xd6, 0x58, 0xf5, 0x29, 0xc4, 0xc8, 0x5c, 0xdd, 0x56, 0x7d, 0xef, 0xbc, 0x13, 0x04,
];

/// Path of all arguments together. A single argument's path is `args.<key>`.
pub const ARGUMENTS: &str = "args";
/// Path of the `params` of a method other than `tools/call`.
pub const PARAMS: &str = "params";
/// Path of the server's response.
pub const REPLY: &str = "reply";
/// Path of the response that the client received, if a policy changed or blocked the original.
pub const DELIVERED: &str = "delivered";
/// The path of the caller's claims that a decision used.
pub const CLAIMS: &str = "claims";
/// The path of the reasons that external checks gave.
pub const CHECK_REASON: &str = "check_reason";
/// The kind of a mark in [`value_hash`].
pub const MARK: &str = "mark";

/// Derives the keys of one call's commitments.
#[derive(Clone)]
pub struct Openings {
    salt: [u8; 32],
}

impl core::fmt::Debug for Openings {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Openings(..)")
    }
}

impl Openings {
    /// `day_key` is the key for the call's grant and day. `call` is the call ID as written in
    /// records.
    #[must_use]
    pub fn new(day_key: &[u8; 32], call: &str) -> Self {
        Self { salt: *blake3::keyed_hash(day_key, call.as_bytes()).as_bytes() }
    }

    /// The key of the commitment to one path. Its holder can verify a value, and also test guesses.
    #[must_use]
    pub fn of(&self, path: &str) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_from_context_key(&OPENING_CONTEXT_KEY);
        hasher.update(&self.salt).update(path.as_bytes());
        *hasher.finalize().as_bytes()
    }
}

/// The commitment to `value`: the exact bytes that were evaluated and sent, or that were received.
#[must_use]
pub fn commit(opening: &[u8; 32], value: &[u8]) -> [u8; 32] {
    *blake3::keyed_hash(opening, value).as_bytes()
}

/// The commitment to the value that these slices make up.
#[must_use]
pub fn commit_slices(opening: &[u8; 32], slices: &[&[u8]]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_keyed(opening);
    for slice in slices {
        hasher.update(slice);
    }
    *hasher.finalize().as_bytes()
}

/// The keyed hash by which records name a known value. `value` is in the normal form of its kind,
/// and `key` is that of the set's holder.
#[must_use]
pub fn value_hash(key: &[u8; 32], kind: &str, value: &str) -> [u8; 16] {
    let hash = commit(key, &[kind.as_bytes(), b":", value.as_bytes()].concat());
    hash.first_chunk().copied().unwrap_or_default()
}

/// The ID by which records name the key of [`value_hash`].
#[must_use]
pub fn value_key_id(key: &[u8; 32]) -> [u8; 16] {
    value_hash(key, "key", "")
}
