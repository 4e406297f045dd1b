//! Repairs the write-ahead log of `RocksDB` after a power loss.
//!
//! A file's length and its pages reach the disk independently, so any unsynced page may be present
//! or zeroed. `RocksDB` opens a truncated file, but with such a hole it either fails or, worse,
//! skips past it. So the newest file is checked first and truncated where it is torn, provided that
//! a power loss explains the damage and no later record shows that it had been synced. Each write
//! carries a [`WriteMark`] for this purpose.
//!
//! The file is a sequence of 32 KiB blocks. A record is one fragment, or several if it crosses a
//! block boundary. A fragment is `CRC-32C ‖ length u16 ‖ kind u8 ‖ body`, little endian, and never
//! starts in the last 6 bytes of a block.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::error::EngineError;

const BLOCK: usize = 32 << 10;
const PIECE_HEADER: usize = 7;
/// The unit that a disk writes atomically.
const SECTOR: usize = 512;

const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// The start of a mark. Random bytes, which are unlikely to occur in other data.
const MAGIC: [u8; 8] = [0xd3, 0x5f, 0xa9, 0x1c, 0x72, 0xe6, 0x08, 0xbb];
const MARK_BYTES: usize = 32;

/// The trailer of each write by this engine. Writes are numbered from 1 each time a process opens
/// the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WriteMark {
    /// This write's number.
    number: u64,
    /// The last write that was known to be synced when this one was made.
    synced: u64,
    /// The number of the first write in this file.
    first: u64,
}

/// Counts the writes, and tracks which are synced.
#[derive(Debug)]
pub(crate) struct WriteCounter(WriteMark);

impl WriteCounter {
    pub(crate) const fn new() -> Self {
        Self(WriteMark { number: 0, synced: 0, first: 1 })
    }

    /// The mark for the next write. The caller must perform that write before any other.
    pub(crate) fn next(&mut self) -> [u8; MARK_BYTES] {
        self.0.number += 1;
        self.0.encode()
    }

    /// The number of the last write.
    pub(crate) const fn last(&self) -> u64 {
        self.0.number
    }

    /// Records that all writes up to `number` are synced.
    pub(crate) fn synced(&mut self, number: u64) {
        self.0.synced = self.0.synced.max(number);
    }

    /// Records that the next write goes to a new file.
    pub(crate) const fn begin_file(&mut self) {
        self.0.first = self.0.number + 1;
    }
}

impl WriteMark {
    fn encode(self) -> [u8; MARK_BYTES] {
        let mut bytes = [0; MARK_BYTES];
        let parts = [MAGIC, self.number.to_le_bytes(), self.synced.to_le_bytes()];
        let parts = parts.into_iter().chain([self.first.to_le_bytes()]);
        for (to, part) in bytes.chunks_exact_mut(8).zip(parts) {
            to.copy_from_slice(&part);
        }
        bytes
    }

    /// The mark that these bytes begin with.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut words = bytes.get(..MARK_BYTES)?.chunks_exact(8);
        let mut word = || -> Option<[u8; 8]> { words.next()?.try_into().ok() };
        if word()? != MAGIC {
            return None;
        }
        Some(Self {
            number: word().map(u64::from_le_bytes)?,
            synced: word().map(u64::from_le_bytes)?,
            first: word().map(u64::from_le_bytes)?,
        })
    }
}

/// The condition of the newest file's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WalEnd {
    /// Damage that a power loss cannot explain, or in a record that was synced.
    Damaged { at: u64 },
    /// A power loss tore the unacknowledged writes from this offset on.
    Torn { at: u64 },
    /// Complete records, possibly followed by a truncated one that `RocksDB` ignores.
    Whole,
}

/// Truncates unacknowledged writes that a power loss has torn. Call this before opening the
/// database, and only if the previous process gave each write a [`WriteMark`].
pub(crate) fn repair(database: &Path) -> Result<(), EngineError> {
    let Some(path) = newest(database)? else {
        return Ok(());
    };
    let failed = |op| {
        let path = path.clone();
        move |source| EngineError::Io { op, path, source }
    };
    let file = OpenOptions::new().read(true).write(true).open(&path);
    let file = file.map_err(failed("open"))?;
    match end_of(&file).map_err(failed("read"))? {
        WalEnd::Whole => Ok(()),
        WalEnd::Damaged { at: offset } => Err(EngineError::LogDamaged { path, offset }),
        WalEnd::Torn { at } => {
            tracing::warn!(
                path = %path.display(),
                at,
                "truncated an incomplete write that a crash left at the end of the Raft log; it \
                 had not been acknowledged"
            );
            let cut = file.set_len(at).and_then(|()| file.sync_all());
            // A crash before the sync leaves a torn tail, which the next start truncates.
            cut.map_err(failed("cut"))
        }
    }
}

/// The newest non-empty log file.
fn newest(database: &Path) -> Result<Option<PathBuf>, EngineError> {
    let failed = |source| EngineError::Io { op: "list", path: database.to_path_buf(), source };
    let mut newest = None;
    for entry in fs::read_dir(database).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".log"));
        let Some(number) = number.and_then(|digits| digits.parse::<u64>().ok()) else {
            continue;
        };
        if entry.metadata().map_err(failed)?.len() > 0 {
            newest = newest.max(Some((number, entry.path())));
        }
    }
    Ok(newest.map(|(_, path)| path))
}

fn end_of(file: &File) -> io::Result<WalEnd> {
    let length = file.metadata()?.len();
    let mut record = WalRecord::default();
    let mut offset = 0;
    while offset < length {
        let block = read(file, offset)?;
        let mut at = 0;
        loop {
            match piece(&block, at) {
                WalPiece::Body { kind, end } => {
                    let body = block.get(at + PIECE_HEADER..end).unwrap_or_default();
                    if !record.add(kind, offset + at as u64, body) {
                        return Ok(WalEnd::Whole);
                    }
                    at = end;
                }
                WalPiece::Damaged => {
                    let begin = record.begin.unwrap_or(offset + at as u64);
                    let behind = look_behind(file, begin, record.number)?;
                    return Ok(if behind.hole && !behind.synced {
                        WalEnd::Torn { at: begin }
                    } else {
                        WalEnd::Damaged { at: begin }
                    });
                }
                // `RocksDB` ignores a truncated record, which is correct unless it was synced.
                WalPiece::Short => {
                    let begin = record.begin.unwrap_or(offset + at as u64);
                    let behind = look_behind(file, begin, record.number)?;
                    return Ok(if behind.synced {
                        WalEnd::Damaged { at: begin }
                    } else {
                        WalEnd::Whole
                    });
                }
                WalPiece::NotOurs => return Ok(WalEnd::Whole),
                WalPiece::None => break,
            }
        }
        offset += BLOCK as u64;
    }
    Ok(WalEnd::Whole)
}

/// A block from `offset` on; shorter at the file's end.
fn read(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let mut block = vec![0; BLOCK];
    let mut filled = 0;
    while let Some(rest) = block.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    block.truncate(filled);
    Ok(block)
}

/// The record that is being read.
#[derive(Default)]
struct WalRecord {
    /// Its offset. `None` between two records.
    begin: Option<u64>,
    /// Its last bytes so far.
    tail: Vec<u8>,
    /// The write number of the last complete record.
    number: Option<u64>,
}

impl WalRecord {
    /// Adds a fragment, and returns whether it may come next. A fragment that has a valid checksum
    /// but is out of sequence is left for `RocksDB` to reject.
    fn add(&mut self, kind: u8, at: u64, body: &[u8]) -> bool {
        let begins = matches!(kind, FULL | FIRST);
        if begins != self.begin.is_none() {
            return false;
        }
        if begins {
            self.begin = Some(at);
        }
        let kept = body.len().saturating_sub(MARK_BYTES);
        self.tail.extend_from_slice(body.get(kept..).unwrap_or(body));
        if matches!(kind, FULL | LAST) {
            let mark = self.tail.len().saturating_sub(MARK_BYTES);
            let mark = self.tail.get(mark..).and_then(WriteMark::parse);
            self.number = mark.map(|mark| mark.number).or(self.number);
            self.begin = None;
            self.tail.clear();
        }
        true
    }
}

enum WalPiece {
    /// A fragment with a valid checksum.
    Body {
        kind: u8,
        end: usize,
    },
    Damaged,
    /// The block has no more fragments.
    None,
    /// A kind of fragment that this engine never writes.
    NotOurs,
    /// The file ends within the fragment.
    Short,
}

fn piece(block: &[u8], at: usize) -> WalPiece {
    let rest = block.get(at..).unwrap_or_default();
    let is_last = block.len() < BLOCK;
    let Some((header, body)) = rest.split_first_chunk::<PIECE_HEADER>() else {
        return if is_last && !rest.is_empty() { WalPiece::Short } else { WalPiece::None };
    };
    let [a, b, c, d, low, high, kind] = *header;
    let length = usize::from(u16::from_le_bytes([low, high]));
    let Some(body) = body.get(..length) else {
        return if is_last { WalPiece::Short } else { WalPiece::Damaged };
    };
    if masked(crc(crc(u32::MAX, &[kind]), body)) != u32::from_le_bytes([a, b, c, d]) {
        WalPiece::Damaged
    } else if matches!(kind, FULL | FIRST | MIDDLE | LAST) {
        WalPiece::Body { kind, end: at + PIECE_HEADER + length }
    } else {
        WalPiece::NotOurs
    }
}

/// The evidence found in and after an unreadable record.
#[derive(Default)]
struct DamageEvidence {
    /// A sector of nothing but zeros: a page that did not reach the disk.
    hole: bool,
    /// A later write's mark shows that the record had been synced.
    synced: bool,
}

/// `number` is that of the write before the record at `begin`.
fn look_behind(file: &File, begin: u64, number: Option<u64>) -> io::Result<DamageEvidence> {
    let mut found = DamageEvidence::default();
    let mut seam = Vec::new();
    let mut offset = begin - begin % BLOCK as u64;
    loop {
        let block = read(file, offset)?;
        if block.is_empty() {
            return Ok(found);
        }
        let from = usize::try_from(begin.saturating_sub(offset)).unwrap_or(0);
        found.hole |= has_hole(&block, from);
        // A mark may span a block boundary, and continue after the next fragment's header.
        seam.extend(block.iter().skip(PIECE_HEADER).take(MARK_BYTES));
        let behind = block.get(from..).unwrap_or_default();
        found.synced |= marks(&seam).chain(marks(behind)).any(|mark| {
            let before = number.unwrap_or_else(|| mark.first.saturating_sub(1));
            mark.synced > before
        });
        let kept = behind.len().saturating_sub(MARK_BYTES);
        seam = behind.get(kept..).unwrap_or_default().to_vec();
        offset += BLOCK as u64;
    }
}

/// Whether a sector has nothing but zeros from the byte `from` of the block on.
fn has_hole(block: &[u8], from: usize) -> bool {
    let sectors = block.chunks(SECTOR).enumerate();
    let mut parts = sectors.filter_map(|(sector, bytes)| {
        let part = bytes.get(from.saturating_sub(sector * SECTOR)..)?;
        (!part.is_empty()).then_some(part)
    });
    parts.any(|part| part.iter().all(|&byte| byte == 0))
}

fn marks(bytes: &[u8]) -> impl Iterator<Item = WriteMark> {
    let begins = bytes.windows(MARK_BYTES);
    begins.filter(|window| window.first() == Some(&MAGIC[0])).filter_map(WriteMark::parse)
}

/// Masks a checksum in the way that `RocksDB` stores it.
const fn masked(crc: u32) -> u32 {
    (!crc).rotate_right(15).wrapping_add(0xa282_ead8)
}

/// CRC-32C, without the final inversion.
fn crc(crc: u32, bytes: &[u8]) -> u32 {
    bytes.iter().fold(crc, |crc, &byte| {
        let [low, ..] = crc.to_le_bytes();
        TABLE.get(usize::from(low ^ byte)).copied().unwrap_or(0) ^ (crc >> 8)
    })
}

const TABLE: [u32; 256] = table();

#[expect(clippy::indexing_slicing, reason = "checked as it compiles")]
const fn table() -> [u32; 256] {
    let mut table = [0; 256];
    let mut byte: u32 = 0;
    while byte < 256 {
        let mut crc = byte;
        let mut bit = 0;
        while bit < 8 {
            crc = (crc >> 1) ^ (0x82f6_3b78 * (crc & 1));
            bit += 1;
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
}
