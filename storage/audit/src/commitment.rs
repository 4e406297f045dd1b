//! Commitments (keyed hashes) to a call's values. The audit log reveals none of the values, but a
//! value that is disclosed later can be verified. Each commitment has its own key, so opening one
//! opens no other.

/// BLAKE3 `derive_key` context of an opening.
const OPENING_CONTEXT: &str = "tollbook 2026 commitment opening v1";

/// Path of all arguments together; one of them is `args.<key>`.
pub const ARGUMENTS: &str = "args";
/// Path of the `params` of a method other than `tools/call`.
pub const PARAMS: &str = "params";
/// Path of the reply.
pub const REPLY: &str = "reply";
/// Path of what the client got, where a policy changed or withheld the reply.
pub const DELIVERED: &str = "delivered";

/// What opens the commitments to one call's paths.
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
    /// `day_key` is that of the call's grant and day, `call` the call's id as records spell it.
    #[must_use]
    pub fn new(day_key: &[u8; 32], call: &str) -> Self {
        Self {
            salt: *blake3::keyed_hash(day_key, call.as_bytes()).as_bytes(),
        }
    }

    /// What opens the commitment to one path: with it a value can be checked, and guessed.
    #[must_use]
    pub fn of(&self, path: &str) -> [u8; 32] {
        // In one piece: a hasher that takes pieces is two kilobytes to set up.
        let material = [&self.salt, path.as_bytes()].concat();
        blake3::derive_key(OPENING_CONTEXT, &material)
    }
}

/// The commitment to `value`: the exact bytes that were judged and sent, or that came back.
#[must_use]
pub fn commit(opening: &[u8; 32], value: &[u8]) -> [u8; 32] {
    *blake3::keyed_hash(opening, value).as_bytes()
}
