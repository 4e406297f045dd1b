//! Retention: daily pruning, the archive, legal holds, and exports that are behind.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use tollbook_audit::dir::segments;
use tollbook_audit::payload::expired_before;
use tollbook_kit::{assert_has, eventually};

use crate::destinations::{Receiver, wait_until_exported};
use crate::tools::fixture::{ClusterFixture, tool};

const PRUNE: &str = "audit prune --before 2100-01-01 --yes";

/// Two nodes. Each membership change has started a new segment.
fn with_archive(archive: &Path) -> ClusterFixture {
    ClusterFixture::of(2, &format!("[archive]\ndir = \"{}\"\n", archive.display()))
}

fn wait_until_pruned(fixture: &ClusterFixture) -> u64 {
    let before = eventually(|| fixture.records("prune").pop()?["before"].as_u64());
    for node in &fixture.nodes {
        eventually(|| (segments(&node.dir).unwrap()[0] == before).then_some(()));
    }
    before
}

fn age(record: &Value) -> Duration {
    let time = UNIX_EPOCH + Duration::from_micros(record["t"].as_u64().unwrap());
    time.elapsed().unwrap_or_default()
}

fn verify(fixture: &ClusterFixture, archive: &Path, code: i32) -> String {
    fixture.run(&format!("audit verify --json --archive {}", archive.display()), code)
}

#[test]
fn expired_records_are_archived_and_pruned_and_verify_with_the_rest() {
    let folder = tempfile::tempdir().unwrap();
    let (archive, fixture) = (folder.path(), with_archive(folder.path()));
    assert_has(&fixture.run("audit retention 1s", 2), "--yes");
    assert_has(&fixture.run("audit retention 1y6m --yes", 2), "`m` means minutes");
    // A hold delays the daily pruning until all old segments have expired.
    fixture.run("audit hold add wait --reason Test", 0);
    assert_eq!(fixture.json("audit retention 1s --yes"), json!({"retention": "1s"}));
    eventually(|| (age(&fixture.last("config")) > Duration::from_secs(3)).then_some(()));
    assert!(fixture.records("prune").is_empty());
    fixture.run("audit hold remove wait", 0);
    wait_until_pruned(&fixture);
    assert_eq!(fixture.last("prune")["actor"], "tollbook");
    assert_has(&fixture.run("audit verify", 0), "records are gone");
    let report: Value = serde_json::from_str(&verify(&fixture, archive, 0)).unwrap();
    assert!(!report.to_string().contains("are gone"), "{report}");
    assert_has(&fixture.run(&format!("audit changes {}", archive.display()), 0), "version");

    let archived = segments(archive).unwrap();
    let file =
        |at: usize| archive.join("seg").join(tollbook_audit::layout::segment_name(archived[at]));
    let mut bytes = fs::read(file(0)).unwrap();
    bytes[200] ^= 1;
    fs::write(file(0), &bytes).unwrap();
    verify(&fixture, archive, 3);
    bytes[200] ^= 1;
    fs::write(file(0), &bytes).unwrap();
    fs::remove_file(file(archived.len() - 1)).unwrap();
    assert_has(&verify(&fixture, archive, 3), "tampered");
}

#[test]
fn an_archive_that_cannot_take_a_segment_deletes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let archive = folder.path().join("mounted");
    let fixture = with_archive(&archive);
    assert_has(&fixture.run(PRUNE, 1), "is mounted and has room");
    assert_has(&fixture.metrics(), "\ntollbook_archive_failing 1");
    let first = archive.join("seg").join(tollbook_audit::layout::segment_name(0));
    fs::create_dir_all(archive.join("seg")).unwrap();
    fs::write(&first, "another log").unwrap();
    assert_has(&fixture.run(PRUNE, 1), "differs from this node's segment");
    assert!(fixture.records("prune").is_empty());
    fs::remove_file(first).unwrap();
    fixture.run(PRUNE, 0);
    wait_until_pruned(&fixture);
    assert_has(&fixture.metrics(), "tollbook_archive_failing 0");
}

#[test]
fn an_export_that_is_behind_stops_pruning_until_it_is_overridden() {
    let (fixture, receiver) = (ClusterFixture::of(2, ""), Receiver::new(503, 1 << 20));
    fixture.run(&format!("destination add siem --type http --url {}", receiver.url), 0);
    fixture.run("audit retention 1s --yes", 0);
    assert_has(&fixture.run(PRUNE, 6), "the export `siem` has not received");
    fixture.run(&format!("{PRUNE} --skip-exports Retired"), 0);
    let before = wait_until_pruned(&fixture);
    assert_has(&fixture.run("audit changes --object retention", 0), "retention_override");
    assert_eq!(fixture.json("destination list")[0]["next_record"], before);
    *receiver.status.lock() = 200;
    wait_until_exported(&fixture);
}

#[test]
fn a_legal_hold_stops_pruning_erasure_and_payload_expiry() {
    let fixture = ClusterFixture::of(2, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    fixture.agent("s", &json!({})).call("a", &json!({"x": 1}));
    assert_has(&fixture.run("audit hold add case --user anne --reason r", 2), "no user is named");
    fixture.run("audit hold add case --user Ann --reason Litigation", 0);
    assert_has(&fixture.run("audit hold add case --reason Narrower", 2), "exists");
    let at = tollbook_audit::Micros(fixture.last("intent")["t"].as_u64().unwrap());
    let day = String::from_iter(tollbook_base::times::time(at).chars().take(10));
    let erase = format!("audit erase --grant s --day {day}");
    for line in [PRUNE, &format!("{PRUNE} --skip-exports r"), &erase] {
        assert_has(&fixture.run(line, 6), "the legal hold `case` covers it");
    }
    fixture.run("audit capture --retention 1s --yes", 0);
    let is_expired = || expired_before(&fixture.nodes[0].dir.join("log")) > 0;
    let changed = fixture.last("admin");
    eventually(|| {
        assert!(!is_expired());
        (age(&changed) > Duration::from_secs(3)).then_some(())
    });
    fixture.run("audit hold remove case", 0);
    eventually(|| is_expired().then_some(()));
    fixture.run(&erase, 0);
    fixture.run(PRUNE, 0);
}
