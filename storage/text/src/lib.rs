//! Times and untrusted text, as every program reads and prints them. The audit log re-exports these
//! modules, which also serve crates that know nothing of it.

#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

pub mod escape;
pub mod time;
#[cfg(feature = "std")]
pub mod time_input;

/// Microseconds since the Unix epoch, UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Micros(pub u64);
