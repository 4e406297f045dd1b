//! Seeded edits of a pruned log. Each is `tampered`, and the report names the place of the edit.
//! `make interop` and `make console` give the same logs to the other two verifiers.

use std::fs;

use tollbook_audit::dir::{self, TileWriter, VerifyOptions};
use tollbook_audit::frame::{FRAME_CONTEXT, HASH_BYTES};
use tollbook_audit::layout::{note_name, segment_name};
use tollbook_audit::note::{Checkpoint, LogKey};
use tollbook_audit::record::PruneRecord;
use tollbook_audit::report::{Report, VerificationResult};
use tollbook_audit::{Frame, Record};

use crate::audit_log::{AuditLog, ORIGIN, key, outcome_of};
use crate::files::Folder;
use crate::log_copies;
use crate::prune::prune;
use crate::records::PRUNE;

const SEEDS: u64 = 240;

/// A pruned log on disk, and the in-memory log that it came from.
struct PrunedLog {
    audit_log: AuditLog,
    folder: Folder,
    first: u64,
}

/// The file, frame and record that a report must name.
type Place = (String, Option<u64>, Option<u64>);

/// Numbers below a limit, drawn from a seed.
struct SeededDraws(blake3::OutputReader);

impl SeededDraws {
    fn below(&mut self, limit: usize) -> usize {
        let mut bytes = [0; 4];
        self.0.fill(&mut bytes);
        u32::from_le_bytes(bytes) as usize % limit
    }

    fn of<T: Clone>(&mut self, all: impl Iterator<Item = T>) -> T {
        let all: Vec<T> = all.collect();
        all[self.below(all.len())].clone()
    }
}

/// Two long segments to prune, and three short ones that remain. The remaining records are all in
/// one tile.
fn audit_log() -> (AuditLog, u64) {
    let mut audit_log = AuditLog::new();
    for (round, calls) in (0..).zip([75, 75, 5, 5]) {
        for part in 0..2 {
            (0..calls).for_each(|number| audit_log.call(round * 1000 + part * 100 + number));
            audit_log.checkpoint();
        }
        audit_log.membership();
    }
    let before = *audit_log.segments.keys().nth(2).unwrap();
    audit_log.entry(&[(None, Record::Prune(PruneRecord { before, ..PRUNE }))]);
    audit_log.checkpoint();
    (audit_log, before)
}

impl PrunedLog {
    fn new(name: &str, (audit_log, first): &(AuditLog, u64)) -> Self {
        let folder = Folder::of(name, audit_log);
        let mut tiles = TileWriter::open(&folder.root).unwrap();
        tiles.extend(audit_log.head.size(), u64::MAX).unwrap();
        prune(&folder, *first).unwrap();
        let (audit_log, first) = (audit_log.clone(), *first);
        Self { audit_log, folder, first }
    }

    fn verify(&self) -> Report {
        dir::verify(&self.folder.root, &VerifyOptions::default())
    }

    fn frames(&self) -> impl Iterator<Item = &Frame> {
        self.audit_log.frames.iter().filter(|frame| frame.first_index >= self.first)
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.folder.root.join("log").join(name)).unwrap();
    }

    /// Replaces a frame's bytes. Returns the location that the report must name.
    fn replace(&self, frame: &Frame, bytes: &[u8]) -> Place {
        let mut segment = self.audit_log.segments[&frame.segment_first_index].clone();
        let at = usize::try_from(frame.segment_offset).unwrap();
        segment.splice(at..at + frame.bytes.len(), bytes.iter().copied());
        let file = segment_file(frame.segment_first_index);
        self.folder.put(&format!("log/{file}"), &segment);
        let number = (frame.first_index > self.first).then_some(frame.frame_no);
        (file, number, Some(frame.first_index))
    }

    /// Changes one frame's bytes, or its place among the others.
    fn edit_frame(&self, draw: &mut SeededDraws) -> Place {
        let frames: Vec<&Frame> = self.frames().collect();
        // Neither the first nor the last of its segment, for edits that need neighbours.
        let inner = frames
            .windows(3)
            .filter(|three| three[0].segment_first_index == three[2].segment_first_index);
        let inner = draw.of(inner);
        let (frame, next) = (inner[1], inner[2]);
        match draw.below(5) {
            0 => self.replace(frame, &[]),
            1 => self.replace(frame, &inner[0].bytes),
            2 => {
                // The forger hashes the frame again, so the next one is not chained to it.
                let mut bytes = frame.bytes[..frame.bytes.len() - HASH_BYTES].to_vec();
                let Some(at) = bytes.windows(6).position(|part| part == b"ci-bot") else {
                    return self.replace(frame, &[]);
                };
                bytes[at] = b'x';
                bytes.extend(blake3::derive_key(FRAME_CONTEXT, &bytes));
                let (file, ..) = self.replace(frame, &bytes);
                (file, Some(next.frame_no), Some(next.first_index))
            }
            _ => {
                let frame = draw.of(frames.iter().copied());
                let mut bytes = frame.bytes.clone();
                let at = draw.below(bytes.len());
                bytes[at] ^= 1 << draw.below(8);
                self.replace(frame, &bytes)
            }
        }
    }

    /// Cuts, removes or renames a segment.
    fn edit_segment(&self, draw: &mut SeededDraws) -> Place {
        let names: Vec<u64> =
            self.audit_log.segments.range(self.first..).map(|one| *one.0).collect();
        let starts = |first: u64| self.frames().find(|frame| frame.first_index == first).unwrap();
        match draw.below(4) {
            0 => {
                let frame = draw.of(self.frames());
                let segment = &self.audit_log.segments[&frame.segment_first_index];
                let at = usize::try_from(frame.segment_offset).unwrap();
                let end = at + 1 + draw.below(frame.bytes.len() - 1);
                let place = self.replace(frame, &frame.bytes);
                self.folder.put(&format!("log/{}", place.0), &segment[..end]);
                place
            }
            1 => {
                self.remove(&segment_file(names[0]));
                (segment_file(names[1]), None, Some(names[0]))
            }
            2 => {
                self.remove(&segment_file(names[1]));
                (segment_file(names[2]), Some(starts(names[1]).frame_no), Some(names[1]))
            }
            _ => {
                let name = 1 + draw.below(usize::try_from(self.first).unwrap() - 1) as u64;
                self.remove(&segment_file(self.first));
                let file = segment_file(name);
                self.folder.put(&format!("log/{file}"), &self.audit_log.segments[&self.first]);
                (file, Some(starts(self.first).frame_no), Some(name))
            }
        }
    }

    /// Corrupts or replaces a checkpoint from the pruned range.
    fn edit_old_note(&self, draw: &mut SeededDraws) -> Place {
        let (size, note) = draw.of(self.audit_log.notes.range(..=self.first));
        let forged = |origin: &str, key: &LogKey| {
            let (origin, size, root) = (origin.to_owned(), *size, [7; 32]);
            key.sign(&Checkpoint { origin, size, root }).into_bytes()
        };
        let stranger = |origin| forged(origin, &LogKey::from_seed(origin, &[9; 32]).unwrap());
        let bytes = match draw.below(6) {
            0 => forged(ORIGIN, &key()),
            1 => stranger(ORIGIN),
            2 => stranger("other.example/log"),
            _ => {
                let mut bytes = note.clone();
                bytes[draw.below(note.len())] ^= 1 << draw.below(8);
                bytes
            }
        };
        let file = format!("checkpoints/{}", note_name(*size));
        self.folder.put(&format!("log/{file}"), &bytes);
        (file, None, None)
    }
}

fn segment_file(first: u64) -> String {
    format!("seg/{}", segment_name(first))
}

#[test]
fn every_edit_of_a_pruned_log_is_tampering_at_its_place() {
    let audit_log = audit_log();
    for seed in 0..SEEDS {
        let subject = PrunedLog::new("pruned edits", &audit_log);
        let mut draw =
            SeededDraws(blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof());
        let place = match seed % 4 {
            0 | 1 => subject.edit_frame(&mut draw),
            2 => subject.edit_segment(&mut draw),
            _ => subject.edit_old_note(&mut draw),
        };
        // Deleting the tiles too does not hide an edit that is detectable without them.
        if seed % 4 != 3 && draw.below(4) == 0 {
            fs::remove_dir_all(subject.folder.root.join("log/tile")).unwrap();
        }
        log_copies::copy(&subject.folder.root, log_copies::place(&format!("pruned-edit-{seed}")));
        let report = subject.verify();
        assert_eq!(report.verdict, VerificationResult::Tampered, "seed {seed}: {report}");
        let found = report.finding.clone().unwrap();
        assert_eq!((found.file, found.frame, found.record), place, "seed {seed}: {report}");
    }
}

#[test]
fn an_unsigned_newer_record_does_not_hide_a_missing_beginning() {
    let (mut audit_log, first) = audit_log();
    audit_log.tick();
    audit_log.raw_entry(&[br#"{"v":3,"k":"later"}"#.to_vec()]);
    let next = *audit_log.segments.range(first + 1..).next().unwrap().0;
    let subject = PrunedLog::new("pruned newer", &(audit_log, first));
    assert_eq!(outcome_of(&subject.verify()), (VerificationResult::Unreadable, "unsupported"));
    prune(&subject.folder, next).unwrap();
    assert_eq!(outcome_of(&subject.verify()), (VerificationResult::Tampered, "segment_name"));
}

#[test]
fn a_pruned_log_with_the_wrong_trust_file_is_not_tampered() {
    let subject = PrunedLog::new("pruned other trust", &audit_log());
    let other = LogKey::from_seed("other.example/log", &[9; 32]).unwrap();
    let trust = tollbook_audit::trust::single_signer_text(&other.verifier());
    subject.folder.put("trust.policy", trust.as_bytes());
    assert_eq!(outcome_of(&subject.verify()), (VerificationResult::Unreadable, "other_log"));
}
