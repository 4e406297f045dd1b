//! Files that are mixed up, outdated or incomplete must not be reported as tampering.

use std::fs;

use tollbook_audit::Record;
use tollbook_audit::dir::{self, TileWriter, VerifyOptions};
use tollbook_audit::note::{Checkpoint, LogKey, NodeKey, join_signatures};
use tollbook_audit::record::PruneRecord;
use tollbook_audit::report::{Report, Strictness, VerificationResult};
use tollbook_audit::trust::{Trust, cluster_text, single_signer_text};
use tollbook_audit::verify::{ClientReceipt, Depth};

use crate::audit_log::{AuditLog, ORIGIN, key, outcome_of, trust};
use crate::files::Folder;
use crate::prune::prune;
use crate::records::PRUNE;

const OTHER: &str = "other.example/tollbook/2";

fn trust_of(log: &LogKey) -> Trust {
    Trust::parse(single_signer_text(&log.verifier()).as_bytes()).unwrap()
}

#[track_caller]
fn no_alarm(report: &Report, verdict: VerificationResult, check: &str) {
    assert_eq!(outcome_of(report), (verdict, check), "{report}");
    assert_eq!(report.exit_code(Strictness::Lenient), 4);
}

#[test]
fn the_trust_file_of_another_log_is_reported_as_other_log() {
    let other = trust_of(&LogKey::from_seed(OTHER, &[9; 32]).unwrap());
    let mut audit_log = AuditLog::sample();
    for depth in [Depth::Full, Depth::Chain] {
        let report = audit_log.verify_with(&other, None, depth);
        no_alarm(&report, VerificationResult::Unreadable, "other_log");
        let said = report.to_string();
        assert!(said.contains("trust file belongs to another log"), "{said}");
        assert!(said.contains(ORIGIN) && said.contains(OTHER), "{said}");
    }
    let newest = audit_log.notes.last_key_value().unwrap().1.clone();
    let known = audit_log.verify_with(&other, Some(&newest), Depth::Full);
    no_alarm(&known, VerificationResult::Unreadable, "note");
    audit_log.notes.clear();
    no_alarm(
        &audit_log.verify_with(&other, None, Depth::Full),
        VerificationResult::Unreadable,
        "other_log",
    );
    // The right trust file with the wrong log.
    let foreign_key = LogKey::from_seed(OTHER, &[9; 32]).unwrap();
    let mut foreign = AuditLog::of(OTHER, &foreign_key);
    let checkpoint = foreign.seal();
    let note = foreign_key.sign(&checkpoint).into_bytes();
    foreign.notes.insert(checkpoint.size, note);
    let report = foreign.verify_with(&trust(), Some(&newest), Depth::Full);
    no_alarm(&report, VerificationResult::Unreadable, "other_log");
}

/// A log with tiles, whose first segment was pruned with a `prune` record.
fn pruned(name: &str) -> Folder {
    let mut audit_log = AuditLog::new();
    for round in 0..3 {
        audit_log.call(round);
        audit_log.checkpoint();
        audit_log.membership();
    }
    let before = *audit_log.segments.keys().nth(1).unwrap();
    audit_log.entry(&[(None, Record::Prune(PruneRecord { before, ..PRUNE }))]);
    audit_log.call(9);
    audit_log.checkpoint();
    audit_log.call(10);
    audit_log.checkpoint();
    let folder = Folder::of(name, &audit_log);
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    prune(&folder, before).unwrap();
    folder
}

#[test]
fn a_pruned_log_with_wrong_or_missing_files_is_not_tampered() {
    let folder = pruned("pruned-and-mixed");
    let verify = |options: &VerifyOptions| dir::verify(&folder.root, options);
    let whole = verify(&VerifyOptions::default());
    assert_eq!(outcome_of(&whole), (VerificationResult::Exceptions, ""), "{whole}");
    let other = LogKey::from_seed(OTHER, &[9; 32]).unwrap();
    folder.put("other.policy", single_signer_text(&other.verifier()).as_bytes());
    let mixed = verify(&VerifyOptions {
        trust: Some(folder.root.join("other.policy")),
        ..VerifyOptions::default()
    });
    no_alarm(&mixed, VerificationResult::Unreadable, "other_log");

    fs::remove_dir_all(folder.root.join("log/checkpoints")).unwrap();
    fs::remove_file(folder.root.join("log/checkpoint")).unwrap();
    no_alarm(&verify(&VerifyOptions::default()), VerificationResult::Incomplete, "no_checkpoint");
    let segments = dir::segments(&folder.root).unwrap();
    let part =
        verify(&VerifyOptions { from: segments.get(1).copied(), ..VerifyOptions::default() });
    no_alarm(&part, VerificationResult::Incomplete, "no_checkpoint");
}

fn node(number: u8) -> NodeKey {
    NodeKey::from_seed(&format!("node-{number}"), &[number; 32]).unwrap()
}

/// The trust file of a cluster of these nodes.
fn cluster(numbers: &[u8]) -> Trust {
    let of = |number: &u8| (format!("n{number}"), node(*number).verifier());
    let nodes: Vec<_> = numbers.iter().map(of).collect();
    let text = cluster_text(&[key().verifier()], &nodes, numbers.len() / 2 + 1).unwrap();
    Trust::parse(text.as_bytes()).unwrap()
}

fn cosign(audit_log: &mut AuditLog, checkpoint: &Checkpoint, numbers: &[u8]) {
    let lines: Vec<String> =
        numbers.iter().map(|number| node(*number).cosign(checkpoint, 1_780_000_000)).collect();
    let lines = lines.iter().map(String::as_str);
    let note = join_signatures(&key().sign(checkpoint), lines).unwrap();
    audit_log.notes.insert(checkpoint.size, note.into_bytes());
}

#[test]
fn an_outdated_trust_file_is_distinguished_from_a_late_cosignature() {
    let (former, today) = (cluster(&[1, 2]), cluster(&[2, 3]));
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    let first = audit_log.checkpoint();
    cosign(&mut audit_log, &first, &[1, 2]);
    audit_log.call(2);
    let second = audit_log.checkpoint();
    // One of the two nodes has not cosigned yet.
    cosign(&mut audit_log, &second, &[1]);
    let late = audit_log.verify_with(&former, None, Depth::Full);
    assert_eq!(outcome_of(&late), (VerificationResult::Exceptions, ""), "{late}");
    assert!(late.to_string().contains("1 newer checkpoint without"), "{late}");
    assert!(late.to_json().contains("\"checkpoints_not_counted\":1"));

    cosign(&mut audit_log, &second, &[1, 2]);
    audit_log.membership();
    audit_log.call(3);
    let third = audit_log.checkpoint();
    cosign(&mut audit_log, &third, &[2, 3]);
    let old = audit_log.verify_with(&former, None, Depth::Full);
    no_alarm(&old, VerificationResult::Incomplete, "outdated_trust");
    let said = old.to_string();
    assert!(said.contains("get the newest trust file"), "{said}");
    assert!(said.contains(&format!("checkpoint: {} records", second.size)), "{said}");
    let new = audit_log.verify_with(&today, None, Depth::Full);
    assert_eq!(outcome_of(&new), (VerificationResult::Valid, ""), "{new}");
}

#[test]
fn a_log_key_rotation_is_not_reported_as_tampering() {
    let next = LogKey::from_seed(ORIGIN, &[8; 32]).unwrap();
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    audit_log.checkpoint();
    let (one, two) = (key().verifier().to_string(), next.verifier().to_string());
    audit_log.rekeyed(&one, &two);
    audit_log.call(2);
    let checkpoint = audit_log.seal();
    let note = next.sign(&checkpoint).into_bytes();
    audit_log.notes.insert(checkpoint.size, note.clone());

    let old = audit_log.verify_with(&trust(), None, Depth::Full);
    no_alarm(&old, VerificationResult::Incomplete, "outdated_trust");
    let new = audit_log.verify_with(&trust_of(&next), None, Depth::Full);
    assert_eq!(outcome_of(&new), (VerificationResult::Valid, ""), "{new}");
    // A key is a forgery if the log does not name it, or no record links it to a trusted key.
    let stranger = LogKey::from_seed(ORIGIN, &[7, 8].repeat(16).try_into().unwrap()).unwrap();
    let forged = stranger.sign(&checkpoint).into_bytes();
    audit_log.notes.insert(checkpoint.size, forged);
    assert_eq!(outcome_of(&audit_log.verify()), (VerificationResult::Tampered, "note"));
    audit_log.notes.insert(checkpoint.size, note);
    let report = audit_log.verify_with(&trust_of(&stranger), None, Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Tampered, "note"), "{report}");
}

#[test]
fn a_receipt_from_another_log_is_not_a_divergence() {
    let folder = Folder::of("told", &AuditLog::sample());
    let audit_log = AuditLog::sample();
    let frame = audit_log.frames.first().unwrap().hash;
    let verify = |log: &str, frame| {
        let seen = ClientReceipt { log: log.to_owned(), index: 0, frame };
        let options = VerifyOptions { seen: Some(seen), ..VerifyOptions::default() };
        dir::verify(&folder.root, &options)
    };
    assert_eq!(outcome_of(&verify(ORIGIN, frame)), (VerificationResult::Valid, ""));
    assert_eq!(outcome_of(&verify(ORIGIN, [0; 32])), (VerificationResult::Diverged, "seen"));
    for frame in [frame, [0; 32]] {
        no_alarm(&verify(OTHER, frame), VerificationResult::Unreadable, "origin");
    }
}

#[test]
fn an_unsupported_record_is_reported_with_its_location() {
    let mut audit_log = AuditLog::new();
    audit_log.tick();
    let third = |audit_log: &AuditLog| {
        let (t, node) = (audit_log.meta.wall_us.0, audit_log.meta.node);
        format!("{{\"v\":3,\"k\":\"later\",\"t\":{t},\"node\":{node}}}").into_bytes()
    };
    let record = third(&audit_log);
    audit_log.raw_entry(&[record.clone(), record]);
    audit_log.call(1);
    audit_log.checkpoint();
    audit_log.membership();
    audit_log.call(2);
    audit_log.checkpoint();
    let report = audit_log.verify();
    no_alarm(&report, VerificationResult::Unreadable, "unsupported");
    let finding = report.finding.unwrap();
    assert_eq!((finding.frame, finding.record), (Some(1), Some(1)));
    assert_eq!(finding.file, "seg/00000000000000000000.tbs");
    assert!(finding.detail.unwrap().contains("version"));
}

#[test]
fn a_frame_that_was_cut_is_torn_and_one_that_was_edited_is_not() {
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    audit_log.checkpoint();
    let last = usize::try_from(audit_log.frames.last().unwrap().segment_offset).unwrap();
    let whole = audit_log.segments[&0].clone();
    let folder = Folder::of("cut", &audit_log);
    let mut check = |bytes: &[u8], expected: &str| {
        audit_log.segments.insert(0, bytes.to_vec());
        folder.write(&audit_log);
        for report in [audit_log.verify(), dir::verify(&folder.root, &VerifyOptions::default())] {
            assert_eq!(outcome_of(&report), (VerificationResult::Tampered, expected), "{report}");
        }
    };
    for length in [last + 1, last + 100, last + 140, whole.len() - 1] {
        check(&whole[..length], "torn");
        // A truncated frame counts as torn even if its remaining bytes are edited.
        let mut edited = whole[..length].to_vec();
        *edited.last_mut().unwrap() ^= 1;
        let is_magic = length == last + 1;
        check(&edited, if is_magic { "frame" } else { "torn" });
    }
    let mut edited = whole.clone();
    *edited.last_mut().unwrap() ^= 1;
    check(&edited, "frame");
    edited.truncate(last + 50);
    edited.resize(whole.len(), 0);
    check(&edited, "frame");
}

#[test]
fn a_missing_trust_file_names_the_flag() {
    let folder = Folder::of("trustless", &AuditLog::sample());
    fs::remove_file(folder.root.join("trust.policy")).unwrap();
    let report = dir::verify(&folder.root, &VerifyOptions::default());
    no_alarm(&report, VerificationResult::Unreadable, "read");
    assert!(report.to_string().contains("--trust FILE"), "{report}");
}
