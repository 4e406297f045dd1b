//! The commands of the replicated state machine, with their encoding and their size limits.
//! `tollbook-state` applies them, and re-exports these modules.

#![no_std]
#![warn(clippy::arithmetic_side_effects)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod bounds;
pub mod codec;
pub mod command;
pub mod errors;
pub mod limits;
pub mod times;
