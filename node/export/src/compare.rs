//! Compares a SIEM's copy of `raw` events with the audit log. The copy can be in any order, and can
//! have duplicates and other lines. Memory grows by 9 bytes for each record that is compared.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead, Read as _};
use std::ops::{Range, RangeInclusive};
use std::path::Path;

use serde::Serialize;
use serde_json::Value;

use tollbook_audit::dir::Records;

/// Of one line, or of a file that is one JSON document.
const TEXT_BYTES_MAX: u64 = 256 << 20;
/// The fields in which Splunk, Vector, Elasticsearch and log shippers put an event.
const WRAPPERS: [&str; 8] = [
    "event", "result", "results", "hits", "_raw", "_source", "message", "msg",
];
/// Ranges that a report lists for each kind of difference.
const RANGES_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CopyStatus {
    Missing,
    Same,
    Changed,
}

/// The records of a log, and what a copy has of each.
#[derive(Debug)]
pub struct CopyComparison {
    log: String,
    /// With a random key, so that nobody can prepare a change that has the same hash.
    hasher: RandomState,
    /// The bounds that were asked for.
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
    /// Lines that are no `raw` event.
    pub other_lines: u64,
}

/// Some records.
#[derive(Debug, Default, Serialize)]
pub struct RecordSet {
    /// How many there are.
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
    /// Reads the records of the log with the ID `log`, from and to these indexes if they are given.
    pub fn new(dir: &Path, log: String, wanted: (Option<u64>, Option<u64>)) -> io::Result<Self> {
        let (hasher, mut hashes, mut first) = (RandomState::new(), Vec::new(), None);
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

    /// Reads one file of the copy.
    pub fn read(&mut self, mut copy: impl BufRead) -> io::Result<()> {
        let (mut line, mut is_first) = (Vec::new(), true);
        let mut limited = copy.by_ref().take(TEXT_BYTES_MAX);
        while limited.read_until(b'\n', &mut line)? > 0 {
            let start = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&line);
            let is_document =
                is_first && matches!(start.trim_ascii(), [b'['] | [b'{'] | [b'[', b'{', ..]);
            if is_document {
                limited.read_to_end(&mut line)?;
            }
            if limited.limit() == 0 {
                return Err(io::Error::other(
                    "it has a line or a JSON document over 256 MiB; export one event a line",
                ));
            }
            if is_document {
                self.read_text(&line);
            } else {
                line.split(|byte| *byte == b'\r')
                    .for_each(|one| self.read_text(one));
            }
            is_first &= line.trim_ascii().is_empty();
            line.clear();
            limited.set_limit(TEXT_BYTES_MAX);
        }
        Ok(())
    }

    fn read_text(&mut self, text: &[u8]) {
        let mut events = Vec::new();
        events_in(text, 0, &mut events);
        self.report.other_lines += u64::from(events.is_empty() && !text.trim_ascii().is_empty());
        for (log, index, record) in events {
            if log == self.log {
                self.add(index, &record);
            } else {
                self.report.foreign += 1;
            }
        }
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
                *status = (*status).max(if is_same {
                    CopyStatus::Same
                } else {
                    CopyStatus::Changed
                });
            }
            None if !wanted.contains(&index) => {}
            None if index < self.records.start => self.report.pruned += 1,
            None => self.report.unknown += 1,
        }
    }

    /// Without a bound, the comparison begins or ends with the copy.
    #[must_use]
    pub fn finish(self) -> CopyReport {
        let (mut report, statuses) = (self.report, &self.statuses);
        let is_there = |status: &CopyStatus| *status != CopyStatus::Missing;
        let start = statuses.iter().position(is_there).unwrap_or(statuses.len());
        let end = statuses
            .iter()
            .rposition(is_there)
            .map_or(0, |last| last + 1);
        // An event outside the log's records shows that the copy does not begin or end there.
        let start = if self.wanted.0.is_some() || report.pruned > 0 {
            0
        } else {
            start
        };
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

/// An event's log ID, index and record.
type CopiedEvent = (String, u64, String);

/// Finds the events in a text, which may begin with a syslog header.
fn events_in(text: &[u8], depth: usize, found: &mut Vec<CopiedEvent>) {
    let Some((head, _)) = memchr::memchr(b'{', text).and_then(|at| text.split_at_checked(at))
    else {
        return;
    };
    let array = head.trim_ascii_end().strip_suffix(b"[");
    let json = text.get(array.unwrap_or(head).len()..).unwrap_or_default();
    let values = serde_json::Deserializer::from_slice(json).into_iter();
    for value in values.map_while(Result::ok) {
        events_of(&value, depth, found);
    }
}

fn events_of(value: &Value, depth: usize, found: &mut Vec<CopiedEvent>) {
    let own = || {
        let (log, record) = (value.get("log")?.as_str()?, value.get("record")?.as_str()?);
        // Some SIEMs export numbers as strings.
        let index = value.get("index")?;
        let index = index.as_u64().or_else(|| index.as_str()?.parse().ok())?;
        Some((log.to_owned(), index, record.to_owned()))
    };
    let before = found.len();
    match value {
        _ if depth > WRAPPERS.len() => {}
        Value::String(text) => events_in(text.as_bytes(), depth + 1, found),
        Value::Array(all) => all.iter().for_each(|one| events_of(one, depth + 1, found)),
        Value::Object(_) | Value::Null | Value::Bool(_) | Value::Number(_) => {
            found.extend(own());
            // One event can be in several fields of its wrapper.
            for wrapped in WRAPPERS.iter().filter_map(|name| value.get(name)) {
                if found.len() == before {
                    events_of(wrapped, depth + 1, found);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_event_is_found_however_the_siem_exports_it() {
        let hasher = RandomState::new();
        let [a, b] = [0, 1].map(|index| json!({"log": "l", "index": index, "record": "r"}));
        let hits = json!({"hits": {"hits": [{"_source": a}, {"_source": b}]}});
        for copy in [
            format!("{a}\r{b}\r"),
            format!("\u{feff}{:#}", json!([a, b])),
            json!([a, b]).to_string(),
            format!("{hits:#}"),
            hits.to_string(),
            format!(
                "Jan 1 n tollbook[7]: {a}\r\n{{\"cut\n{}",
                json!({"_raw": b.to_string()})
            ),
        ] {
            let mut comparison = CopyComparison {
                log: "l".into(),
                hasher: hasher.clone(),
                wanted: (None, None),
                records: 0..2,
                hashes: vec![hasher.hash_one(b"r".as_slice()); 2],
                statuses: vec![CopyStatus::Missing; 2],
                report: CopyReport::default(),
            };
            comparison.read(copy.as_bytes()).unwrap();
            assert_eq!(comparison.finish().same, 2, "{copy}");
        }
    }
}
