//! The checks on a single frame that need no earlier frames. They are most of the work of a
//! verification, and can run in parallel.

use alloc::vec::Vec;

use crate::frame::{FrameError, FrameHeader, FrameView, HASH_BYTES, is_cut, next_frame};
use crate::read::{RecordError, RecordView};
use crate::tree::{Hash, leaf_hash};

/// How much is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Depth {
    /// Chain and counts only; nothing ties the records to a signature.
    Chain,
    /// Everything.
    #[default]
    Full,
}

/// A piece of a segment, its frames examined.
#[derive(Debug)]
pub struct ExaminedPiece<'a> {
    /// The whole frames at its beginning.
    pub(crate) frames: Vec<FrameFacts>,
    /// The records of all of them, in order; none where only the chain is checked.
    pub(crate) records: Vec<RecordFacts<'a>>,
    /// What follows the frames.
    pub(crate) rest: &'a [u8],
    /// Why the rest does not begin with a frame. None: a frame may begin there.
    pub(crate) error: Option<FrameError>,
    /// All of it.
    pub(crate) bytes: &'a [u8],
}

/// What a frame says, its hash found right.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameFacts {
    pub(crate) header: FrameHeader,
    pub(crate) hash: [u8; HASH_BYTES],
    pub(crate) length: usize,
}

/// What a record says.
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
        let mut examined = Self {
            frames: Vec::new(),
            records: Vec::new(),
            rest: bytes,
            error: None,
            bytes,
        };
        loop {
            match next_frame(examined.rest) {
                Ok(Some(frame)) => examined.push(&frame, depth),
                Ok(None) => return examined,
                // What is missing may still come; whoever knows that it does not says so.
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
            self.records
                .extend(frame.records().map(|bytes| RecordFacts {
                    bytes,
                    leaf: leaf_hash(bytes),
                    view: RecordView::parse(bytes),
                }));
        }
        self.rest = self.rest.get(frame.bytes.len()..).unwrap_or(&[]);
    }
}
