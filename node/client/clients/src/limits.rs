//! Limits on file size and nesting depth, which bound this crate's memory use.

/// The size limit of a JSON file. `~/.claude.json` stores whole conversations and grows to several
/// MiB.
pub const JSON_BYTES_MAX: usize = 16 << 20;
/// The size limit of a TOML file. These are written by hand.
pub const TOML_BYTES_MAX: usize = 1 << 20;
/// The maximum nesting depth of objects and arrays.
pub const DEPTH_MAX: usize = 100;
/// The most characters in an imported server's name.
pub const NAME_CHARS_MAX: usize = 48;
