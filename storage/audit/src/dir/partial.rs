//! Reads and verifies the files of a partial export.

mod checks;
pub mod links;

use std::borrow::ToOwned;
use std::format;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::vec::Vec;

use self::checks::PartialChecks;
use super::{
    CheckedBytes, LogRecord, VerifyOptions, log_dir, open_file, open_held, read_saved, read_trust,
};
use crate::check::Check;
use crate::layout::{CHECKPOINT, SEGMENTS};
use crate::limits::RECORD_BYTES_MAX;
use crate::partial::gaps::first_height;
use crate::partial::{PARTIAL, PROOF, PartialSelection, RECORDS, SELECTION};
use crate::read::RecordText;
use crate::read::fields::Fields;
use crate::record::Micros;
use crate::report::{CheckpointCoverage, Report, VerificationResult};
use crate::text_files;
use crate::tree::{Hash, Tree, leaf_hash};
use crate::trust::Trust;
use crate::verify::{Depth, VerifiedCheckpoint, VerifyFailure};

/// A record with its index and the JSON around it.
const LINE_BYTES_MAX: u64 = RECORD_BYTES_MAX as u64 + 64;
/// Room for the IDs of more grants than a cluster can have.
const SELECTION_BYTES_MAX: usize = 4 * 1024 * 1024;
const READ_BYTES: usize = 256 * 1024;

/// Whether `dir` is a partial export or its `partial` folder. A directory with segments is a log,
/// whatever else it holds.
#[must_use]
pub fn is_partial(dir: &Path) -> bool {
    let folder = folder_of(dir);
    let has = |name| folder.join(name).exists();
    !log_dir(dir).join(SEGMENTS).is_dir() && (has(SELECTION) || has(RECORDS))
}

/// The grants and the period that a partial export claims to have. `None` for anything else.
#[must_use]
pub fn selection(dir: &Path) -> Option<PartialSelection> {
    is_partial(dir).then(|| read_selection(&folder_of(dir)).ok()).flatten()
}

fn folder_of(dir: &Path) -> PathBuf {
    let inner = dir.join(PARTIAL);
    if inner.is_dir() { inner } else { dir.into() }
}

/// The records of a partial export in order, and the tree that they and the proof make.
#[derive(Debug)]
pub struct PartialRecords {
    records: BufReader<File>,
    proof: BufReader<File>,
    line: Vec<u8>,
    tree: Tree,
    /// The hash of the last record that was read.
    leaf: Hash,
    /// Size of the checkpoint.
    size: u64,
    /// Bytes read from the records file, and its total size.
    bytes: (u64, u64),
}

impl PartialRecords {
    pub fn open(dir: &Path, size: u64) -> Result<Self, VerifyFailure> {
        let folder = folder_of(dir);
        let open = |name| open_file(&folder.join(name)).map_err(|error| unreadable(name, &error));
        let records = open(RECORDS)?;
        let proof = open(PROOF)?;
        let total = records.metadata().map_or(0, |file| file.len());
        Ok(Self {
            records: BufReader::with_capacity(READ_BYTES, records),
            proof: BufReader::new(proof),
            line: Vec::new(),
            tree: Tree::new(),
            leaf: [0; 32],
            size,
            bytes: (0, total),
        })
    }

    /// The tree up to and including the last record that was read.
    pub const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// The next record and its index. Only the root at the end shows that it is authentic.
    pub fn read(&mut self) -> Result<Option<LogRecord<'_>>, VerifyFailure> {
        self.line.clear();
        let mut limited = self.records.by_ref().take(LINE_BYTES_MAX);
        let read = limited.read_until(b'\n', &mut self.line);
        match read.map_err(|error| unreadable(RECORDS, &error))? {
            0 => return Ok(None),
            read => self.bytes.0 += read as u64,
        }
        let next = self.tree.size();
        let Some((index, record)) = parse_line(&self.line) else {
            let detail = format!("the line after record {} is malformed", next.max(1) - 1);
            return Err(tampered(RECORDS, Check::ExportLine).because(detail));
        };
        if !(next..self.size).contains(&index) {
            return Err(at_record(index, Check::ExportOrder));
        }
        while self.tree.size() < index {
            let mut root: Hash = [0; 32];
            self.proof.read_exact(&mut root).map_err(|error| cut_or_unreadable(&error))?;
            let height = first_height(self.tree.size(), index);
            self.tree.push_subtree(height, root);
        }
        self.leaf = leaf_hash(record);
        self.tree.push(self.leaf);
        Ok(Some(LogRecord { index, bytes: record, digest: &self.leaf }))
    }

    /// Checks, after the last record, that records and proof make exactly the signed tree.
    fn finish(&mut self, root: Hash) -> Result<(), VerifyFailure> {
        let size = self.size;
        if self.tree.size() < size {
            return Err(tampered(RECORDS, Check::Short { size }));
        }
        let rest = self.proof.fill_buf();
        if !rest.map_err(|error| unreadable(PROOF, &error))?.is_empty() {
            return Err(tampered(PROOF, Check::ExportProof));
        }
        if self.tree.root() != root {
            return Err(tampered(RECORDS, Check::Root { size }));
        }
        Ok(())
    }
}

/// `{"index":N,"record":RECORD}` and a line end.
fn parse_line(line: &[u8]) -> Option<(u64, &[u8])> {
    let line = line.strip_suffix(b"\n")?;
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let rest = line.strip_prefix(b"{\"index\":")?;
    let (digits, rest) = rest.split_at_checked(rest.iter().position(|byte| *byte == b',')?)?;
    let is_plain = digits.iter().all(u8::is_ascii_digit) && !matches!(digits, [b'0', _, ..]);
    let index = str::from_utf8(digits).ok()?;
    if !is_plain {
        return None;
    }
    let record = rest.strip_prefix(b",\"record\":")?.strip_suffix(b"}")?;
    Some((index.parse().ok()?, record))
}

/// Verifies a partial export. It is always verified in full: the options that skip work are
/// ignored.
pub(super) fn verify(dir: &Path, options: &VerifyOptions) -> Report {
    let mut report = Report::empty(Depth::Full);
    report.known = options.known.is_some();
    let folder = folder_of(dir);
    let verified = read_trust(dir, &folder, options).and_then(|(mut trust, source)| {
        report.trust = Some(source);
        let selection = read_selection(&folder)?;
        let mut checks = PartialChecks::new(selection);
        let verified = verify_records(&folder, &mut trust, options, &mut checks, &mut report);
        let origin = report.origin.clone();
        report.rely_on(&trust, origin.as_deref());
        checks.conclude(&mut report);
        verified
    });
    if let Err(stop) = verified {
        report.stop(stop);
    }
    report
}

fn verify_records(
    folder: &Path,
    trust: &mut Trust,
    options: &VerifyOptions,
    checks: &mut PartialChecks,
    report: &mut Report,
) -> Result<(), VerifyFailure> {
    let (own, known) = checkpoints(folder, trust, options)?;
    report.origin = own.signed_origin().map(ToOwned::to_owned);
    (report.records, report.notes) = (own.size(), 1);
    let mut records = PartialRecords::open(folder, own.size())?;
    let mut root_at_known = None;
    while let Some(LogRecord { index, bytes, .. }) = records.read()? {
        let checked = checks.record(index, bytes, report);
        checked.map_err(|check| at_record(index, check))?;
        if known.as_ref().is_some_and(|known| known.size() == index + 1) {
            root_at_known = Some(records.tree.root());
        }
        let (now, total) = records.bytes;
        report.bytes = now;
        if let Some(progress) = options.progress {
            progress(CheckedBytes { now, total });
        }
    }
    records.finish(own.root())?;
    let checked = checks.finish(report);
    checked.map_err(|(index, check)| at_record(index, check))?;
    let incomplete =
        |file: &str, check| VerifyFailure::at_file(VerificationResult::Incomplete, file, check);
    let is_counted = |held: &VerifiedCheckpoint| held.is_quorate() && held.size() == own.size();
    if let Some(known) = &known {
        let size = known.size();
        match root_at_known {
            Some(root) if root == known.root() => {}
            Some(_) => return Err(known.contradicts()),
            None if size > own.size() => {
                return Err(
                    tampered(CHECKPOINT, Check::Short { size }).with(VerificationResult::Diverged)
                );
            }
            None => return Err(incomplete("", Check::KnownUnproven)),
        }
    }
    if !is_counted(&own) && !known.as_ref().is_some_and(is_counted) {
        report.covered = CheckpointCoverage::NoQuorum;
        let stop = incomplete(&named(CHECKPOINT), Check::NoQuorum);
        return Err(crate::verify::explain_missing_key(trust, stop));
    }
    let size = own.size();
    let root = own.root();
    report.covered = CheckpointCoverage::To { size, root };
    if options.seen.is_some() {
        let why = "a partial export has no frames, so --seen needs the whole log";
        return Err(incomplete("", Check::Part).because(why.to_owned()));
    }
    Ok(())
}

/// The export's checkpoint, and the auditor's.
fn checkpoints(
    folder: &Path,
    trust: &mut Trust,
    options: &VerifyOptions,
) -> Result<(VerifiedCheckpoint, Option<VerifiedCheckpoint>), VerifyFailure> {
    let file = named(CHECKPOINT);
    let mut held = open_held(folder, trust, options)?;
    let Some(own) = held.pop_if(|held| held.size_in_directory().is_some()) else {
        let verdict = VerificationResult::Incomplete;
        return Err(VerifyFailure::at_file(verdict, &file, Check::NoCheckpoint));
    };
    // Without the log's `key` records, an unknown key may well be a newer one.
    match own.check_without_records(trust, None) {
        Ok(()) => {}
        Err(stop) if stop.0.1.check == Check::OtherLog => return Err(stop),
        Err(_) => {
            return Err(VerifyFailure::at_file(
                VerificationResult::Incomplete,
                &file,
                Check::NoQuorum,
            ));
        }
    }
    let known = held.pop();
    if let Some(known) = &known {
        known.check_without_records(trust, own.signed_origin())?;
    }
    Ok((own, known))
}

fn read_selection(folder: &Path) -> Result<PartialSelection, VerifyFailure> {
    let file = open_file(&folder.join(SELECTION));
    let bytes = file.and_then(|file| read_saved(file, SELECTION_BYTES_MAX));
    let bytes = bytes.map_err(|error| unreadable(SELECTION, &error))?;
    let text = text_files::lines(&bytes);
    parse_selection(text.trim_end()).map_err(|check| {
        VerifyFailure::at_file(VerificationResult::Unreadable, &named(SELECTION), check)
    })
}

fn named(file: &str) -> String {
    format!("{PARTIAL}/{file}")
}

fn tampered(file: &str, check: Check) -> VerifyFailure {
    VerifyFailure::at_file(VerificationResult::Tampered, &named(file), check)
}

fn at_record(index: u64, check: Check) -> VerifyFailure {
    let mut stop = tampered(RECORDS, check);
    stop.0.1.record = Some(index);
    if check == Check::Unsupported {
        stop = stop.with(VerificationResult::Unreadable);
    }
    stop
}

fn unreadable(file: &str, error: &io::Error) -> VerifyFailure {
    VerifyFailure::at_file(VerificationResult::Unreadable, &named(file), Check::Read)
        .because(error.to_string())
}

fn cut_or_unreadable(error: &io::Error) -> VerifyFailure {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        tampered(PROOF, Check::ExportProof)
    } else {
        unreadable(PROOF, error)
    }
}

/// Parses `selection.json`, which must be in its canonical form.
fn parse_selection(text: &str) -> Result<PartialSelection, Check> {
    let fields = Fields::of(text);
    if fields.integer("format").is_some_and(|format| format > 2) {
        return Err(Check::Unsupported);
    }
    let decoded = |text: RecordText<'_>| text.decode().as_ref().to_owned();
    let selection = PartialSelection {
        grant: fields.text("grant").map(decoded),
        user: fields.text("user").map(decoded),
        other_names: fields.texts("other_names").map(decoded).collect(),
        from: fields.integer("from_us").map(Micros),
        until: fields.integer("until_us").map(Micros),
        grants: fields.texts("grants").map(decoded).collect(),
    };
    let is_named = selection.grant.is_some() || selection.user.is_some();
    let is_sound = is_named && !selection.grants.is_empty() && selection.to_json() == text;
    is_sound.then_some(selection).ok_or(Check::Selection)
}
