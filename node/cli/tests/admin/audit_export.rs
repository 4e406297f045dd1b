//! `tollbook audit export` for one user, from a running node and from a stopped one.

use std::fs;
use std::path::Path;
use std::process::Output;

use tempfile::TempDir;

use tollbook_kit::{Node, text, tollbook};

const RECIPIENT: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

fn export(node: &Node, out: &Path, more: &[&str]) -> Output {
    let mut command = tollbook();
    command.args(["audit", "export"]).arg(&node.dir).arg(out);
    command.args(more).output().unwrap()
}

fn with_grants() -> Node {
    let node = Node::start();
    node.json(&["server", "add", "s", "--url", "http://127.0.0.1:9/"]);
    for (name, owner) in [("mine", "Ann"), ("payroll", "ben")] {
        node.json(&["grant", "create", name, "--server", "s", "--user", owner]);
    }
    node
}

#[test]
fn only_a_running_node_proves_where_the_records_end() {
    let (node, home) = (with_grants(), TempDir::new().unwrap());
    let live = export(&node, &home.path().join("live"), &["--user", "ANN"]);
    assert!(text(&live.stdout).starts_with("valid\n"), "{live:?}");
    assert!(text(&live.stdout).contains("complete until"), "{live:?}");
    let records = fs::read_to_string(home.path().join("live/partial/records.jsonl")).unwrap();
    assert!(records.contains("mine") && !records.contains("payroll"));

    let node = node.stop();
    let stopped = export(&node, &home.path().join("stopped"), &["--user", "ben"]);
    assert_eq!(stopped.status.code(), Some(0), "{stopped:?}");
    assert!(text(&stopped.stdout).starts_with("exceptions\n"));
    assert!(text(&stopped.stderr).contains("no running node signed their count"));
}

#[test]
fn a_refused_export_leaves_no_folder() {
    let (node, home) = (with_grants(), TempDir::new().unwrap());
    let out = home.path().join("out");
    for (more, exit) in [
        (&["--grant", "nope"][..], 6),
        (&["--grant", "payroll", "--user", "ann"], 6),
        (&["--payloads"], 2),
        // The folder would also have the records outside the period.
        (&["--since", "1h"], 2),
        (&["--until", "2020-01-01"], 2),
        (&["--grant", "mine", "--whole-log"], 2),
        (&["--recipient", RECIPIENT], 2),
        (&["--payloads", "--recipient", "age1nonsense"], 2),
        // The data directory's own token is not an auditor's.
        (&["--grant", "mine", "--payloads", "--recipient", RECIPIENT], 5),
    ] {
        let refused = export(&node, &out, more);
        assert_eq!(refused.status.code(), Some(exit), "{more:?}: {refused:?}");
        assert!(!out.exists(), "{more:?}");
    }
    assert!(export(&node, &out, &["--since", "1h", "--whole-log"]).status.success());
}
