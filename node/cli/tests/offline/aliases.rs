//! Old command and flag names keep working, hidden and without a warning, and a wrong guess gets a
//! tip that helps.

use std::process::Output;

use tempfile::TempDir;

use tollbook_kit::{code, stderr, stdout, tollbook};

/// The documented spelling, then an alias of it.
const ALIASES: [(&str, &str); 19] = [
    ("user show ann", "owner show ann"),
    ("user remove ann", "owner remove ann"),
    ("user reset-label ann --label l --reason r", "owner review ann --label l --reason r"),
    ("user reset-label ann --label l --reason r", "user review ann --label l --reason r"),
    ("user reset-label ann --label l --reason r", "owner reset-label ann --label l --reason r"),
    ("role add ann --role reader", "admin add ann --role reader"),
    ("role list", "admin list"),
    ("sso show", "sign-in show"),
    ("two-person always", "policy second-person always"),
    ("approval approve 1", "approval give 1"),
    ("approval reject 1 --reason r", "approval refuse 1 --reason r"),
    ("approval reject 1 --reason r", "approval deny 1 --reason r"),
    ("policy replay p p.json", "policy rehearse p p.json"),
    ("cluster rotate-ca", "cluster renew-authority"),
    ("audit search --decision deny", "audit search --verdict deny"),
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
        // `policy second-person` is a hidden command with its own help.
        if !alias.contains("second-person") {
            assert_eq!(stdout(&got), stdout(&expected), "{alias}");
        }
    }
}

#[test]
fn help_lists_only_the_new_names() {
    for (parent, new, old) in [
        ("help", "user", "owner"),
        ("help", "role", "admin"),
        ("help", "sso", "sign-in"),
        ("help user", "reset-label", "review"),
        ("help approval", "approve", "give"),
        ("help approval", "reject", "refuse"),
        ("help policy", "replay", "rehearse"),
        ("help policy", "apply", "second-person"),
        ("help cluster", "rotate-ca", "renew-authority"),
        ("help audit search", "--decision", "--verdict"),
    ] {
        let help = stdout(&run(parent));
        let lists = |name| {
            // The top level has several commands on each line.
            let mut grouped = help.lines().flat_map(|line| line.rsplit("  ").next());
            help.lines().any(|line| line.split_whitespace().next() == Some(name))
                || grouped.any(|names| names.split(", ").any(|it| it == name))
        };
        assert!(lists(new) && !lists(old), "{help}");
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
