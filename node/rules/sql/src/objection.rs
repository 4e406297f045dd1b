//! The reasons why a text does not pass.

use alloc::format;
use alloc::string::String;

const QUOTED_CHARACTERS: usize = 60;

/// Why a text does not pass a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlObjection {
    /// Whether the text was not understood. Otherwise it breaks the rule.
    pub is_indeterminate: bool,
    /// Names the offending part, so it is as confidential as the text.
    pub message: String,
}

impl SqlObjection {
    pub(crate) fn forbidden(what: &str, part: &str) -> Self {
        Self { is_indeterminate: false, message: format!("{what} {} is not allowed", quoted(part)) }
    }

    pub(crate) fn indeterminate(message: impl Into<String>) -> Self {
        Self { is_indeterminate: true, message: message.into() }
    }

    pub(crate) fn ambiguous(part: &str, advice: &str) -> Self {
        Self::indeterminate(format!("{} can be read in two ways; {advice}", quoted(part)))
    }

    /// `rest` is the text from the first token that was not understood.
    pub(crate) fn syntax(rest: &str) -> Self {
        match rest {
            "" => Self::indeterminate("the SQL is incomplete"),
            _ => Self::indeterminate(format!("invalid or unsupported SQL at {}", quoted(rest))),
        }
    }
}

pub(crate) fn at_most(count: usize, limit: usize, what: &str) -> Result<(), SqlObjection> {
    if count > limit {
        let message = format!("the SQL has more than {limit} {what}");
        return Err(SqlObjection::indeterminate(message));
    }
    Ok(())
}

/// Whether the character is a control character, a non-ASCII space or a direction mark. The list
/// is explicit, because Unicode's tables change with the compiler.
pub(crate) fn is_invisible(character: char) -> bool {
    matches!(
        character,
        '\0'..='\u{1f}' | '\u{7f}'..='\u{a0}' | '\u{61c}' | '\u{1680}' | '\u{180e}'
            | '\u{2000}'..='\u{200f}' | '\u{2028}'..='\u{202f}' | '\u{205f}'..='\u{206f}'
            | '\u{3000}' | '\u{feff}'
    )
}

/// The beginning of `part` on one line, in backticks.
fn quoted(part: &str) -> String {
    let mut quoted = String::from("`");
    let mut characters = part.chars();
    for character in characters.by_ref().take(QUOTED_CHARACTERS) {
        match character {
            '\n' | '\t' => quoted.push(' '),
            _ if is_invisible(character) => quoted.extend(character.escape_default()),
            _ => quoted.push(character),
        }
    }
    quoted.extend(characters.next().map(|_| '…'));
    quoted + "`"
}
