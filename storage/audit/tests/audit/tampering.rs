//! Missing or added data, checks across records, and the torn tails that a crash leaves.

use tollbook_audit::note::LogKey;
use tollbook_audit::record::{
    AdminRecord, CensusRecord, GenesisRecord, IntentRecord, NodeRecord, PolicyRef, SealRecord,
    Verdict as Decision,
};
use tollbook_audit::report::{BookVerdict, Strictness};
use tollbook_audit::trust::{Trust, single_signer_text};
use tollbook_audit::verify::Depth;
use tollbook_audit::{FrameOrigin, Micros, Record, hex};

use crate::book::{
    Book, ORIGIN, START, assert_tampered, call_id, encode, intent, key, outcome_of, trust,
    with_record,
};
use crate::records::ADMIN;

#[test]
fn a_log_closed_by_an_orderly_stop_is_valid() {
    let book = Book::sample();
    assert!(book.head.size() >= 100);
    assert_eq!(book.segments.len(), 4);
    let report = book.verify();
    assert_eq!(outcome_of(&report), (BookVerdict::Valid, ""), "{report}");
    assert_eq!(report.exit_code(Strictness::Strict), 0);
    assert_eq!(
        (report.records, report.notes, report.segments),
        (book.head.size(), 4, 4)
    );
    let kinds: u64 = report.kinds.iter().map(|(_, count)| count).sum();
    assert_eq!(kinds, book.head.size());
}

#[test]
fn a_flipped_bit_in_each_byte_is_found_when_the_whole_log_is_read() {
    let mut book = Book::new();
    book.call(1);
    book.checkpoint();
    for at in 0..book.segments[&0].len() {
        flip(&mut book, 0, at, u8::try_from(at % 8).unwrap());
        assert_eq!(book.verify().verdict, BookVerdict::Tampered, "byte {at}");
        flip(&mut book, 0, at, u8::try_from(at % 8).unwrap());
    }
}

fn flip(book: &mut Book, segment: u64, at: usize, bit: u8) {
    book.segments.get_mut(&segment).unwrap()[at] ^= 1 << bit;
}

#[test]
fn a_log_without_its_first_or_a_middle_segment_is_tampered_with() {
    let book = Book::sample();
    let segments: Vec<u64> = book.segments.keys().copied().collect();
    for segment in &segments {
        let mut cut = book.clone();
        cut.segments.remove(segment);
        let check = if Some(segment) == segments.last() {
            "short"
        } else {
            "segment_name"
        };
        assert_tampered(&cut, check);
    }
    let mut renamed = book;
    let last = renamed.segments.pop_last().unwrap();
    renamed.segments.insert(last.0 + 1, last.1);
    assert_tampered(&renamed, "segment_name");
}

#[test]
fn a_frame_appended_with_a_valid_chain_is_an_unsealed_tail() {
    let mut book = Book::sample();
    book.denied(&call_id(999));
    let report = book.verify();
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Exceptions, ""),
        "{report}"
    );
    assert_eq!(report.unsealed(), 1);
    assert_eq!(report.exit_code(Strictness::Lenient), 0);
    assert_eq!(report.exit_code(Strictness::Strict), 4);
    assert!(
        report
            .to_string()
            .contains("1 record after the newest checkpoint"),
        "{report}"
    );
}

#[test]
fn a_tail_that_a_crash_left_is_an_exception_only_above_every_checkpoint() {
    let mut book = Book::sample();
    let last = *book.segments.last_key_value().unwrap().0;
    let sealed = book.segments[&last].len();
    book.denied(&call_id(999));
    let whole = book.segments[&last].clone();
    for length in sealed + 1..whole.len() {
        let mut torn = book.clone();
        torn.segments.insert(last, whole[..length].to_vec());
        let report = torn.verify();
        assert_eq!(
            outcome_of(&report),
            (BookVerdict::Exceptions, ""),
            "{report}"
        );
        assert_eq!(report.torn_bytes, (length - sealed) as u64);
    }
    // The file was extended, but its data was never written.
    let mut torn = book.clone();
    torn.segments
        .insert(last, [&whole[..sealed], &[0; 5_000]].concat());
    assert_eq!(torn.verify().torn_bytes, 5_000);
    for kept in sealed..whole.len() {
        torn.segments.insert(
            last,
            [&whole[..kept], &vec![0; whole.len() - kept]].concat(),
        );
        let report = torn.verify();
        assert_eq!(
            outcome_of(&report),
            (BookVerdict::Exceptions, ""),
            "{report}"
        );
        assert_eq!(report.torn_bytes, (whole.len() - sealed) as u64);
    }
    // A new segment that is still empty.
    let mut begun = book.clone();
    begun.segments.insert(book.head.size(), Vec::new());
    assert_eq!(begun.verify().unsealed(), 1);
    // A crash leaves neither garbage nor a torn frame before another segment.
    let mut rubbish = book.clone();
    rubbish
        .segments
        .insert(last, [&whole[..sealed], b"\0\0\0\0rubbish"].concat());
    assert_tampered(&rubbish, "frame");
    let mut followed = book.clone();
    followed.segments.insert(last, whole[..sealed + 9].to_vec());
    followed.segments.insert(book.head.size() - 1, Vec::new());
    assert_tampered(&followed, "torn");
}

#[test]
fn a_known_note_that_is_not_signed_proves_nothing() {
    let book = Book::sample();
    let other = LogKey::from_seed(ORIGIN, &[9; 32]).unwrap();
    let note = other.sign(&Book::new().checkpoint());
    let report = book.verify_with(&trust(), Some(note.as_bytes()), Depth::Full);
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Unreadable, "note"),
        "{report}"
    );
    assert_eq!(report.exit_code(Strictness::Lenient), 4);
}

#[test]
fn a_known_note_of_another_trusted_log_is_no_contradiction() {
    let other_key = LogKey::from_seed("other.example/tollbook/2", &[9; 32]).unwrap();
    let text = format!("log {}\n", other_key.verifier()) + &single_signer_text(&key().verifier());
    let trust = Trust::parse(text.as_bytes()).unwrap();
    let mut other = Book::of("other.example/tollbook/2", &other_key);
    let known = other_key.sign(&other.seal());
    let book = Book::sample();
    let report = book.verify_with(&trust, Some(known.as_bytes()), Depth::Full);
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Unreadable, "origin"),
        "{report}"
    );
    let report = book.verify_with(&trust, None, Depth::Full);
    assert_eq!(outcome_of(&report), (BookVerdict::Valid, ""), "{report}");
    assert_eq!(report.keys, [key().verifier().to_string()]);
}

#[test]
fn every_flipped_bit_of_a_checkpoint_is_found_and_names_its_file() {
    let mut book = Book::new();
    book.call(1);
    book.checkpoint();
    let good = book.notes[&8].clone();
    for bit in 0..good.len() * 8 {
        let mut bytes = good.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        book.notes.insert(8, bytes);
        let report = book.verify();
        assert_eq!(
            outcome_of(&report),
            (BookVerdict::Tampered, "note"),
            "bit {bit}: {report}"
        );
        assert_eq!(report.finding.unwrap().file, "checkpoints/8.note");
    }
}

#[test]
fn checkpoints_under_other_names_or_sizes_are_found() {
    let book = Book::sample();
    let mut renamed = book;
    let (size, note) = renamed.notes.pop_first().unwrap();
    renamed.notes.insert(size + 1, note);
    assert_tampered(&renamed, "checkpoint_name");
    // Signed by the log's own key, but over records that end in no seal.
    let mut loose = Book::new();
    loose.call(1);
    let checkpoint = tollbook_audit::note::Checkpoint {
        origin: ORIGIN.to_owned(),
        size: loose.head.size(),
        root: loose.head.root(),
    };
    loose
        .notes
        .insert(checkpoint.size, key().sign(&checkpoint).into_bytes());
    assert_tampered(&loose, "checkpoint_seal");
    let empty = tollbook_audit::note::Checkpoint {
        size: 0,
        ..checkpoint
    };
    loose.notes = [(0, key().sign(&empty).into_bytes())].into();
    assert_tampered(&loose, "checkpoint_name");
}

#[test]
fn a_log_that_nothing_vouches_for_is_incomplete() {
    let mut book = Book::sample();
    book.notes.clear();
    let report = book.verify();
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Incomplete, "no_checkpoint"),
        "{report}"
    );
    assert_eq!(report.exit_code(Strictness::Lenient), 4);
    assert_eq!(report.unsealed(), book.head.size());
    // Older checkpoints may be thinned out, since the newest covers all records.
    let mut thinned = Book::sample();
    thinned.notes = thinned.notes.into_iter().next_back().into_iter().collect();
    assert_eq!(outcome_of(&thinned.verify()), (BookVerdict::Valid, ""));
}

#[test]
fn open_calls_held_clocks_and_restores_are_exceptions() {
    let mut book = Book::new();
    book.intent(&call_id(1));
    book.intent(&call_id(2));
    book.outcome(&call_id(1), "ok", false);
    book.clamped();
    book.checkpoint();
    let report = book.verify();
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Exceptions, ""),
        "{report}"
    );
    assert_eq!((report.open_count, report.clock_records), (1, 1));
    assert_eq!(report.open, [(call_id(2), 6)]);
    let meta = FrameOrigin {
        term: 1,
        log_index: 1,
        config_epoch: 1,
        node: 1,
        wall_us: Micros(START),
    };
    let genesis = Record::Genesis(GenesisRecord {
        origin: ORIGIN,
        log_key: "k",
        members: &[],
        software: "0.1.0",
        prior: Some("old.example\n9\nAA==\n"),
    });
    let mut restored = Book::new();
    let (head, frames) =
        tollbook_audit::Head::begin(ORIGIN, &meta, &[encode(&meta, None, &genesis)]);
    restored.head = head;
    restored.segments = [(0, frames[0].bytes.clone())].into();
    restored.frames = frames;
    restored.checkpoint();
    let report = restored.verify();
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Exceptions, ""),
        "{report}"
    );
    assert_eq!(report.continues.as_deref(), Some("old.example\n9\nAA==\n"));
}

type Story = fn(&mut Book);

/// Each scenario ends with its only invalid record.
const OUTCOMES: [(&str, Story); 7] = [
    ("outcome_without_intent", |book| {
        book.outcome(&call_id(1), "ok", false);
    }),
    ("outcome_without_intent", |book| {
        book.call(1);
        book.outcome(&call_id(1), "ok", false);
    }),
    ("outcome_without_intent", |book| {
        book.denied(&call_id(1));
        book.outcome(&call_id(1), "ok", false);
    }),
    ("outcome_late", |book| {
        book.call(1);
        book.outcome(&call_id(1), "ok", true);
    }),
    ("outcome_late", |book| {
        book.intent(&call_id(1));
        book.outcome(&call_id(1), "ok", true);
    }),
    ("outcome_late", |book| {
        book.intent(&call_id(1));
        book.outcome(&call_id(1), "unknown", false);
        book.outcome(&call_id(1), "unknown", true);
    }),
    ("outcome_late", |book| {
        book.intent(&call_id(1));
        book.outcome(&call_id(1), "unknown", false);
        book.outcome(&call_id(1), "ok", true);
        book.outcome(&call_id(1), "ok", true);
    }),
];

/// Scenarios with invalid changes of epoch, key or leader.
const COURSE: [(&str, Story); 8] = [
    ("config_epoch", |book| {
        book.meta.config_epoch += 1;
        book.membership();
    }),
    ("record_epoch", |book| {
        book.meta.config_epoch += 1;
        book.started();
    }),
    ("record_epoch", |book| {
        book.membership();
        book.meta.config_epoch -= 1;
        book.membership();
    }),
    ("record_epoch", |book| {
        book.meta.config_epoch += 1;
        let node = NodeRecord {
            event: "recovered",
            boot: Some(1),
            epoch: Some(9),
            ..NodeRecord::default()
        };
        book.entry(&[(None, Record::Node(node))]);
    }),
    ("key_former", |book| book.rekeyed("another", "next")),
    ("record_term", |book| book.led(2)),
    ("record_term", |book| {
        book.led(1);
        book.led(1);
    }),
    ("record_term", |book| {
        book.meta.node = 3;
        book.led(1);
        book.meta.node = 2;
        book.led(1);
    }),
];

#[test]
fn a_log_that_changes_hands_and_keys_in_order_is_valid() {
    let mut book = Book::new();
    book.led(1);
    book.membership();
    let first = key().verifier().to_string();
    book.rekeyed(&first, "second");
    book.rekeyed("second", &first);
    book.meta.node = 2;
    book.led(1);
    book.meta.node = 1;
    book.meta.term = 4;
    book.led(4);
    book.checkpoint();
    let report = book.verify();
    assert_eq!(outcome_of(&report), (BookVerdict::Valid, ""), "{report}");
}

/// Scenarios with a call under a grant, server or policy revision that is not active.
const REVISIONS: [(&str, Story); 7] = [
    ("not_in_force", |book| {
        book.published = true;
        book.intent(&call_id(1));
    }),
    ("not_in_force", |book| {
        book.call(1);
        changed(book, "grant_revoke", "Gr4nt0000001", 2);
        book.intent(&call_id(2));
    }),
    ("not_in_force", |book| {
        book.call(1);
        changed(book, "grant_rotate", "Gr4nt0000001", 2);
        book.denied(&call_id(2));
    }),
    ("not_in_force", |book| {
        book.call(1);
        changed(book, "server_remove", "s", 1);
        book.listed();
    }),
    ("not_in_force", |book| under_policy(book, "shop", 3, "aa11")),
    ("not_in_force", |book| under_policy(book, "ship", 4, "aa11")),
    ("not_in_force", |book| {
        under_policy(book, "shop", 4, "aa11");
        under_policy(book, "shop", 4, "bb22");
    }),
];

fn changed(book: &mut Book, action: &str, target: &str, revision: u64) {
    let admin = AdminRecord {
        action,
        target,
        revision,
        ..ADMIN
    };
    book.entry(&[(None, Record::Admin(admin))]);
}

fn under_policy(book: &mut Book, name: &str, revision: u64, digest: &str) {
    book.publish();
    book.gs += 1;
    let policy = Some(PolicyRef {
        name,
        revision,
        digest,
    });
    let denied = Decision::Deny {
        rule: "/default",
        pointer: None,
        reason: None,
        message: None,
    };
    let intent = IntentRecord {
        policy,
        ..intent(book.gs, denied)
    };
    book.entry(&[(Some(&call_id(book.gs)), Record::Intent(intent))]);
}

const OTHERS: [(&str, Story); 6] = [
    ("census", |book| {
        book.call(1);
        let grants = &[("Gr4nt0000001", 1)];
        book.entry(&[(
            None,
            Record::Census(CensusRecord {
                grants,
                unused: &[],
            }),
        )]);
    }),
    ("call_twice", |book| {
        book.intent(&call_id(1));
        book.intent(&call_id(1));
    }),
    ("call_missing", |book| {
        book.publish();
        let record = Record::Intent(intent(1, Decision::Allow));
        book.entry(&[(None, record)]);
    }),
    ("grant_sequence", |book| {
        book.gs += 1;
        book.listed();
    }),
    ("grant_sequence", |book| {
        book.call(1);
        book.gs -= 1;
        book.listed();
    }),
    ("genesis", |book| {
        let record = GenesisRecord {
            origin: ORIGIN,
            log_key: "",
            members: &[],
            software: "",
            prior: None,
        };
        book.entry(&[(None, Record::Genesis(record))]);
    }),
];

#[test]
fn what_records_say_together_must_make_sense() {
    let stories = OUTCOMES.into_iter().chain(COURSE).chain(REVISIONS);
    for (check, story) in stories.chain(OTHERS) {
        let mut book = Book::new();
        story(&mut book);
        book.checkpoint();
        assert_tampered(&book, check);
        assert_eq!(
            book.verify().finding.unwrap().record,
            Some(book.head.size() - 2),
            "{check}"
        );
    }
    for awaited in ["unknown", "detached"] {
        let mut late = Book::new();
        late.intent(&call_id(1));
        late.outcome(&call_id(1), awaited, false);
        late.outcome(&call_id(1), "ok", true);
        late.listed();
        late.checkpoint();
        assert_eq!(outcome_of(&late.verify()), (BookVerdict::Valid, ""));
    }
}

#[test]
fn a_false_seal_is_found() {
    let seal = |book: &Book, previous| {
        let mut meta = book.meta;
        meta.log_index += 1;
        let chain = hex(&book.head.chain());
        let seal = Record::Seal(SealRecord {
            chain: &chain,
            index: book.head.size(),
            frame: book.head.frames(),
            term: meta.term,
            log_index: meta.log_index,
            config_epoch: meta.config_epoch,
            previous,
            beacon: None,
        });
        (meta, encode(&meta, None, &seal))
    };
    let mut company = Book::new();
    let (meta, record) = seal(&company, None);
    company.meta = meta;
    company.raw_entry(&[record.clone(), record]);
    company.checkpoint();
    assert_tampered(&company, "seal_alone");
    for previous in [None, Some("00")] {
        let mut forgetful = Book::new();
        forgetful.checkpoint();
        let (meta, record) = seal(&forgetful, previous);
        forgetful.meta = meta;
        forgetful.raw_entry(&[record]);
        assert_tampered(&forgetful, "seal_previous");
    }
    let mut early = Book::new();
    let (meta, record) = seal(&early, None);
    early.meta = meta;
    early.meta.log_index += 1;
    early.raw_entry(&[record]);
    early.checkpoint();
    assert_tampered(&early, "seal_header");
}

#[test]
fn a_record_of_a_newer_program_is_unreadable_and_not_tampered_with() {
    let newer = |book: &mut Book| {
        book.tick();
        let t = book.meta.wall_us.0;
        let record = format!("{{\"v\":1,\"k\":\"later\",\"t\":{t},\"node\":1}}");
        book.raw_entry(&[record.into_bytes()]);
    };
    let mut book = Book::new();
    newer(&mut book);
    book.call(1);
    book.checkpoint();
    let report = book.verify();
    assert_eq!(
        outcome_of(&report),
        (BookVerdict::Unreadable, "unsupported"),
        "{report}"
    );
    assert_eq!(report.finding.unwrap().record, Some(1));
    // So is a kind that is not a string, and any record of another version.
    for foreign in ["{\"v\":1,\"k\":5}", "{\"v\":2}"] {
        let mut book = Book::new();
        book.tick();
        book.raw_entry(&[foreign.as_bytes().to_vec()]);
        book.checkpoint();
        let outcome = outcome_of(&book.verify());
        assert_eq!(
            outcome,
            (BookVerdict::Unreadable, "unsupported"),
            "{foreign}"
        );
    }
    // If the root differs from the signed one, it is still tampering.
    let mut forged = Book::new();
    forged.started();
    forged.checkpoint();
    let mut frames = forged.raw_frames();
    frames[1] = with_record(&frames[1], "\"k\":\"node\"", "\"k\":\"late\"");
    assert_eq!(
        forged.rechained(&frames).verify().verdict,
        BookVerdict::Tampered
    );
}

#[test]
fn the_chain_alone_finds_what_is_not_chained_and_says_what_it_did_not_look_at() {
    let book = Book::sample();
    let chain = |book: &Book| book.verify_with(&trust(), None, Depth::Chain);
    let report = chain(&book);
    assert_eq!(outcome_of(&report), (BookVerdict::Valid, ""), "{report}");
    assert!(
        report
            .to_string()
            .contains("--chain checks only the hash chain"),
        "{report}"
    );
    assert_eq!(report.records, book.head.size());
    let mut flipped = book.clone();
    flip(&mut flipped, 0, 300, 0);
    assert_eq!(
        outcome_of(&chain(&flipped)),
        (BookVerdict::Tampered, "frame")
    );
    let mut frames = book.raw_frames();
    frames.pop();
    assert_eq!(
        outcome_of(&chain(&book.with_frames(&frames))),
        (BookVerdict::Tampered, "short")
    );
    // With a rebuilt chain the edit passes. Only the Merkle tree detects it.
    let mut frames = book.raw_frames();
    frames[6] = with_record(&frames[6], "refund", "repaid");
    assert_eq!(
        outcome_of(&chain(&book.rechained(&frames))),
        (BookVerdict::Valid, "")
    );
}
