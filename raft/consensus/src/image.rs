//! The serialized form of a whole state: a mark, then rows in key order, encoded as in `codec`. It
//! may be too large to hold in memory, so it is written and read in chunks.

use bytes::{BufMut, Bytes, BytesMut};
use crc32fast::Hasher;

use tollbook_storage::{StateView, StoredRow};

use crate::codec::{self, AppliedMark, CHECK_BYTES, StoredBytesError};
use crate::fatal::FatalFailure;

/// Overhead of a row: the length prefixes of its key and value.
const ROW_BYTES: u64 = 8;

/// The bytes that a row takes in an image.
pub(crate) const fn row_bytes(key: &[u8], value: &[u8]) -> u64 {
    ROW_BYTES + (key.len() + value.len()) as u64
}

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
        let mut count = 0_u64;
        let mut bytes = 0_u64;
        let mut after: Option<Vec<u8>> = None;
        loop {
            let rows = view.rows(after.as_deref(), piece_bytes)?;
            let Some((last, _)) = rows.last() else { break };
            after = Some(last.clone());
            count += rows.len() as u64;
            bytes += rows.iter().map(|(key, value)| row_bytes(key, value)).sum::<u64>();
        }
        let mut begin = codec::begin(512);
        codec::put_bytes(&mut begin, &codec::encode_mark(mark));
        begin.put_u64(count);
        let frame = (begin.len() + CHECK_BYTES) as u64;
        let mut pages = Self {
            view,
            piece_bytes,
            begin,
            bytes: frame + bytes,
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

/// Decodes an image as its chunks arrive. The checksum comes last, so nothing may rely on the rows
/// before [`Self::finish`].
#[derive(Default)]
pub(crate) struct ImageDecoder {
    /// Bytes that have arrived, and are not decoded yet.
    pending: BytesMut,
    check: Hasher,
    mark: Option<AppliedMark>,
    rows_left: u64,
    last_key: Option<Vec<u8>>,
}

impl ImageDecoder {
    /// Returns the rows that this chunk completes.
    pub(crate) fn add(&mut self, chunk: &[u8]) -> Result<Vec<StoredRow>, StoredBytesError> {
        self.pending.extend_from_slice(chunk);
        let mut rest: &[u8] = &self.pending;
        if self.mark.is_none()
            && let Some((version, after)) = rest.split_first()
            && let Some((mark, after)) = split_field(after)
            && let Some((count, after)) = after.split_first_chunk()
        {
            codec::check_version(*version)?;
            self.mark = Some(codec::decode_mark(mark)?);
            self.rows_left = u64::from_be_bytes(*count);
            rest = after;
        }
        let mut rows = Vec::new();
        let mut last_key = self.last_key.as_deref();
        while self.rows_left > 0
            && let Some((key, after)) = split_field(rest)
            && let Some((value, after)) = split_field(after)
        {
            if last_key.replace(key) >= Some(key) {
                return Err(StoredBytesError::Malformed);
            }
            rows.push((key.to_vec(), value.to_vec()));
            self.rows_left -= 1;
            rest = after;
        }
        self.last_key = last_key.map(<[u8]>::to_vec);
        let decoded = self.pending.len() - rest.len();
        self.check.update(&self.pending.split_to(decoded));
        Ok(rows)
    }

    /// `None` until the header has arrived.
    pub(crate) const fn mark(&self) -> Option<&AppliedMark> {
        self.mark.as_ref()
    }

    /// The bytes that are held for an incomplete row.
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.pending.len() as u64
    }

    /// Checks that all rows have arrived, followed by their checksum and nothing else.
    pub(crate) fn finish(self) -> Result<AppliedMark, StoredBytesError> {
        if *self.pending != self.check.finalize().to_be_bytes() {
            return Err(StoredBytesError::Damaged);
        }
        let mark = if self.rows_left == 0 { self.mark } else { None };
        mark.ok_or(StoredBytesError::Malformed)
    }
}

/// Splits off what `codec::put_bytes` wrote. `None` if it is incomplete.
fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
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
        let mut pieces = Vec::new();
        let mut at = 0;
        while at < pages.bytes() {
            pieces.push(pages.read(at).unwrap());
            at += pieces.last().unwrap().len() as u64;
        }
        assert_eq!(pages.read(at).unwrap(), Bytes::new());
        pieces
    }

    fn rows(pieces: Vec<Bytes>) -> Result<Vec<StoredRow>, StoredBytesError> {
        let mut decoder = ImageDecoder::default();
        let mut all = Vec::new();
        for piece in pieces {
            all.extend(decoder.add(&piece)?);
        }
        assert_eq!(decoder.finish()?, mark());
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
