//! Tests of the commands for writing policies. They run the real binary and check its output and
//! exit code.

mod authoring;
mod bad_input;
mod check;
mod decisions;
mod eval;
mod fmt;
mod scenarios;
mod schema;

use std::fs;

use tollbook_kit::{code, run, stderr, stdout, tollbook};

use crate::data;

/// Runs each `NAME.cmd` in `folder` and compares its exit code and output with `NAME.txt`. Returns
/// the number of cases.
fn every_command_of(folder: &str) -> usize {
    let mut cases = 0;
    for entry in fs::read_dir(data(folder)).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "cmd") {
            continue;
        }
        let command = fs::read_to_string(&path).unwrap();
        let arguments: Vec<&str> = command.split_whitespace().collect();
        let output = tollbook().args(&arguments).current_dir(data(folder)).output().unwrap();
        let said = stderr(&output);
        let said = if said.is_empty() { said } else { format!("--- stderr\n{said}") };
        let found = format!("exit {}\n{}{said}", code(&output), stdout(&output));
        let wanted = fs::read_to_string(path.with_extension("txt")).unwrap_or_default();
        assert_eq!(without_digests(&found), without_digests(&wanted), "{}", path.display());
        cases += 1;
    }
    cases
}

/// Masks digests. Their values are tested elsewhere; here they only need to be present.
fn without_digests(text: &str) -> String {
    let mut shown = String::new();
    for word in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let rest = word.trim_start_matches(|c: char| c.is_ascii_hexdigit());
        if word.len() - rest.len() == 64 {
            shown.push_str("DIGEST");
            shown.push_str(rest);
        } else {
            shown.push_str(word);
        }
    }
    shown
}

#[test]
fn eval_explains_each_decision() {
    assert!(every_command_of("eval") >= 4);
}

#[test]
fn policy_test_reports_failures_and_uncovered_rules() {
    assert!(every_command_of("test") >= 13);
}

#[test]
fn diff_says_what_changes_and_in_which_direction() {
    assert!(every_command_of("diff") >= 7);
}

#[test]
fn fmt_names_what_would_change() {
    assert!(every_command_of("fmt") >= 4);
}

#[test]
fn every_command_has_a_help_with_an_example() {
    for command in ["eval", "test", "diff", "fmt", "schema"] {
        let output = run(&["policy", command, "--help"]);
        assert_eq!(code(&output), 0, "{command}");
        let help = stdout(&output);
        let headings = ["Example:\n  ", "Examples:\n  "];
        assert!(headings.iter().any(|it| help.contains(it)), "{help}");
        assert!(help.contains(&format!("tollbook policy {command}")), "{help}");
        let widest = help.lines().map(|line| line.chars().count()).max();
        assert!(widest <= Some(100), "{command} {widest:?}");
    }
}
