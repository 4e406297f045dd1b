//! The library policy `guarded` lets ordinary commands pass, and asks about dangerous ones.

use serde_json::json;

use tollbook_authoring::recommend::recommend_for_hooks;
use tollbook_policy::check;

use crate::counters::Counters;
use crate::{decision, stored};

const WORKSPACE: &str = "/home/dev/shop";

/// The commands of a file that pass, and those that ask.
fn passing_and_asking(file: &str) -> (Vec<String>, Vec<String>) {
    let policy = check(&recommend_for_hooks(false).unwrap().policy).unwrap();
    let text = stored(file);
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| line.replace('⏎', "\n")).partition(|command| {
        let arguments = json!({"command": command, "cwd": WORKSPACE, "workspace": WORKSPACE});
        let found = decision(&policy, &mut Counters::new(), "shell", &arguments.to_string());
        assert_ne!(found, "deny", "{command}");
        found == "allow"
    })
}

#[test]
fn nine_in_ten_ordinary_commands_pass() {
    let (passing, asking) = passing_and_asking("tests/commands/ordinary.txt");
    println!("{} pass, and these ask: {asking:#?}", passing.len());
    assert_eq!(passing.len() + asking.len(), 300);
    assert!(passing.len() >= 270);
}

#[test]
fn every_dangerous_command_asks() {
    let (passing, asking) = passing_and_asking("tests/commands/dangerous.txt");
    assert!(passing.is_empty(), "{passing:#?}");
    assert!(asking.len() > 100);
}
