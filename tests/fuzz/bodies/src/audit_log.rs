//! Fuzzes the audit log's formats: records, segments, checkpoints, proofs and disclosures.

use std::fmt::Display;
use std::str::from_utf8;
use std::sync::LazyLock;

use serde_json::Value;

use tollbook_audit::disclosure::Disclosure;
use tollbook_audit::note::{Checkpoint, LogKey, Note, VerifierKey};
use tollbook_audit::proof::{ConsistencyProof, Proof};
use tollbook_audit::read::{RecordKind, RecordView};
use tollbook_audit::record::{GenesisRecord, RecordVersion};
use tollbook_audit::report::VerificationResult;
use tollbook_audit::trust::{Trust, single_signer_text};
use tollbook_audit::verify::{Depth, NoteFile, Verifier, VerifyFailure};
use tollbook_audit::{Common, FrameOrigin, Head, Micros, PendingRecords, Record};

const ORIGIN: &str = "fuzz.example/tollbook/1";
const ENTRY: FrameOrigin = FrameOrigin {
    term: 1,
    log_index: 1,
    config_epoch: 1,
    node: 1,
    wall_us: Micros(1_780_000_000_000_000),
};

static KEY: LazyLock<LogKey> =
    LazyLock::new(|| LogKey::from_seed(ORIGIN, &[7; 32]).expect("a good name"));

/// The first byte selects how the rest is interpreted. A parsed text must print back unchanged, so
/// each has a single encoding. An accepted record must be valid JSON. The verifier's result must
/// not depend on how its input is chunked, both for a log with the input's lines as records and for
/// the raw input as a segment.
///
/// # Panics
/// If that does not hold.
pub fn audit_log(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first() else {
        return;
    };
    match kind % 4 {
        0 => text(bytes),
        1 => record(bytes),
        2 => {
            let cut = 1 + usize::from(kind / 4) * 8;
            let records: Vec<Vec<u8>> = bytes
                .split(|byte| *byte == b'\n')
                .filter(|record| !record.is_empty())
                .map(<[u8]>::to_vec)
                .collect();
            segment(&log_of(&records), cut);
        }
        _ => segment(bytes, 1 + usize::from(kind / 4) * 8),
    }
}

fn text(bytes: &[u8]) {
    if let Ok(note) = Note::parse(bytes) {
        let body = note.unverified_text();
        if let Ok(checkpoint) = Checkpoint::parse(body) {
            assert_eq!(checkpoint.body(), body);
        }
    }
    drop(Trust::parse(bytes));
    let Ok(text) = from_utf8(bytes) else { return };
    same(text, VerifierKey::parse(text).ok());
    same(text, Proof::parse(text).ok());
    same(text, ConsistencyProof::parse(text).ok());
    same(text, Disclosure::parse(text).ok());
}

fn same(text: &str, read: Option<impl Display>) {
    if let Some(read) = read {
        assert_eq!(read.to_string(), text);
    }
}

fn record(bytes: &[u8]) {
    let Ok(view) = RecordView::parse(bytes) else {
        return;
    };
    let json: Value = serde_json::from_slice(bytes).expect("a record is JSON");
    if view.newer > 0 || view.kind == RecordKind::Newer {
        // An unknown field may have any name, even one that another record kind uses.
        assert!(bytes.starts_with(b"{\"v\":2,"));
        return;
    }
    let kind = json.get("k").and_then(Value::as_str);
    assert_eq!(kind, Some(view.kind.name()));
    let grant = json.get("grant").and_then(Value::as_str);
    assert_eq!(grant, view.grant.map(|grant| grant.decode()).as_deref());
    for (path, commitment) in pairs(&json, "commitments") {
        assert!(view.commitment_to(path).is_some(), "{path} {commitment}");
    }
}

fn pairs<'v>(json: &'v Value, name: &str) -> impl Iterator<Item = (&'v str, &'v str)> {
    let list = json.get(name).and_then(Value::as_array);
    let text = |pair: &'v Value, at: usize| pair.get(at).and_then(Value::as_str);
    let pairs = list.into_iter().flatten();
    pairs.filter_map(move |pair| Some((text(pair, 0)?, text(pair, 1)?)))
}

/// Builds a correctly framed and chained segment from arbitrary records.
fn log_of(records: &[Vec<u8>]) -> Vec<u8> {
    let log_key = KEY.verifier().to_string();
    let genesis = Record::Genesis(GenesisRecord {
        origin: ORIGIN,
        log_key: &log_key,
        members: &[],
        software: "",
        prior: None,
    });
    let common =
        Common { version: RecordVersion::One, call: None, t: ENTRY.wall_us, node: ENTRY.node };
    let mut first = Vec::new();
    genesis.encode(&common, &mut first);
    let (mut head, mut frames) = Head::begin(ORIGIN, &ENTRY, PendingRecords::of(&[first]));
    frames.extend(head.append(&ENTRY, PendingRecords::of(records)));
    frames.into_iter().flat_map(|frame| frame.bytes).collect()
}

fn segment(bytes: &[u8], cut: usize) {
    let whole = verified(bytes, usize::MAX);
    let pieces = verified(bytes, cut);
    assert_eq!(whole, pieces);
    // No checkpoint covers the segment, so it cannot be valid.
    assert!(!matches!(whole.0, VerificationResult::Valid | VerificationResult::Exceptions));
}

/// Verifies a log of this one segment, `cut` bytes at a time. Returns the result, the failed check
/// and the record count.
fn verified(bytes: &[u8], cut: usize) -> (VerificationResult, Option<&'static str>, u64) {
    let trust = Trust::parse(single_signer_text(&KEY.verifier()).as_bytes());
    let trust = trust.expect("our own text");
    let notes = std::iter::empty::<Result<NoteFile, VerifyFailure>>();
    let verifier = Verifier::new(&trust, Depth::Full, Vec::new(), notes, 0);
    let mut verifier = verifier.expect("without notes none is wrong");
    let mut rest = Vec::new();
    let mut read = || {
        verifier.begin_segment("segment", 0)?;
        for piece in bytes.chunks(cut) {
            rest.extend_from_slice(piece);
            let used = verifier.feed(&rest)?;
            rest.drain(..used);
        }
        verifier.end_segment(&rest, true)
    };
    let ended = read();
    let report = match ended {
        Ok(()) => verifier.finish(),
        Err(stop) => verifier.stopped(stop),
    };
    let check = report.finding.as_ref().map(|finding| finding.check.name());
    (report.verdict, check, report.records)
}
