//! A damaged point is named and never trusted, and a restore goes back only when it is told to.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;
use sha2::{Digest as _, Sha256};

use tollbook_archive::ObjectFault;
use tollbook_audit::hex;
use tollbook_kit::{assert_has, eventually, stdout};

use super::{Archiving, expanded, is_part};

/// A lost node whose last three points have the policies `first` and `second`, and a revocation.
fn lost() -> (Archiving, [PathBuf; 3]) {
    let mut it = Archiving::of(1);
    let mut points = Vec::new();
    for change in ["first", "second", "revocation"] {
        it.wait_for(0);
        if change == "revocation" {
            it.fixture.run("grant revoke s", 0);
        } else {
            it.fixture.apply(change, &json!({}));
        }
        it.wait_for(0);
        points.extend(it.files("changes").pop());
    }
    it.fixture.nodes[0].kill();
    (it, points.try_into().unwrap())
}

fn name_of(file: &Path) -> String {
    format!("{}`", file.file_name().unwrap().display())
}

/// The size of the log that a point's or a checkpoint's name begins with.
fn size_in(file: &Path) -> u64 {
    name_of(file).split_at(20).0.parse().unwrap()
}

fn compressed(bytes: &[u8]) -> Vec<u8> {
    zstd::encode_all(bytes, 1).unwrap()
}

#[test]
fn a_broken_chain_fails_the_verification_and_restores_only_with_the_loss_accepted() {
    let (it, [first, second, last]) = lost();
    let key = it.seal_key();
    for file in [&second, &last] {
        let original = fs::read(file).unwrap();
        let damages = [
            (None, ObjectFault::Missing),
            (Some(fs::read(&first).unwrap()), ObjectFault::Changed),
            (Some(compressed(&[expanded(file), vec![0, 0]].concat())), ObjectFault::Changed),
            (Some(compressed(&vec![0; 33 << 20])), ObjectFault::TooLarge),
        ];
        for (content, fault) in damages {
            content.map_or_else(|| fs::remove_file(file), |it| fs::write(file, it)).unwrap();
            let verified = it.run("archive verify --url ARCHIVE");
            for (code, shown) in [verified, it.try_restore(&key), it.try_restore("--recent")] {
                assert_eq!(code, 3, "{shown}");
                assert_has(&shown, &format!("{} {fault}", name_of(file)));
            }
        }
        fs::write(file, original).unwrap();
    }

    fs::remove_file(&second).unwrap();
    assert_has(&it.try_restore(&key).1, "--accept-loss");
    let (node, shown) = it.restore_with("--accept-loss");
    let lost = shown["missing_changes"].as_array().unwrap().iter().map(|it| &it["action"]);
    assert_eq!(Vec::from_iter(lost), ["policy_put"]);
    assert_has(&it.agent.at(&node).call("pay", &json!({})), "revoked");
    let policies = stdout(&node.run(&["policy", "list"]));
    assert!(policies.contains("first") && !policies.contains("second"), "{policies}");
    assert_eq!(node.json(&["lock", "list"]).as_array().unwrap().len(), 2);
}

#[test]
fn a_point_that_no_record_names_is_not_used() {
    let (it, [.., last]) = lost();
    let original = expanded(&last);
    let at = original.windows(3).position(|bytes| bytes == b"ann").unwrap();
    let forged = [&original[..at], b"eve", &original[at + 3..]].concat();
    let size = format!("{:020}", size_in(&last));
    // Either order of the two names must give the same result.
    for filler in 0..4 {
        let forged = [forged.clone(), vec![1, filler, 0]].concat();
        let file = last.with_file_name(format!("{size}-{}.zst", hex(&Sha256::digest(&forged))));
        fs::write(&file, compressed(&forged)).unwrap();
        let (code, shown) = it.run("archive verify --url ARCHIVE");
        assert_eq!(code, 0, "{shown}");
        assert_has(&shown, &format!("{} is not used", name_of(&file)));
    }
    let (node, _) = it.restore_with("--recent");
    assert_has(&it.agent.at(&node).call("pay", &json!({})), "revoked");
}

#[test]
fn a_lost_shard_takes_only_its_own_rows_and_they_are_named() {
    let (it, _) = lost();
    let has_credential =
        |file: &PathBuf| expanded(file).windows(4).any(|bytes| bytes == b"\x03api");
    let shard = it.shards().into_iter().find(has_credential).unwrap();
    fs::remove_file(&shard).unwrap();
    for (code, shown) in [it.run("archive verify --url ARCHIVE"), it.try_restore(&it.seal_key())] {
        assert_eq!(code, 3, "{shown}");
        assert_has(&shown, &format!("{} is missing", name_of(&shard)));
    }
    assert_has(&it.try_restore("").1, "TB-RESTORE-LOSS");
    let (node, shown) = it.restore_with("--accept-loss");
    assert_eq!(shown["lost_credentials"], json!(["api"]));
    assert_has(&stdout(&node.run(&["server", "list", "--output", "json"])), "127.0.0.1");
}

#[test]
fn damaged_last_records_are_cut_off_only_with_the_loss_accepted() {
    let (it, _) = lost();
    let last = it.files("records").into_iter().rfind(|file| is_part(file)).unwrap();
    fs::write(&last, "damaged").unwrap();
    let (code, shown) = it.try_restore("--recent");
    assert_eq!(code, 3, "{shown}");
    assert_has(&shown, &name_of(&last));
    let (code, shown) = it.try_restore(&format!("--accept-loss {}", it.seal_key()));
    assert_eq!(code, 0, "{shown}");
    assert_has(&shown, "are lost, and cannot be listed");
}

#[test]
fn without_its_checkpoint_a_revocation_still_locks_and_a_damaged_checkpoint_is_named() {
    let (it, [_, _, last]) = lost();
    let mut notes = it.files("records");
    notes.retain(|file| name_of(file).ends_with(".note`") && size_in(file) >= size_in(&last));
    let newest = notes.last().unwrap();
    fs::write(newest, &fs::read(newest).unwrap()[..100]).unwrap();
    let (code, shown) = it.try_restore("--recent");
    assert_eq!(code, 3, "{shown}");
    assert_has(&shown, &name_of(newest));

    notes.iter().for_each(|note| fs::remove_file(note).unwrap());
    let (node, shown) = it.restore_with("--recent");
    assert_eq!(shown["missing_changes"][0]["action"], "grant_revoke");
    assert_eq!(node.json(&["lock", "list"]).as_array().unwrap().len(), 2);
}

#[test]
fn the_trust_file_of_a_log_that_was_continued_restores_only_with_its_id() {
    let (it, _) = lost();
    let old = it.files("records")[0].ancestors().nth(2).unwrap().file_name().unwrap().to_owned();
    let trust = format!("--trust {}", it.fixture.nodes[0].dir.join("trust.policy").display());
    let (mut node, _) = it.restore();
    node.kill();
    let settings = format!("[archive]\nurl = \"file://{}\"", it.folder.path().display());
    let file = node.dir.join("tollbook.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap() + &settings).unwrap();
    node.restart();
    let shown = eventually(|| Some(it.try_restore(&trust)).filter(|(code, _)| *code == 4)).1;
    assert_has(&shown, "which a restored cluster has continued");
    let flags = format!("{trust} --log-id {} {}", old.display(), it.seal_key());
    assert_eq!(it.try_restore(&flags).0, 0);
}
