//! Pruned logs: the remaining records verify, and so do checkpoints from the pruned range.

use std::fs;

use tollbook_audit::Record;
use tollbook_audit::dir::{self, RecordToProve, TileWriter, VerifyOptions};
use tollbook_audit::layout::segment_name;
use tollbook_audit::record::PruneRecord;
use tollbook_audit::report::{Report, VerificationResult};
use tollbook_audit::verify::{ClientReceipt, Depth};

use crate::audit_log::{AuditLog, ORIGIN, outcome_of};
use crate::files::Folder;
use crate::records::PRUNE;
use crate::tiles::long;

/// Prunes as a node does, oldest segment first.
pub(crate) fn prune(folder: &Folder, before: u64) -> Result<dir::DeletedFiles, dir::PruneError> {
    dir::prune(&folder.root, before, |next| {
        let old = dir::segments(&folder.root)?.into_iter();
        for old in old.take_while(|segment| *segment < next) {
            fs::remove_file(folder.root.join("log/seg").join(segment_name(old)))?;
        }
        Ok(())
    })
}

const PRUNED: (VerificationResult, &str) = (VerificationResult::Exceptions, "");

/// A long log with tiles and a `prune` record. Also returns the first index to retain.
fn declared(name: &str) -> (AuditLog, Folder, u64) {
    let mut audit_log = long();
    let before = *audit_log.segments.keys().nth(2).expect("some segments");
    let prune = PruneRecord { before, ..PRUNE };
    audit_log.entry(&[(None, Record::Prune(prune))]);
    audit_log.checkpoint();
    let folder = Folder::of(name, &audit_log);
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    (audit_log, folder, before)
}

fn verify(folder: &Folder, known: Option<&str>) -> Report {
    let options = VerifyOptions {
        known: known.map(|name| folder.root.join(name)),
        ..VerifyOptions::default()
    };
    crate::log_copies::copy(&folder.root, crate::log_copies::next_place());
    dir::verify(&folder.root, &options)
}

#[test]
fn a_pruned_log_and_its_older_checkpoints_verify() {
    let (audit_log, folder, before) = declared("pruned");
    let oldest = audit_log.notes.first_key_value().unwrap().1;
    folder.put("kept", oldest);
    let pruned = prune(&folder, before).unwrap();
    assert_eq!(pruned.segments, 2);
    assert_eq!(dir::segments(&folder.root).unwrap().first(), Some(&before));
    assert_eq!(prune(&folder, before).unwrap().segments, 0);
    for known in [None, Some("kept")] {
        let report = verify(&folder, known);
        assert_eq!(outcome_of(&report), PRUNED, "{report}");
        assert_eq!((report.first_record, report.records), (before, audit_log.head.size()));
        assert!(report.to_string().contains("records are gone"), "{report}");
    }
    // The log's own checkpoints from the pruned range are checked too.
    let (size, note) = audit_log.notes.first_key_value().unwrap();
    let name = format!("log/checkpoints/{size}.note");
    let mut spoilt = note.clone();
    spoilt[3] ^= 1;
    folder.put(&name, &spoilt);
    assert_eq!(verify(&folder, None).verdict, VerificationResult::Tampered);
    folder.put(&name, note);
    // Tiles are not authenticated, so a damaged one is not tampering.
    let leaves = fs::read(folder.root.join("log/tile/0/000")).unwrap();
    let mut spoilt = leaves.clone();
    spoilt[0] ^= 1;
    folder.put("log/tile/0/000", &spoilt);
    let damaged = verify(&folder, Some("kept"));
    assert_eq!(outcome_of(&damaged), (VerificationResult::Unreadable, "read"), "{damaged}");
    folder.put("log/tile/0/000", &leaves);
    let mut other = AuditLog::new();
    other.call(7);
    other.checkpoint();
    folder.put("other", other.notes.first_key_value().unwrap().1);
    let forged = verify(&folder, Some("other"));
    assert_eq!(outcome_of(&forged), (VerificationResult::Diverged, "root"), "{forged}");
}

#[test]
fn pruned_records_are_inconclusive_and_the_log_can_continue() {
    let (audit_log, folder, before) = declared("goes-on");
    folder.put("kept", audit_log.notes.first_key_value().unwrap().1);
    prune(&folder, before).unwrap();
    // A client's receipt for a pruned record.
    let seen = ClientReceipt { log: ORIGIN.into(), index: 5, frame: [7; 32] };
    let options = VerifyOptions { seen: Some(seen), ..VerifyOptions::default() };
    let report = dir::verify(&folder.root, &options);
    assert_eq!(outcome_of(&report), (VerificationResult::Incomplete, "part"), "{report}");
    let chain = VerifyOptions { depth: Depth::Chain, ..VerifyOptions::default() };
    let chain = dir::verify(&folder.root, &chain);
    assert_eq!(outcome_of(&chain), (VerificationResult::Incomplete, "part"), "{chain}");
    let told = tollbook_report::report(
        &folder.root,
        &tollbook_report::EvidenceQuery::default(),
        &VerifyOptions::default(),
    );
    assert_eq!(outcome_of(told.verification()), PRUNED, "{}", told.verification());

    // A node can continue the pruned log, and build proofs from it.
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    assert_eq!(outcome_of(&verify(&folder, Some("kept"))), PRUNED);
    dir::prove(&folder.root, &RecordToProve::Index(before)).unwrap();
    assert!(dir::prove(&folder.root, &RecordToProve::Index(before - 1)).is_err());
    let growth = dir::prove_consistency(&folder.root, Some(&folder.root.join("kept")));
    assert!(growth.is_ok(), "{growth:?}");
}

#[test]
fn a_missing_beginning_is_tampering_without_a_signed_prune_record() {
    let audit_log = long();
    let folder = Folder::of("beheaded", &audit_log);
    let cut = |folder: &Folder| {
        let first = folder.root.join("log/seg").join(segment_name(0));
        fs::remove_file(first).unwrap();
    };
    let missing = (VerificationResult::Tampered, "segment_name");
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    cut(&folder);
    assert_eq!(outcome_of(&verify(&folder, None)), missing);
    fs::remove_dir_all(folder.root.join("log/tile")).unwrap();
    assert_eq!(outcome_of(&verify(&folder, None)), missing);

    let (_, folder, before) = declared("without tiles");
    prune(&folder, before).unwrap();
    fs::remove_dir_all(folder.root.join("log/tile")).unwrap();
    let unreadable = verify(&folder, None);
    assert_eq!(outcome_of(&unreadable), (VerificationResult::Unreadable, "read"), "{unreadable}");

    // An unsigned `prune` record does not authorise pruning.
    let mut audit_log = long();
    let before = *audit_log.segments.keys().nth(2).unwrap();
    let folder = Folder::of("unsigned", &audit_log);
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    prune(&folder, before).unwrap();
    audit_log.entry(&[(None, Record::Prune(PruneRecord { before, ..PRUNE }))]);
    let (newest, bytes) = audit_log.segments.last_key_value().unwrap();
    folder.put(&format!("log/seg/{}", segment_name(*newest)), bytes);
    assert_eq!(outcome_of(&verify(&folder, None)), missing);

    // More is deleted than the `prune` record allows.
    let (audit_log, folder, before) = declared("too much");
    prune(&folder, before).unwrap();
    fs::remove_file(folder.root.join("log/seg").join(segment_name(before))).unwrap();
    assert!(audit_log.segments.len() > 4);
    assert_eq!(outcome_of(&verify(&folder, None)), missing);
}

#[test]
fn a_node_that_joins_after_pruning_needs_only_the_tree_edge() {
    let (audit_log, folder, before) = declared("edge");
    let edge = dir::edge(&folder.root, before).unwrap();
    folder.put("kept", audit_log.notes.first_key_value().unwrap().1);
    prune(&folder, before).unwrap();
    // The new node has neither the earlier tiles nor the earlier checkpoints.
    fs::remove_dir_all(folder.root.join("log/tile")).unwrap();
    for size in audit_log.notes.keys().filter(|size| **size < before) {
        let name = format!("log/checkpoints/{size}.note");
        fs::remove_file(folder.root.join(name)).unwrap();
    }
    let mut tiles = TileWriter::begin(&folder.root, before, edge.clone()).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    assert_eq!(outcome_of(&verify(&folder, None)), PRUNED);
    assert_eq!(dir::edge(&folder.root, before).unwrap(), edge);
    dir::prove(&folder.root, &RecordToProve::Index(before + 5)).unwrap();
    // After a restart, it resumes from its own tiles.
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    assert_eq!(outcome_of(&verify(&folder, None)), PRUNED);
    // It cannot verify a checkpoint from before it joined.
    let known = verify(&folder, Some("kept"));
    assert_eq!(outcome_of(&known), (VerificationResult::Unreadable, "read"), "{known}");
}

#[test]
fn nothing_is_pruned_if_the_tiles_do_not_match_the_records() {
    let (audit_log, folder, before) = declared("false tiles");
    let parts = fs::read_dir(folder.root.join("log/tile/1/000.p")).unwrap();
    for part in parts.map(|part| part.unwrap()) {
        let mut bytes = fs::read(part.path()).unwrap();
        bytes.iter_mut().for_each(|byte| *byte ^= 1);
        let name = part.file_name().into_string().unwrap();
        folder.put(&format!("log/tile/1/000.p/{name}"), &bytes);
    }
    assert!(prune(&folder, before).is_err());
    // Pruning does nothing at an index where no segment begins.
    assert_eq!(prune(&folder, before + 1).unwrap().segments, 0);
    assert_eq!(dir::segments(&folder.root).unwrap().len(), audit_log.segments.len());
}

/// Segments that are each longer than a tile, with checkpoints in the middle of tiles.
fn wide() -> AuditLog {
    let mut audit_log = AuditLog::new();
    for round in 0..4 {
        for part in 0..5 {
            (0..77).for_each(|number| audit_log.call(round * 1000 + part * 100 + number));
            audit_log.checkpoint();
        }
        audit_log.membership();
    }
    audit_log.checkpoint();
    audit_log
}

#[test]
fn every_checkpoint_from_the_pruned_range_can_be_verified() {
    let mut audit_log = wide();
    let before = *audit_log.segments.keys().nth(3).unwrap();
    audit_log.entry(&[(None, Record::Prune(PruneRecord { before, ..PRUNE }))]);
    audit_log.checkpoint();
    let folder = Folder::of("all kept", &audit_log);
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
    // Interrupt a prune halfway. The next prune completes it.
    let mut left = 2;
    let cut_off = dir::prune(&folder.root, before, |next| {
        left -= 1;
        if left == 0 {
            return Err(std::io::ErrorKind::Interrupted.into());
        }
        let first = *dir::segments(&folder.root)?.first().unwrap();
        assert!(first < next);
        fs::remove_file(folder.root.join("log/seg").join(segment_name(first)))
    });
    assert!(cut_off.is_err());
    assert_eq!(outcome_of(&verify(&folder, None)), PRUNED);
    assert_eq!(prune(&folder, before).unwrap().segments, 2);

    let mut gone = 0;
    for (size, note) in audit_log.notes.range(..before) {
        folder.put("kept", note);
        let report = verify(&folder, Some("kept"));
        assert_eq!(outcome_of(&report), PRUNED, "{size}: {report}");
        gone += 1;
    }
    assert!(gone > 10);
    // Boundary hashes are not authenticated either, so damage to them is not tampering.
    let name = "log/tile/seams/000";
    let mut rows = fs::read(folder.root.join(name)).unwrap();
    rows.chunks_mut(296).for_each(|row| row[20] ^= 1);
    folder.put(name, &rows);
    let inside = audit_log.notes.range(256..before).next().unwrap();
    folder.put("kept", inside.1);
    let damaged = verify(&folder, Some("kept"));
    let unreadable = (VerificationResult::Unreadable, "read");
    assert_eq!(outcome_of(&damaged), unreadable, "{damaged}");
}
