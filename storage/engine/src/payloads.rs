//! The payload files beside the audit log's segments. A file is a sequence of ciphertexts at
//! offsets that the state machine chooses, so every node and every replay writes the same bytes.

use std::collections::BTreeMap;
use std::io::IoSlice;

use crate::error::EngineError;

/// A fingerprint of each payload file's metadata, by file number. It changes with the file.
pub type PayloadStamps = BTreeMap<u64, u64>;

/// A small file beside the payload files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PayloadNote {
    /// Which records' payloads this node has checked. Losing it only causes another check.
    Checked,
    /// The index of the first record whose payload is retained.
    Expired,
}

/// An engine's payload files. Methods block, and may be called from several threads.
pub trait PayloadStore: Send + Sync {
    /// Writes `parts` one after the other from offset `at`, creating the file if necessary. A gap
    /// before `at` reads as zeros. Durable after [`PayloadStore::sync`], which the engine calls
    /// whenever it syncs the segments. It may leave `parts` shortened.
    fn write_parts(&self, file: u64, at: u64, parts: &mut [IoSlice<'_>])
    -> Result<(), EngineError>;

    /// [`PayloadStore::write_parts`] with one part.
    fn write(&self, file: u64, at: u64, bytes: &[u8]) -> Result<(), EngineError> {
        self.write_parts(file, at, &mut [IoSlice::new(bytes)])
    }

    /// Up to `length` bytes from offset `at`: fewer at the end of the file, and none if the file
    /// does not exist.
    fn read(&self, file: u64, at: u64, length: usize) -> Result<Vec<u8>, EngineError>;

    /// Makes all earlier writes durable, and the names of new files.
    fn sync(&self) -> Result<(), EngineError>;

    /// Deletes a file, unless it has grown beyond `bytes_max`. Returns whether it did. The file may
    /// be back after a power cut.
    fn remove(&self, file: u64, bytes_max: u64) -> Result<bool, EngineError>;

    /// The files that something other than this engine has created, changed or deleted since
    /// `stamps` was last updated, and updates it. There must be only one caller. A change that
    /// keeps a file's length can go unnoticed while the engine writes to that file.
    fn changed(&self, stamps: &mut PayloadStamps) -> Result<Vec<u64>, EngineError>;

    /// A note's content; empty if it does not exist.
    fn note(&self, note: PayloadNote) -> Result<Vec<u8>, EngineError>;

    /// Replaces a note, atomically and durably.
    fn put_note(&self, note: PayloadNote, content: &[u8]) -> Result<(), EngineError>;
}

/// What an engine's own writes did to a file since [`PayloadStore::changed`] was last called.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OwnWrites {
    /// They are the only change since the file had this stamp, or did not exist.
    Since(Option<u64>),
    /// Something else has changed the file too.
    Disturbed,
}

/// The files whose change from `stamps` to `now` is not explained by `own`. Updates `stamps`.
pub(crate) fn unexplained(
    stamps: &mut PayloadStamps,
    now: PayloadStamps,
    own: &BTreeMap<u64, OwnWrites>,
) -> Vec<u64> {
    let all = stamps.keys().chain(now.keys()).chain(own.keys());
    let mut files: Vec<u64> = all.copied().collect();
    files.sort_unstable();
    files.dedup();
    files.retain(|file| match own.get(file) {
        None => stamps.get(file) != now.get(file),
        Some(OwnWrites::Since(before)) => stamps.get(file) != before.as_ref(),
        Some(OwnWrites::Disturbed) => true,
    });
    *stamps = now;
    files
}
