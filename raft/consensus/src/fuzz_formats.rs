//! Fuzzing entry points: decode and re-encode every message format that the peer port accepts.

use bytes::Bytes;

use tollbook_storage::{Disk, Engine, Memory};

use crate::backfill::messages::{SegmentsAnswer, SegmentsRequest};
use crate::codec::{self, StoredBytes, StoredBytesError};
use crate::cosign::wire::{CosignAnswer, CosignRequest};
use crate::image::{ImageChunker, ImageDecoder};
use crate::snapshot::StagedSnapshot;
use crate::wire::{PeerAnswer, PeerRequest};

/// The formats in which bytes from a peer are decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerMessageFormat {
    /// A peer response.
    Answer,
    /// A cosigning response.
    CosignAnswer,
    /// A cosigning request.
    CosignRequest,
    /// A Raft entry, as encoded in appends.
    Entry,
    /// A peer request.
    Request,
    /// A backfill response.
    SegmentsAnswer,
    /// A backfill request.
    SegmentsRequest,
    /// A state snapshot.
    Snapshot,
}

impl PeerMessageFormat {
    pub const ALL: [Self; 8] = [
        Self::Answer,
        Self::CosignAnswer,
        Self::CosignRequest,
        Self::Entry,
        Self::Request,
        Self::SegmentsAnswer,
        Self::SegmentsRequest,
        Self::Snapshot,
    ];

    /// Decodes the bytes and encodes the result again. `None` if they are rejected. For formats
    /// with a trailing checksum, both input and output omit it.
    #[must_use]
    pub fn again(self, bytes: &[u8]) -> Option<Bytes> {
        let checked = || codec::end(bytes.to_vec());
        match self {
            Self::Answer => {
                let (header, answer) = PeerAnswer::decode(&checked()).ok()?;
                Some(unchecked(answer.encode(&header)))
            }
            Self::CosignAnswer => Some(CosignAnswer::decode(bytes).ok()?.encode()),
            Self::CosignRequest => Some(CosignRequest::decode(bytes).ok()?.encode()),
            Self::Entry => {
                let row = checked();
                let entry = codec::decode_entry(index(&row).ok()?, &row).ok()?;
                Some(unchecked(codec::encode_entry(&entry)))
            }
            Self::Request => {
                let (header, request) = PeerRequest::decode(&checked()).ok()?;
                Some(unchecked(request.encode(&header)))
            }
            Self::SegmentsAnswer => {
                let bytes = Bytes::copy_from_slice(bytes);
                Some(SegmentsAnswer::decode(&bytes)?.encode())
            }
            Self::SegmentsRequest => Some(SegmentsRequest::decode(bytes)?.encode()),
            Self::Snapshot => {
                let engine = Memory::open(&Disk::new()).ok()?;
                // Loading the snapshot's rows must not panic either.
                drop(StagedSnapshot::new(&engine, vec![checked()]));
                let mut decoder = ImageDecoder::default();
                let read = decoder.add(&checked()).ok()?;
                let mark = decoder.finish().ok()?;
                engine.replace_state(0, b"", &read).ok()?;
                let mut pages = ImageChunker::new(engine.view().ok()?, &mark, usize::MAX).ok()?;
                Some(unchecked(pages.read(0).ok()?))
            }
        }
    }
}

/// The log index stored in an encoded entry.
fn index(row: &[u8]) -> Result<u64, StoredBytesError> {
    Ok(StoredBytes::open(row)?.log_id()?.index)
}

fn unchecked(mut bytes: Bytes) -> Bytes {
    bytes.truncate(bytes.len().saturating_sub(codec::CHECK_BYTES));
    bytes
}
