//! Small utilities that several crates need: the clock, units, timestamps and safe text.

pub mod accept;
pub mod clock;
#[cfg(unix)]
pub mod signals;
pub mod suggest;
pub mod text;
pub mod timeout;
pub mod times;
pub mod units;
