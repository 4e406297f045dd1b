//! Limits on file size and nesting depth, which bound this crate's memory use.

/// Bytes of a client's file in JSON. `~/.claude.json` keeps whole conversations and grows to
/// several MiB.
pub const JSON_BYTES_MAX: usize = 16 << 20;
/// Bytes of a client's file in TOML. People write these by hand.
pub const TOML_BYTES_MAX: usize = 1 << 20;
/// Objects and lists inside each other.
pub const DEPTH_MAX: usize = 100;
/// Characters of the name that a server gets on the gate.
pub const NAME_CHARS_MAX: usize = 48;
