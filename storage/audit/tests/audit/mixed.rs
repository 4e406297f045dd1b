//! Files that are mixed up, outdated or incomplete must not be reported as tampering.

use std::fs;

use tollbook_audit::Record;
use tollbook_audit::dir::{self, TileWriter, VerifyOptions};
use tollbook_audit::note::{Checkpoint, LogKey, NodeKey, join_signatures};
use tollbook_audit::record::PruneRecord;
use tollbook_audit::report::{BookVerdict, Report, Strictness};
use tollbook_audit::trust::{Trust, cluster_text, single_signer_text};
use tollbook_audit::verify::{ClientReceipt, Depth};

use crate::book::{Book, ORIGIN, key, outcome_of, trust};
use crate::files::Folder;
use crate::prune::prune;
use crate::records::PRUNE;

const OTHER: &str = "other.example/tollbook/2";

fn trust_of(log: &LogKey) -> Trust {
    Trust::parse(single_signer_text(&log.verifier()).as_bytes()).unwrap()
}

#[track_caller]
fn no_alarm(report: &Report, verdict: BookVerdict, check: &str) {
    assert_eq!(outcome_of(report), (verdict, check), "{report}");
    assert_eq!(report.exit_code(Strictness::Lenient), 4);
}

#[test]
fn the_trust_file_of_another_log_is_named_as_that() {
    let other = trust_of(&LogKey::from_seed(OTHER, &[9; 32]).unwrap());
    let mut book = Book::sample();
    for depth in [Depth::Full, Depth::Chain] {
        let report = book.verify_with(&other, None, depth);
        no_alarm(&report, BookVerdict::Unreadable, "other_log");
        let said = report.to_string();
        assert!(said.contains("trust file belongs to another log"), "{said}");
        assert!(said.contains(ORIGIN) && said.contains(OTHER), "{said}");
    }
    let newest = book.notes.last_key_value().unwrap().1.clone();
    let known = book.verify_with(&other, Some(&newest), Depth::Full);
    no_alarm(&known, BookVerdict::Unreadable, "note");
    book.notes.clear();
    no_alarm(
        &book.verify_with(&other, None, Depth::Full),
        BookVerdict::Unreadable,
        "other_log",
    );
    // The right trust file with the wrong log.
    let foreign_key = LogKey::from_seed(OTHER, &[9; 32]).unwrap();
    let mut foreign = Book::of(OTHER, &foreign_key);
    let checkpoint = foreign.seal();
    let note = foreign_key.sign(&checkpoint).into_bytes();
    foreign.notes.insert(checkpoint.size, note);
    let report = foreign.verify_with(&trust(), Some(&newest), Depth::Full);
    no_alarm(&report, BookVerdict::Unreadable, "other_log");
}

/// A log with tiles, whose first segment was pruned with a `prune` record.
fn pruned(name: &str) -> Folder {
    let mut book = Book::new();
    for round in 0..3 {
        book.call(round);
        book.checkpoint();
        book.membership();
    }
    let before = *book.segments.keys().nth(1).unwrap();
    book.entry(&[(None, Record::Prune(PruneRecord { before, ..PRUNE }))]);
    book.call(9);
    book.checkpoint();
    book.call(10);
    book.checkpoint();
    let folder = Folder::of(name, &book);
    let mut tiles = TileWriter::open(&folder.root).unwrap();
    tiles.extend(book.head.size(), u64::MAX).unwrap();
    prune(&folder, before).unwrap();
    folder
}

#[test]
fn a_pruned_log_accuses_nobody_whatever_is_missing() {
    let folder = pruned("pruned-and-mixed");
    let verify = |options: &VerifyOptions| dir::verify(&folder.root, options);
    let whole = verify(&VerifyOptions::default());
    assert_eq!(outcome_of(&whole), (BookVerdict::Exceptions, ""), "{whole}");
    let other = LogKey::from_seed(OTHER, &[9; 32]).unwrap();
    folder.put(
        "other.policy",
        single_signer_text(&other.verifier()).as_bytes(),
    );
    let mixed = verify(&VerifyOptions {
        trust: Some(folder.root.join("other.policy")),
        ..VerifyOptions::default()
    });
    no_alarm(&mixed, BookVerdict::Unreadable, "other_log");

    fs::remove_dir_all(folder.root.join("log/checkpoints")).unwrap();
    fs::remove_file(folder.root.join("log/checkpoint")).unwrap();
    no_alarm(
        &verify(&VerifyOptions::default()),
        BookVerdict::Incomplete,
        "no_checkpoint",
    );
    let segments = dir::segments(&folder.root).unwrap();
    let part = verify(&VerifyOptions {
        from: segments.get(1).copied(),
        ..VerifyOptions::default()
    });
    no_alarm(&part, BookVerdict::Incomplete, "no_checkpoint");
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

fn cosign(book: &mut Book, checkpoint: &Checkpoint, numbers: &[u8]) {
    let lines: Vec<String> = numbers
        .iter()
        .map(|number| node(*number).cosign(checkpoint, 1_780_000_000))
        .collect();
    let lines = lines.iter().map(String::as_str);
    let note = join_signatures(&key().sign(checkpoint), lines).unwrap();
    book.notes.insert(checkpoint.size, note.into_bytes());
}

#[test]
fn a_trust_file_of_former_members_is_told_from_a_delay() {
    let (former, today) = (cluster(&[1, 2]), cluster(&[2, 3]));
    let mut book = Book::new();
    book.call(1);
    let first = book.checkpoint();
    cosign(&mut book, &first, &[1, 2]);
    book.call(2);
    let second = book.checkpoint();
    // One of the two nodes has not cosigned yet.
    cosign(&mut book, &second, &[1]);
    let late = book.verify_with(&former, None, Depth::Full);
    assert_eq!(outcome_of(&late), (BookVerdict::Exceptions, ""), "{late}");
    assert!(
        late.to_string().contains("1 newer checkpoint without"),
        "{late}"
    );
    assert!(late.to_json().contains("\"checkpoints_not_counted\":1"));

    cosign(&mut book, &second, &[1, 2]);
    book.membership();
    book.call(3);
    let third = book.checkpoint();
    cosign(&mut book, &third, &[2, 3]);
    let old = book.verify_with(&former, None, Depth::Full);
    no_alarm(&old, BookVerdict::Incomplete, "outdated_trust");
    let said = old.to_string();
    assert!(said.contains("get the newest trust file"), "{said}");
    assert!(
        said.contains(&format!("checkpoint: {} records", second.size)),
        "{said}"
    );
    let new = book.verify_with(&today, None, Depth::Full);
    assert_eq!(outcome_of(&new), (BookVerdict::Valid, ""), "{new}");
}

#[test]
fn a_trust_file_from_before_or_after_a_change_of_the_logs_key_is_no_forgery() {
    let next = LogKey::from_seed(ORIGIN, &[8; 32]).unwrap();
    let mut book = Book::new();
    book.call(1);
    book.checkpoint();
    let (one, two) = (key().verifier().to_string(), next.verifier().to_string());
    book.rekeyed(&one, &two);
    book.call(2);
    let checkpoint = book.seal();
    let note = next.sign(&checkpoint).into_bytes();
    book.notes.insert(checkpoint.size, note.clone());

    let old = book.verify_with(&trust(), None, Depth::Full);
    no_alarm(&old, BookVerdict::Incomplete, "outdated_trust");
    let new = book.verify_with(&trust_of(&next), None, Depth::Full);
    assert_eq!(outcome_of(&new), (BookVerdict::Valid, ""), "{new}");
    // A key is a forgery if the log does not name it, or no record links it to a trusted key.
    let stranger = LogKey::from_seed(ORIGIN, &[7, 8].repeat(16).try_into().unwrap()).unwrap();
    let forged = stranger.sign(&checkpoint).into_bytes();
    book.notes.insert(checkpoint.size, forged);
    assert_eq!(outcome_of(&book.verify()), (BookVerdict::Tampered, "note"));
    book.notes.insert(checkpoint.size, note);
    let report = book.verify_with(&trust_of(&stranger), None, Depth::Full);
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Tampered, "note"),
        "{report}"
    );
}

#[test]
fn what_a_client_was_told_of_another_log_says_nothing_of_this_one() {
    let folder = Folder::of("told", &Book::sample());
    let book = Book::sample();
    let frame = book.frames.first().unwrap().hash;
    let verify = |log: &str, frame| {
        let seen = ClientReceipt {
            log: log.to_owned(),
            index: 0,
            frame,
        };
        let options = VerifyOptions {
            seen: Some(seen),
            ..VerifyOptions::default()
        };
        dir::verify(&folder.root, &options)
    };
    assert_eq!(outcome_of(&verify(ORIGIN, frame)), (BookVerdict::Valid, ""));
    assert_eq!(
        outcome_of(&verify(ORIGIN, [0; 32])),
        (BookVerdict::Diverged, "seen")
    );
    for frame in [frame, [0; 32]] {
        no_alarm(&verify(OTHER, frame), BookVerdict::Unreadable, "origin");
    }
}

#[test]
fn a_record_that_only_a_newer_program_reads_is_named_where_it_stands() {
    let mut book = Book::new();
    book.tick();
    let third = |book: &Book| {
        let (t, node) = (book.meta.wall_us.0, book.meta.node);
        format!("{{\"v\":3,\"k\":\"later\",\"t\":{t},\"node\":{node}}}").into_bytes()
    };
    let record = third(&book);
    book.raw_entry(&[record.clone(), record]);
    book.call(1);
    book.checkpoint();
    book.membership();
    book.call(2);
    book.checkpoint();
    let report = book.verify();
    no_alarm(&report, BookVerdict::Unreadable, "unsupported");
    let finding = report.finding.unwrap();
    assert_eq!((finding.frame, finding.record), (Some(1), Some(1)));
    assert_eq!(finding.file, "seg/00000000000000000000.tbs");
    assert!(finding.detail.unwrap().contains("version"));
}

#[test]
fn a_frame_that_was_cut_is_torn_and_one_that_was_edited_is_not() {
    let mut book = Book::new();
    book.call(1);
    book.checkpoint();
    let last = usize::try_from(book.frames.last().unwrap().segment_offset).unwrap();
    let whole = book.segments[&0].clone();
    let folder = Folder::of("cut", &book);
    let mut check = |bytes: &[u8], expected: &str| {
        book.segments.insert(0, bytes.to_vec());
        folder.write(&book);
        for report in [
            book.verify(),
            dir::verify(&folder.root, &VerifyOptions::default()),
        ] {
            assert_eq!(
                outcome_of(&report),
                (BookVerdict::Tampered, expected),
                "{report}"
            );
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
    let folder = Folder::of("trustless", &Book::sample());
    fs::remove_file(folder.root.join("trust.policy")).unwrap();
    let report = dir::verify(&folder.root, &VerifyOptions::default());
    no_alarm(&report, BookVerdict::Unreadable, "read");
    assert!(report.to_string().contains("--trust FILE"), "{report}");
}
