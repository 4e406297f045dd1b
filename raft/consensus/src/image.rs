//! The serialized form of a whole state: a mark, then rows in key order, encoded as in `codec`. It
//! may be too large to hold in memory, so it is written and read in chunks.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc32fast::Hasher;

use tollbook_storage::{StateView, StoredRow};

use crate::codec::{self, AppliedMark, CHECK_BYTES, StoredBytesError};
use crate::fatal::FatalFailure;

/// Overhead of a row: the length prefixes of its key and value.
const ROW_BYTES: u64 = 8;

/// Serializes a point-in-time view of the state in chunks. Only the last chunk may be shorter.
pub(crate) struct ImageChunker<'a> {
    view: Box<dyn StateView + 'a>,
    piece_bytes: usize,
    /// The header that precedes the rows.
    begin: Vec<u8>,
    /// Total length of the image.
    bytes: u64,
    /// The offset and content of the most recently returned chunk.
    last: (u64, Bytes),
    next: ChunkerPosition,
}

/// The position from which serialization continues.
#[derive(Default)]
struct ChunkerPosition {
    /// Key of the last row that was read. `None` before the first.
    after: Option<Vec<u8>>,
    /// Bytes buffered for the next chunk.
    ready: BytesMut,
    check: Hasher,
    /// The checksum has been written.
    whole: bool,
}

impl<'a> ImageChunker<'a> {
    /// Scans all rows once, because the header contains their count.
    pub(crate) fn new(
        view: Box<dyn StateView + 'a>,
        mark: &AppliedMark,
        piece_bytes: usize,
    ) -> Result<Self, FatalFailure> {
        let (mut count, mut bytes) = (0_u64, 0_u64);
        let mut after: Option<Vec<u8>> = None;
        loop {
            let rows = view.rows(after.as_deref(), piece_bytes)?;
            let Some((last, _)) = rows.last() else { break };
            after = Some(last.clone());
            count += rows.len() as u64;
            let lengths = rows.iter().map(|(key, value)| key.len() + value.len());
            bytes += lengths.sum::<usize>() as u64;
        }
        let mut begin = codec::begin(512);
        codec::put_bytes(&mut begin, &codec::encode_mark(mark));
        begin.put_u64(count);
        let frame = (begin.len() + CHECK_BYTES) as u64;
        let mut pages = Self {
            view,
            piece_bytes,
            begin,
            bytes: frame + count * ROW_BYTES + bytes,
            last: (0, Bytes::new()),
            next: ChunkerPosition::default(),
        };
        pages.restart();
        Ok(pages)
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes from `at` to the end of their chunk. Sequential and repeated reads are cheap.
    /// Reading an earlier chunk starts over from the beginning.
    pub(crate) fn read(&mut self, at: u64) -> Result<Bytes, FatalFailure> {
        if at < self.last.0 {
            self.restart();
        }
        loop {
            let (begin, piece) = &self.last;
            let within = usize::try_from(at - begin).unwrap_or(usize::MAX);
            if within < piece.len() {
                return Ok(piece.slice(within..));
            }
            let begin = begin + piece.len() as u64;
            let piece = self.piece()?;
            let ends = piece.is_empty();
            self.last = (begin, piece);
            if ends {
                return Ok(Bytes::new());
            }
        }
    }

    fn restart(&mut self) {
        self.last = (0, Bytes::new());
        self.next = ChunkerPosition::default();
        self.next.check.update(&self.begin);
        self.next.ready.extend_from_slice(&self.begin);
    }

    fn piece(&mut self) -> Result<Bytes, FatalFailure> {
        let next = &mut self.next;
        while next.ready.len() < self.piece_bytes && !next.whole {
            let rows = self.view.rows(next.after.as_deref(), self.piece_bytes)?;
            let mut bytes = Vec::new();
            for (key, value) in &rows {
                codec::put_bytes(&mut bytes, key);
                codec::put_bytes(&mut bytes, value);
            }
            next.check.update(&bytes);
            if let Some((last, _)) = rows.into_iter().next_back() {
                next.after = Some(last);
            } else {
                bytes.put_u32(next.check.clone().finalize());
                next.whole = true;
            }
            next.ready.extend_from_slice(&bytes);
        }
        let length = next.ready.len().min(self.piece_bytes);
        Ok(next.ready.split_to(length).freeze())
    }
}

/// Iterates over the rows of a received image, and frees each chunk once it is read.
#[derive(Debug)]
pub(crate) struct ImageRows {
    pieces: VecDeque<Bytes>,
    /// Rows that remain to be read.
    count: u64,
    last: Option<Vec<u8>>,
}

impl ImageRows {
    /// Verifies the checksum of the whole image, then reads the header.
    pub(crate) fn open(pieces: Vec<Bytes>) -> Result<(AppliedMark, Self), StoredBytesError> {
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        let mut left = bytes.checked_sub(CHECK_BYTES).ok_or(StoredBytesError::Damaged)?;
        let (mut check, mut said) = (Hasher::new(), Vec::new());
        for piece in &pieces {
            let (checked, rest) = piece.split_at(left.min(piece.len()));
            check.update(checked);
            said.extend_from_slice(rest);
            left -= checked.len();
        }
        if check.finalize().to_be_bytes() != said.as_slice() {
            return Err(StoredBytesError::Damaged);
        }
        let mut rows = Self { pieces: pieces.into(), count: 0, last: None };
        codec::check_version(rows.array::<1>()?[0])?;
        let mark = codec::decode_mark(&rows.bytes()?)?;
        rows.count = u64::from_be_bytes(rows.array()?);
        Ok((mark, rows))
    }

    /// Checks that all rows were read, and that only the checksum remains.
    pub(crate) fn close(&self) -> Result<(), StoredBytesError> {
        let left: usize = self.pieces.iter().map(Bytes::len).sum();
        if self.count == 0 && left == CHECK_BYTES {
            Ok(())
        } else {
            Err(StoredBytesError::Malformed)
        }
    }

    fn row(&mut self) -> Result<StoredRow, StoredBytesError> {
        let key = self.bytes()?;
        if self.last.as_ref().is_some_and(|last| *last >= key) {
            return Err(StoredBytesError::Malformed);
        }
        self.last = Some(key.clone());
        Ok((key, self.bytes()?))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], StoredBytesError> {
        let taken = self.some(N)?;
        taken.try_into().map_err(|_| StoredBytesError::Malformed)
    }

    fn bytes(&mut self) -> Result<Vec<u8>, StoredBytesError> {
        let length = u32::from_be_bytes(self.array()?);
        self.some(usize::try_from(length).unwrap_or(usize::MAX))
    }

    /// Reads `length` bytes, which may span chunks.
    fn some(&mut self, length: usize) -> Result<Vec<u8>, StoredBytesError> {
        let mut found = Vec::new();
        while found.len() < length {
            let piece = self.pieces.front_mut().ok_or(StoredBytesError::Malformed)?;
            let some = piece.len().min(length - found.len());
            found.extend_from_slice(piece.get(..some).unwrap_or_default());
            piece.advance(some);
            if piece.is_empty() {
                self.pieces.pop_front();
            }
        }
        Ok(found)
    }
}

impl Iterator for ImageRows {
    type Item = Result<StoredRow, StoredBytesError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        Some(self.row())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use tollbook_storage::{Disk, Engine, Memory};

    use super::*;
    use crate::types::{LeaderId, LogId, StoredMembership};

    fn mark() -> AppliedMark {
        let leader_id = LeaderId { term: 3, node_id: 7 };
        AppliedMark {
            applied: LogId { leader_id, index: 9 },
            membership: StoredMembership::default(),
        }
    }

    fn engine(rows: &[StoredRow]) -> Memory {
        let engine = Memory::open(&Disk::new()).unwrap();
        engine.replace_state(9, b"", rows).unwrap();
        engine
    }

    fn pieces(pages: &mut ImageChunker<'_>) -> Vec<Bytes> {
        let (mut pieces, mut at) = (Vec::new(), 0);
        while at < pages.bytes() {
            pieces.push(pages.read(at).unwrap());
            at += pieces.last().unwrap().len() as u64;
        }
        assert_eq!(pages.read(at).unwrap(), Bytes::new());
        pieces
    }

    fn rows(pieces: Vec<Bytes>) -> Result<Vec<StoredRow>, StoredBytesError> {
        let (_, mut rows) = ImageRows::open(pieces)?;
        let all = rows.by_ref().collect::<Result<_, _>>()?;
        rows.close()?;
        Ok(all)
    }

    /// The bytes of version 1 must not change: nodes of different versions exchange snapshots.
    #[test]
    fn version_1_encoding_is_stable() {
        let engine = engine(&[(vec![1], vec![2; 3]), (vec![4, 5], vec![6])]);
        let mut pages = ImageChunker::new(engine.view().unwrap(), &mark(), 10).unwrap();
        let mut golden = vec![1];
        codec::put_bytes(&mut golden, &codec::encode_mark(&mark()));
        golden.extend(2_u64.to_be_bytes());
        golden.extend([0, 0, 0, 1, 1, 0, 0, 0, 3, 2, 2, 2]);
        golden.extend([0, 0, 0, 2, 4, 5, 0, 0, 0, 1, 6]);
        let check = crc32fast::hash(&golden);
        golden.put_u32(check);
        let pieces = pieces(&mut pages);
        assert!(pieces.iter().rev().skip(1).all(|piece| piece.len() == 10));
        assert_eq!(pieces.concat(), golden);
    }

    #[test]
    fn rows_out_of_order_are_refused() {
        let image = |keys: &[u8]| {
            let mut bytes = codec::begin(0);
            codec::put_bytes(&mut bytes, &codec::encode_mark(&mark()));
            bytes.put_u64(keys.len() as u64);
            for key in keys {
                codec::put_bytes(&mut bytes, &[*key]);
                codec::put_bytes(&mut bytes, b"v");
            }
            vec![codec::end(bytes)]
        };
        assert_eq!(rows(image(&[1, 2, 5])).unwrap().len(), 3);
        for keys in [[1, 1, 2], [2, 1, 3]] {
            assert_eq!(rows(image(&keys)), Err(StoredBytesError::Malformed));
        }
    }

    proptest! {
        #[test]
        fn an_image_round_trips_and_can_be_read_from_any_offset(
            state in prop::collection::btree_map(any::<Vec<u8>>(), any::<Vec<u8>>(), 0..9),
            piece_bytes in 1_usize..300,
            at: prop::sample::Index,
            flip in 1_u8..,
        ) {
            let state: Vec<StoredRow> = state.into_iter().collect();
            let engine = engine(&state);
            let view = || engine.view().unwrap();
            let mut pages = ImageChunker::new(view(), &mark(), piece_bytes).unwrap();
            let whole = pieces(&mut pages);
            prop_assert_eq!(rows(whole.clone()), Ok(state));
            let at = at.index(whole.concat().len());
            let rest = pages.read(at as u64).unwrap();
            prop_assert!(!rest.is_empty());
            prop_assert_eq!(&whole.concat()[at..at + rest.len()], &rest[..]);
            let mut changed = whole.concat();
            changed[at] ^= flip;
            prop_assert!(rows(vec![changed.into()]).is_err());
            prop_assert!(rows(vec![whole.concat()[..at].to_vec().into()]).is_err());
        }
    }
}
