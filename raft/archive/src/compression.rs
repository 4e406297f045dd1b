//! zstd with a checksum, and with a limit on what an object may expand to.

use std::io::{self, Read as _};

use zstd::stream::raw::CParameter;

use crate::error::{ArchiveError, ObjectFault};
use crate::store::{ObjectStore, ObjectVersion};

/// Most of what remains of a record is hashes, so higher levels gain little for their CPU time.
const LEVEL: i32 = 1;
/// The decoder's window is at most 8 MiB.
const WINDOW_LOG_MAX: u32 = 23;

pub(crate) fn compress(bytes: &[u8]) -> Result<Vec<u8>, ArchiveError> {
    let mut compressed = Vec::new();
    compress_into(bytes, &mut compressed).map(|()| compressed)
}

/// Replaces the content of a buffer.
pub(crate) fn compress_into(bytes: &[u8], buffer: &mut Vec<u8>) -> Result<(), ArchiveError> {
    compress_at(LEVEL, bytes, buffer)
}

/// The same for ciphertext, which does not shrink. The lowest level stores it in raw blocks.
pub(crate) fn wrap_into(bytes: &[u8], buffer: &mut Vec<u8>) -> Result<(), ArchiveError> {
    compress_at(zstd::zstd_safe::min_c_level(), bytes, buffer)
}

fn compress_at(level: i32, bytes: &[u8], buffer: &mut Vec<u8>) -> Result<(), ArchiveError> {
    buffer.clear();
    buffer.reserve(zstd::zstd_safe::compress_bound(bytes.len()));
    let compressed = zstd::bulk::Compressor::new(level).and_then(|mut compressor| {
        compressor.set_parameter(CParameter::ChecksumFlag(true))?;
        compressor.compress_to_buffer(bytes, buffer).map(drop)
    });
    compressed.map_err(|error| ArchiveError::Store(format!("cannot compress an object: {error}")))
}

/// An object's content, and whether a bucket reports no lock for it.
pub(crate) fn read(
    store: &dyn ObjectStore,
    object: &ObjectVersion,
    bytes_max: u64,
) -> Result<(Vec<u8>, bool), ArchiveError> {
    let stored = store.read(object, stored_bytes_max(bytes_max))?;
    let bytes = expand(&stored.bytes, bytes_max + 1);
    let bytes = bytes.map_err(|_| ObjectFault::Changed.of(&object.key))?;
    if bytes.len() as u64 > bytes_max {
        return Err(ObjectFault::TooLarge.of(&object.key).into());
    }
    Ok((bytes, stored.lacks_lock))
}

/// Data that cannot be compressed grows slightly.
pub(crate) const fn stored_bytes_max(bytes_max: u64) -> u64 {
    bytes_max + bytes_max / 128 + 1024
}

fn expand(compressed: &[u8], bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut decoder = zstd::Decoder::with_buffer(compressed)?;
    decoder.window_log_max(WINDOW_LOG_MAX)?;
    let mut bytes = Vec::new();
    decoder.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}
