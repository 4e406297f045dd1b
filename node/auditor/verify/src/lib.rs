//! The commands that read an audit log from files, with their arguments and their output. Both
//! `tollbook-verify` and `tollbook audit` run them. Nothing here opens a socket.

pub mod access;
pub mod calls;
pub mod evidence;
pub mod folder;
pub mod history;
mod paper;
pub mod recheck;
pub mod reconcile;
pub mod report;
pub mod trust;
pub mod verification;

pub use tollbook_terminal::{failure, out, progress};
