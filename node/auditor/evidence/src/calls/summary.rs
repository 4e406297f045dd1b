//! The summary of one block of frames: how it is built, laid out and read.
//!
//! ```text
//! header    its length (u32), then `SummaryHeader` as JSON
//! columns   for each `SummaryColumn`, a 16-bit hash of each call's value
//! calls     for each call, the places of its intent and of its first outcome in this block
//! ids       (call ID, number of the call), ascending
//! strays    (call ID, place) of late outcomes, and of those whose intent is in an earlier block
//! requests  (request, place) of approvals, and of intents that name an approval request
//! owners    (grant, place) of each grant's first intent, and (0, place) of records about users
//! names     JSON: a sample of each column's values, to suggest a spelling
//! ```
//!
//! The layout is private: a summary with another `FORMAT` is built again.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};

use tollbook_audit::frame::HEADER_BYTES;
use tollbook_audit::platform::FileExt as _;
use tollbook_audit::read::RecordKind;
use tollbook_audit::users::UserDirectory;
use tollbook_audit::{FrameView, next_frame};
use tollbook_state::UserKey;

use super::id;
use super::pages::{PageReader, paged};
use super::row::is_final;
use crate::fields::{BorrowedText, RecordFields};

const FORMAT: u32 = 3;
const PLACE_BYTES: usize = 16;
const ID_BYTES: usize = 16 + 4;
const LINK_BYTES: usize = 16 + PLACE_BYTES;
/// The most values that `names` holds for one column.
const NAMES_MAX: usize = 2048;
/// With up to this many values, scanning the column once for each is faster than a binary search.
const COMPARED_MAX: usize = 32;
/// A column hash that matches any filter, for a value that this block does not determine.
pub(super) const UNDECIDED: u16 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SummaryColumn {
    User,
    Grant,
    GrantId,
    Server,
    ServerId,
    Tool,
    Rule,
    Conversation,
    Decision,
    Outcome,
}

const COLUMNS: usize = SummaryColumn::Outcome as usize + 1;

impl SummaryColumn {
    /// Never returns [`UNDECIDED`]. The archive's catalog stores these hashes.
    pub(super) fn hash(self, value: &str) -> u16 {
        let fnv = |text: &str| {
            let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
            text.bytes().fold(0x811c_9dc5, step)
        };
        let hash = if self == Self::User {
            fnv(&String::from(UserKey::of(value)))
        } else if self == Self::Grant {
            // A grant's name also finds its parts, `NAME/PREFIX`.
            fnv(value.split('/').next().unwrap_or(value))
        } else {
            fnv(value)
        };
        let [a, b, c, d] = hash.to_le_bytes();
        u16::from_le_bytes([a ^ c, b ^ d]).max(1)
    }
}

/// The position at which a block begins or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BlockEdge {
    /// The byte offset in the segment's file.
    pub(super) offset: u64,
    /// The index of the next record.
    pub(super) index: u64,
    /// The hash of the preceding frame; `None` at the beginning of a segment.
    pub(super) frame_hash: Option<[u8; 32]>,
}

impl BlockEdge {
    const fn at(index: u64) -> Self {
        Self { offset: 0, index, frame_hash: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SummaryHeader {
    format: u32,
    /// Inode and creation time of the segment's file. They differ in a copy, so a summary that was
    /// copied along with the log is never used.
    pub(super) file: (u64, u128),
    pub(super) start: BlockEdge,
    pub(super) end: BlockEdge,
    /// The times of the first and the last frame.
    pub(super) times: (u64, u64),
    /// The lowest and the highest ID among the intents, and among the strays.
    pub(super) ids: Option<(u128, u128)>,
    pub(super) stray_ids: Option<(u128, u128)>,
    pub(super) calls: usize,
    strays: usize,
    pub(super) requests: usize,
    pub(super) owners: usize,
    names_bytes: usize,
}

impl SummaryHeader {
    /// The header of a block of these records, without any calls.
    pub(super) const fn of_records(records: &Range<u64>, times: (u64, u64)) -> Self {
        Self {
            format: FORMAT,
            file: (0, 0),
            start: BlockEdge::at(records.start),
            end: BlockEdge::at(records.end),
            times,
            ids: None,
            stray_ids: None,
            calls: 0,
            strays: 0,
            requests: 0,
            owners: 0,
            names_bytes: 0,
        }
    }
}

/// Where a record is, relative to the block's start, with the record's checksum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordPlace {
    offset: u32,
    index: u32,
    /// 0 if there is no record.
    length: u32,
    checksum: u32,
}

impl RecordPlace {
    fn write(self, out: &mut Vec<u8>) {
        for number in [self.offset, self.index, self.length, self.checksum] {
            out.extend_from_slice(&number.to_le_bytes());
        }
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let [offset, index, length, checksum] = *bytes.as_chunks().0.first_chunk()?;
        Some(Self {
            offset: u32::from_le_bytes(offset),
            index: u32::from_le_bytes(index),
            length: u32::from_le_bytes(length),
            checksum: u32::from_le_bytes(checksum),
        })
    }
}

fn text<'t>(field: Option<&'t BorrowedText<'_>>) -> &'t str {
    field.map_or("", |text| &text.0)
}

/// Collects the frames of one block.
pub(super) struct SummaryBuilder {
    header: SummaryHeader,
    columns: Vec<[u16; COLUMNS]>,
    places: Vec<[RecordPlace; 2]>,
    ids: Vec<(u128, u32)>,
    /// The numbers of the allowed calls that have no outcome yet.
    open: HashMap<u128, usize>,
    strays: Vec<(u128, RecordPlace)>,
    requests: Vec<(u128, RecordPlace)>,
    owners: Vec<(u128, RecordPlace)>,
    /// The grants in `owners`.
    grants: HashSet<String>,
    names: [Vec<String>; COLUMNS],
    /// For each hash, a bit set of the columns in which it has occurred.
    seen: Vec<u16>,
}

impl SummaryBuilder {
    pub(super) fn new(file: (u64, u128), start: BlockEdge) -> Self {
        Self {
            header: SummaryHeader {
                file,
                start,
                end: start,
                ..SummaryHeader::of_records(&(0..0), (u64::MAX, 0))
            },
            columns: Vec::new(),
            places: Vec::new(),
            ids: Vec::new(),
            open: HashMap::new(),
            strays: Vec::new(),
            requests: Vec::new(),
            owners: Vec::new(),
            grants: HashSet::new(),
            names: Default::default(),
            seen: vec![0; 1 << 16],
        }
    }

    /// Collects frames that are in memory. `None` if there are none, or they are damaged.
    pub(super) fn of_frames(mut frames: &[u8], first: u64) -> Option<Self> {
        let mut builder = Self::new((0, 0), BlockEdge::at(first));
        loop {
            let frame = next_frame(frames).ok()??;
            builder.push(&frame)?;
            frames = frames.get(frame.bytes.len()..)?;
            if frames.is_empty() {
                return Some(builder);
            }
        }
    }

    /// For each column, the hash of each call's value.
    pub(super) fn column_hashes(&self) -> impl Iterator<Item = Vec<u16>> {
        (0..COLUMNS).map(|column| {
            let hashes = self.columns.iter().filter_map(|call| call.get(column));
            hashes.copied().collect()
        })
    }

    pub(super) fn request_keys(&self) -> impl Iterator<Item = u128> {
        self.requests.iter().map(|(key, _)| *key)
    }

    pub(super) const fn end(&self) -> BlockEdge {
        self.header.end
    }

    /// Returns `None` if the frame does not follow the previous one, or a record cannot be read.
    pub(super) fn push(&mut self, frame: &FrameView<'_>) -> Option<()> {
        let (start, end) = (self.header.start, self.header.end);
        let is_chained = |hash| hash == frame.header.prev_frame_hash;
        (frame.header.first_index == end.index && end.frame_hash.is_none_or(is_chained))
            .then_some(())?;
        let mut offset = u32::try_from(end.offset - start.offset + HEADER_BYTES as u64).ok()?;
        let first = u32::try_from(end.index - start.index).ok()?;
        for (index, record) in (first..).zip(frame.records()) {
            let place = RecordPlace {
                offset: offset + 2,
                index,
                length: u32::try_from(record.len()).ok()?,
                checksum: crc32fast::hash(record),
            };
            offset = place.offset + place.length;
            self.record(record, place)?;
        }
        let (times, time) = (self.header.times, frame.header.wall_us.0);
        self.header.times = (times.0.min(time), times.1.max(time));
        self.header.end = BlockEdge {
            offset: end.offset + frame.bytes.len() as u64,
            index: end.index.checked_add(frame.header.count.into())?,
            frame_hash: Some(frame.hash),
        };
        Some(())
    }

    fn record(&mut self, record: &[u8], place: RecordPlace) -> Option<()> {
        let kinds = [RecordKind::Intent, RecordKind::Outcome, RecordKind::Approval];
        let Some(kind) = kinds.into_iter().find(|kind| kind.is_of(record)) else {
            if UserDirectory::reads(record) {
                self.owners.push((0, place));
            }
            // A record in another form may be a call, which must not pass unnoticed.
            let is_known = |form: &[u8; 12]| record.starts_with(form);
            let forms = [br#"{"v":1,"k":""#, br#"{"v":2,"k":""#];
            return forms.into_iter().any(is_known).then_some(());
        };
        let fields: RecordFields<'_> = serde_json::from_str(str::from_utf8(record).ok()?).ok()?;
        let (call, grant) = (fields.call.as_deref()?, fields.grant.as_deref()?);
        if let Some(request) = &fields.request {
            let key = id::request_key(grant, request);
            self.requests.push((key, place));
        }
        if kind == RecordKind::Intent {
            self.intent((call, grant), &fields, place)?;
        } else if kind == RecordKind::Outcome {
            self.outcome(call, &fields, place)?;
        }
        Some(())
    }

    fn intent(
        &mut self,
        (call, grant): (&str, &str),
        fields: &RecordFields<'_>,
        place: RecordPlace,
    ) -> Option<()> {
        let decision = text(fields.verdict.as_ref());
        let tool = fields.tool.as_ref().or(fields.method.as_ref());
        let values = [
            (SummaryColumn::User, text(fields.owner.as_ref())),
            (SummaryColumn::Grant, text(fields.label.as_ref())),
            (SummaryColumn::GrantId, grant),
            (SummaryColumn::Server, text(fields.server_name.as_ref())),
            (SummaryColumn::ServerId, text(fields.server.as_ref())),
            (SummaryColumn::Tool, text(tool)),
            (SummaryColumn::Rule, text(fields.rule.as_ref())),
            (SummaryColumn::Conversation, text(fields.conversation.as_ref())),
            (SummaryColumn::Decision, decision),
            (SummaryColumn::Outcome, ""),
        ];
        let mut hashes = values.map(|(column, value)| self.noted(column, value));
        let (key, number) = (id::key(call), self.places.len());
        if decision == "allow" {
            *hashes.last_mut()? = UNDECIDED;
            self.open.insert(key, number);
        }
        if !self.grants.contains(grant) {
            self.grants.insert(grant.to_owned());
            self.owners.push((id::key(grant), place));
        }
        self.columns.push(hashes);
        self.places.push([place, RecordPlace::default()]);
        self.ids.push((key, u32::try_from(number).ok()?));
        Some(())
    }

    fn outcome(&mut self, call: &str, fields: &RecordFields<'_>, place: RecordPlace) -> Option<()> {
        let (key, status) = (id::key(call), text(fields.status.as_ref()));
        let Some(number) = self.open.remove(&key) else {
            self.strays.push((key, place));
            return Some(());
        };
        *self.places.get_mut(number)?.last_mut()? = place;
        if is_final(status) {
            *self.columns.get_mut(number)?.last_mut()? = SummaryColumn::Outcome.hash(status);
        }
        Some(())
    }

    /// The hash of a value. The first value with each hash goes into `names`.
    fn noted(&mut self, column: SummaryColumn, value: &str) -> u16 {
        let (hash, bit) = (column.hash(value), 1 << column as u16);
        let is_id = matches!(
            column,
            SummaryColumn::GrantId | SummaryColumn::ServerId | SummaryColumn::Conversation
        );
        if let Some(seen) = self.seen.get_mut(usize::from(hash))
            && *seen & bit == 0
            && let Some(names) = self.names.get_mut(column as usize)
        {
            *seen |= bit;
            if !is_id && !value.is_empty() && names.len() < NAMES_MAX {
                names.push(value.to_owned());
            }
        }
        hash
    }

    /// The header, and the bytes of the summary's file.
    pub(super) fn finish(mut self) -> Option<(SummaryHeader, Vec<u8>)> {
        self.ids.sort_unstable();
        let names = serde_json::to_vec(&self.names).ok()?;
        let strays = || self.strays.iter().map(|(key, _)| *key);
        let ends = self.ids.first().zip(self.ids.last());
        let header = SummaryHeader {
            ids: ends.map(|(first, last)| (first.0, last.0)),
            stray_ids: strays().min().zip(strays().max()),
            calls: self.places.len(),
            strays: self.strays.len(),
            requests: self.requests.len(),
            owners: self.owners.len(),
            names_bytes: names.len(),
            ..self.header
        };
        let text = serde_json::to_vec(&header).ok()?;
        let mut out = u32::try_from(text.len()).ok()?.to_le_bytes().to_vec();
        out.extend(text);
        for column in 0..COLUMNS {
            let hashes = self.columns.iter().filter_map(|call| call.get(column));
            out.extend(hashes.flat_map(|hash| hash.to_le_bytes()));
        }
        for place in self.places.iter().flatten() {
            place.write(&mut out);
        }
        for (key, number) in self.ids {
            out.extend(key.to_le_bytes());
            out.extend(number.to_le_bytes());
        }
        for (key, place) in self.strays.into_iter().chain(self.requests).chain(self.owners) {
            out.extend(key.to_le_bytes());
            place.write(&mut out);
        }
        out.extend(names);
        Some((header, paged(&out)))
    }
}

/// A record's index and exact bytes.
pub(super) type IndexedRecord = (u64, Vec<u8>);

/// The bytes that a summary's places refer to.
#[derive(Clone, Copy)]
pub(super) enum SummarisedFrames<'f> {
    File(&'f File),
    Memory(&'f [u8]),
}

impl SummarisedFrames<'_> {
    fn read_at(self, bytes: &mut [u8], offset: u64) -> Option<()> {
        match self {
            Self::File(file) => file.read_exact_at(bytes, offset).ok(),
            Self::Memory(all) => {
                let rest = all.get(usize::try_from(offset).ok()?..)?;
                bytes.copy_from_slice(rest.get(..bytes.len())?);
                Some(())
            }
        }
    }
}

/// An open summary. Each method returns `None` if the summary is damaged or does not fit the
/// segment.
pub(super) struct SummaryReader<'f> {
    pub(super) header: SummaryHeader,
    pages: PageReader,
    segment: SummarisedFrames<'f>,
    /// Where the header ends.
    body: usize,
}

impl<'f> SummaryReader<'f> {
    pub(super) fn open(mut pages: PageReader, segment: SummarisedFrames<'f>) -> Option<Self> {
        let length = u32::from_le_bytes(*pages.read(0, 4)?.first_chunk()?);
        let length = usize::try_from(length).ok()?;
        let header: SummaryHeader = serde_json::from_slice(&pages.read(4, length)?).ok()?;
        let counts = [header.calls, header.strays, header.requests, header.owners];
        let are_sane = counts.into_iter().all(|count| count < 1 << 24);
        (header.format == FORMAT && are_sane).then_some(Self {
            header,
            pages,
            segment,
            body: 4 + length,
        })
    }

    /// Whether the block still ends with the same frame. By the hash chain, it then has the same
    /// frames throughout.
    pub(super) fn is_current(&self) -> bool {
        let (end, mut hash) = (self.header.end, [0; 32]);
        end.offset > self.header.start.offset
            && (self.segment).read_at(&mut hash, end.offset.saturating_sub(32)).is_some()
            && end.frame_hash == Some(hash)
    }

    const fn calls_at(&self) -> usize {
        self.body + COLUMNS * 2 * self.header.calls
    }

    const fn ids_at(&self) -> usize {
        self.calls_at() + 2 * PLACE_BYTES * self.header.calls
    }

    const fn strays_at(&self) -> usize {
        self.ids_at() + ID_BYTES * self.header.calls
    }

    const fn requests_at(&self) -> usize {
        self.strays_at() + LINK_BYTES * self.header.strays
    }

    const fn owners_at(&self) -> usize {
        self.requests_at() + LINK_BYTES * self.header.requests
    }

    /// Marks the calls that may have one of these ascending hashes in a column.
    pub(super) fn mark(
        &mut self,
        column: SummaryColumn,
        wanted: &[u16],
        marks: &mut [bool],
    ) -> Option<()> {
        let bytes = 2 * self.header.calls;
        let hashes = self.pages.read(self.body + column as usize * bytes, bytes)?;
        if wanted.len() > COMPARED_MAX {
            for (mark, hash) in marks.iter_mut().zip(hashes.as_chunks().0) {
                let hash = u16::from_le_bytes(*hash);
                *mark |= hash == UNDECIDED || wanted.binary_search(&hash).is_ok();
            }
            return Some(());
        }
        for wanted in wanted {
            for (mark, hash) in marks.iter_mut().zip(hashes.as_chunks().0) {
                let hash = u16::from_le_bytes(*hash);
                *mark |= (hash == *wanted) | (hash == UNDECIDED);
            }
        }
        Some(())
    }

    /// The numbers of the calls whose IDs are in a range, ascending.
    pub(super) fn with_ids(&mut self, keys: &RangeInclusive<u128>) -> Option<Vec<usize>> {
        let (mut low, mut high) = (0, self.header.calls);
        while low < high {
            let middle = usize::midpoint(low, high);
            if self.id(middle)?.0 < *keys.start() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let mut numbers = Vec::new();
        for at in low..self.header.calls {
            let (key, number) = self.id(at)?;
            if !keys.contains(&key) {
                break;
            }
            numbers.push(number);
        }
        numbers.sort_unstable();
        Some(numbers)
    }

    fn id(&mut self, at: usize) -> Option<(u128, usize)> {
        let bytes = self.pages.read(self.ids_at() + at * ID_BYTES, ID_BYTES)?;
        let number = u32::from_le_bytes(*bytes.last_chunk()?);
        let key = u128::from_le_bytes(*bytes.first_chunk()?);
        Some((key, usize::try_from(number).ok()?))
    }

    /// The intent of a call, and its first outcome if that is in this block.
    pub(super) fn call(&mut self, number: usize) -> Option<(IndexedRecord, Option<IndexedRecord>)> {
        let at = self.calls_at() + number * 2 * PLACE_BYTES;
        let bytes = self.pages.read(at, 2 * PLACE_BYTES)?;
        let outcome = RecordPlace::parse(bytes.get(PLACE_BYTES..)?)?;
        let outcome = match outcome.length {
            0 => None,
            _ => Some(self.record(outcome)?),
        };
        Some((self.record(RecordPlace::parse(&bytes)?)?, outcome))
    }

    /// The stray outcomes of the wanted calls, in the order of the log.
    pub(super) fn strays(
        &mut self,
        is_wanted: impl Fn(u128) -> bool,
    ) -> Option<Vec<(u128, IndexedRecord)>> {
        self.links(self.strays_at(), self.header.strays, is_wanted)
    }

    /// The approvals and intents of one request, in the order of the log.
    pub(super) fn of_request(&mut self, request: u128) -> Option<Vec<(u128, IndexedRecord)>> {
        self.links(self.requests_at(), self.header.requests, |key| key == request)
    }

    /// The records that a [`UserDirectory`] needs, without the intents of these grants.
    pub(super) fn of_users(&mut self, known: &HashSet<u128>) -> Option<Vec<(u128, IndexedRecord)>> {
        self.links(self.owners_at(), self.header.owners, |key| key == 0 || !known.contains(&key))
    }

    fn links(
        &mut self,
        at: usize,
        count: usize,
        is_wanted: impl Fn(u128) -> bool,
    ) -> Option<Vec<(u128, IndexedRecord)>> {
        let mut found = Vec::new();
        for link in self.pages.read(at, count * LINK_BYTES)?.chunks(LINK_BYTES) {
            let (key, place) = link.split_first_chunk()?;
            let key = u128::from_le_bytes(*key);
            if is_wanted(key) {
                found.push((key, self.record(RecordPlace::parse(place)?)?));
            }
        }
        Some(found)
    }

    pub(super) fn names(&mut self, column: SummaryColumn) -> Option<Vec<String>> {
        let at = self.owners_at() + LINK_BYTES * self.header.owners;
        let text = self.pages.read(at, self.header.names_bytes)?;
        let names: Vec<Vec<String>> = serde_json::from_slice(&text).ok()?;
        names.into_iter().nth(column as usize)
    }

    fn record(&self, place: RecordPlace) -> Option<IndexedRecord> {
        let start = self.header.start;
        let mut bytes = vec![0; u16::try_from(place.length).ok()?.into()];
        let offset = start.offset.checked_add(place.offset.into())?;
        self.segment.read_at(&mut bytes, offset)?;
        let index = start.index.checked_add(place.index.into())?;
        (crc32fast::hash(&bytes) == place.checksum).then_some((index, bytes))
    }
}
