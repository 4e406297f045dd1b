//! The encoding of one Raft log write: `stamp ‖ check ‖ length ‖ number ‖ synced ‖ body`, big
//! endian, aligned to 8 bytes.
//!
//! The stamp is chosen at random for each use of a file, so leftover data from an earlier use never
//! parses as a record. The check is a CRC-32 of all other fields.

use bytes::{Buf, BufMut};

use crate::engine::MetaKey;

pub(super) const HEADER_BYTES: usize = 32;
const ALIGN: usize = 8;
/// The end of the stamp and checksum fields.
const CHECK_END: usize = 12;

const BEGIN: u8 = 1;
const ENTRIES: u8 = 2;
const META: u8 = 3;
const PURGE: u8 = 4;
const TRUNCATE: u8 = 5;
const NOTE: u8 = 6;

/// The operation in a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LogOperation<'a> {
    /// The first record of each file, which summarizes the earlier files.
    Begin(Begin),
    /// Appends entries: the first one's index, and each one's parts. A decoded entry has only
    /// the first part.
    Entries {
        first: u64,
        rows: Vec<[&'a [u8]; 3]>,
    },
    Meta {
        key: MetaKey,
        value: &'a [u8],
    },
    /// Removes the entries up to and including `upto`.
    Purge {
        upto: u64,
        purged: &'a [u8],
    },
    /// Removes the entries from `from` on.
    Truncate {
        from: u64,
    },
    /// No operation: it only carries the sequence numbers in its header.
    Note,
}

/// The log's identity and state at the start of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Begin {
    /// The log's ID.
    pub(super) log: u64,
    /// The file's number.
    pub(super) file: u64,
    /// Entries below this index are purged.
    pub(super) first: u64,
    pub(super) meta: Vec<(MetaKey, Vec<u8>)>,
}

/// A write's sequence numbers, which continue across files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WriteNumbers {
    pub(super) number: u64,
    /// The last write that was known to be synced when this one was made.
    pub(super) synced: u64,
}

/// A complete record, and the offset of the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LogFileRecord<'a> {
    pub(super) numbers: WriteNumbers,
    pub(super) body: LogOperation<'a>,
    pub(super) end: usize,
}

/// Encodes a record into `out`, replacing its content.
pub(super) fn write(out: &mut Vec<u8>, stamp: u64, numbers: WriteNumbers, body: &LogOperation<'_>) {
    out.clear();
    out.put_u64(stamp);
    out.put_u64(0);
    out.put_u64(numbers.number);
    out.put_u64(numbers.synced);
    match body {
        LogOperation::Begin(begin) => {
            out.put_u8(BEGIN);
            out.put_u64(begin.log);
            out.put_u64(begin.file);
            out.put_u64(begin.first);
            for (key, value) in &begin.meta {
                out.put_u8(key_number(*key));
                put_bytes(out, value);
            }
        }
        LogOperation::Entries { first, rows } => {
            out.put_u8(ENTRIES);
            out.put_u64(*first);
            for row in rows {
                out.put_u32(length_of(row_bytes(row)));
                row.iter().for_each(|part| out.put_slice(part));
            }
        }
        LogOperation::Meta { key, value } => {
            out.put_u8(META);
            out.put_u8(key_number(*key));
            out.put_slice(value);
        }
        LogOperation::Purge { upto, purged } => {
            out.put_u8(PURGE);
            out.put_u64(*upto);
            out.put_slice(purged);
        }
        LogOperation::Truncate { from } => {
            out.put_u8(TRUNCATE);
            out.put_u64(*from);
        }
        LogOperation::Note => out.put_u8(NOTE),
    }
    let length = length_of(out.len() - HEADER_BYTES).to_be_bytes();
    put_at(out, CHECK_END, length);
    let check = check_of(stamp, out.get(CHECK_END..).unwrap_or_default());
    put_at(out, CHECK_END - 4, check.to_be_bytes());
    out.resize(out.len().next_multiple_of(ALIGN), 0);
}

/// The checksum covers the stamp: a damaged stamp in a file's first record would otherwise make all
/// other records look stale.
fn check_of(stamp: u64, rest: &[u8]) -> u32 {
    let mut check = crc32fast::Hasher::new();
    check.update(&stamp.to_be_bytes());
    check.update(rest);
    check.finalize()
}

fn put_at(out: &mut [u8], at: usize, bytes: [u8; 4]) {
    if let Some(to) = out.get_mut(at..at + bytes.len()) {
        to.copy_from_slice(&bytes);
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(length_of(bytes.len()));
    out.put_slice(bytes);
}

fn row_bytes(parts: &[&[u8]]) -> usize {
    parts.iter().map(|part| part.len()).sum()
}

fn length_of(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("an entry has 32 MiB at most, and a write a few of them")
}

/// Decodes the record at `at`, if it is complete and has this stamp.
pub(super) fn read(bytes: &[u8], at: usize, stamp: u64) -> Option<LogFileRecord<'_>> {
    let mut header = bytes.get(at..)?.get(..HEADER_BYTES)?;
    if header.get_u64() != stamp {
        return None;
    }
    let check = header.get_u32();
    let length = usize::try_from(header.get_u32()).ok()?;
    let numbers = WriteNumbers { number: header.get_u64(), synced: header.get_u64() };
    let end = at.checked_add(HEADER_BYTES)?.checked_add(length)?;
    let checked = bytes.get(at + CHECK_END..end)?;
    if check_of(stamp, checked) != check {
        return None;
    }
    Some(LogFileRecord {
        numbers,
        body: read_body(bytes.get(at + HEADER_BYTES..end)?)?,
        end: end.next_multiple_of(ALIGN),
    })
}

/// The offset and length of each entry in an `Entries` record that begins at `at`.
pub(super) fn places(at: u64, rows: &[[&[u8]; 3]]) -> impl Iterator<Item = (u64, u64)> {
    // Skip the kind and the first index. Each entry follows its 4-byte length.
    let mut next = at + HEADER_BYTES as u64 + 9;
    rows.iter().map(move |row| {
        let begin = next + 4;
        let length = row_bytes(row) as u64;
        next = begin + length;
        (begin, length)
    })
}

/// The stamp of a file that begins with these bytes.
pub(super) fn stamp_of(bytes: &[u8]) -> u64 {
    let stamp = bytes.first_chunk().copied();
    u64::from_be_bytes(stamp.unwrap_or_default())
}

/// All valid records from `from` on, at any aligned offset.
pub(super) fn behind(
    bytes: &[u8],
    from: usize,
    stamp: u64,
) -> impl Iterator<Item = LogFileRecord<'_>> {
    let begins = (from.next_multiple_of(ALIGN)..bytes.len()).step_by(ALIGN);
    begins.filter_map(move |at| read(bytes, at, stamp))
}

fn read_body(mut body: &[u8]) -> Option<LogOperation<'_>> {
    Some(match body.try_get_u8().ok()? {
        BEGIN => {
            let mut begin = Begin {
                log: body.try_get_u64().ok()?,
                file: body.try_get_u64().ok()?,
                first: body.try_get_u64().ok()?,
                meta: Vec::new(),
            };
            while !body.is_empty() {
                let key = key_of(body.try_get_u8().ok()?)?;
                begin.meta.push((key, take_bytes(&mut body)?.to_vec()));
            }
            LogOperation::Begin(begin)
        }
        ENTRIES => {
            let first = body.try_get_u64().ok()?;
            let mut rows = Vec::new();
            while !body.is_empty() {
                rows.push([take_bytes(&mut body)?, &[], &[]]);
            }
            LogOperation::Entries { first, rows }
        }
        META => LogOperation::Meta { key: key_of(body.try_get_u8().ok()?)?, value: body },
        PURGE => LogOperation::Purge { upto: body.try_get_u64().ok()?, purged: body },
        TRUNCATE => LogOperation::Truncate { from: body.try_get_u64().ok()? },
        NOTE => LogOperation::Note,
        _ => return None,
    })
}

fn take_bytes<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(body.try_get_u32().ok()?).ok()?;
    let (bytes, rest) = body.split_at_checked(length)?;
    *body = rest;
    Some(bytes)
}

const fn key_number(key: MetaKey) -> u8 {
    match key {
        MetaKey::Committed => 1,
        MetaKey::Format => 2,
        MetaKey::Purged => 3,
        MetaKey::Vote => 4,
    }
}

const fn key_of(number: u8) -> Option<MetaKey> {
    Some(match number {
        1 => MetaKey::Committed,
        2 => MetaKey::Format,
        3 => MetaKey::Purged,
        4 => MetaKey::Vote,
        _ => return None,
    })
}
