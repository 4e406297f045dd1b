//! The commands that run on a user's machine: `hook`, `connect` and most of `client`. Both
//! `tollbook` and `tollbook-client` have them. They also build for macOS and Windows.

pub mod client;
pub mod connect;
pub mod failure;
mod gateway;
pub mod hook;
pub mod sarif;
