//! Commands that are indeterminate whatever the rule says, because they evaluate their arguments,
//! change how later commands are read, or take further commands from a terminal.

use crate::edition::ShellEdition;
use crate::objection::{ShellResult, unknown};
use crate::syntax::is_reserved;
use crate::word::{ShellWord, joined};

/// `cd` is here for `command cd` and the like. On its own, it is understood.
const OPAQUE: [&str; 33] = [
    "alias",
    "autoload",
    "bind",
    "cd",
    "chdir",
    "compgen",
    "declare",
    "emulate",
    "enable",
    "eval",
    "fc",
    "float",
    "getopts",
    "hash",
    "integer",
    "let",
    "local",
    "mapfile",
    "popd",
    "print",
    "pushd",
    "read",
    "readarray",
    "readonly",
    "setopt",
    "shift",
    "shopt",
    "trap",
    "typeset",
    "unset",
    "unsetopt",
    "zmodload",
    "zstyle",
];
pub(crate) const SHELLS: [&str; 9] =
    ["ash", "bash", "csh", "dash", "fish", "ksh", "sh", "tcsh", "zsh"];
/// zsh evaluates their argument as arithmetic, which runs the command in `path[$(command)]`.
const TAKE_ARITHMETIC: [&str; 6] = ["break", "bye", "continue", "exit", "logout", "return"];

pub(crate) fn is_opaque(executable: &str) -> bool {
    // Shells read `a+=b` as an assignment, `%1` as a job, and zsh reads `{a}` as a group.
    OPAQUE.contains(&executable)
        || is_reserved(executable)
        || executable.contains('=')
        || executable.starts_with(['%', '{', '-'])
}

/// Checks a command, and returns its program.
pub(crate) fn check<'a>(words: &[ShellWord<'a>], edition: ShellEdition) -> ShellResult<&'a str> {
    let Some((executable, arguments)) = words.split_first() else {
        return Err(unknown("", "is not a command"));
    };
    let executable = executable.literal()?;
    let file_name = executable.rsplit('/').next().unwrap_or(executable);
    let reason = match executable {
        _ if is_opaque(executable) => "changes the shell in a way that cannot be checked",
        _ if SHELLS.contains(&file_name) && is_interactive(arguments) => {
            "starts a shell whose commands cannot be seen"
        }
        "printf" if printf_evaluates(arguments) => "could assign a variable",
        "test" | "[" if may_test_variable(arguments) => "could evaluate an argument",
        _ if edition == ShellEdition::First => return Ok(executable),
        "jobs" if may_have_flag(arguments, 'x') => "could run a command",
        "wait" if may_have_flag(arguments, 'p') => "could assign a variable",
        "complete" if may_have_flag(arguments, 'C') => "could run a command",
        _ if TAKE_ARITHMETIC.contains(&executable) && !arguments.iter().all(is_number) => {
            "could evaluate an argument"
        }
        _ => return Ok(executable),
    };
    Err(unknown(&joined(words), reason))
}

fn is_number(word: &ShellWord<'_>) -> bool {
    matches!(word.source, "$?" | "$!")
        || (word.is_literal() && word.text.bytes().all(|it| it.is_ascii_digit() || it == b'-'))
}

fn may_have_flag(arguments: &[ShellWord<'_>], letter: char) -> bool {
    arguments.iter().any(|word| match word.is_literal() {
        true => word.text.starts_with('-') && word.text.contains(letter),
        false => !is_number(word),
    })
}

/// Whether a shell may read commands from its input.
fn is_interactive(arguments: &[ShellWord<'_>]) -> bool {
    for word in arguments {
        match word.text.strip_prefix(['-', '+']) {
            _ if !word.is_literal() => return true,
            Some("-version") => return false,
            Some("-login" | "-noprofile" | "-norc") => {}
            Some(letters) if letters.chars().all(|c| "celnuvx".contains(c)) => {}
            Some(_) => return true,
            None => return word.text.starts_with("/dev/") || word.text.starts_with("/proc/"),
        }
    }
    true
}

/// `-v` and `%n` assign a variable, and zsh evaluates the argument of `%d` as arithmetic.
fn printf_evaluates(arguments: &[ShellWord<'_>]) -> bool {
    let Some((format, values)) = arguments.split_first() else {
        return false;
    };
    let is_numeric = |c: char| c.is_ascii_digit() || matches!(c, '-' | '.');
    let conversions = format.text.replace("%%", "");
    let mut conversions = conversions.split('%').skip(1);
    // zsh decodes escapes first, and one could give a `%`.
    let mut escapes = format.text.split('\\').skip(1);
    let has_only_strings = conversions.all(|it| it.trim_start_matches(is_numeric).starts_with('s'))
        && escapes.all(|it| it.starts_with(['n', 'r', 't']));
    let has_only_numbers =
        values.iter().all(|it| it.is_literal() && it.text.chars().all(is_numeric));
    !format.is_literal()
        || (format.text.starts_with('-') && !values.is_empty())
        || !(has_only_strings || has_only_numbers)
}

/// `-v 'a[$(b)]'` runs `b`, and zsh evaluates the argument of `-t` as arithmetic.
fn may_test_variable(arguments: &[ShellWord<'_>]) -> bool {
    let is_inert = |word: &ShellWord<'_>| {
        word.is_literal()
            && (matches!(word.text, "=" | "!=") || !word.text.contains(['[', '=', '+']))
    };
    let mut pairs = arguments.array_windows();
    arguments.iter().any(|word| !word.is_single())
        || pairs.any(|[flag, value]| {
            (!flag.is_literal() || matches!(flag.text, "-v" | "-t")) && !is_inert(value)
        })
}
