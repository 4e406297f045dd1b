//! Reads the audit log from a position, and turns its records into batches of events.

mod cef;
mod flat;
mod framing;
mod ocsf;

use std::collections::{BTreeMap, HashMap, VecDeque};

use memchr::memmem;
use serde::Serialize;

use tollbook_audit::Micros;
use tollbook_audit::dir::{LogFolder, Records};
use tollbook_audit::read::RecordKind;
use tollbook_state::command::{DeliveryPosition, EventFormat};

use self::flat::FlatEvent;
pub use self::framing::EventFraming;
use crate::delivery::DeliveryError;

/// The most intents to remember after an `unknown` or `detached` outcome, which a late outcome can
/// replace. If the intent has been forgotten, that event names only the call and the grant.
const UNSETTLED_MAX: usize = 4096;
/// The most records that one batch reads, whether or not they produce events.
const BATCH_RECORDS_MAX: u64 = 16_384;

/// Events that are ready to be sent.
#[derive(Debug)]
pub struct EventBatch {
    /// The framed events. Can be empty, because some records produce no event.
    pub body: Vec<u8>,
    /// The export's position once these events are delivered.
    pub position: DeliveryPosition,
}

/// How an export writes its events.
#[derive(Clone, Debug)]
pub struct EventEncoding {
    /// The format of one event.
    pub format: EventFormat,
    /// How events are delimited.
    pub framing: EventFraming,
    /// The log's ID.
    pub log: String,
    /// The sending node's name.
    pub node: String,
}

/// Reads batches from a log directory. Its methods block.
#[derive(Debug)]
pub struct ExportReader {
    dir: LogFolder,
    encoding: EventEncoding,
    /// The log's ID as a JSON string.
    quoted_log: String,
    records: Option<Records>,
    /// The next record to read. Records below `sent` are read only to find calls that are still
    /// open.
    next: u64,
    sent: u64,
    calls: OpenIntents,
    event: Vec<u8>,
}

/// The intents of calls that may still get an outcome, by call ID.
#[derive(Debug, Default)]
struct OpenIntents {
    open: HashMap<CallKey, u64>,
    by_index: BTreeMap<u64, Vec<u8>>,
    unsettled: VecDeque<(CallKey, u64, Vec<u8>)>,
}

/// A UUID as text.
type CallKey = [u8; 36];

/// The `raw` format. A string keeps the record's bytes, even if the receiver parses the JSON.
#[derive(Serialize)]
struct RawEvent<'a> {
    log: &'a str,
    index: u64,
    record: &'a str,
}

impl ExportReader {
    /// Creates a reader that resumes at `position`.
    #[must_use]
    pub fn new(
        dir: impl Into<LogFolder>,
        encoding: EventEncoding,
        position: DeliveryPosition,
    ) -> Self {
        Self {
            dir: dir.into(),
            quoted_log: serde_json::Value::from(&*encoding.log).to_string(),
            encoding,
            records: None,
            next: position.oldest_needed,
            sent: position.next,
            calls: OpenIntents::default(),
            event: Vec::new(),
        }
    }

    /// The index of the next record to read.
    #[must_use]
    pub const fn next_record(&self) -> u64 {
        self.next
    }

    /// Reads records below `end`, until the batch has at least `bytes` bytes.
    pub fn batch(&mut self, end: u64, bytes: usize) -> Result<EventBatch, DeliveryError> {
        let unreadable = |error: &dyn std::error::Error| {
            DeliveryError::caused("cannot read this node's audit log", error)
        };
        let mut records = match self.records.take() {
            Some(records) => records,
            None => Records::open(&self.dir, self.next).map_err(|error| unreadable(&error))?,
        };
        let first = self.next;
        let mut body = Vec::new();
        while self.next < end.min(first + BATCH_RECORDS_MAX)
            && body.len() < bytes
            && let Some(read) = records.next()
        {
            let (index, record) = read.map_err(|error| unreadable(&error))?;
            if index != self.next {
                return Err(DeliveryError::new(format!(
                    "this node does not have record {} yet; it copies old records from other nodes",
                    self.next
                )));
            }
            self.add(index, record, &mut body).ok_or_else(|| {
                DeliveryError::new(format!(
                    "record {index} is malformed; run `tollbook audit verify` on this node"
                ))
            })?;
            self.next += 1;
        }
        // A reader that found nothing may be stuck at a gap that has since been filled: drop it.
        self.records = (self.next > first || end <= first).then_some(records);
        let oldest_open = self.calls.by_index.keys().next().copied();
        let position = DeliveryPosition {
            next: self.next.max(self.sent),
            oldest_needed: oldest_open.unwrap_or(self.next),
        };
        Ok(EventBatch { body, position })
    }

    /// Appends the record's event, if any, to `body`. Returns `None` if the record is malformed.
    fn add(&mut self, index: u64, record: Vec<u8>, body: &mut Vec<u8>) -> Option<()> {
        let is_raw = self.encoding.format == EventFormat::Raw;
        if !is_raw && is_allowed_intent(&record) {
            self.calls.open.insert(call_key(&record)?, index);
            self.calls.by_index.insert(index, record);
            return Some(());
        }
        let key = (!is_raw && RecordKind::Outcome.is_of(&record)).then(|| call_key(&record));
        let key = key.flatten();
        let intent = key.and_then(|key| self.calls.take(&key));
        if index >= self.sent {
            let intent = intent.as_ref().map(|(index, intent)| (*index, &**intent));
            self.write(index, str::from_utf8(&record).ok()?, intent, body)?;
        }
        if let Some((key, (index, intent))) = key.zip(intent)
            && may_be_replaced(&record)
        {
            self.calls.unsettled.truncate(UNSETTLED_MAX - 1);
            self.calls.unsettled.push_front((key, index, intent));
        }
        Some(())
    }

    fn write(
        &mut self,
        index: u64,
        record: &str,
        intent: Option<(u64, &[u8])>,
        body: &mut Vec<u8>,
    ) -> Option<()> {
        let encoding = &self.encoding;
        let out = &mut self.event;
        out.clear();
        let flat = || FlatEvent::of(&self.quoted_log, index, record, intent);
        let event = match encoding.format {
            EventFormat::Raw => {
                let log = &encoding.log;
                serde_json::to_writer(&mut *out, &RawEvent { log, index, record }).ok()?;
                framing::write(encoding, time_of(record)?, "record", false, out, body);
                return Some(());
            }
            _ if flat::is_internal(record.as_bytes()) => return Some(()),
            EventFormat::Flat => flat().inspect(|event| event.write_json(out))?,
            EventFormat::Cef => flat().inspect(|event| cef::write(event, out))?,
            EventFormat::Ocsf => {
                let event = flat()?;
                serde_json::to_writer(&mut *out, &ocsf::of(&event)).ok()?;
                event
            }
        };

        framing::write(encoding, event.time, event.name, event.is_warning(), out, body);
        Some(())
    }
}

impl OpenIntents {
    fn take(&mut self, key: &CallKey) -> Option<(u64, Vec<u8>)> {
        if let Some(index) = self.open.remove(key) {
            return self.by_index.remove_entry(&index);
        }
        let at = self.unsettled.iter().position(|(one, ..)| one == key)?;
        let (_, index, intent) = self.unsettled.remove(at)?;
        Some((index, intent))
    }
}

// A quote inside a string is always escaped, so these searches find only real fields.

fn after<'r>(record: &'r [u8], field: &[u8]) -> Option<&'r [u8]> {
    record.get(memmem::find(record, field)? + field.len()..)
}

fn is_allowed_intent(record: &[u8]) -> bool {
    RecordKind::Intent.is_of(record) && after(record, br#""verdict":"allow""#).is_some()
}

fn may_be_replaced(outcome: &[u8]) -> bool {
    let status = after(outcome, br#""status":""#).unwrap_or_default();
    status.starts_with(b"unknown") || status.starts_with(b"detached")
}

fn call_key(record: &[u8]) -> Option<CallKey> {
    // Only a short beginning is searched, which is several times faster.
    const FIELD: &[u8] = br#""call":""#;
    let at = memmem::find(record.get(..32)?, FIELD)? + FIELD.len();
    record.get(at..)?.first_chunk().copied()
}

/// The time of a record.
#[must_use]
pub fn time_of(record: &str) -> Option<Micros> {
    let rest = after(record.as_bytes(), br#","t":"#)?;
    let digits = rest.split(|byte| !byte.is_ascii_digit()).next()?;
    str::from_utf8(digits).ok()?.parse().ok().map(Micros)
}

#[cfg(test)]
mod tests;
