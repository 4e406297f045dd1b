//! Checks that every command's help has an example, and that each example parses.

use clap::{Command, CommandFactory as _};

use super::Cli;

/// The visible commands that have no subcommands, each with its full name.
fn leaves(name: &str, command: &Command) -> Vec<(String, Command)> {
    if !command.has_subcommands() {
        return vec![(name.to_owned(), command.clone())];
    }
    let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    visible
        .flat_map(|sub| leaves(&format!("{name} {}", sub.get_name()), sub))
        .collect()
}

/// Splits a line as a shell would, up to the first pipe or redirection.
fn shell_words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for c in line.chars() {
        match (quote, c) {
            (None, '|' | '<' | '>' | ')') => break,
            (None, '\'' | '"') => quote = Some(c),
            (None, ' ') => words.push(std::mem::take(&mut word)),
            (Some(open), _) if open == c => quote = None,
            _ => word.push(c),
        }
    }
    assert_eq!(quote, None, "unclosed quote in: {line}");
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

#[test]
fn every_command_has_an_example_that_parses() {
    let leaves = leaves("tollbook", &Cli::command());
    assert!(leaves.len() > 80, "only {} commands", leaves.len());
    for (name, command) in leaves {
        let help = command.get_after_help().map(ToString::to_string);
        let help = help.unwrap_or_default();
        let examples = help
            .strip_prefix("Example:\n")
            .or_else(|| help.strip_prefix("Examples:\n"))
            .unwrap_or_default();
        assert!(examples.contains(&name), "`{name}` has no example");
        for line in examples.lines() {
            assert!(line.chars().count() <= 100, "help would wrap: {line}");
            let typed = line.strip_prefix("  ").expect("examples are indented");
            let words = shell_words(typed.strip_prefix("source <(").unwrap_or(typed));
            assert_eq!(words.first().map(String::as_str), Some("tollbook"));
            if let Err(error) = Cli::command().try_get_matches_from(words) {
                panic!("{line}\n{error}");
            }
        }
    }
}
