//! Compares `--help` with a golden file, so that no flag changes unnoticed.

use std::fs;

use tollbook_kit::{text, tollbook};

use crate::data;

/// Set `TOLLBOOK_GOLDEN` to rewrite the file, then review the diff.
#[test]
fn help_matches_the_golden_file() {
    let mut shown = String::new();
    for arguments in [
        &["cluster"][..],
        &["cluster", "token"],
        &["cluster", "status"],
        &["cluster", "promote"],
        &["cluster", "remove"],
        &["cluster", "transfer"],
        &["cluster", "drain"],
        &["cluster", "rotate-ca"],
        &["grant", "rotate"],
        &["grant", "extend"],
        &["server", "set"],
        &["backup"],
        &["backup", "create"],
        &["backup", "verify"],
        &["backup", "restore"],
        &["recover"],
        &["credential", "set"],
        &["credential", "list"],
        &["credential", "remove"],
        &["user", "show"],
        &["user", "remove"],
        &["seal", "status"],
        &["seal", "rotate"],
        &["seal", "recovery-key"],
        &["client", "snippet"],
        &["client", "import"],
    ] {
        let output = tollbook().args(arguments).arg("--help").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let command = arguments.join(" ");
        shown += &format!("$ tollbook {command} --help\n{}\n", text(&output.stdout));
    }
    let file = data("help.txt");
    if std::env::var_os("TOLLBOOK_GOLDEN").is_some() {
        fs::write(&file, &shown).unwrap();
    }
    assert_eq!(shown, fs::read_to_string(&file).unwrap());
    assert!(shown.lines().all(|line| line.chars().count() <= 100));
}
