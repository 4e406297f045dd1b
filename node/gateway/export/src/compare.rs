//! Compares a SIEM's copy of `raw` events with the audit log. The copy can be in any order, and can
//! have duplicates and other lines. Memory grows by 9 bytes for each record that is compared.

mod extract;

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead, Read as _};
use std::ops::{Range, RangeInclusive};
use std::path::Path;

use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::Deserializer;

use tollbook_audit::dir::Records;

use self::extract::{CopiedEvent, EventExtractor, in_value};

/// The size limit for one line, or for a file that is a single JSON document.
const TEXT_BYTES_MAX: u64 = 256 << 20;
/// The most ranges that a report lists for each kind of difference.
const RANGES_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CopyStatus {
    Missing,
    Same,
    Changed,
}

/// The records of an audit log, and whether a SIEM's copy has each of them unchanged.
#[derive(Debug)]
pub struct CopyComparison {
    log: String,
    /// Randomly keyed, so that an attacker cannot prepare a change that has the same hash.
    hasher: RandomState,
    /// The first and last index to compare, if the caller specified them.
    wanted: (Option<u64>, Option<u64>),
    records: Range<u64>,
    hashes: Vec<u64>,
    statuses: Vec<CopyStatus>,
    report: CopyReport,
}

/// The result of a comparison.
#[derive(Debug, Default, Serialize)]
pub struct CopyReport {
    /// The indexes of the first and the last record that were compared; null if none was.
    pub compared: Option<(u64, u64)>,
    /// Records that the copy has unchanged.
    pub same: u64,
    /// Records that the copy lacks.
    pub missing: RecordSet,
    /// Records of which the copy has a version that differs.
    pub changed: RecordSet,
    /// Records before the copy's first one, which were not compared.
    pub older: u64,
    /// Records after the copy's last one, which were not compared.
    pub newer: u64,
    /// Events that the copy has more than once.
    pub duplicates: u64,
    /// Events of records that were pruned from the log.
    pub pruned: u64,
    /// Events beyond the end of the log.
    pub unknown: u64,
    /// Events of another log.
    pub foreign: u64,
    /// Lines that contain no `raw` event.
    pub other_lines: u64,
}

/// A set of record indexes.
#[derive(Debug, Default, Serialize)]
pub struct RecordSet {
    pub count: u64,
    /// The first and the last index of each run, for the first 1,000 runs.
    pub ranges: Vec<(u64, u64)>,
}

impl RecordSet {
    fn add(&mut self, index: u64) {
        self.count += 1;
        if let Some((_, last)) = self.ranges.last_mut().filter(|(_, last)| last + 1 == index) {
            *last = index;
        } else if self.ranges.len() < RANGES_MAX {
            self.ranges.push((index, index));
        }
    }
}

impl CopyComparison {
    /// Reads the records of the audit log with the ID `log`. `wanted` optionally gives the first
    /// and last index.
    pub fn new(dir: &Path, log: String, wanted: (Option<u64>, Option<u64>)) -> io::Result<Self> {
        let hasher = RandomState::new();
        let mut hashes = Vec::new();
        let mut first = None;
        for read in Records::open(dir, wanted.0.unwrap_or(0))? {
            let (index, record) = read.map_err(io::Error::other)?;
            if wanted.1.is_some_and(|last| last < index) {
                break;
            }
            first.get_or_insert(index);
            hashes.push(hasher.hash_one(&*record));
        }
        let first = first.unwrap_or(0);
        Ok(Self {
            log,
            hasher,
            wanted,
            records: first..first + hashes.len() as u64,
            statuses: vec![CopyStatus::Missing; hashes.len()],
            hashes,
            report: CopyReport::default(),
        })
    }

    /// The indexes of the records that were read.
    #[must_use]
    pub fn records(&self) -> Range<u64> {
        self.records.clone()
    }

    /// Reads one file of the copy. Returns false if it has text, but no event was found in it.
    pub fn read(&mut self, mut copy: impl BufRead) -> io::Result<bool> {
        let mut bytes = Vec::new();
        let mut extractor = EventExtractor::default();
        let mut is_blank = true;
        let mut has_events = false;
        let mut limited = copy.by_ref().take(TEXT_BYTES_MAX);
        while limited.read_until(b'\n', &mut bytes)? > 0 {
            let is_document = is_blank && begins_document(trimmed(&bytes));
            if is_document {
                limited.read_to_end(&mut bytes)?;
            }
            if limited.limit() == 0 {
                return Err(io::Error::other(
                    "it has a line or a JSON document over 256 MiB; export one event a line",
                ));
            }
            let text = String::from_utf8_lossy(trimmed(&bytes));
            if is_document {
                for value in Deserializer::from_str(&text).into_iter() {
                    let value = value.map_err(|error| {
                        io::Error::other(format!("its JSON is broken: {error}; export it again"))
                    })?;
                    has_events |= self.add_all(in_value(&value, 0));
                }
            } else {
                for line in text.split('\r').filter(|line| !line.trim().is_empty()) {
                    has_events |= self.add_all(extractor.in_line(line));
                }
            }
            is_blank &= text.is_empty();
            bytes.clear();
            limited.set_limit(TEXT_BYTES_MAX);
        }
        Ok(has_events || is_blank)
    }

    /// Adds the events of one line, and returns whether there are any.
    fn add_all(&mut self, events: Vec<CopiedEvent>) -> bool {
        let has_events = !events.is_empty();
        self.report.other_lines += u64::from(!has_events);
        for (log, index, record) in events {
            if log == self.log {
                self.add(index, &record);
            } else {
                self.report.foreign += 1;
            }
        }
        has_events
    }

    fn add(&mut self, index: u64, record: &str) {
        let wanted: RangeInclusive<u64> =
            self.wanted.0.unwrap_or(0)..=self.wanted.1.unwrap_or(u64::MAX);
        let at = index.checked_sub(self.records.start);
        let at = at.and_then(|at| usize::try_from(at).ok());
        match at.and_then(|at| self.hashes.get(at).zip(self.statuses.get_mut(at))) {
            Some((hash, status)) => {
                let is_same = *hash == self.hasher.hash_one(record.as_bytes());
                self.report.duplicates += u64::from(*status != CopyStatus::Missing);
                *status =
                    (*status).max(if is_same { CopyStatus::Same } else { CopyStatus::Changed });
            }
            None if !wanted.contains(&index) => {}
            None if index < self.records.start => self.report.pruned += 1,
            None => self.report.unknown += 1,
        }
    }

    /// Returns the report. Where no bound was given, the comparison begins or ends with the copy's
    /// first or last record.
    #[must_use]
    pub fn finish(self) -> CopyReport {
        let mut report = self.report;
        let statuses = &self.statuses;
        let is_there = |status: &CopyStatus| *status != CopyStatus::Missing;
        let start = statuses.iter().position(is_there).unwrap_or(statuses.len());
        let end = statuses.iter().rposition(is_there).map_or(0, |last| last + 1);
        // An event outside the log's records shows that the copy does not begin or end there.
        let start = if self.wanted.0.is_some() || report.pruned > 0 { 0 } else { start };
        let is_to_end = self.wanted.1.is_some() || report.unknown > 0;
        let end = if is_to_end { statuses.len() } else { end }.max(start);
        (report.older, report.newer) = (start as u64, (statuses.len() - end) as u64);
        for (index, status) in self.records.zip(statuses).take(end).skip(start) {
            report.compared = Some((report.compared.map_or(index, |(first, _)| first), index));
            match status {
                CopyStatus::Missing => report.missing.add(index),
                CopyStatus::Same => report.same += 1,
                CopyStatus::Changed => report.changed.add(index),
            }
        }
        report
    }
}

/// Strips a byte order mark and trailing whitespace.
fn trimmed(line: &[u8]) -> &[u8] {
    line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line).trim_ascii_end()
}

/// Whether a file's first line opens JSON that continues on the next lines.
fn begins_document(line: &[u8]) -> bool {
    let line = line.split(|byte| *byte == b'\r').next().unwrap_or(line);
    matches!(line.trim_ascii(), [b'[', ..] | [.., b'[' | b'{'])
        && serde_json::from_slice::<IgnoredAny>(line).is_err_and(|error| error.is_eof())
}

#[cfg(test)]
mod tests;
