//! The book: records, frames, chain, tree, checkpoints and their verifier. Knows no cluster,
//! socket, clock, database or policy, and trusts no byte that it reads back.
//!
//! `FORMAT.md` beside this crate is the normative page. Everything but `dir` and
//! `evidence` is `no_std`.

#![no_std]

extern crate alloc;
#[cfg(feature = "std")]
extern crate std;

mod calls;
pub mod check;
pub mod commitment;
#[cfg(feature = "std")]
pub mod dir;
pub mod disclosure;
mod encode;
#[cfg(feature = "std")]
pub mod evidence;
pub mod examine;
pub mod frame;
pub mod head;
mod in_force;
pub mod layout;
pub mod limits;
pub mod note;
pub mod order;
pub mod proof;
pub mod read;
pub mod record;
pub mod report;
pub mod tile;
pub mod tree;
pub mod trust;
pub mod verify;

use alloc::string::String;

pub use encode::fits;
pub use frame::{Frame, FrameError, FrameView, next_frame};
pub use head::{FrameOrigin, Head, SealedCheckpoint};
pub use record::{Common, Micros, Record};

/// Lower-case hex, as records write every digest.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().saturating_mul(2));
    for byte in bytes {
        for nibble in [byte >> 4, byte & 15] {
            text.push(char::from_digit(u32::from(nibble), 16).unwrap_or('0'));
        }
    }
    text
}

/// The digest that [`hex`] wrote.
pub(crate) fn unhex(text: &str) -> Option<[u8; 32]> {
    let mut digest = [0; 32];
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    if pairs.len() != digest.len() || !rest.is_empty() {
        return None;
    }
    let digit = |byte: u8| {
        char::from(byte)
            .to_digit(16)
            .and_then(|d| u8::try_from(d).ok())
    };
    for (byte, [high, low]) in digest.iter_mut().zip(pairs) {
        *byte = digit(*high)? << 4 | digit(*low)?;
    }
    Some(digest)
}
