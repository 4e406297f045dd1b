//! The limits beyond which a command line is indeterminate. Changing one changes decisions.

/// The length of a command line, with its here-documents.
pub const COMMAND_BYTES: usize = 1 << 20;
/// Words and operators. A here-document counts as one word.
pub const TOKENS: usize = 4_096;
/// The short flags of one simple command. `-la` has two.
pub const SHORT_FLAGS: usize = 4_096;
/// Nested groups, conditionals, substitutions, and programs that run other commands.
pub const DEPTH: usize = 16;
/// The directories in which one command may run, depending on which `cd` failed.
pub const DIRECTORIES: usize = 32;
/// The length of a path, with its working directory.
pub const PATH_BYTES: usize = 4_096;
/// The work of matching. A step is about one byte read, or one comparison with a listed entry.
pub const STEPS: usize = 2 << 20;
/// From the second edition on, a short line has fewer steps: these, and some for each of its bytes.
pub const BASE_STEPS: usize = 256 << 10;
/// See [`BASE_STEPS`].
pub const STEPS_PER_BYTE: usize = 1 << 10;
