//! `archive restore --recent`, which reads only the newest point and the records after it.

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

#[test]
fn older_records_are_not_read_and_the_output_says_so() {
    let it = lost();
    fs::write(&parts(&it)[0], "damaged").unwrap();
    assert_eq!(it.try_restore("").0, 3);
    let (node, shown) = it.restore_with("--recent");
    assert_has(&shown["not_checked"].to_string(), "records before the state were not verified");
    assert_has(&it.agent.at(&node).call("pay", &json!({})), "revoked");
}

#[test]
fn a_forged_record_and_another_logs_trust_file_are_refused() {
    let (it, other) = (lost(), Archiving::of(1));
    let trust = other.fixture.nodes[0].dir.join("trust.policy");
    let (code, shown) = it.try_restore(&format!("--recent --trust {}", trust.display()));
    assert!(matches!(code, 3 | 4), "{shown}");

    let last = parts(&it).pop().unwrap();
    let mut forged = expanded(&last);
    *forged.iter_mut().nth_back(50).unwrap() ^= 1;
    fs::write(&last, zstd::encode_all(&*forged, 1).unwrap()).unwrap();
    assert_eq!(it.try_restore("--recent").0, 3);
}

#[test]
fn what_a_killed_restore_has_left_is_replaced_and_nothing_else_is() {
    let it = lost();
    let dir = it.fixture.home.path().join("tried");
    fs::create_dir_all(dir.join("db")).unwrap();
    assert_has(&it.try_restore(&it.seal_key()).1, "TB-DIR-NOT-EMPTY");
    fs::write(dir.join("restore.unfinished"), "").unwrap();
    assert_eq!(it.try_restore(&it.seal_key()).0, 0);
}
