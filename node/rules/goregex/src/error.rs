//! Errors from compiling a pattern.

use thiserror::Error;

/// Why and where a pattern was rejected.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("byte {at} of the pattern: {kind}")]
pub struct GoRegexError {
    /// The byte offset in the pattern.
    pub at: usize,
    pub kind: GoRegexErrorKind,
}

/// Why a pattern was rejected: by Go's own rules, or by one of our additional limits.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum GoRegexErrorKind {
    /// `(?P<a-b>x)`: a group name with characters other than letters, digits and `_`.
    #[error("a group's name needs ASCII letters, digits and `_`, and a `>` after it")]
    CaptureName,
    /// `[[:foo:]]`: an unknown POSIX class.
    #[error("there is no POSIX class of that name; write `\\[:` for these characters themselves")]
    ClassNameUnknown,
    /// `[z-a]`: a range that runs backwards.
    #[error("the range ends before it begins; write `\\-` for a hyphen")]
    ClassRange,
    /// `[a`: an unclosed class.
    #[error("the class is not closed; add `]`, or write `\\[` for a bracket")]
    ClassUnclosed,
    /// `(?:…)` nested too deeply for the engine's stack, although Go would accept it.
    #[error("repetitions or alternations nest more than {max} deep; flatten the pattern")]
    DepthLimit { max: u32 },
    /// `\C`, `\Z`, `\1`, `\x4`: an escape that Go does not define.
    #[error("invalid escape in Go's regex syntax; write `\\\\` for a backslash")]
    EscapeUnknown,
    /// `(?=a)`, `(?x)`, `(?>a)`: group syntax that Go does not support.
    #[error("invalid group: Go's regex syntax has no look-around and only the flags `imsU`")]
    GroupSyntax,
    /// More than Go's 1,000 levels.
    #[error("the pattern nests over {max} deep; flatten it")]
    NestingDepth { max: u32 },
    /// `(a`: an unclosed group.
    #[error("the group is not closed; add `)`, or write `\\(` for a parenthesis")]
    ParenUnclosed,
    /// `a)`: an unmatched closing parenthesis.
    #[error("unmatched `)`; write `\\)` for a literal parenthesis")]
    ParenUnexpected,
    /// A pattern longer than the limit.
    #[error("the pattern is over {max} bytes long; split the rule in two")]
    PatternTooLong {
        /// How many bytes a pattern may have.
        max: usize,
    },
    /// `a{1001}`, `a{2,1}`, `(a{100}){11}`.
    #[error(
        "invalid repeat count: nested counts must multiply to at most {max}, and min must not \
         exceed max"
    )]
    RepeatCount {
        /// The highest count, and the highest product of nested counts.
        max: u32,
    },
    /// `*a`, `a|*`: nothing to repeat.
    #[error("there is nothing before this to repeat; write `\\` before it for the character")]
    RepeatNothing,
    /// `a**`, `a{2}{3}`, `a*+`.
    #[error("a repetition of a repetition; put the inner one in `(?:…)`")]
    RepeatRepeated,
    /// A pattern that compiles to more than the limit.
    #[error("the pattern compiles to over {max} bytes; make counts and classes smaller")]
    SizeLimit {
        /// How many bytes the compiled pattern may have.
        max: usize,
    },
    /// `^\x{D800}`: a lone surrogate in a pattern with `^`, although Go would accept it.
    #[error("an unpaired surrogate never matches; write the whole character")]
    SurrogateAlone,
    /// A backslash at the end.
    #[error("a backslash at the end of the pattern; write `\\\\` for a backslash")]
    TrailingBackslash,
    /// `\p{Foo}`: neither a category nor a script.
    #[error("not a general category or script of Unicode {}", super::UNICODE_VERSION)]
    UnicodeClassUnknown,
}
