//! Common short forms of commands work, and a wrong guess gets a tip that helps.

use std::process::Output;

use tempfile::TempDir;

use tollbook_kit::{code, stderr, stdout, tollbook};

/// The documented spelling, then an alias of it.
const ALIASES: [(&str, &str); 5] = [
    ("approval reject 1 --reason r", "approval deny 1 --reason r"),
    ("server show s", "server get s"),
    ("server list", "server ls"),
    ("grant show g", "grant get g"),
    ("policy list", "policy ls"),
];

/// Runs in an empty directory, with a data directory that does not exist.
fn run(line: &str) -> Output {
    let home = TempDir::new().unwrap();
    let mut command = tollbook();
    command.current_dir(&home).env("TOLLBOOK_DIR", "no-node");
    command.args(line.split(' '));
    command.output().unwrap()
}

#[test]
fn an_alias_runs_the_same_command_without_a_warning() {
    for (name, alias) in ALIASES {
        let (expected, got) = (run(name), run(alias));
        assert_eq!(got, expected, "{alias}");
        let said = stderr(&got);
        assert!(said.starts_with("error[TB-"), "{alias}: {said}");
        assert!(!said.contains("TB-USAGE"), "{alias}: {said}");
        assert!(!said.contains("warning"), "{alias}: {said}");

        let [expected, got] = [name, alias].map(|line| run(&format!("{line} --help")));
        assert_eq!((code(&got), stderr(&got)), (0, String::new()), "{alias}");
        assert_eq!(stdout(&got), stdout(&expected), "{alias}");
    }
}

#[test]
fn a_wrong_guess_gets_no_misleading_tip() {
    for (line, wanted, misleading) in [
        ("confi", "config", "confine"),
        ("sso login", "tollbook login", "similar"),
        ("role add ann --role audit", "auditor", "--role reader"),
    ] {
        let output = run(line);
        let said = stderr(&output);
        assert_eq!(code(&output), 2, "{said}");
        assert!(said.contains(wanted), "{said}");
        assert!(!said.contains(misleading), "{said}");
    }
    assert!(!stdout(&run("completion bash")).contains("confine"));
}
