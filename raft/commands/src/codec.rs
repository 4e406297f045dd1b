//! The encoding of batches and stored values: a version byte, then postcard.
//!
//! Decoding never panics. An unknown version is a distinct error: data from a newer node must not
//! be guessed at.

use alloc::string::String;
use alloc::vec::Vec;

use postcard::ser_flavors::Flavor;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::command::{Batch, BatchId, ChangeSet, Command, PlanOrigin};

/// Version of every encoding in this crate.
pub const VERSION: u8 = 1;

/// Room for the intent of a usual call, so that encoding it allocates once.
const USUAL_COMMAND_BYTES: usize = 1024;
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
    encode(batch)
}

/// Encodes one command, for `encode_batch_of`.
///
/// # Panics
/// Never: plain data of known length always encodes.
#[must_use]
pub fn encode_command(command: &Command) -> Vec<u8> {
    let buffer = CommandBuffer(Vec::with_capacity(USUAL_COMMAND_BYTES));
    postcard::serialize_with_flavor(command, buffer)
        .expect("plain data of known length always encodes")
}

/// Leaves room behind a large payload, so that the fields after it do not move it again.
struct CommandBuffer(Vec<u8>);

impl Flavor for CommandBuffer {
    type Output = Vec<u8>;

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        if bytes.len() > USUAL_COMMAND_BYTES {
            self.0.reserve(bytes.len().saturating_add(USUAL_COMMAND_BYTES));
        }
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Vec<u8>> {
        Ok(self.0)
    }
}

/// The same bytes as `encode_batch`, from commands that are encoded already: a proposer encodes
/// each command once, knows its size, and packs by size.
#[must_use]
pub fn encode_batch_of(place: BatchId, commands: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = encode(&(place, commands.len()));
    bytes.reserve(commands.iter().map(Vec::len).sum());
    for command in commands {
        bytes.extend_from_slice(command);
    }
    bytes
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
///
/// # Panics
/// Never: plain data of known length always encodes.
#[must_use]
pub fn encode_rows(rows: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
    let parts = rows.iter().flat_map(|(key, value)| [key, value]);
    parts.fold(Vec::new(), |bytes, part| {
        let mut bytes = postcard::to_extend(&part.len(), bytes).expect("a length always encodes");
        bytes.extend_from_slice(part);
        bytes
    })
}

/// Encodes a value behind the version byte.
///
/// # Panics
/// Never: plain data of known length always encodes.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_ROW_BYTES);
    bytes.push(VERSION);
    postcard::to_extend(value, bytes).expect("plain data of known length always encodes")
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
