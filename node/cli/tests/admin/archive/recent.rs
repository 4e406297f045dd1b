//! `archive restore --recent`, which reads only the newest state and the records after it.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use tollbook_kit::assert_has;

use super::{Archiving, expanded, is_part};

/// A lost node whose grant was revoked after its second state.
fn lost() -> Archiving {
    let mut it = Archiving::of(1);
    it.pay(0);
    it.wait_for(0);
    it.archive_state();
    it.wait_for(0);
    it.fixture.run("grant revoke s", 0);
    it.wait_for(0);
    it.fixture.nodes[0].kill();
    it
}

fn parts(it: &Archiving) -> Vec<PathBuf> {
    it.files("records").into_iter().filter(|file| is_part(file)).collect()
}

fn restore(it: &Archiving, flags: &str) -> (i32, String) {
    let dir = it.fixture.home.path().join("refused");
    it.run(&format!("archive restore --url ARCHIVE --grants keep --dir {} {flags}", dir.display()))
}

#[test]
fn older_records_are_not_read_and_the_output_says_so() {
    let it = lost();
    fs::write(&parts(&it)[0], "damaged").unwrap();
    assert_eq!(restore(&it, "").0, 3);
    let (node, shown) = it.restore_with("--recent");
    assert_has(&shown["not_checked"].to_string(), "records before the state were not verified");
    assert_has(&it.agent.at(&node).call("pay", &json!({})), "revoked");
}

#[test]
fn a_forged_state_or_record_and_another_logs_trust_file_are_refused() {
    let (it, other) = (lost(), Archiving::of(1));
    let trust = other.fixture.nodes[0].dir.join("trust.policy");
    let (code, shown) = restore(&it, &format!("--recent --trust {}", trust.display()));
    assert!(matches!(code, 3 | 4), "{shown}");

    let last = parts(&it).pop().unwrap();
    let (original, mut forged) = (fs::read(&last).unwrap(), expanded(&last));
    forged[140] ^= 1;
    fs::write(&last, zstd::encode_all(&*forged, 1).unwrap()).unwrap();
    assert_eq!(restore(&it, "--recent").0, 3);
    fs::write(&last, original).unwrap();

    // The policy `s` allows all calls, and so would a forger's.
    let states = it.files("state");
    let newest = states.last().unwrap();
    let mut forged = expanded(newest);
    let at = forged.windows(7).position(|bytes| bytes == b"version").unwrap();
    forged[at] = b'V';
    fs::write(newest, zstd::encode_all(&*forged, 1).unwrap()).unwrap();
    let (code, shown) = restore(&it, "--recent");
    assert_eq!(code, 0, "the older state is intact: {shown}");
    assert_has(&shown, &format!("{}` has no digest", newest.file_name().unwrap().display()));
}

#[test]
fn what_a_killed_restore_has_left_is_replaced_and_nothing_else_is() {
    let it = lost();
    let dir = it.fixture.home.path().join("refused");
    fs::create_dir_all(dir.join("db")).unwrap();
    assert_has(&restore(&it, "").1, "TB-DIR-NOT-EMPTY");
    fs::write(dir.join("restore.unfinished"), "").unwrap();
    assert_eq!(restore(&it, "").0, 0);
    assert!(!dir.join("restore.unfinished").exists());
}
