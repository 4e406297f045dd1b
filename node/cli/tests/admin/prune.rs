//! `audit prune` deletes old records while the nodes serve, and the remaining log stays valid.

use std::fs;
use std::path::Path;

use serde_json::json;

use tollbook_kit::{Node, assert_refused, text, tollbook};

use crate::backups::{back_up, forge_token, furnished, on_backup, pose_as_older};

/// The index of the first record in a directory's audit log.
fn first(dir: &Path) -> u64 {
    *tollbook_audit::dir::segments(dir).unwrap().first().unwrap()
}

/// Waits until a running node has deleted all records before the index `before`.
#[track_caller]
fn goes(node: &Node, before: u64) {
    let looks = || node.json(&["cluster", "status"]).is_object() && first(&node.dir) == before;
    assert!((0..500).any(|_| looks()), "{} of {before}", first(&node.dir));
}

fn prune<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&["audit", "prune", "--before", "2100-01-01"], more].concat()
}

#[track_caller]
fn verifies_as_pruned(dir: &Path) {
    let verified =
        tollbook().args(["audit", "verify", "--trust-included"]).arg(dir).output().unwrap();
    let said = text(&verified.stdout);
    assert!(verified.status.success(), "{said}");
    assert!(said.contains("records are gone"), "{said}");
}

#[test]
fn a_pruned_log_verifies_and_supports_backups_and_new_members() {
    let node = furnished();
    // Each membership change starts a new segment.
    for name in ["one", "two"] {
        node.join(name);
        node.json(&["cluster", "remove", name]);
    }
    let would = node.json(&prune(&[]));
    let before = would["first_kept"].as_u64().unwrap();
    assert!(before > 0 && would["record"].is_null(), "{would}");
    assert_eq!(node.json(&prune(&["--yes"]))["first_kept"], json!(before));
    assert_refused(&node.run(&prune(&["--yes"])), 6, "TB-ADMIN-NOTHING-TO-PRUNE");
    let ancient = ["audit", "prune", "--before", "2001-01-01", "--yes"];
    assert_refused(&node.run(&ancient), 6, "TB-ADMIN-NOTHING-TO-PRUNE");
    goes(&node, before);
    // The log verifies even if pruning is the node's last action before it stops.
    verifies_as_pruned(&node.dir);
    let stopped = node.stop();
    assert_eq!(first(&stopped.dir), before);
    verifies_as_pruned(&stopped.dir);
    let node = Node::serve(&stopped.dir);
    node.json(&["grant", "revoke", "live"]);
    node.json(&["grant", "create", "live", "--server", "s", "--policy", "p"]);
    let backup = back_up(&node);
    assert_eq!(first(&backup), before);
    verifies_as_pruned(&backup);
    let export = node.dir.with_file_name("export");
    let mut exported = tollbook();
    exported.args(["audit", "export"]).arg(&export);
    let exported = exported.env("TOLLBOOK_DIR", &node.dir).output().unwrap();
    assert!(exported.status.success(), "{exported:?}");
    verifies_as_pruned(&export);
    assert!(on_backup("verify", &backup, &[]).status.success());
    // The record of the cluster's version has been pruned, but a forged version is still detected.
    let good = fs::read(backup.join("state")).unwrap();
    pose_as_older(&backup);
    assert_refused(&on_backup("verify", &backup, &[]), 3, "TB-BACKUP-TAMPERED");
    fs::write(backup.join("state"), good).unwrap();
    forge_token(&backup);
    assert_refused(&on_backup("verify", &backup, &[]), 3, "TB-BACKUP-TAMPERED");

    let late = Node::serve(&node.join("late"));
    node.json(&["cluster", "promote", "late"]);
    // The new node has rebuilt the old records from the Raft log, so it must prune them too.
    goes(&late, before);
    let late = late.stop();
    assert_eq!(first(&late.dir), before);
    verifies_as_pruned(&late.dir);
}

#[test]
fn a_backup_right_after_a_second_pruning_verifies() {
    let node = furnished();
    for name in ["one", "two"] {
        node.join(name);
        node.json(&["cluster", "remove", name]);
        let before = node.json(&prune(&["--yes"]))["first_kept"].as_u64().unwrap();
        // Usually, no checkpoint covers the prune record yet.
        let backup = node.dir.with_file_name(format!("backup {name}"));
        node.json(&["backup", "create", backup.to_str().unwrap()]);
        assert!(on_backup("verify", &backup, &[]).status.success());
        goes(&node, before);
        // Updating a backup deletes the records that the node has pruned.
        node.json(&["backup", "create", backup.to_str().unwrap()]);
        assert_eq!(first(&backup), before);
        assert!(on_backup("verify", &backup, &[]).status.success());
    }
}

#[test]
fn a_backup_that_ends_before_the_pruned_records_is_left_whole() {
    let node = furnished();
    let backup = back_up(&node);
    for name in ["one", "two"] {
        node.join(name);
        node.json(&["cluster", "remove", name]);
    }
    let pruned = node.json(&prune(&["--yes"]));
    goes(&node, pruned["first_kept"].as_u64().unwrap());
    let again = node.run(&["backup", "create", backup.to_str().unwrap()]);
    assert_eq!(again.status.code(), Some(4), "{again:?}");
    assert!(text(&again.stderr).contains("in another directory"));
    assert!(on_backup("verify", &backup, &[]).status.success());
}
