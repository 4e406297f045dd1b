//! Rotation of the audit log's signing key. The replicated state says which key signs. Its private
//! half is in each node's `keys/log.key` or behind the seal plugin, and never in the state.

mod peers;
mod rotate;

pub use self::peers::{ASK, hook, keep_current};
pub use self::rotate::{KeyReplacement, rotate};
