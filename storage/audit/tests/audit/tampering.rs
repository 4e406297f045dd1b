//! Missing or added data, checks across records, and the torn tails that a crash leaves.

use tollbook_audit::note::LogKey;
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    AdminRecord, CensusRecord, GenesisRecord, IntentRecord, NodeRecord, PolicyRef,
    RecordedDecision as Decision, SealRecord,
};
use tollbook_audit::report::{Strictness, VerificationResult};
use tollbook_audit::trust::{Trust, single_signer_text};
use tollbook_audit::verify::Depth;
use tollbook_audit::{FrameOrigin, Micros, PendingRecords, Record, hex};

use crate::audit_log::{
    AuditLog, ORIGIN, START, assert_tampered, call_id, encode, intent, key, outcome_of, trust,
    with_record,
};
use crate::records::ADMIN;

#[test]
fn a_log_closed_by_an_orderly_stop_is_valid() {
    let audit_log = AuditLog::sample();
    assert!(audit_log.head.size() >= 100);
    assert_eq!(audit_log.segments.len(), 4);
    let report = audit_log.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{report}");
    assert_eq!(report.exit_code(Strictness::Strict), 0);
    assert_eq!((report.records, report.notes, report.segments), (audit_log.head.size(), 4, 4));
    let kinds: u64 = report.kinds.iter().map(|(_, count)| count).sum();
    assert_eq!(kinds, audit_log.head.size());
}

#[test]
fn a_flipped_bit_in_each_byte_is_found_when_the_whole_log_is_read() {
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    audit_log.checkpoint();
    for at in 0..audit_log.segments[&0].len() {
        flip(&mut audit_log, 0, at, u8::try_from(at % 8).unwrap());
        assert_eq!(audit_log.verify().verdict, VerificationResult::Tampered, "byte {at}");
        flip(&mut audit_log, 0, at, u8::try_from(at % 8).unwrap());
    }
}

fn flip(audit_log: &mut AuditLog, segment: u64, at: usize, bit: u8) {
    audit_log.segments.get_mut(&segment).unwrap()[at] ^= 1 << bit;
}

#[test]
fn a_log_without_its_first_or_a_middle_segment_is_tampered_with() {
    let audit_log = AuditLog::sample();
    let segments: Vec<u64> = audit_log.segments.keys().copied().collect();
    for segment in &segments {
        let mut cut = audit_log.clone();
        cut.segments.remove(segment);
        let check = if Some(segment) == segments.last() { "short" } else { "segment_name" };
        assert_tampered(&cut, check);
    }
    let mut renamed = audit_log;
    let last = renamed.segments.pop_last().unwrap();
    renamed.segments.insert(last.0 + 1, last.1);
    assert_tampered(&renamed, "segment_name");
}

#[test]
fn a_frame_appended_with_a_valid_chain_is_an_unsealed_tail() {
    let mut audit_log = AuditLog::sample();
    audit_log.denied(&call_id(999));
    let report = audit_log.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
    assert_eq!(report.unsealed(), 1);
    assert_eq!(report.exit_code(Strictness::Lenient), 0);
    assert_eq!(report.exit_code(Strictness::Strict), 4);
    assert!(report.to_string().contains("1 record after the newest checkpoint"), "{report}");
}

#[test]
fn a_tail_that_a_crash_left_is_an_exception_only_above_every_checkpoint() {
    let mut audit_log = AuditLog::sample();
    let last = *audit_log.segments.last_key_value().unwrap().0;
    let sealed = audit_log.segments[&last].len();
    audit_log.denied(&call_id(999));
    let whole = audit_log.segments[&last].clone();
    for length in sealed + 1..whole.len() {
        let mut torn = audit_log.clone();
        torn.segments.insert(last, whole[..length].to_vec());
        let report = torn.verify();
        assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
        assert_eq!(report.torn_bytes, (length - sealed) as u64);
    }
    // The file was extended, but its data was never written.
    let mut torn = audit_log.clone();
    torn.segments.insert(last, [&whole[..sealed], &[0; 5_000]].concat());
    assert_eq!(torn.verify().torn_bytes, 5_000);
    for kept in sealed..whole.len() {
        torn.segments.insert(last, [&whole[..kept], &vec![0; whole.len() - kept]].concat());
        let report = torn.verify();
        assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
        assert_eq!(report.torn_bytes, (whole.len() - sealed) as u64);
    }
    // A new segment that is still empty.
    let mut begun = audit_log.clone();
    begun.segments.insert(audit_log.head.size(), Vec::new());
    assert_eq!(begun.verify().unsealed(), 1);
    // A crash leaves neither garbage nor a torn frame before another segment.
    let mut rubbish = audit_log.clone();
    rubbish.segments.insert(last, [&whole[..sealed], b"\0\0\0\0rubbish"].concat());
    assert_tampered(&rubbish, "frame");
    let mut followed = audit_log.clone();
    followed.segments.insert(last, whole[..sealed + 9].to_vec());
    followed.segments.insert(audit_log.head.size() - 1, Vec::new());
    assert_tampered(&followed, "torn");
}

#[test]
fn a_known_note_that_is_not_signed_proves_nothing() {
    let audit_log = AuditLog::sample();
    let other = LogKey::from_seed(ORIGIN, &[9; 32]).unwrap();
    let note = other.sign(&AuditLog::new().checkpoint());
    let report = audit_log.verify_with(&trust(), Some(note.as_bytes()), Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Unreadable, "note"), "{report}");
    assert_eq!(report.exit_code(Strictness::Lenient), 4);
}

#[test]
fn a_known_note_of_another_trusted_log_is_no_contradiction() {
    let other_key = LogKey::from_seed("other.example/tollbook/2", &[9; 32]).unwrap();
    let text = format!("log {}\n", other_key.verifier()) + &single_signer_text(&key().verifier());
    let trust = Trust::parse(text.as_bytes()).unwrap();
    let mut other = AuditLog::of("other.example/tollbook/2", &other_key);
    let known = other_key.sign(&other.seal());
    let audit_log = AuditLog::sample();
    let report = audit_log.verify_with(&trust, Some(known.as_bytes()), Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Unreadable, "origin"), "{report}");
    let report = audit_log.verify_with(&trust, None, Depth::Full);
    assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{report}");
    assert_eq!(report.keys, [key().verifier().to_string()]);
}

#[test]
fn every_flipped_bit_of_a_checkpoint_is_found_and_names_its_file() {
    let mut audit_log = AuditLog::new();
    audit_log.call(1);
    audit_log.checkpoint();
    let good = audit_log.notes[&8].clone();
    for bit in 0..good.len() * 8 {
        let mut bytes = good.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        audit_log.notes.insert(8, bytes);
        let report = audit_log.verify();
        assert_eq!(
            outcome_of(&report),
            (VerificationResult::Tampered, "note"),
            "bit {bit}: {report}"
        );
        assert_eq!(report.finding.unwrap().file, "checkpoints/8.note");
    }
}

#[test]
fn checkpoints_under_other_names_or_sizes_are_found() {
    let audit_log = AuditLog::sample();
    let mut renamed = audit_log;
    let (size, note) = renamed.notes.pop_first().unwrap();
    renamed.notes.insert(size + 1, note);
    assert_tampered(&renamed, "checkpoint_name");
    // Signed by the log's own key, but over records that end in no seal.
    let mut loose = AuditLog::new();
    loose.call(1);
    let checkpoint = tollbook_audit::note::Checkpoint {
        origin: ORIGIN.to_owned(),
        size: loose.head.size(),
        root: loose.head.root(),
    };
    loose.notes.insert(checkpoint.size, key().sign(&checkpoint).into_bytes());
    assert_tampered(&loose, "checkpoint_seal");
    let empty = tollbook_audit::note::Checkpoint { size: 0, ..checkpoint };
    loose.notes = [(0, key().sign(&empty).into_bytes())].into();
    assert_tampered(&loose, "checkpoint_name");
}

#[test]
fn a_log_without_a_checkpoint_is_incomplete() {
    let mut audit_log = AuditLog::sample();
    audit_log.notes.clear();
    let report = audit_log.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Incomplete, "no_checkpoint"), "{report}");
    assert_eq!(report.exit_code(Strictness::Lenient), 4);
    assert_eq!(report.unsealed(), audit_log.head.size());
    // Older checkpoints may be thinned out, since the newest covers all records.
    let mut thinned = AuditLog::sample();
    thinned.notes = thinned.notes.into_iter().next_back().into_iter().collect();
    assert_eq!(outcome_of(&thinned.verify()), (VerificationResult::Valid, ""));
}

#[test]
fn open_calls_held_clocks_and_restores_are_exceptions() {
    let mut audit_log = AuditLog::new();
    audit_log.intent(&call_id(1));
    audit_log.intent(&call_id(2));
    audit_log.outcome(&call_id(1), "ok", false);
    audit_log.clamped();
    audit_log.checkpoint();
    let report = audit_log.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
    assert_eq!((report.open_count, report.clock_records), (1, 1));
    assert_eq!(report.open, [(call_id(2), 6)]);
    let meta =
        FrameOrigin { term: 1, log_index: 1, config_epoch: 1, node: 1, wall_us: Micros(START) };
    let genesis = Record::Genesis(GenesisRecord {
        origin: ORIGIN,
        log_key: "k",
        members: &[],
        software: "0.1.0",
        prior: Some("old.example\n9\nAA==\n"),
    });
    let mut restored = AuditLog::new();
    let (head, frames) = tollbook_audit::Head::begin(
        ORIGIN,
        &meta,
        PendingRecords::of(&[encode(&meta, None, &genesis)]),
    );
    restored.head = head;
    restored.segments = [(0, frames[0].bytes.clone())].into();
    restored.frames = frames;
    restored.checkpoint();
    let report = restored.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Exceptions, ""), "{report}");
    assert_eq!(report.continues.as_deref(), Some("old.example\n9\nAA==\n"));
}

type LogScenario = fn(&mut AuditLog);

/// Each scenario ends with its only invalid record.
const OUTCOMES: [(&str, LogScenario); 7] = [
    ("outcome_without_intent", |audit_log| {
        audit_log.outcome(&call_id(1), "ok", false);
    }),
    ("outcome_without_intent", |audit_log| {
        audit_log.call(1);
        audit_log.outcome(&call_id(1), "ok", false);
    }),
    ("outcome_without_intent", |audit_log| {
        audit_log.denied(&call_id(1));
        audit_log.outcome(&call_id(1), "ok", false);
    }),
    ("outcome_late", |audit_log| {
        audit_log.call(1);
        audit_log.outcome(&call_id(1), "ok", true);
    }),
    ("outcome_late", |audit_log| {
        audit_log.intent(&call_id(1));
        audit_log.outcome(&call_id(1), "ok", true);
    }),
    ("outcome_late", |audit_log| {
        audit_log.intent(&call_id(1));
        audit_log.outcome(&call_id(1), "unknown", false);
        audit_log.outcome(&call_id(1), "unknown", true);
    }),
    ("outcome_late", |audit_log| {
        audit_log.intent(&call_id(1));
        audit_log.outcome(&call_id(1), "unknown", false);
        audit_log.outcome(&call_id(1), "ok", true);
        audit_log.outcome(&call_id(1), "ok", true);
    }),
];

/// Scenarios with invalid changes of epoch, key or leader.
const COURSE: [(&str, LogScenario); 8] = [
    ("config_epoch", |audit_log| {
        audit_log.meta.config_epoch += 1;
        audit_log.membership();
    }),
    ("record_epoch", |audit_log| {
        audit_log.meta.config_epoch += 1;
        audit_log.started();
    }),
    ("record_epoch", |audit_log| {
        audit_log.membership();
        audit_log.meta.config_epoch -= 1;
        audit_log.membership();
    }),
    ("record_epoch", |audit_log| {
        audit_log.meta.config_epoch += 1;
        let node = NodeRecord {
            event: "recovered",
            boot: Some(1),
            epoch: Some(9),
            ..NodeRecord::default()
        };
        audit_log.entry(&[(None, Record::Node(node))]);
    }),
    ("key_former", |audit_log| {
        audit_log.rekeyed("another", "next");
    }),
    ("record_term", |audit_log| audit_log.led(2)),
    ("record_term", |audit_log| {
        audit_log.led(1);
        audit_log.led(1);
    }),
    ("record_term", |audit_log| {
        audit_log.meta.node = 3;
        audit_log.led(1);
        audit_log.meta.node = 2;
        audit_log.led(1);
    }),
];

#[test]
fn orderly_changes_of_leader_members_and_key_are_valid() {
    let mut audit_log = AuditLog::new();
    audit_log.led(1);
    audit_log.membership();
    let first = key().verifier().to_string();
    audit_log.rekeyed(&first, "second");
    audit_log.rekeyed("second", &first);
    audit_log.meta.node = 2;
    audit_log.led(1);
    audit_log.meta.node = 1;
    audit_log.meta.term = 4;
    audit_log.led(4);
    audit_log.checkpoint();
    let report = audit_log.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{report}");
}

/// Scenarios with a call under a grant, server or policy revision that is not active.
const REVISIONS: [(&str, LogScenario); 7] = [
    ("not_in_force", |audit_log| {
        audit_log.published = true;
        audit_log.intent(&call_id(1));
    }),
    ("not_in_force", |audit_log| {
        audit_log.call(1);
        changed(audit_log, "grant_revoke", "Gr4nt0000001", 2);
        audit_log.intent(&call_id(2));
    }),
    ("not_in_force", |audit_log| {
        audit_log.call(1);
        changed(audit_log, "grant_rotate", "Gr4nt0000001", 2);
        audit_log.denied(&call_id(2));
    }),
    ("not_in_force", |audit_log| {
        audit_log.call(1);
        changed(audit_log, "server_remove", "s", 1);
        audit_log.listed();
    }),
    ("not_in_force", |audit_log| {
        under_policy(audit_log, "shop", 3, "aa11");
    }),
    ("not_in_force", |audit_log| {
        under_policy(audit_log, "ship", 4, "aa11");
    }),
    ("not_in_force", |audit_log| {
        under_policy(audit_log, "shop", 4, "aa11");
        under_policy(audit_log, "shop", 4, "bb22");
    }),
];

fn changed(audit_log: &mut AuditLog, action: &str, target: &str, revision: u64) {
    let admin = AdminRecord { action, target, revision, ..ADMIN };
    audit_log.entry(&[(None, Record::Admin(admin))]);
}

fn under_policy(audit_log: &mut AuditLog, name: &str, revision: u64, digest: &str) {
    audit_log.publish();
    audit_log.gs += 1;
    let policy = Some(PolicyRef { name, revision, digest });
    let denied = Decision::Deny(RecordedDenial {
        rule: "/default",
        pointer: None,
        reason: None,
        message: None,
    });
    let intent = IntentRecord { policy, ..intent(audit_log.gs, denied) };
    audit_log.entry(&[(Some(&call_id(audit_log.gs)), Record::Intent(intent))]);
}

const OTHERS: [(&str, LogScenario); 6] = [
    ("census", |audit_log| {
        audit_log.call(1);
        let grants = &[("Gr4nt0000001", 1)];
        audit_log.entry(&[(None, Record::Census(CensusRecord { grants, unused: &[] }))]);
    }),
    ("call_twice", |audit_log| {
        audit_log.intent(&call_id(1));
        audit_log.intent(&call_id(1));
    }),
    ("call_missing", |audit_log| {
        audit_log.publish();
        let record = Record::Intent(intent(1, Decision::Allow));
        audit_log.entry(&[(None, record)]);
    }),
    ("grant_sequence", |audit_log| {
        audit_log.gs += 1;
        audit_log.listed();
    }),
    ("grant_sequence", |audit_log| {
        audit_log.call(1);
        audit_log.gs -= 1;
        audit_log.listed();
    }),
    ("genesis", |audit_log| {
        let record =
            GenesisRecord { origin: ORIGIN, log_key: "", members: &[], software: "", prior: None };
        audit_log.entry(&[(None, Record::Genesis(record))]);
    }),
];

#[test]
fn records_that_contradict_each_other_are_tampering() {
    let stories = OUTCOMES.into_iter().chain(COURSE).chain(REVISIONS);
    for (check, story) in stories.chain(OTHERS) {
        let mut audit_log = AuditLog::new();
        story(&mut audit_log);
        audit_log.checkpoint();
        assert_tampered(&audit_log, check);
        assert_eq!(
            audit_log.verify().finding.unwrap().record,
            Some(audit_log.head.size() - 2),
            "{check}"
        );
    }
    for awaited in ["unknown", "detached"] {
        let mut late = AuditLog::new();
        late.intent(&call_id(1));
        late.outcome(&call_id(1), awaited, false);
        late.outcome(&call_id(1), "ok", true);
        late.listed();
        late.checkpoint();
        assert_eq!(outcome_of(&late.verify()), (VerificationResult::Valid, ""));
    }
}

#[test]
fn a_false_seal_is_found() {
    let seal = |audit_log: &AuditLog, previous| {
        let mut meta = audit_log.meta;
        meta.log_index += 1;
        let chain = hex(&audit_log.head.chain());
        let seal = Record::Seal(SealRecord {
            chain: &chain,
            index: audit_log.head.size(),
            frame: audit_log.head.frames(),
            term: meta.term,
            log_index: meta.log_index,
            config_epoch: meta.config_epoch,
            previous,
            beacon: None,
        });
        (meta, encode(&meta, None, &seal))
    };
    let mut fixture = AuditLog::new();
    let (meta, record) = seal(&fixture, None);
    fixture.meta = meta;
    fixture.raw_entry(&[record.clone(), record]);
    fixture.checkpoint();
    assert_tampered(&fixture, "seal_alone");
    for previous in [None, Some("00")] {
        let mut forgetful = AuditLog::new();
        forgetful.checkpoint();
        let (meta, record) = seal(&forgetful, previous);
        forgetful.meta = meta;
        forgetful.raw_entry(&[record]);
        assert_tampered(&forgetful, "seal_previous");
    }
    let mut early = AuditLog::new();
    let (meta, record) = seal(&early, None);
    early.meta = meta;
    early.meta.log_index += 1;
    early.raw_entry(&[record]);
    early.checkpoint();
    assert_tampered(&early, "seal_header");
}

#[test]
fn a_record_from_a_newer_version_is_unreadable_and_not_tampered() {
    let newer = |audit_log: &mut AuditLog| {
        audit_log.tick();
        let t = audit_log.meta.wall_us.0;
        let record = format!("{{\"v\":1,\"k\":\"later\",\"t\":{t},\"node\":1}}");
        audit_log.raw_entry(&[record.into_bytes()]);
    };
    let mut audit_log = AuditLog::new();
    newer(&mut audit_log);
    audit_log.call(1);
    audit_log.checkpoint();
    let report = audit_log.verify();
    assert_eq!(outcome_of(&report), (VerificationResult::Unreadable, "unsupported"), "{report}");
    assert_eq!(report.finding.unwrap().record, Some(1));
    // So is a kind that is not a string, and any record of another version.
    for foreign in ["{\"v\":1,\"k\":5}", "{\"v\":2}"] {
        let mut audit_log = AuditLog::new();
        audit_log.tick();
        audit_log.raw_entry(&[foreign.as_bytes().to_vec()]);
        audit_log.checkpoint();
        let outcome = outcome_of(&audit_log.verify());
        assert_eq!(outcome, (VerificationResult::Unreadable, "unsupported"), "{foreign}");
    }
    // If the root differs from the signed one, it is still tampering.
    let mut forged = AuditLog::new();
    forged.started();
    forged.checkpoint();
    let mut frames = forged.raw_frames();
    frames[1] = with_record(&frames[1], "\"k\":\"node\"", "\"k\":\"late\"");
    assert_eq!(forged.rechained(&frames).verify().verdict, VerificationResult::Tampered);
}

#[test]
fn chain_only_verification_finds_broken_chains_and_reports_its_limits() {
    let audit_log = AuditLog::sample();
    let chain = |audit_log: &AuditLog| audit_log.verify_with(&trust(), None, Depth::Chain);
    let report = chain(&audit_log);
    assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{report}");
    assert!(report.to_string().contains("--chain checks only the hash chain"), "{report}");
    assert_eq!(report.records, audit_log.head.size());
    let mut flipped = audit_log.clone();
    flip(&mut flipped, 0, 300, 0);
    assert_eq!(outcome_of(&chain(&flipped)), (VerificationResult::Tampered, "frame"));
    let mut frames = audit_log.raw_frames();
    frames.pop();
    assert_eq!(
        outcome_of(&chain(&audit_log.with_frames(&frames))),
        (VerificationResult::Tampered, "short")
    );
    // With a rebuilt chain the edit passes. Only the Merkle tree detects it.
    let mut frames = audit_log.raw_frames();
    frames[6] = with_record(&frames[6], "refund", "repaid");
    assert_eq!(outcome_of(&chain(&audit_log.rechained(&frames))), (VerificationResult::Valid, ""));
}
