//! Logs whose signing key was replaced: which trust file accepts which checkpoint.

use tollbook_audit::Record;
use tollbook_audit::dir::{self, RecordToProve, TileWriter, VerifyOptions, WitnessError};
use tollbook_audit::key_change::{SignedKeyChange, line, statement};
use tollbook_audit::note::{Checkpoint, LogKey, NoteError};
use tollbook_audit::proof::ProofError;
use tollbook_audit::record::PruneRecord;
use tollbook_audit::record::RecordVersion;
use tollbook_audit::report::{Report, VerificationResult};
use tollbook_audit::trust::{Trust, single_signer_text_of};

use crate::audit_log::{AuditLog, ORIGIN, key, outcome_of};
use crate::files::Folder;
use crate::prune::prune;
use crate::records::PRUNE;

const VALID: (VerificationResult, &str) = (VerificationResult::Valid, "");
const PRUNED: (VerificationResult, &str) = (VerificationResult::Exceptions, "");
const RETIRED: (VerificationResult, &str) = (VerificationResult::Tampered, "retired_key");

/// Key 0 is the log's first.
fn nth(number: u8) -> LogKey {
    if number == 0 {
        return key();
    }
    LogKey::from_seed(ORIGIN, &[100 + number; 32]).unwrap()
}

fn trust_text(keys: &[u8]) -> String {
    single_signer_text_of(&Vec::from_iter(keys.iter().map(|n| nth(*n).verifier())))
}

fn trust(keys: &[u8]) -> Trust {
    Trust::parse(trust_text(keys).as_bytes()).unwrap()
}

fn change(epoch: u32, (from, to): (u8, u8), is_planned: bool) -> String {
    let (former, new) = (nth(from).verifier(), nth(to).verifier());
    let text = statement(epoch, &former, &new);
    let vouched = is_planned.then(|| nth(from).sign_text(&text));

    let change =
        SignedKeyChange::new(epoch, &former, vouched.as_ref(), &new, &nth(to).sign_text(&text));
    change.unwrap().to_text()
}

/// A log with a checkpoint under each of its keys, written as a node writes it.
struct Rotated {
    log: AuditLog,
    lines: String,
    current: u8,
}

impl Rotated {
    fn new(planned: &[bool]) -> Self {
        let mut log = AuditLog::new();
        log.version = RecordVersion::Two;
        let (lines, current) = (String::new(), 0);
        let mut this = Self { log, lines, current };
        this.log.call(0);
        this.sign();
        for is_planned in planned {
            let (from, to) = (this.current, this.current + 1);
            let text = change(this.log.meta.config_epoch + 1, (from, to), *is_planned);
            this.record((from, to), &text);
            this.lines += &line(&text);
            this.log.call(to.into());
            this.sign();
        }
        this
    }

    fn record(&mut self, (from, to): (u8, u8), signatures: &str) {
        let [former, new] = [from, to].map(|number| nth(number).verifier().to_string());
        self.log.rekeyed_with(&former, &new, Some(signatures));
        self.current = to;
    }

    fn sign(&mut self) -> Checkpoint {
        let checkpoint = self.log.seal();
        let note = nth(self.current).sign(&checkpoint) + &self.lines;
        self.log.notes.insert(checkpoint.size, note.into_bytes());
        checkpoint
    }

    /// Appends a call and a checkpoint by this key, with these lines.
    fn forge(&mut self, by: u8, lines: &str) {
        (self.current, self.lines) = (by, lines.to_owned());
        self.log.call(77);
        self.sign();
    }

    /// Allows pruning all `key` records. Returns the first index to retain.
    fn declare_pruning(&mut self) -> u64 {
        self.log.membership();
        let before = *self.log.segments.keys().next_back().unwrap();
        let record = Record::Prune(PruneRecord { before, ..PRUNE });
        self.log.entry(&[(None, record)]);
        self.sign();
        before
    }

    fn folder(&self, name: &str, pruned_before: Option<u64>) -> Folder {
        let folder = Folder::of(&format!("keys-{name}"), &self.log);
        let mut tiles = TileWriter::open(&folder.root).unwrap();
        tiles.extend(self.log.head.size(), u64::MAX).unwrap();
        if let Some(before) = pruned_before {
            prune(&folder, before).unwrap();
        }
        folder
    }

    fn note(&self, at: usize) -> &[u8] {
        self.log.notes.values().nth(at).unwrap()
    }
}

fn verify(folder: &Folder, keys: &[u8], known: Option<&[u8]>) -> Report {
    folder.put("trust.policy", trust_text(keys).as_bytes());
    // The other two verifiers use this file whenever it exists.
    match known {
        Some(note) => folder.put("kept", note),
        None => drop(std::fs::remove_file(folder.root.join("kept"))),
    }
    let options = VerifyOptions {
        known: known.map(|_| folder.root.join("kept")),
        ..VerifyOptions::default()
    };
    crate::log_copies::copy(&folder.root, crate::log_copies::next_place());
    dir::verify(&folder.root, &options)
}

#[test]
fn every_trust_file_verifies_a_log_with_planned_changes_even_after_pruning() {
    let mut rotated = Rotated::new(&[true, true]);
    let before = rotated.declare_pruning();
    for (pruned, expected) in [(None, VALID), (Some(before), PRUNED)] {
        let folder = rotated.folder("planned", pruned);
        for keys in [&[0][..], &[1], &[2], &[0, 1, 2]] {
            for known in [None, Some(rotated.note(0)), Some(rotated.note(2))] {
                let report = verify(&folder, keys, known);
                assert_eq!(outcome_of(&report), expected, "{keys:?}: {report}");
            }
        }
    }
}

#[test]
fn a_later_checkpoint_by_a_retired_key_is_tampering_whatever_the_trust_file_names() {
    for by in [0, 1] {
        let mut rotated = Rotated::new(&[true, true]);
        let before = rotated.declare_pruning();
        rotated.forge(by, "");
        for pruned in [None, Some(before)] {
            let folder = rotated.folder("retired", pruned);
            for keys in [&[0][..], &[2], &[0, 1, 2]] {
                assert_eq!(outcome_of(&verify(&folder, keys, None)), RETIRED);
            }
        }
    }
}

#[test]
fn the_record_or_a_saved_checkpoint_retires_a_key_if_the_other_checkpoints_are_deleted() {
    let mut rotated = Rotated::new(&[true]);
    let before = rotated.declare_pruning();
    let saved = rotated.note(1).to_vec();
    rotated.log.notes.clear();
    rotated.forge(0, "");
    let whole = rotated.folder("deleted", None);
    assert_eq!(outcome_of(&verify(&whole, &[0, 1], None)), RETIRED);
    let pruned = rotated.folder("deleted-pruned", Some(before));
    assert_eq!(outcome_of(&verify(&pruned, &[0], Some(&saved))), RETIRED);
}

#[test]
fn a_retired_key_cannot_name_a_second_successor() {
    let mut rotated = Rotated::new(&[true]);
    let before = rotated.declare_pruning();
    let saved = rotated.note(1).to_vec();
    rotated.log.notes.clear();
    rotated.forge(9, &line(&change(2, (0, 9), true)));
    let whole = rotated.folder("second", None);
    assert_eq!(outcome_of(&verify(&whole, &[0], None)), RETIRED);
    let pruned = rotated.folder("second-pruned", Some(before));
    let report = verify(&pruned, &[0], Some(&saved));
    let expected = (VerificationResult::Incomplete, "no_quorum");
    assert_eq!(outcome_of(&report), expected);
}

#[test]
fn a_leak_needs_the_new_trust_file_and_the_report_says_so() {
    let mut rotated = Rotated::new(&[false, true]);
    let before = rotated.declare_pruning();
    let cases = [(None, VALID, "outdated_trust"), (Some(before), PRUNED, "no_quorum")];
    for (pruned, expected, check) in cases {
        let folder = rotated.folder("leaked", pruned);
        let old = verify(&folder, &[0], None);
        assert_eq!(outcome_of(&old), (VerificationResult::Incomplete, check));
        let detail = old.finding.unwrap().detail.unwrap();
        assert!(detail.contains("get the current `trust.policy`"), "{detail}");
        let new = verify(&folder, &[1], Some(rotated.note(0)));
        assert_eq!(outcome_of(&new), expected, "{new}");
    }
}

#[test]
fn the_signatures_of_a_change_fit_no_other_place_or_key() {
    let mut damaged = change(2, (0, 1), true).into_bytes();
    damaged[200] = if damaged[200] == b'A' { b'B' } else { b'A' };
    let damaged = String::from_utf8(damaged).unwrap();
    assert_eq!(SignedKeyChange::parse(ORIGIN, &damaged), None);
    let genuine = change(2, (0, 1), true);
    assert!(SignedKeyChange::parse(ORIGIN, &genuine).is_some());
    assert_eq!(SignedKeyChange::parse("other.example", &genuine), None);
    for text in [change(3, (0, 1), true), change(2, (0, 2), true), damaged] {
        let mut rotated = Rotated::new(&[]);
        rotated.record((0, 1), &text);
        rotated.sign();
        let report = verify(&rotated.folder("replayed", None), &[0, 1], None);
        let expected = (VerificationResult::Tampered, "key_change");
        assert_eq!(outcome_of(&report), expected);
    }
}

#[test]
fn proofs_follow_planned_changes_only() {
    for is_planned in [true, false] {
        let rotated = Rotated::new(&[is_planned, true]);
        let folder = rotated.folder("proofs", None);
        folder.put("kept", rotated.note(0));
        let known = str::from_utf8(rotated.note(0)).unwrap();
        let proof = dir::prove(&folder.root, &RecordToProve::Index(1)).unwrap();
        let kept = folder.root.join("kept");
        let extension = dir::prove_consistency(&folder.root, Some(&kept)).unwrap();
        let refused = (!is_planned).then_some(ProofError::Note(NoteError::Replaced));
        assert_eq!(proof.check(&trust(&[0])).err(), refused);
        assert_eq!(extension.check(known, &trust(&[0])).err(), refused);
        assert!(proof.check(&trust(&[1])).is_ok());
        assert!(extension.check(known, &trust(&[1])).is_ok());
    }
}

#[test]
fn a_former_key_proves_nothing_under_a_newer_trust_file() {
    let mut rotated = Rotated::new(&[false]);
    let lines = rotated.lines.clone();
    for lines in ["", &lines, &line(&change(3, (1, 0), false))] {
        rotated.log.membership();
        (rotated.current, rotated.lines) = (0, lines.to_owned());
        rotated.sign();
        let folder = rotated.folder("former", None);
        let proof = dir::prove(&folder.root, &RecordToProve::Index(1)).unwrap();
        assert!(proof.check(&trust(&[1])).is_err());
    }
}

#[test]
fn a_witness_follows_a_change_and_then_refuses_the_retired_key() {
    for (is_planned, later_trust) in [(true, 0), (false, 1)] {
        let home = Rotated::new(&[]).folder("witness", None);
        let [trust, kept, own] = ["trust.policy", "kept", "key"].map(|name| home.root.join(name));
        dir::create_witness_key(&own, "witness.example").unwrap();
        let ask = |rotated: &Rotated, old: usize| {
            let folder = rotated.folder("witnessed", None);
            let old = *[0].iter().chain(rotated.log.notes.keys()).nth(old).unwrap();
            let request = dir::prove_consistency_from(&folder.root, old).unwrap();
            dir::cosign(&request.to_string(), &trust, &kept, &own)
        };
        ask(&Rotated::new(&[]), 0).unwrap();
        home.put("trust.policy", trust_text(&[later_trust]).as_bytes());
        let mut rotated = Rotated::new(&[is_planned]);
        assert!(ask(&rotated, 1).unwrap().contains(&rotated.lines));
        rotated.forge(0, "");
        let refused = ask(&rotated, 2);
        let is_retired = matches!(refused, Err(WitnessError::Note(NoteError::Retired)));
        assert!(is_retired, "{refused:?}");
    }
}
