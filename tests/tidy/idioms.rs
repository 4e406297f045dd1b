//! Checks habits that the compiler allows: values packed into tuples only to save lines, conditions
//! written as combinators, and reading a stored command's variants outside the catalog of changes.

use proc_macro2::{Delimiter, TokenTree};

use crate::tokens::{self, is_mark, is_word};
use crate::tree::{self, File};

/// The files that may match on a `Command`. The simulator checks the state machine from outside,
/// and the first two have another type of the same name.
const COMMAND_READERS: [&str; 6] = [
    "loadtest/src/main.rs",
    "node/rules/shell/",
    "raft/commands/",
    "raft/sim/",
    "raft/state/src/apply.rs",
    "raft/state/src/catalog/wire.rs",
];

fn without_tests() -> Vec<File> {
    tree::texts(|path| path.ends_with(".rs") && !tokens::is_for_tests(path))
}

fn is_tuple(token: Option<&TokenTree>) -> bool {
    matches!(token, Some(TokenTree::Group(group))
        if group.delimiter() == Delimiter::Parenthesis
            && group.stream().into_iter().any(|inner| is_mark(Some(&inner), ',')))
}

/// The lines that have `let (a, b) = (x, y);`, or a parameter of the form `(a, b): (A, B)`.
fn packed_tuples(tokens: &[TokenTree]) -> Vec<usize> {
    let mut lines = Vec::new();
    let mut is_in_closure_head = false;
    for (at, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            lines.extend(packed_tuples(&Vec::from_iter(group.stream())));
        }
        // A closure has no choice if it is called with a tuple.
        is_in_closure_head ^= is_mark(Some(token), '|');
        let is_let = at > 0 && is_word(tokens.get(at - 1), "let");
        let is_packed = if is_let {
            is_mark(tokens.get(at + 1), '=') && is_mark(tokens.get(at + 3), ';')
        } else {
            is_mark(tokens.get(at + 1), ':') && !is_in_closure_head
        };
        if is_packed && is_tuple(Some(token)) && is_tuple(tokens.get(at + 2)) {
            lines.push(tokens::line(token));
        }
    }
    lines
}

/// The lines that have `.filter(|_| …)`, or `.then_some(())` before `?` or another method.
fn combinator_guards(tokens: &[TokenTree]) -> Vec<usize> {
    let mut lines = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let TokenTree::Group(group) = token else { continue };
        lines.extend(combinator_guards(&Vec::from_iter(group.stream())));
        let method = at.checked_sub(1).and_then(|before| tokens.get(before));
        let arguments = || group.stream().to_string().replace(' ', "");
        let next = tokens.get(at + 1);
        let is_filter = is_word(method, "filter") && arguments().starts_with("|_|");
        let is_unit = is_word(method, "then_some") && arguments() == "()";
        if is_filter || (is_unit && (is_mark(next, '?') || is_mark(next, '.'))) {
            lines.push(tokens::line(token));
        }
    }
    lines
}

fn forbid(find: fn(&[TokenTree]) -> Vec<usize>, advice: &str) {
    let mut findings = Vec::new();
    for file in without_tests() {
        let (path, _) = &file;
        for line in find(&tokens::shipped(&file)) {
            findings.push(format!("{path}:{line}: {advice}"));
        }
    }
    tree::none(&findings);
}

#[test]
fn no_values_are_packed_into_a_tuple() {
    forbid(packed_tuples, "write one `let` for each value, and separate parameters or a struct");
}

#[test]
fn no_condition_is_written_as_a_combinator() {
    forbid(combinator_guards, "write this condition with `if` or a guard of `match`");
}

#[test]
fn guards_are_told_from_other_combinators() {
    for (source, count) in [
        ("let a = b.filter(|_| is_on);", 1),
        ("is_on.then_some(())?; is_on.then_some(()).ok_or(Fault)", 2),
        ("b.filter(|b| b.is_on()); is_on.then_some(b)?; is_on.then_some(())", 0),
    ] {
        let tokens = tokens::shipped(&("a.rs".to_owned(), source.to_owned()));
        assert_eq!(combinator_guards(&tokens).len(), count, "{source}");
    }
}

#[test]
fn packed_tuples_are_told_from_other_tuples() {
    for (source, count) in [
        ("fn f() { let (a, b) = (1, 2); }", 1),
        ("fn f(x: u8, (a, b): (u8, u8)) {}", 1),
        ("fn f() { let (a, b) = split(1, 2); let (c, d): (u8, u8) = g(); }", 0),
        ("fn f() { let sum = |(a, b): (u8, u8)| a + b; }", 0),
    ] {
        let tokens = tokens::shipped(&("a.rs".to_owned(), source.to_owned()));
        assert_eq!(packed_tuples(&tokens).len(), count, "{source}");
    }
}

/// Whether the expression or pattern that continues with `rest` is a pattern.
fn is_pattern(rest: &[TokenTree]) -> bool {
    let mut rest = rest.iter().skip_while(|token| matches!(token, TokenTree::Group(_)));
    let next = rest.next();
    let is_doubled = rest.next().is_some_and(|after| ["=", "|"].contains(&&*after.to_string()));
    is_word(next, "if") || ((is_mark(next, '=') || is_mark(next, '|')) && !is_doubled)
}

/// The lines on which a pattern has a variant of `Command`.
fn command_patterns(tokens: &[TokenTree], is_in_pattern: bool) -> Vec<usize> {
    let mut lines = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            let is_macro = at > 1 && is_word(tokens.get(at - 2), "matches");
            // A block that ends an arm can be followed by the next arm's pattern.
            let is_outer = group.delimiter() != Delimiter::Brace && is_pattern(&tokens[at..]);
            let inner = Vec::from_iter(group.stream());
            lines.extend(command_patterns(&inner, is_in_pattern || is_macro || is_outer));
        } else if is_word(Some(token), "Command")
            && is_mark(tokens.get(at + 1), ':')
            && let Some([variant, rest @ ..]) = tokens.get(at + 3..)
            && variant.to_string().starts_with(char::is_uppercase)
            && (is_in_pattern || is_pattern(rest))
        {
            lines.push(tokens::line(token));
        }
    }
    lines
}

#[test]
fn only_the_codec_apply_and_the_catalog_match_on_commands() {
    let mut findings = Vec::new();
    for file in without_tests() {
        let (path, text) = &file;
        let is_reader = COMMAND_READERS.iter().any(|reader| path.starts_with(reader));
        if text.contains("Command::") && !is_reader {
            for line in command_patterns(&tokens::shipped(&file), false) {
                findings.push(format!(
                    "{path}:{line}: this would miss another variant for the same change; match on \
                     `StateChange::of(command)`"
                ));
            }
        }
    }
    tree::none(&findings);
}

#[test]
fn a_match_on_a_command_is_told_from_building_one() {
    for (source, count) in [
        ("if let Command::GrantPut(put) = command {}", 1),
        ("match command { Command::Seal | Command::Erase { .. } if sure => {} }", 2),
        ("let Some(Command::Seal) = first else { return };", 1),
        ("matches!(command, Command::Seal)", 1),
        ("commit(Command::GrantPut(put)); let same = Command::Seal == other;", 0),
    ] {
        let tokens = tokens::shipped(&("a.rs".to_owned(), source.to_owned()));
        assert_eq!(command_patterns(&tokens, false).len(), count, "{source}");
    }
}
