//! Checks that every command's help has an example, and that each example parses.

use clap::{Command, CommandFactory as _};

use super::Cli;

/// The visible commands that have no subcommands, each with its full name.
fn leaves(name: &str, command: &Command) -> Vec<(String, Command)> {
    if !command.has_subcommands() {
        return vec![(name.to_owned(), command.clone())];
    }
    let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    visible.flat_map(|sub| leaves(&format!("{name} {}", sub.get_name()), sub)).collect()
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

/// Each visible flag's command, name and value name.
fn flags() -> Vec<(String, String, String)> {
    let mut flags = Vec::new();
    for (name, command) in leaves("tollbook", &Cli::command()) {
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let Some(long) = arg.get_long() else { continue };
            assert!(arg.get_all_aliases().is_none(), "`{name} --{long}` has a second name");
            let value = arg.get_value_names().and_then(<[_]>::first);
            let value = value.map(ToString::to_string).unwrap_or_default();
            flags.push((name.clone(), long.to_owned(), value));
        }
    }
    flags
}

#[test]
fn no_visible_flag_has_a_former_name() {
    for (command, flag, value) in flags() {
        let is_former = match flag.as_str() {
            "owner" | "person" | "verdict" | "gate" | "after" => true,
            // These also name record indexes, a node, a team, and the source of a credential.
            "from" | "to" => {
                !["INDEX", "NODE", "TEAM", "file:PATH|env:VAR|-"].contains(&value.as_str())
            }
            // `--until` includes the day that it names, which `audit prune` must not delete.
            "before" => command != "tollbook audit prune",
            _ => false,
        };
        assert!(!is_former, "`{command} --{flag}` has a former name");
    }
}

#[test]
fn a_server_a_user_and_a_confirmation_have_the_same_flag_everywhere() {
    for (command, flag, value) in flags() {
        let wanted = match (value.trim_end_matches(",…"), flag.as_str()) {
            // These are not the subject of the command.
            (_, "actor" | "managed-server") => continue,
            ("SERVER", _) => "server",
            ("USER", _) => "user",
            ("", "apply" | "confirm" | "sure" | "assume-yes") => "yes",
            _ => continue,
        };
        assert_eq!(flag, wanted, "{command}");
    }
}

#[test]
fn every_list_has_the_filters_that_its_rows_allow() {
    let filters = [
        ("approval", "server user status"),
        ("audit hold", ""),
        ("check", ""),
        ("credential", "user"),
        ("destination", ""),
        ("grant", "server user status"),
        ("guardrail", "server"),
        ("issuer", ""),
        ("lock", "server user"),
        ("policy", ""),
        ("role", "server user"),
        ("server", "status"),
        ("set", "user"),
        ("signing-key", ""),
        ("sso", "server user"),
        ("team", ""),
        ("user", ""),
    ];
    for (name, command) in leaves("tollbook", &Cli::command()) {
        let Some(noun) = name.strip_prefix("tollbook ").unwrap().strip_suffix(" list") else {
            continue;
        };
        let has = |flag: &&str| command.get_arguments().any(|arg| arg.get_long() == Some(flag));
        let found = Vec::from_iter(["server", "user", "status"].into_iter().filter(has)).join(" ");
        let wanted = filters.iter().find(|(of, _)| *of == noun).map(|(_, flags)| *flags);
        assert_eq!(Some(&*found), wanted, "{name}");
    }
}
