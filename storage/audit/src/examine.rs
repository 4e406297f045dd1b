//! The checks on a single frame that need no earlier frames. They are most of the work of a
//! verification, and can run in parallel.

use alloc::vec::Vec;

use crate::frame::{FrameError, FrameHeader, FrameView, HASH_BYTES, is_cut, next_frame};
use crate::read::{RecordError, RecordView};
use crate::tree::{Hash, leaf_hash};

/// How thoroughly a log is verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Depth {
    /// Chain and counts only; nothing ties the records to a signature.
    Chain,
    /// Everything.
    #[default]
    Full,
}

/// A piece of a segment whose frames have been checked individually.
#[derive(Debug)]
pub struct ExaminedPiece<'a> {
    /// The whole frames at its beginning.
    pub(crate) frames: Vec<FrameFacts>,
    /// The records of those frames, in order; empty if only the chain is checked.
    pub(crate) records: Vec<RecordFacts<'a>>,
    /// The bytes after the frames.
    pub(crate) rest: &'a [u8],
    /// Why `rest` does not begin with a frame. `None` if it may be an incomplete frame.
    pub(crate) error: Option<FrameError>,
    /// The whole piece.
    pub(crate) bytes: &'a [u8],
}

/// A frame whose hash has been verified.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameFacts {
    pub(crate) header: FrameHeader,
    pub(crate) hash: [u8; HASH_BYTES],
    pub(crate) length: usize,
}

/// A record with its leaf hash and its parsed fields.
#[derive(Debug)]
pub(crate) struct RecordFacts<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) leaf: Hash,
    pub(crate) view: Result<RecordView<'a>, RecordError>,
}

impl<'a> ExaminedPiece<'a> {
    /// Examines the frames at the beginning of `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8], depth: Depth) -> Self {
        let mut examined =
            Self { frames: Vec::new(), records: Vec::new(), rest: bytes, error: None, bytes };
        loop {
            match next_frame(examined.rest) {
                Ok(Some(frame)) => examined.push(&frame, depth),
                Ok(None) => return examined,
                // More bytes may follow. If not, the caller reports the truncation.
                Err(_) if is_cut(examined.rest) => return examined,
                Err(error) => {
                    examined.error = Some(error);
                    return examined;
                }
            }
        }
    }

    fn push(&mut self, frame: &FrameView<'a>, depth: Depth) {
        self.frames.push(FrameFacts {
            header: frame.header,
            hash: frame.hash,
            length: frame.bytes.len(),
        });
        if depth == Depth::Full {
            self.records.extend(frame.records().map(|bytes| RecordFacts {
                bytes,
                leaf: leaf_hash(bytes),
                view: RecordView::parse(bytes),
            }));
        }
        self.rest = self.rest.get(frame.bytes.len()..).unwrap_or(&[]);
    }
}
