//! Regular expressions compatible with Go 1.27's `regexp`: its grammar, ASCII classes, Unicode
//! tables and limits. Patterns that Go rejects or that we do not support are rejected; no pattern
//! is ever handed to another parser.
//!
//! Two kinds of patterns that Go accepts are rejected at compile time: those that exceed
//! [`PatternLimits`], and those with both a lone surrogate and `^`
//! ([`GoRegexErrorKind::SurrogateAlone`]). An accepted pattern matches exactly as in Go. Texts are
//! `str`, so Go's special rules for invalid UTF-8 never apply.
//!
//! The patterns of JSON Schema have a grammar of their own, in `ecma.rs`, and share the engines.
//!
//! No engine backtracks: search time is linear in the text, at worst multiplied by the pattern's
//! number of states. A search gives up after [`SEARCH_STEPS_MAX`].
#![no_std]

extern crate alloc;

mod class;
mod cursor;
mod ecma;
mod engine;
mod error;
mod finder;
mod parse;
mod piece;
mod set;
mod shape;
mod unicode;
mod vm;

#[cfg(test)]
mod tests;

use alloc::borrow::ToOwned;
use alloc::string::String;
use core::fmt;

use self::class::Library;
pub use self::ecma::SchemaPattern;
use self::engine::RegexEngine;
pub use self::error::{GoRegexError, GoRegexErrorKind};
pub use self::finder::{Finder, OutOfSteps};
pub use self::shape::{Hole, ParsedPattern};

/// The Unicode version of `\p{…}` and of case folding.
pub const UNICODE_VERSION: &str = "17.0.0";

/// How long a pattern may be.
pub const PATTERN_BYTES_MAX: usize = 4_096;
/// How large each compiled automaton of a pattern may be.
pub const NFA_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a full DFA. A pattern that needs a larger one uses a slower engine.
pub const DFA_BYTES_MAX: usize = 256 << 10;
/// The memory limit while a full DFA is built.
pub const DETERMINIZE_BYTES_MAX: usize = 256 << 10;
/// The work limit for building a full DFA: entries times epsilon transitions, and states times byte
/// classes.
pub const TABLE_STEPS_MAX: usize = 8 << 20;
/// The most literal prefixes for which a prefilter is built.
pub const PREFILTER_LITERALS_MAX: usize = 128;
/// The most bytes in those prefixes together.
pub const SKIP_BYTES_MAX: usize = 1 << 10;
/// The maximum size of a lazy DFA's cache.
pub const CACHE_BYTES_MAX: usize = 2 << 20;
/// The work limit for filling that cache, counted as for [`TABLE_STEPS_MAX`].
pub const LAZY_STEPS_MAX: usize = 24 << 20;
/// The step limit for one search without a full DFA: the bytes of the text times the active NFA
/// states. A search that exceeds it has no answer.
pub const SEARCH_STEPS_MAX: usize = 12 << 20;
/// How many ranges of characters the classes of a pattern may have, all together.
pub const CLASS_RANGES_MAX: usize = 32_768;
/// How deep repetitions and alternations may nest. The regex libraries recurse that far.
pub const DEPTH_MAX: u32 = 250;

/// Resource limits for one pattern. Exceeding one is an error, except for the DFA limits: without a
/// DFA a pattern is only slower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternLimits {
    /// See [`PATTERN_BYTES_MAX`].
    pub pattern_bytes_max: usize,
    /// See [`NFA_BYTES_MAX`].
    pub nfa_bytes_max: usize,
    /// See [`DFA_BYTES_MAX`].
    pub dfa_bytes_max: usize,
    /// See [`DETERMINIZE_BYTES_MAX`].
    pub determinize_bytes_max: usize,
    /// See [`TABLE_STEPS_MAX`].
    pub table_steps_max: usize,
    /// See [`CACHE_BYTES_MAX`].
    pub cache_bytes_max: usize,
    /// See [`LAZY_STEPS_MAX`].
    pub lazy_steps_max: usize,
    /// See [`SEARCH_STEPS_MAX`].
    pub search_steps_max: usize,
    /// See [`CLASS_RANGES_MAX`].
    pub class_ranges_max: usize,
    /// See [`DEPTH_MAX`].
    pub depth_max: u32,
}

impl Default for PatternLimits {
    fn default() -> Self {
        Self {
            pattern_bytes_max: PATTERN_BYTES_MAX,
            nfa_bytes_max: NFA_BYTES_MAX,
            dfa_bytes_max: DFA_BYTES_MAX,
            determinize_bytes_max: DETERMINIZE_BYTES_MAX,
            table_steps_max: TABLE_STEPS_MAX,
            cache_bytes_max: CACHE_BYTES_MAX,
            lazy_steps_max: LAZY_STEPS_MAX,
            search_steps_max: SEARCH_STEPS_MAX,
            class_ranges_max: CLASS_RANGES_MAX,
            depth_max: DEPTH_MAX,
        }
    }
}

/// Compiles patterns, and counts what that costs.
#[derive(Debug)]
pub struct Compiler {
    limits: PatternLimits,
    library: Library,
    automaton_bytes: usize,
}

impl Compiler {
    /// Creates a compiler that applies these limits to each pattern separately.
    pub fn new(limits: PatternLimits) -> Self {
        Self { limits, library: Library::new(unicode::GO), automaton_bytes: 0 }
    }

    /// Compiles a pattern, in bounded time and memory.
    pub fn compile(&mut self, pattern: &str) -> Result<GoRegex, GoRegexError> {
        let max = self.limits.pattern_bytes_max;
        if pattern.len() > max {
            return Err(GoRegexError { at: max, kind: GoRegexErrorKind::PatternTooLong { max } });
        }
        let hir = parse::parse(pattern, &self.limits, &mut self.library)?;
        let engine = RegexEngine::new(&hir, &self.limits, &mut self.automaton_bytes)?;
        Ok(GoRegex { pattern: pattern.to_owned(), engine })
    }

    /// The total bytes of classes and automata built so far, which is also a measure of compile
    /// time. It includes discarded and rejected ones: a short pattern can generate megabytes before
    /// it turns out to be too large.
    pub fn made_bytes(&self) -> usize {
        self.automaton_bytes.saturating_add(self.library.made_bytes())
    }
}

/// A compiled pattern. Safe to use from many threads at once.
pub struct GoRegex {
    pattern: String,
    engine: RegexEngine,
}

impl GoRegex {
    /// Compiles one pattern.
    pub fn new(pattern: &str, limits: &PatternLimits) -> Result<Self, GoRegexError> {
        Compiler::new(limits.clone()).compile(pattern)
    }

    /// Whether the text has a match anywhere, like Go's `MatchString`. `None` if the search exceeds
    /// [`PatternLimits::search_steps_max`], which cannot happen with a full DFA. The result depends
    /// only on the pattern, the limits and the text.
    pub fn is_match(&self, text: &str) -> Option<bool> {
        self.engine.search(text)
    }

    /// The pattern as it was written.
    pub fn pattern(&self) -> &str {
        &self.pattern
    }

    /// Whether the pattern has a full DFA. Without one, searches are slower.
    pub fn has_dfa(&self) -> bool {
        self.engine.has_table()
    }

    /// How much memory the compiled pattern takes, without the caches that searches fill.
    pub fn size_bytes(&self) -> usize {
        self.pattern.len() + self.engine.size_bytes()
    }
}

impl fmt::Debug for GoRegex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GoRegex").field(&self.pattern).finish()
    }
}
