//! Backfill requests and responses: `version ‖ kind ‖ body`, integers big endian. They need no
//! checksum: the hash chain verifies their content, and the transport is encrypted and
//! authenticated.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use tollbook_audit::payload::parse_expired;
use tollbook_storage::{Engine, EngineError, Extent, PayloadNote};

use super::limits::{LIST_ENTRIES_LIMIT, READ_BYTES_LIMIT};

const VERSION: u8 = 1;

const LIST: u8 = 1;
const READ: u8 = 2;
const PAYLOADS: u8 = 3;
const EXPIRED: u8 = 4;
const REFUSED: u8 = 0;

/// A request for audit log segments or payloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentsRequest {
    /// Lists the complete segments below a record index, newest first, as many as fit in one
    /// response.
    List { below: u64 },
    /// Bytes of a segment.
    Read { segment: u64, offset: u64, length: u32 },
    /// Bytes of a payload file. From cluster version 14 on.
    Payloads { file: u64, offset: u64, length: u32 },
    /// The index of the first record whose payload the peer retains, as 8 bytes. From cluster
    /// version 14 on.
    Expired,
}

/// A complete segment, as reported by a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ListedSegment {
    /// Index of its first record.
    pub(crate) segment: u64,
    /// Index of the first record of the next segment.
    pub(crate) next: u64,
    pub(crate) bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SegmentsAnswer {
    Bytes(Bytes),
    List(Vec<ListedSegment>),
    /// The request is malformed, or the data cannot be read.
    Refused,
}

impl SegmentsRequest {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        match self {
            Self::List { below } => {
                out.put_u8(LIST);
                out.put_u64(below);
            }
            Self::Read { segment, offset, length } => {
                out.put_u8(READ);
                out.put_u64(segment);
                out.put_u64(offset);
                out.put_u32(length);
            }
            Self::Payloads { file, offset, length } => {
                out.put_u8(PAYLOADS);
                out.put_u64(file);
                out.put_u64(offset);
                out.put_u32(length);
            }
            Self::Expired => out.put_u8(EXPIRED),
        }
        out.freeze()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let request = match head(&mut bytes)? {
            LIST => Self::List { below: bytes.try_get_u64().ok()? },
            READ => Self::Read {
                segment: bytes.try_get_u64().ok()?,
                offset: bytes.try_get_u64().ok()?,
                length: bytes.try_get_u32().ok()?,
            },
            PAYLOADS => Self::Payloads {
                file: bytes.try_get_u64().ok()?,
                offset: bytes.try_get_u64().ok()?,
                length: bytes.try_get_u32().ok()?,
            },
            EXPIRED => Self::Expired,
            _ => return None,
        };
        bytes.is_empty().then_some(request)
    }
}

impl SegmentsAnswer {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        match self {
            Self::Bytes(bytes) => {
                out.put_u8(READ);
                out.put_slice(bytes);
            }
            Self::List(list) => {
                out.put_u8(LIST);
                for listed in list {
                    out.put_u64(listed.segment);
                    out.put_u64(listed.next);
                    out.put_u64(listed.bytes);
                }
            }
            Self::Refused => out.put_u8(REFUSED),
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let mut rest = &bytes[..];
        match head(&mut rest)? {
            READ => Some(Self::Bytes(bytes.slice_ref(rest))),
            LIST => {
                let mut list = Vec::new();
                while !rest.is_empty() && list.len() as u64 <= u64::from(LIST_ENTRIES_LIMIT) {
                    list.push(ListedSegment {
                        segment: rest.try_get_u64().ok()?,
                        next: rest.try_get_u64().ok()?,
                        bytes: rest.try_get_u64().ok()?,
                    });
                }
                rest.is_empty().then_some(Self::List(list))
            }
            REFUSED if rest.is_empty() => Some(Self::Refused),
            _ => None,
        }
    }
}

/// Reads the header and returns the message kind. `None` if the version is not supported.
fn head(bytes: &mut &[u8]) -> Option<u8> {
    let version = bytes.try_get_u8().ok()?;
    let kind = bytes.try_get_u8().ok()?;
    (version == VERSION).then_some(kind)
}

/// Answers a peer's request from this node's audit log. May block on a read of at most
/// [`READ_BYTES_LIMIT`] bytes.
pub fn answer<E: Engine>(engine: &E, message: &[u8]) -> Bytes {
    let answer = match SegmentsRequest::decode(message) {
        Some(SegmentsRequest::List { below }) => SegmentsAnswer::List(list(engine, below)),
        Some(SegmentsRequest::Read { segment, offset, length }) => {
            read(engine, segment, offset, length).unwrap_or_else(|error| {
                // A failed read corrupts nothing, so the node keeps running.
                tracing::error!(
                    segment,
                    offset,
                    %error,
                    "cannot read an audit log segment that a peer requested"
                );
                SegmentsAnswer::Refused
            })
        }
        Some(SegmentsRequest::Payloads { file, offset, length }) => {
            let length = usize::try_from(length.min(READ_BYTES_LIMIT)).unwrap_or(0);
            of_payloads(engine.payloads().read(file, offset, length))
        }
        Some(SegmentsRequest::Expired) => {
            of_payloads(expired_before(engine).map(|index| index.to_be_bytes().into()))
        }
        None => SegmentsAnswer::Refused,
    };
    answer.encode()
}

/// The index of the first record whose payload this node retains.
pub(crate) fn expired_before(engine: &dyn Engine) -> Result<u64, EngineError> {
    let content = engine.payloads().note(PayloadNote::Expired)?;
    Ok(parse_expired(&content).unwrap_or(0))
}

fn of_payloads(read: Result<Vec<u8>, EngineError>) -> SegmentsAnswer {
    match read {
        Ok(bytes) => SegmentsAnswer::Bytes(bytes.into()),
        Err(error) => {
            tracing::error!(%error, "cannot read payloads that a peer requested");
            SegmentsAnswer::Refused
        }
    }
}

fn list<E: Engine>(engine: &E, below: u64) -> Vec<ListedSegment> {
    let held = engine.segments();
    let next = held.iter().skip(1).map(|held| held.segment);
    let mut list: Vec<ListedSegment> = held
        .iter()
        .zip(next)
        .filter(|(held, _)| held.extent == Extent::Whole && held.segment < below)
        .map(|(held, next)| ListedSegment { segment: held.segment, next, bytes: held.bytes })
        .collect();
    list.reverse();
    list.truncate(usize::try_from(LIST_ENTRIES_LIMIT).unwrap_or(usize::MAX));
    list
}

fn read<E: Engine>(
    engine: &E,
    segment: u64,
    offset: u64,
    length: u32,
) -> Result<SegmentsAnswer, EngineError> {
    let length = usize::try_from(length.min(READ_BYTES_LIMIT)).unwrap_or(usize::MAX);
    let bytes = engine.read_segment(segment, offset, length)?;
    Ok(SegmentsAnswer::Bytes(bytes.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_back_and_others_refused() {
        let requests = [
            SegmentsRequest::List { below: 7 },
            SegmentsRequest::Read { segment: 1, offset: 2, length: 3 },
            SegmentsRequest::Payloads { file: 1, offset: 2, length: 3 },
            SegmentsRequest::Expired,
        ];
        for request in requests {
            let bytes = request.encode();
            assert_eq!(SegmentsRequest::decode(&bytes), Some(request));
            for cut in 0..bytes.len() {
                assert_eq!(SegmentsRequest::decode(&bytes[..cut]), None);
            }
            assert_eq!(SegmentsRequest::decode(&[&bytes[..], &[0]].concat()), None);
        }
        let listed = ListedSegment { segment: 1, next: 2, bytes: 3 };
        let list = vec![listed; 3];
        for answer in [
            SegmentsAnswer::Bytes(Bytes::from_static(b"abc")),
            SegmentsAnswer::List(list.clone()),
            SegmentsAnswer::Refused,
        ] {
            assert_eq!(SegmentsAnswer::decode(&answer.encode()), Some(answer));
        }
        let bytes = SegmentsAnswer::List(list).encode();
        assert_eq!(SegmentsAnswer::decode(&bytes.slice(..bytes.len() - 1)), None);
        let too_many = SegmentsAnswer::List(vec![listed; LIST_ENTRIES_LIMIT as usize + 2]);
        assert_eq!(SegmentsAnswer::decode(&too_many.encode()), None);
        assert_eq!(SegmentsAnswer::decode(&Bytes::from_static(&[2, 0])), None);
        assert_eq!(SegmentsAnswer::decode(&Bytes::from_static(&[1, 9])), None);
    }
}
