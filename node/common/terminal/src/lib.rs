//! The output, errors and exit codes that all of Tollbook's programs share.

pub mod failure;
pub mod out;
pub mod progress;
