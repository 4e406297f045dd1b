//! Attacks on a written log, one test each. `docs/internals/attacks.md` lists them.
//!
//! The attacker has the files and knows the format, but has no key unless a test says so.

use tollbook_audit::note::{LogKey, NodeKey, join_signatures};
use tollbook_audit::record::RecordVersion;
use tollbook_audit::report::{Strictness, VerificationResult};
use tollbook_audit::trust::{Trust, cluster_text, single_signer_text};
use tollbook_audit::verify::{CheckpointHolder, Depth, NoteFile};
use tollbook_audit::{FrameOrigin, Head, PendingRecords, next_frame};

use crate::audit_log::{AuditLog, ORIGIN, assert_tampered, key, outcome_of, trust, with_record};

/// A frame's header fields and its records.
type Entry = (FrameOrigin, Vec<Vec<u8>>);

/// Rebuilds a log from edited records, with a valid chain, numbering and seals, and keeps the
/// original checkpoints. Only the signatures cannot be forged.
fn retold(audit_log: &AuditLog, edit: impl FnOnce(&mut Vec<Entry>)) -> AuditLog {
    let mut entries: Vec<Entry> =
        audit_log.frames.iter().map(|frame| entry(&frame.bytes)).collect();
    edit(&mut entries);
    let (first, rest) = entries.split_first().unwrap();
    let (mut head, frames) = Head::begin(ORIGIN, &first.0, PendingRecords::of(&first.1));
    let mut frames: Vec<Vec<u8>> = frames.into_iter().map(|frame| frame.bytes).collect();
    for (meta, records) in rest {
        if records[0].starts_with(b"{\"v\":1,\"k\":\"seal\"") {
            let sealed =
                head.seal(meta, RecordVersion::One, None).expect("a record since the last seal");
            frames.push(sealed.frame.bytes);
        } else {
            let appended = head.append(meta, PendingRecords::of(records));
            frames.extend(appended.into_iter().map(|frame| frame.bytes));
        }
    }
    audit_log.with_frames(&frames)
}

fn entry(frame: &[u8]) -> Entry {
    let frame = next_frame(frame).unwrap().unwrap();
    let header = frame.header;
    let meta = FrameOrigin {
        term: header.term,
        log_index: header.log_index,
        config_epoch: header.config_epoch,
        node: header.node,
        wall_us: header.wall_us,
    };
    (meta, frame.records().map(<[u8]>::to_vec).collect())
}

/// The records of the six-record frame in `AuditLog::of_all_kinds`. The first and third have no
/// sequence number, so removing them leaves no gap.
fn of_many(entries: &mut [Entry]) -> &mut Vec<Vec<u8>> {
    let mut records = entries.iter_mut().map(|(_, records)| records);
    records.find(|records| records.len() == 6).unwrap()
}

#[test]
fn rebuilding_a_log_without_edits_keeps_it_valid() {
    let audit_log = AuditLog::of_all_kinds(2);
    let report = retold(&audit_log, |_| {}).verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
    assert_eq!(report.unsealed(), 0);
}

/// Every bit of a log of more than 300 records of all kinds.
#[test]
fn a_flipped_bit_is_found_in_its_frame() {
    let audit_log = AuditLog::of_all_kinds(13);
    assert!(audit_log.head.size() >= 300);
    let last = *audit_log.segments.last_key_value().unwrap().0;
    let trust = trust();
    let mut verifier = audit_log.verifier(&trust);
    for (segment, good) in &audit_log.segments {
        let name = format!("seg/{segment:020}.tbs");
        verifier.begin_segment(&name, *segment).unwrap();
        let frames = audit_log.frames.iter();
        for frame in frames.filter(|frame| frame.segment_first_index == *segment) {
            let mut rest = good[usize::try_from(frame.segment_offset).unwrap()..].to_vec();
            for bit in 0..frame.bytes.len() * 8 {
                rest[bit / 8] ^= 1 << (bit % 8);
                // The earlier frames are the same for every bit, so resume from a clone.
                let mut flipped = verifier.clone();
                let read = flipped.feed(&rest);
                let read = read.and_then(|at| flipped.end_segment(&rest[at..], *segment == last));
                let report = flipped.stopped(read.expect_err("a flipped bit"));
                rest[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(report.verdict, VerificationResult::Tampered, "bit {bit} of {frame:?}");
                let finding = report.finding.unwrap();
                assert_eq!(finding.file, name);
                assert_eq!(finding.frame, Some(frame.frame_no));
                assert_eq!(finding.record, Some(frame.first_index));
            }
            verifier.feed(&frame.bytes).unwrap();
        }
    }
    assert_eq!(outcome_of(&verifier.finish()), (VerificationResult::Exceptions, ""));
}

/// Every bit of every checkpoint of the same log.
#[test]
fn a_flipped_bit_of_a_checkpoint_is_found() {
    let trust = trust();
    for (size, good) in AuditLog::of_all_kinds(13).notes {
        let mut note = NoteFile { file: "n".to_owned(), size: Some(size), bytes: good };
        assert!(note.open(&trust, CheckpointHolder::Directory).is_ok());
        for bit in 0..note.bytes.len() * 8 {
            note.bytes[bit / 8] ^= 1 << (bit % 8);
            let opened = note.open(&trust, CheckpointHolder::Directory);
            assert!(opened.is_err(), "bit {bit} of the note of {size}");
            note.bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}

#[test]
fn an_edited_record_in_a_rechained_log_is_found() {
    let audit_log = AuditLog::of_all_kinds(2);
    let forged = retold(&audit_log, |entries| {
        let record = String::from_utf8(of_many(entries)[0].clone()).unwrap();
        of_many(entries)[0] = record.replace("ci-bot", "my-bot").into_bytes();
    });
    assert_tampered(&forged, "root");
    let report = forged.verify();
    assert_eq!(report.finding.unwrap().file, "checkpoints/33.note");
    // Rebuilding the chain without the seals fails even earlier.
    let mut frames = audit_log.raw_frames();
    frames[6] = with_record(&frames[6], "acme.example/next", "evil.example/next");
    assert_tampered(&audit_log.rechained(&frames), "key_former");
}

#[test]
fn a_deleted_record_in_a_rechained_log_is_found() {
    let audit_log = AuditLog::of_all_kinds(2);
    for record in [0, 2] {
        let forged = retold(&audit_log, |entries| drop(of_many(entries).remove(record)));
        assert_tampered(&forged, "root");
    }
}

#[test]
fn two_reordered_records_in_a_rechained_log_are_found() {
    let audit_log = AuditLog::of_all_kinds(2);
    let forged = retold(&audit_log, |entries| of_many(entries).swap(0, 2));
    assert_tampered(&forged, "root");
}

#[test]
fn an_inserted_record_in_a_rechained_log_is_found() {
    let audit_log = AuditLog::of_all_kinds(2);
    let forged = retold(&audit_log, |entries| {
        let record = of_many(entries)[0].clone();
        of_many(entries).insert(1, record);
    });
    assert_tampered(&forged, "root");
}

#[test]
fn a_dropped_frame_is_found() {
    let audit_log = AuditLog::sample();
    let frames = audit_log.raw_frames();
    for at in 0..frames.len() {
        let mut dropped = frames.clone();
        dropped.remove(at);
        let is_last = at + 1 == frames.len();
        let check = if is_last { "short" } else { "frame_number" };
        assert_tampered(&audit_log.with_frames(&dropped), check);
    }
}

#[test]
fn a_dropped_frame_in_a_rechained_log_is_found() {
    let audit_log = AuditLog::of_all_kinds(2);
    // The frame has one `state` record, which no other record refers to.
    let forged = retold(&audit_log, |entries| {
        let is_state = |entry: &Entry| entry.1[0].starts_with(b"{\"v\":1,\"k\":\"state\"");
        let at = entries.iter().position(is_state).unwrap();
        entries.remove(at);
    });
    assert_tampered(&forged, "root");
    let frames = audit_log.raw_frames();
    for at in 1..frames.len() {
        let mut dropped = frames.clone();
        dropped.remove(at);
        let report = audit_log.rechained(&dropped).verify();
        assert_eq!(report.verdict, VerificationResult::Tampered, "frame {at}: {report}");
    }
}

#[test]
fn two_swapped_frames_are_found() {
    let audit_log = AuditLog::sample();
    let frames = audit_log.raw_frames();
    for at in 1..frames.len() {
        let mut swapped = frames.clone();
        swapped.swap(at - 1, at);
        assert_tampered(&audit_log.with_frames(&swapped), "frame_number");
        let report = audit_log.rechained(&swapped).verify();
        assert_eq!(report.verdict, VerificationResult::Tampered, "frame {at}: {report}");
    }
}

/// Copies of a log with two checkpoints in one segment, truncated to each length that `to` returns.
fn cut(to: impl Fn(&[u64]) -> Vec<usize>) -> Vec<AuditLog> {
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    audit_log.checkpoint();
    audit_log.call(2);
    audit_log.checkpoint();
    let offsets: Vec<u64> = audit_log.frames.iter().map(|one| one.segment_offset).collect();
    let shortened = to(&offsets).into_iter().map(|length| {
        let mut cut = audit_log.clone();
        cut.segments.get_mut(&0).unwrap().truncate(length);
        cut
    });
    shortened.collect()
}

#[test]
fn a_tail_cut_at_a_frames_edge_is_found() {
    let edges = |offsets: &[u64]| offsets.iter().map(|at| usize::try_from(*at).unwrap()).collect();
    for audit_log in cut(edges) {
        assert_tampered(&audit_log, "short");
    }
}

#[test]
fn a_tail_cut_within_a_frame_is_found_at_every_byte() {
    let within = |offsets: &[u64]| {
        let end = usize::try_from(*offsets.last().unwrap()).unwrap();
        let is_edge = |at: &usize| offsets.contains(&(*at as u64));
        (0..end + 100).filter(|at| !is_edge(at)).collect()
    };
    for audit_log in cut(within) {
        assert_tampered(&audit_log, "torn");
    }
}

#[test]
fn bytes_after_the_last_frame_are_found() {
    let audit_log = AuditLog::sample();
    for (trailing, check) in
        [(&b"rubbish"[..], "frame"), (b"\0\0\0\0rubbish", "frame"), (b"TBF1\x02", "frame")]
    {
        let mut longer = audit_log.clone();
        let mut last = longer.segments.last_entry().unwrap();
        last.get_mut().extend_from_slice(trailing);
        assert_tampered(&longer, check);
    }
}

#[test]
fn a_rolled_back_log_contradicts_a_saved_checkpoint() {
    let audit_log = AuditLog::sample();
    let newest = audit_log.notes.last_key_value().unwrap().1.clone();
    let mut old = audit_log.clone();
    let (size, _) = old.notes.pop_last().unwrap();
    let (last, _) = old.segments.pop_last().unwrap();
    assert!(last < size);
    // The old state is valid on its own. Only a saved newer checkpoint reveals the rollback.
    assert_eq!(outcome_of(&old.verify()), (VerificationResult::Valid, ""));
    let report = old.verify_with(&trust(), Some(&newest), Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Diverged, "short"), "{report}");
    assert_eq!(report.exit_code(Strictness::Lenient), 3);
    let report = audit_log.verify_with(&trust(), Some(&newest), Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{report}");
}

#[test]
fn history_rewritten_by_the_key_holder_contradicts_a_saved_checkpoint() {
    let mut honest = AuditLog::new();
    honest.call(1);
    let kept = key().sign(&honest.checkpoint());
    let mut rewritten = AuditLog::new();
    rewritten.call(2);
    rewritten.checkpoint();
    assert_eq!(outcome_of(&rewritten.verify()), (VerificationResult::Valid, ""));
    let report = rewritten.verify_with(&trust(), Some(kept.as_bytes()), Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Diverged, "root"), "{report}");
}

/// The one attack that no verifier can detect, and its remedy: an independent witness.
#[test]
fn only_a_witness_detects_a_rewrite_after_the_last_saved_checkpoint() {
    let mut common = AuditLog::new();
    common.call(1);
    let first = common.checkpoint();
    let (mut honest, mut rewritten) = (common.clone(), common);
    honest.call(2);
    let second = honest.checkpoint();
    rewritten.call(3);
    rewritten.checkpoint();
    let kept = key().sign(&first);
    let report = rewritten.verify_with(&trust(), Some(kept.as_bytes()), Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "not found: {report}");

    // A witness has cosigned both honest checkpoints, and signs no others of those sizes.
    let witness = NodeKey::from_seed("witness.example", &[5; 32]).unwrap();
    let witnesses = [("w".to_owned(), witness.verifier())];
    let text = cluster_text(&[key().verifier()], &witnesses, 1).unwrap();
    let trust = Trust::parse(text.as_bytes()).unwrap();
    let cosigned = |checkpoint| {
        let line = witness.cosign(checkpoint, 1_780_000_000);
        let note = join_signatures(&key().sign(checkpoint), [line.as_str()]);
        note.unwrap().into_bytes()
    };
    for audit_log in [&mut honest, &mut rewritten] {
        audit_log.notes.insert(first.size, cosigned(&first));
    }
    honest.notes.insert(second.size, cosigned(&second));
    let report = honest.verify_with(&trust, None, Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{report}");
    let report = rewritten.verify_with(&trust, None, Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
    assert_eq!(report.unsealed(), 3, "nothing vouches for what was rewritten");
    let report = rewritten.verify_with(&trust, Some(&cosigned(&second)), Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Diverged, "root"), "{report}");
}

#[test]
fn another_key_of_the_same_name_is_found() {
    let audit_log = AuditLog::sample();
    let other = LogKey::from_seed(ORIGIN, &[9; 32]).unwrap();
    let trust = Trust::parse(single_signer_text(&other.verifier()).as_bytes()).unwrap();
    let report = audit_log.verify_with(&trust, None, Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Tampered, "note"), "{report}");
}

#[test]
fn another_origin_is_found_in_the_notes_and_in_the_records() {
    let audit_log = AuditLog::sample();
    let mut renamed = audit_log.clone();
    for note in renamed.notes.values_mut() {
        let text = String::from_utf8(note.clone()).unwrap();
        *note = text.replace("acme.example", "evil.example").into_bytes();
    }
    assert_tampered(&renamed, "note");
    let forged = retold(&audit_log, |entries| {
        let genesis = String::from_utf8(entries[0].1[0].clone()).unwrap();
        entries[0].1[0] = genesis.replace("acme.example", "evil.example").into_bytes();
    });
    assert_tampered(&forged, "origin");
}

#[test]
fn records_of_another_cluster_under_our_notes_are_found() {
    let audit_log = AuditLog::sample();
    let other_key = LogKey::from_seed("other.example/tollbook/2", &[9; 32]).unwrap();
    let mut other = AuditLog::of("other.example/tollbook/2", &other_key);
    other.call(1);
    other.notes.clone_from(&audit_log.notes);
    assert_tampered(&other, "origin");
    // The same origin but another genesis record: a second log that was created from a copy.
    let mut frames = audit_log.raw_frames();
    frames[0] = with_record(&frames[0], "0.1.0", "0.1.1");
    assert_tampered(&audit_log.rechained(&frames), "log_id");
}

/// Edits the header of the sixth frame, and rebuilds the chain.
fn with_header(edit: impl FnOnce(&mut [u8])) -> AuditLog {
    let audit_log = AuditLog::sample();
    let mut frames = audit_log.raw_frames();
    edit(&mut frames[5]);
    audit_log.rechained(&frames)
}

#[test]
fn a_clock_set_back_is_found() {
    assert_tampered(&with_header(|header| header[57] -= 64), "wall");
    assert_tampered(&with_header(|header| header[56] ^= 1), "record_time");
}

#[test]
fn a_term_that_goes_back_is_found() {
    assert_tampered(&with_header(|header| header[32] -= 1), "term");
    // A term above the next frame's makes that frame's term decrease.
    assert_tampered(&with_header(|header| header[32] += 1), "term");
}

#[test]
fn a_changed_reserved_header_byte_is_found() {
    for at in [4, 6, 7, 112, 127] {
        assert_tampered(&with_header(|header| header[at] ^= 4), "frame");
    }
}

#[test]
fn an_edited_header_with_unchanged_records_is_found() {
    assert_tampered(&with_header(|header| header[52] ^= 2), "record_node");
    assert_tampered(&with_header(|header| header[40] -= 5), "log_index");
    assert_tampered(&with_header(|header| header[48] -= 1), "config_epoch");
    assert_tampered(&with_header(|header| header[64] ^= 1), "log_id");
    // The next seal covers the header fields that no record repeats.
    assert_tampered(&with_header(|header| header[40] -= 1), "seal_header");
    // Repairing the seal too changes the signed root, which thus covers the header.
    let audit_log = AuditLog::of_all_kinds(2);
    let forged = retold(&audit_log, |entries| entries[1].0.log_index -= 1);
    assert_tampered(&forged, "root");
}
