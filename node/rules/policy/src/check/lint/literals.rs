//! Warns about names, values and patterns that probably do not match what was intended: wildcards
//! where comparison is literal, and stray characters from pasting.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;

use unicode_normalization::is_nfc;

use super::{LintedTool, Placed, conditions};
use crate::check::fields::quoted;
use crate::detect::is_invisible;
use crate::finding::{Findings, Severity, code};
use crate::json::Value;
use crate::model::{Condition, Operator, Predicate};
use crate::path::PathStep;
use crate::placeholder::placeholders;

/// A description of a problem with a text, and advice on fixing it.
type LiteralProblem = (&'static str, &'static str);

const TYPE_AGAIN: &str = "strings are compared exactly; retype it instead of pasting it";
const WILDCARD: LiteralProblem =
    ("looks like a pattern, but is compared literally here", "list each value, or use `regex`");
const NAME_PATTERN: LiteralProblem = (
    "looks like a pattern, but names cannot contain wildcards",
    "names are compared exactly; list each name separately",
);
const QUOTES: LiteralProblem =
    ("has quotes as part of the text", "strings are compared exactly; remove the quotes");
const VARIABLE: LiteralProblem =
    ("looks like a variable, but variables are not expanded", "write the value itself");
/// Not reported, because a rule for shell commands may search for these on purpose.
const SHELL_VARIABLES: [&str; 4] = ["HOME", "IFS", "PATH", "PWD"];
const DASH: &str = "has a typographic dash in place of `-`";

/// Checks tool names. Invisible characters in them get a separate warning.
pub(super) fn tool_names<'d>(findings: &mut Findings<'d>, root: Value<'d>) {
    let keys = |object: Option<Value<'d>>| {
        let entries = object.into_iter().flat_map(Value::entries);
        entries.map(|(key, _)| key)
    };
    let listed = keys(root.get("tools")).filter(|key| !key.is_str("*"));
    let locks = root.get("auto_lock").into_iter().flat_map(Value::elements);
    let lists = root.get("hide").into_iter().chain(locks.filter_map(|rule| rule.get("tools")));
    for place in listed.chain(lists.flat_map(Value::elements)) {
        check(findings, place, odd_tool_name);
    }
    for place in keys(root.get("audit").and_then(|audit| audit.get("tools"))) {
        check(findings, place, |name| odd_tool_name(name).or_else(|| odd_value(name)));
    }
}

pub(super) fn lint<'d>(findings: &mut Findings<'d>, entry: &LintedTool<'d>) {
    let list = |name| entry.value.get(name).into_iter().flat_map(Value::elements);
    for place in list("only") {
        check(findings, place, |name| odd_name(name).or_else(|| odd_value(name)));
    }
    for pattern in list("results").filter_map(|rule| rule.get("value")) {
        check(findings, pattern, odd_pattern);
    }
    let denying = entry.deny_if.iter().chain(&entry.deferred);
    for rule in entry.require.iter().chain(denying.clone()) {
        conditions(*rule).for_each(|one| condition(findings, one));
    }
    let only: Option<BTreeSet<&str>> =
        entry.tool.only.as_ref().map(|names| names.iter().map(Box::as_ref).collect());
    for one in denying.flat_map(|rule| conditions(*rule)) {
        if let (Some(only), Some(PathStep::Key { exact, .. })) =
            (&only, one.read.path.steps.first())
            && !only.contains(&**exact)
            && !matches!(one.read.test, Predicate::Exists(_))
        {
            let message = format!(
                "the rule never denies: `only` does not allow the argument {}",
                quoted(exact)
            );
            let help = "correct the path, or remove the rule";
            let place = one.value.get("path").unwrap_or(one.value);
            findings.warning(code::WARN_NO_MATCH, place, message, help);
        }
    }
}

fn condition<'d>(findings: &mut Findings<'d>, condition: Placed<'d, Condition>) {
    let odd_key = |step: &PathStep| match step {
        // A lone `*` has a warning of its own.
        PathStep::Key { exact, .. } if **exact != *"*" => odd_value(exact),
        PathStep::Key { .. } | PathStep::Index(_) | PathStep::Every => None,
    };
    if let Some(path) = condition.value.get("path") {
        check(findings, path, |_| condition.read.path.steps.iter().find_map(odd_key));
    }
    let odd: fn(&str) -> Option<LiteralProblem> = match condition.read.operator {
        Operator::Eq | Operator::Neq | Operator::In | Operator::NotIn => odd_value,
        Operator::Contains | Operator::NotContains => odd_part,
        Operator::Regex | Operator::NotRegex => odd_pattern,
        Operator::PathIn | Operator::NotPathIn => |path| {
            let help = "name the directory; everything below it is included";
            path.contains('*')
                .then_some((WILDCARD.0, help))
                .or_else(|| variable(path))
                .or_else(|| pasted(path))
        },
        Operator::UrlIn | Operator::NotUrlIn => variable,
        Operator::Exists
        | Operator::Has
        | Operator::NotKnown
        | Operator::Sql
        | Operator::NotSql
        | Operator::Shell
        | Operator::NotShell
        | Operator::Integer
        | Operator::Gt
        | Operator::Gte
        | Operator::Lt
        | Operator::Lte => return,
    };
    if let Some(value) = condition.value.get("value") {
        value.elements().chain([value]).for_each(|one| check(findings, one, odd));
    }
}

fn check<'d>(
    findings: &mut Findings<'d>,
    place: Value<'d>,
    odd: impl Fn(&str) -> Option<LiteralProblem>,
) {
    if !findings.is_full(Severity::Warning)
        && let Some(text) = place.as_str()
        && let Some((fault, help)) = odd(&text)
    {
        let message = format!("{} {fault}", quoted(&text));
        findings.warning(code::WARN_NO_MATCH, place, message, help);
    }
}

fn odd_tool_name(name: &str) -> Option<LiteralProblem> {
    let prefixed = (
        "has the prefix that a client adds, which the gateway never sees",
        "write the name as the server lists it in `tools/list`",
    );
    // The name of an argument may have brackets, as `ids[]`.
    let is_pattern = name.contains(['[', '{', '\\']) || name.contains(".+");
    odd_name(name)
        .or_else(|| variable(name))
        .or_else(|| is_pattern.then_some(NAME_PATTERN))
        .or_else(|| name.starts_with("mcp__").then_some(prefixed))
        .or_else(|| is_quoted(name).then_some(QUOTES))
        .or_else(|| has_odd_dash(name).then_some((DASH, TYPE_AGAIN)))
}

fn odd_name(name: &str) -> Option<LiteralProblem> {
    if name.contains(['*', '?', '|', '^', '%']) || name.ends_with('$') {
        return Some(NAME_PATTERN);
    }
    name.contains([',', ';']).then_some(("looks like several names in one", NAME_PATTERN.1))
}

fn is_quoted(text: &str) -> bool {
    text.starts_with(['"', '\'', '“', '„', '‘', '«'])
        && text.ends_with(['"', '\'', '”', '“', '’', '»'])
}

fn has_odd_dash(text: &str) -> bool {
    text.contains(['\u{2010}', '\u{2011}']) || (text.contains(['–', '—']) && !text.contains(' '))
}

/// `%admin%` or `admin%`, but not `50%` or the Windows variable `%PATH%`.
fn is_sql_pattern(text: &str) -> bool {
    text.strip_suffix('%').is_some_and(|rest| {
        rest.contains(char::is_lowercase) && !rest.ends_with(|c: char| c.is_numeric() || c == ' ')
    })
}

/// Checks a text that is compared as a whole.
fn odd_value(text: &str) -> Option<LiteralProblem> {
    let is_word = text.contains(char::is_alphanumeric);
    if is_word && text.trim() != text {
        return Some((
            "begins or ends with white space",
            "strings are compared exactly; remove the white space",
        ));
    }
    if is_word && is_quoted(text) {
        return Some(QUOTES);
    }
    let is_list = text.contains(['\t', '\n', '\r']) || text.matches([',', ';']).count() >= 3;
    if is_word && is_list {
        return Some((
            "looks like several values in one",
            "use `in`, with one list element for each value",
        ));
    }
    if is_word && (text.starts_with(',') || text.ends_with(',')) {
        return Some((
            "begins or ends with a comma",
            "strings are compared exactly; remove the comma",
        ));
    }
    if is_word && text.contains("  ") {
        return Some(("has several spaces in a row", TYPE_AGAIN));
    }
    let has_wildcard = text.starts_with('*') || text.ends_with('*') || is_sql_pattern(text);
    if is_word && has_wildcard && !text.contains(" *") {
        return Some(WILDCARD);
    }
    variable(text).or_else(|| odd_part(text))
}

fn variable(text: &str) -> Option<LiteralProblem> {
    placeholders(text).next().map(|_| VARIABLE)
}

/// Checks a text that is searched for as a substring, so leading and trailing spaces are allowed.
fn odd_part(text: &str) -> Option<LiteralProblem> {
    if placeholders(text).any(|name| !SHELL_VARIABLES.contains(&name)) {
        return Some(VARIABLE);
    }
    let is_anchored = text.starts_with('^') && (text.ends_with('$') || !text.contains('.'));
    // SQL's `count(*)` is meant literally.
    let has_star = text.split("(*)").any(|piece| piece.contains('*'));
    let is_pattern = is_anchored || text.starts_with("(?i)") || has_star;
    let is_pattern = is_pattern || (text.starts_with('%') && is_sql_pattern(text));
    let is_one_word = text.contains(char::is_alphanumeric) && !text.contains(' ');
    (is_pattern && is_one_word).then_some(WILDCARD).or_else(|| pasted(text))
}

fn odd_pattern(pattern: &str) -> Option<LiteralProblem> {
    let flags = pattern.trim_end_matches(['g', 'i', 'm', 's', 'u']);
    let has_slashes = flags.len() > 2 && flags.starts_with('/') && flags.ends_with('/');
    let is_literal =
        matches!(pattern.strip_prefix(flags), Some("i" | "g" | "gi" | "ig" | "gm" | "im"))
            || pattern.starts_with("/^")
            || flags.ends_with("$/");
    let bare = pattern.trim();
    let is_padded = (bare.starts_with('^') && !pattern.starts_with('^'))
        || (bare.ends_with('$') && !bare.ends_with("\\$") && !pattern.ends_with('$'));
    if has_slashes && is_literal {
        Some((
            "has slashes around it, which are matched literally",
            "remove them; write `(?i)` for the flag `i`",
        ))
    } else if is_padded {
        Some(("has white space outside of `^` or `$`, so it matches nothing", "remove it"))
    } else if pattern.contains('\x08') && !pattern.contains('[') {
        Some((
            "has a backspace: that is what `\\b` means in JSON",
            "write `\\\\b` for a word boundary",
        ))
    } else {
        // A class or an alternation may list such characters on purpose.
        if pattern.contains(['[', '|']) {
            variable(pattern)
        } else {
            pasted(pattern).or_else(|| variable(pattern))
        }
    }
}

/// Detects stray characters from pasting out of spreadsheets, email clients and web pages.
fn pasted(text: &str) -> Option<LiteralProblem> {
    let is_latin = |c: char| c.is_ascii_alphabetic();
    let is_look_alike =
        |c: char| matches!(u32::from(c), 0x391..=0x52f | 0xff21..=0xff5a) && c != 'μ';
    let mut words = text.split(|c: char| !c.is_alphabetic());
    // Emoji and some scripts need joiners, but never next to ASCII.
    let mut pairs = text.chars().zip(text.chars().skip(1));
    let hides = |one: char, other: char| {
        (is_invisible(one) || one == '\u{ad}') && other.is_ascii_graphic() && one != '\u{fe0f}'
    };
    let fault = if !text.contains(char::is_alphanumeric) {
        return None;
    } else if pairs.any(|(one, two)| hides(one, two) || hides(two, one)) {
        "has an invisible character"
    } else if text.contains(|c: char| c.is_whitespace() && !c.is_ascii() && c != '\u{3000}') {
        "has a no-break space or another unusual space"
    } else if has_odd_dash(text) {
        DASH
    } else if words.any(|word| word.contains(is_latin) && word.contains(is_look_alike)) {
        "mixes letters that look alike in several scripts"
    } else if !is_nfc(text) {
        "has a separate combining accent, unlike typed text"
    } else {
        return None;
    };
    Some((fault, TYPE_AGAIN))
}
