//! The encoding of batches and stored values: a version byte, then postcard.
//!
//! Decoding never panics. An unknown version is a distinct error: data from a newer node must not
//! be guessed at.

use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::command::{Batch, BatchId, ChangeSet, Command, PlanOrigin};

/// Version of every encoding in this crate.
pub const VERSION: u8 = 1;

/// The version, the batch ID and the number of commands.
const BATCH_HEAD_BYTES_MAX: usize = 40;

/// The initial buffer capacity for a stored row.
const USUAL_ROW_BYTES: usize = 128;

/// A decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum CodecError {
    #[error("the encoded value is empty")]
    Empty,
    /// The bytes are not an encoding of the requested type.
    #[error("the value cannot be decoded")]
    Malformed,
    /// More bytes follow a complete value.
    #[error("unexpected bytes after the value: {count}")]
    Trailing { count: usize },
    /// The version byte is unknown to this binary.
    #[error("unknown encoding version {version}; this version of Tollbook reads {VERSION}")]
    UnknownVersion { version: u8 },
}

impl ChangeSet {
    /// A set of these commands, in this order.
    #[must_use]
    pub fn new(actor: String, title: String, plan: Option<PlanOrigin>, all: &[Command]) -> Self {
        Self { actor, title, plan, commands: all.iter().map(encode).collect() }
    }

    /// The commands, decoded.
    pub fn commands(&self) -> Result<Vec<Command>, CodecError> {
        self.commands.iter().map(|bytes| decode(bytes)).collect()
    }
}

/// Encodes a batch as the payload of a Raft entry.
#[must_use]
pub fn encode_batch(batch: &Batch) -> Vec<u8> {
    encode_batch_of(batch.place, &batch.commands, 0)
}

/// The bytes that a command takes in a batch.
///
/// # Panics
/// Never: plain data of known length always encodes.
#[must_use]
pub fn command_bytes(command: &Command) -> usize {
    postcard::serialized_size(command).expect("plain data of known length always encodes")
}

/// The same bytes as `encode_batch`, in one allocation. `bytes` is the sum of the commands'
/// [`command_bytes`].
///
/// # Panics
/// Never: plain data of known length always encodes.
#[must_use]
pub fn encode_batch_of(place: BatchId, commands: &[Command], bytes: usize) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(bytes.saturating_add(BATCH_HEAD_BYTES_MAX));
    buffer.push(VERSION);
    encode_after(buffer, &(place, commands))
}

/// Reads what `encode_batch` wrote.
pub fn decode_batch(bytes: &[u8]) -> Result<Batch, CodecError> {
    decode(bytes)
}

/// Decodes only the batch ID, which works even if the commands cannot be decoded.
pub fn decode_place(bytes: &[u8]) -> Result<BatchId, CodecError> {
    let body = body(bytes)?;
    let (place, _) = postcard::take_from_bytes(body).map_err(|_| CodecError::Malformed)?;
    Ok(place)
}

/// Encodes the start of a backup's state: the number of rows that a node holds in memory.
#[must_use]
pub fn encode_row_count(count: usize) -> Vec<u8> {
    encode(&count)
}

/// Encodes the next rows of a backup's state.
#[must_use]
pub fn encode_rows(rows: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
    let parts = rows.iter().flat_map(|(key, value)| [key, value]);
    parts.fold(Vec::new(), |bytes, part| {
        let mut bytes = encode_after(bytes, &part.len());
        bytes.extend_from_slice(part);
        bytes
    })
}

/// Reads the first row that [`encode_rows`] wrote, and removes it from `bytes`.
pub fn take_row<'a>(bytes: &mut &'a [u8]) -> Result<(&'a [u8], &'a [u8]), CodecError> {
    let (row, rest) = postcard::take_from_bytes(bytes).map_err(|_| CodecError::Malformed)?;
    *bytes = rest;
    Ok(row)
}

/// Encodes a value behind the version byte.
///
/// # Panics
/// Never: plain data of known length always encodes.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_ROW_BYTES);
    bytes.push(VERSION);
    encode_after(bytes, value)
}

/// Appends a value without a version byte.
///
/// # Panics
/// Never: plain data of known length always encodes.
pub fn encode_after<T: Serialize>(mut bytes: Vec<u8>, value: &T) -> Vec<u8> {
    postcard::to_extend(value, &mut bytes).expect("plain data of known length always encodes");
    bytes
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    let body = body(bytes)?;
    let (value, rest) = postcard::take_from_bytes(body).map_err(|_| CodecError::Malformed)?;
    if rest.is_empty() { Ok(value) } else { Err(CodecError::Trailing { count: rest.len() }) }
}

pub fn body(bytes: &[u8]) -> Result<&[u8], CodecError> {
    match bytes.split_first() {
        Some((&VERSION, body)) => Ok(body),
        Some((&version, _)) => Err(CodecError::UnknownVersion { version }),
        None => Err(CodecError::Empty),
    }
}
