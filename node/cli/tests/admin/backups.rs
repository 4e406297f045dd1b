//! Backup, restore, and recovery from a single surviving node.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_audit::dir::segments;
use tollbook_daemon::offline::backup::{BackupError, open_backup, read_state};
use tollbook_kit::{Node, assert_refused, output_with, policy, text, tollbook};
use tollbook_state::State;
use tollbook_state::codec::{encode_row_count, encode_rows};

/// A node with one server, one policy, an active grant and a revoked grant.
pub(crate) fn furnished() -> Node {
    let node = Node::start();
    node.json(&["server", "add", "s", "--url", "http://127.0.0.1:9/"]);
    node.json(&["policy", "apply", "p", &policy("refund-strict.json")]);
    for name in ["live", "gone"] {
        node.json(&["grant", "create", name, "--server", "s", "--policy", "p"]);
    }
    node.json(&["grant", "revoke", "gone"]);
    node
}

pub(crate) fn back_up(node: &Node) -> PathBuf {
    let backup = node.dir.with_file_name("backup");
    let made = node.json(&["backup", "create", backup.to_str().unwrap()]);
    assert_eq!(made.get("grants"), Some(&json!(1)), "{made}");
    backup
}

pub(crate) fn on_backup(verb: &str, backup: &Path, rest: &[&str]) -> Output {
    let mut command = tollbook();
    command.args(["backup", verb]).arg(backup).args(rest);
    if matches!(verb, "verify" | "restore") && !rest.contains(&"--trust") {
        command.arg("--trust-included");
    }
    command.output().unwrap()
}

pub(crate) fn restore(backup: &Path, to: &Path, rest: &[&str]) -> Output {
    let any = ["--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
    let to = ["--dir", to.to_str().unwrap()];
    on_backup("restore", backup, &[&to[..], &any, rest].concat())
}

#[test]
fn a_backup_of_a_running_node_verifies_and_nothing_else_is_overwritten() {
    let node = furnished();
    let backup = back_up(&node);
    let shown = on_backup("verify", &backup, &["--output", "json"]);
    let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
    for (field, wanted) in [("servers", 1), ("policies", 1), ("grants", 1)] {
        assert_eq!(shown[field], wanted, "{shown}");
    }
    let other = Node::start();
    for (node, to) in [(&other, &backup), (&node, &node.dir)] {
        let made = node.run(&["backup", "create", to.to_str().unwrap()]);
        assert_refused(&made, 2, "TB-DIR-NOT-EMPTY");
    }
    assert!(on_backup("verify", &backup, &[]).status.success());
    // The backup's audit log is a prefix of the node's, and the backup has no keys.
    let audit_log = |dir: &Path| fs::read(dir.join("log/seg/00000000000000000000.tbs")).unwrap();
    assert!(audit_log(&node.dir).starts_with(&audit_log(&backup)));
    assert!(!backup.join("keys").exists());
}

/// Adds and removes a member, which starts a new segment.
fn change_members(node: &Node, name: &str) {
    node.join(name);
    node.json(&["cluster", "remove", name]);
}

#[test]
fn an_earlier_backup_is_brought_up_to_date_and_usable_at_each_step() {
    let node = furnished();
    change_members(&node, "one");
    let backup = back_up(&node);
    let file = |of: u64| backup.join(format!("log/seg/{of:020}.tbs"));
    let inode = |of| fs::metadata(file(of)).unwrap().ino();
    let (oldest, newest) = (inode(0), *segments(&backup).unwrap().last().unwrap());
    let before = inode(newest);
    let state = fs::read(backup.join("state")).unwrap();

    change_members(&node, "two");
    node.json(&["server", "add", "t", "--url", "http://127.0.0.1:9/"]);
    let updated = node.json(&["backup", "create", backup.to_str().unwrap()]);
    assert_eq!((&updated["servers"], &updated["verified_from"]), (&json!(2), &json!(newest)));
    assert_eq!(inode(0), oldest, "closed segments are not copied again");
    assert_ne!(inode(newest), before);
    let whole = on_backup("verify", &backup, &["--output", "json"]);
    let whole: Value = serde_json::from_slice(&whole.stdout).unwrap();
    assert_eq!((&whole["servers"], &whole["verified_from"]), (&json!(2), &Value::Null));

    // Simulate an update that was interrupted before it wrote the state.
    fs::write(backup.join("state"), state).unwrap();
    let cut_off = on_backup("verify", &backup, &["--output", "json"]);
    let cut_off: Value = serde_json::from_slice(&cut_off.stdout).unwrap();
    assert_eq!(cut_off["servers"], 1, "{cut_off}");
    assert!(cut_off["not_checked"].to_string().contains("newer than its state"));
    // Simulate a first backup that was interrupted.
    fs::remove_file(backup.join("state")).unwrap();
    assert_eq!(node.json(&["backup", "create", backup.to_str().unwrap()])["servers"], 2);
    assert!(on_backup("verify", &backup, &[]).status.success());

    // An update detects a previous state that does not match the audit log.
    forge_token(&backup);
    let forged = node.run(&["backup", "create", backup.to_str().unwrap()]);
    assert_refused(&forged, 3, "TB-BACKUP-TAMPERED");
}

/// Changes the token hash of the grant `live` in a backup's state.
pub(crate) fn forge_token(backup: &Path) {
    let state = read_state(backup).unwrap().state;
    let live = state.grants.by_label("live").unwrap().token;
    let rows = state.stored().map(|(key, mut value)| {
        if let Some(at) = value.windows(32).position(|part| part == live.0) {
            value[at] ^= 1;
        }
        (key, value)
    });
    put_state(backup, &State::load(rows).unwrap());
}

/// An attacker with write access to the backup puts their own token into a grant.
#[test]
fn a_backup_whose_state_contradicts_the_audit_log_is_rejected() {
    let node = furnished();
    let backup = back_up(&node);
    let file = backup.join("state");
    let good = fs::read(&file).unwrap();
    forge_token(&backup);
    assert_refused(&on_backup("verify", &backup, &[]), 3, "TB-BACKUP-TAMPERED");
    let to = node.dir.with_file_name("restored");
    let restored = restore(&backup, &to, &["--grants", "keep"]);
    assert_refused(&restored, 3, "TB-BACKUP-TAMPERED");
    assert!(!to.exists());

    let mut damaged = good.clone();
    damaged[good.len() / 2] ^= 1;
    fs::write(&file, damaged).unwrap();
    assert_refused(&on_backup("verify", &backup, &[]), 3, "TB-BACKUP-TAMPERED");
    fs::write(&file, &good).unwrap();
    assert!(on_backup("verify", &backup, &[]).status.success());
    let segment = backup.join("log/seg/00000000000000000000.tbs");
    let mut audit_log = fs::read(&segment).unwrap();
    audit_log[400] ^= 1;
    fs::write(&segment, audit_log).unwrap();
    assert_refused(&on_backup("verify", &backup, &[]), 3, "TB-BACKUP-TAMPERED");
}

/// Replaces the backup's in-memory rows, and writes a matching checksum.
fn put_state(backup: &Path, state: &State) {
    let mut rows: Vec<_> = state.stored().collect();
    rows.sort();
    let old = fs::read(backup.join("state")).unwrap();
    let disk_rows = read_state(backup).unwrap().state.to_bytes().len()..old.len() - 32;
    let mut bytes = [&encode_row_count(rows.len()), &encode_rows(&rows), &old[disk_rows]].concat();
    bytes.extend_from_slice(&Sha256::digest(&bytes));
    fs::write(backup.join("state"), bytes).unwrap();
}

/// Changes nothing in a backup's state but its cluster version, to that of 0.2.0.
pub(crate) fn pose_as_older(backup: &Path) {
    let state = read_state(backup).unwrap().state;
    let rows: Vec<_> = state.stored().collect();
    let cluster = rows.iter().position(|(key, _)| key == b"k").unwrap();
    let mut edits = (0..rows[cluster].1.len()).filter_map(|at| {
        let mut rows = rows.clone();
        rows[cluster].1[at] = 12;
        State::load(rows.into_iter()).ok()
    });
    put_state(backup, &edits.find(|state| state.version() == 12).unwrap());
}

#[test]
fn no_row_of_a_backup_can_be_dropped_or_changed_and_it_cannot_pose_as_an_older_one() {
    let node = furnished();
    node.json(&["role", "add", "mallory", "--role", "approver"]);
    let backup = back_up(&node);
    let checked = open_backup(&backup, Some(node.dir.join("trust.policy"))).unwrap();
    assert!(checked.is_state_signed);
    assert_eq!(checked.not_checked(), [""; 0]);
    let rows: Vec<_> = checked.state.stored().collect();
    let mut kinds = BTreeSet::new();
    for at in 0..rows.len() {
        let (mut dropped, mut changed) = (rows.clone(), rows.clone());
        let (key, _) = dropped.remove(at);
        *changed[at].1.last_mut().unwrap() ^= 1;
        for edited in [dropped, changed] {
            let Ok(state) = State::load(edited.into_iter()) else {
                continue;
            };
            put_state(&backup, &state);
            let error = open_backup(&backup, None).err();
            assert!(matches!(error, Some(BackupError::StateDiffers { .. })), "{key:?}: {error:?}");
            kinds.insert(key[0]);
        }
    }
    assert!(b"Mkpst".iter().all(|kind| kinds.contains(kind)), "{kinds:?}");
    put_state(&backup, &checked.state);
    assert!(on_backup("verify", &backup, &[]).status.success());
    pose_as_older(&backup);
    assert_refused(&on_backup("verify", &backup, &[]), 3, "TB-BACKUP-TAMPERED");
}

#[test]
fn a_backup_of_an_earlier_release_is_restored_and_says_what_was_not_checked() {
    let made = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/admin/earlier-backup");
    let space = tempfile::TempDir::new().unwrap();
    let verified = on_backup("verify", &made, &[]);
    let said = text(&verified.stdout);
    assert_eq!(verified.status.code(), Some(4), "{verified:?}");
    assert!(said.contains("partly checked") && said.contains("roles, credentials"), "{said}");
    let flags = ["--grants", "keep", "--accept-loss", "--output", "json"];
    let done = restore(&made, &space.path().join("new"), &flags);
    let shown: Value = serde_json::from_slice(&done.stdout).unwrap();
    assert_eq!(shown["state_signed"], false, "{shown}");
    assert!(text(&done.stderr).contains("not checked: this backup is from before"));
    let roles = Node::serve(&space.path().join("new")).json(&["role", "list"]);
    let before = read_state(&made).unwrap().state.roles.iter().count();
    assert!(before > 0 && roles.as_array().unwrap().len() == before, "{roles}");
}

#[test]
fn a_restore_starts_a_new_log_that_names_the_old_one() {
    let node = furnished();
    let backup = back_up(&node);
    let origin = node.json(&["cluster", "status"])["cluster"].clone();
    let at = |name: &str| node.dir.with_file_name(name);
    assert_refused(&restore(&backup, &at("unsaid"), &[]), 2, "TB-USAGE");
    for source in [&["backup", "restore"][..], &["archive", "restore", "--url"]] {
        let mut command = tollbook();
        command.args(source).arg(&backup).args(["--grants", "keep", "--dir"]).arg(at("unproven"));
        let unproven = command.args(Node::LISTENERS).output().unwrap();
        assert_refused(&unproven, 2, "TB-USAGE");
        assert!(text(&unproven.stderr).contains("cannot tell who signed"), "{unproven:?}");
        assert!(!at("unproven").exists());
    }
    let other = restore(&backup, &node.dir, &["--grants", "keep"]);
    assert_refused(&other, 2, "TB-DIR-NOT-EMPTY");
    for (grants, count) in [("keep", 1), ("drop", 0)] {
        let to = at(grants);
        let done = restore(&backup, &to, &["--grants", grants, "--output", "json"]);
        assert!(done.status.success(), "{done:?}");
        let made: Value = serde_json::from_slice(&done.stdout).unwrap();
        assert_eq!(made["grants"], count, "{made}");
        assert_eq!(made["continues"], origin);
        assert_ne!(made["origin"], origin);
        let warned = text(&done.stderr).contains("are active again");
        assert_eq!(warned, grants == "keep");
        let served = Node::serve(&to);
        let listed = served.json(&["grant", "list"]);
        assert_eq!(listed.as_array().unwrap().len(), count);
        let records = served.json(&["audit", "search", "--kind", "genesis"]);
        let prior = records[0]["prior"].as_str().unwrap();
        assert!(prior.starts_with(origin.as_str().unwrap()), "{prior}");
        let served = served.stop();
        let verified =
            tollbook().args(["audit", "verify", "--json"]).arg(&served.dir).output().unwrap();
        let report: Value = serde_json::from_slice(&verified.stdout).unwrap();
        assert_eq!(report["verdict"], "exceptions", "{report}");
    }
}

#[test]
fn an_auditor_with_the_files_of_before_a_restore_is_told_what_to_ask_for() {
    let node = furnished();
    let backup = back_up(&node);
    let to = node.dir.with_file_name("restored");
    assert!(restore(&backup, &to, &["--grants", "keep"]).status.success());
    let served = Node::serve(&to).stop();
    let cases = [
        (&node.dir, "your trust file belongs to the old log; ask the operator"),
        (&served.dir, "your checkpoint belongs to the old log"),
    ];
    for (trusted, advice) in cases {
        let mut verify = tollbook();
        verify.args(["audit", "verify"]).arg(&served.dir);
        verify.arg("--trust").arg(trusted.join("trust.policy"));
        verify.arg("--known").arg(backup.join("log/checkpoint"));
        let done = verify.output().unwrap();
        let said = text(&done.stdout);
        assert_eq!(done.status.code(), Some(4), "{said}");
        assert!(said.contains("restored from a backup") && said.contains(advice), "{said}");
        assert!(!said.contains("none was given with --known"), "{said}");
    }
}

/// Runs `recover` with `typed` on stdin.
fn recover(dir: &Path, typed: &str) -> Output {
    let arguments = ["recover", "--from-survivor", "--reason", "a test", "--dir"];
    output_with(tollbook().args(arguments).arg(dir), typed.as_bytes())
}

#[test]
fn recover_requires_typing_the_cluster_name() {
    let node = Node::start();
    node.join("lost");
    let origin = node.json(&["cluster", "status"])["cluster"].clone();
    let origin = origin.as_str().unwrap();
    assert_refused(&recover(&node.dir, origin), 1, "TB-DIR-IN-USE");
    let stopped = node.stop();
    assert_refused(&recover(&stopped.dir, "yes\n"), 2, "TB-USAGE");
    let done = recover(&stopped.dir, &format!("{origin}\n"));
    assert_eq!(text(&done.stdout), "node 1 is now the cluster's only node\n", "{done:?}");
    assert!(text(&done.stderr).contains("removed   node 2 (lost)"));
    let node = Node::serve(&stopped.dir);
    let status = node.json(&["cluster", "status"]);
    assert_eq!(status["nodes"].as_array().unwrap().len(), 1, "{status}");
    assert_eq!(status["nodes"][0]["not_ready"], json!([]), "{status}");
    let recorded = node.json(&["audit", "search", "--kind", "admin"]);
    let recorded = recorded.as_array().unwrap().iter();
    let mut recorded = recorded.filter(|record| record["action"] == "recover");
    assert_eq!(recorded.next().unwrap()["name"], "a test");
}
