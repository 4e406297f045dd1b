//! Cosigning messages: `version u8 ‖ kind u8 ‖ body`, where the body fills the rest. See
//! `FORMAT.md`. The transport authenticates the sender and guarantees integrity.

use bytes::{BufMut, Bytes, BytesMut};

use tollbook_audit::limits::NOTE_BYTES_MAX;

use super::Root;
use crate::limits::COSIGNATURE_BYTES_LIMIT;

const VERSION: u8 = 1;

const COSIGN: u8 = 1;
const KEEP: u8 = 2;

const BEHIND: u8 = 16;
const DIFFERS: u8 = 17;
const KEPT: u8 = 18;
const LATER: u8 = 19;
const PASSED: u8 = 20;
const REFUSED: u8 = 21;
const SIGNED: u8 = 22;
const STOPPED: u8 = 23;

/// Why a message cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WireError {
    #[error("not a cosigning message")]
    Malformed,
    #[error("a cosigning message has version {version}, but this binary supports {VERSION}")]
    Version { version: u8 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CosignRequest {
    /// Requests a cosignature of this checkpoint, which the audit log's key has signed.
    Cosign { note: String },
    /// Asks the node to store this checkpoint, which a majority has cosigned.
    Keep { note: String },
}

/// The response to a [`CosignRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CosignAnswer {
    /// The node's audit log did not reach that size in time.
    Behind,
    /// The node's audit log has this other root at that size, and it signs no other.
    Differs { root: Root },
    /// The node has stored that checkpoint, or a newer one.
    Kept,
    /// The node will process that checkpoint when its audit log reaches the size.
    Later,
    /// The node has promised a larger size, or no longer remembers that size.
    Passed,
    /// The request is malformed, or the checkpoint lacks the audit log's signature or a majority.
    Refused,
    /// The node's cosignature line.
    Signed { line: String },
    /// The node has stopped signing.
    Stopped,
}

impl CosignRequest {
    pub(crate) fn encode(&self) -> Bytes {
        match self {
            Self::Cosign { note } => message(COSIGN, note.as_bytes()),
            Self::Keep { note } => message(KEEP, note.as_bytes()),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let (kind, body) = open(bytes)?;
        let note = text(body, NOTE_BYTES_MAX)?;
        match kind {
            COSIGN => Ok(Self::Cosign { note }),
            KEEP => Ok(Self::Keep { note }),
            _ => Err(WireError::Malformed),
        }
    }
}

impl CosignAnswer {
    pub(crate) fn encode(&self) -> Bytes {
        match self {
            Self::Behind => message(BEHIND, &[]),
            Self::Differs { root } => message(DIFFERS, root),
            Self::Kept => message(KEPT, &[]),
            Self::Later => message(LATER, &[]),
            Self::Passed => message(PASSED, &[]),
            Self::Refused => message(REFUSED, &[]),
            Self::Signed { line } => message(SIGNED, line.as_bytes()),
            Self::Stopped => message(STOPPED, &[]),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let (kind, body) = open(bytes)?;
        let bare = |answer| match body {
            [] => Ok(answer),
            _ => Err(WireError::Malformed),
        };
        match kind {
            BEHIND => bare(Self::Behind),
            DIFFERS => {
                let root = body.try_into().map_err(|_| WireError::Malformed)?;
                Ok(Self::Differs { root })
            }
            KEPT => bare(Self::Kept),
            LATER => bare(Self::Later),
            PASSED => bare(Self::Passed),
            REFUSED => bare(Self::Refused),
            SIGNED => {
                let line = text(body, COSIGNATURE_BYTES_LIMIT)?;
                Ok(Self::Signed { line })
            }
            STOPPED => bare(Self::Stopped),
            _ => Err(WireError::Malformed),
        }
    }
}

fn message(kind: u8, body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(2 + body.len());
    bytes.put_u8(VERSION);
    bytes.put_u8(kind);
    bytes.put_slice(body);
    bytes.freeze()
}

fn open(bytes: &[u8]) -> Result<(u8, &[u8]), WireError> {
    match bytes {
        [VERSION, kind, body @ ..] => Ok((*kind, body)),
        [version, _, ..] => Err(WireError::Version { version: *version }),
        _ => Err(WireError::Malformed),
    }
}

fn text(body: &[u8], bytes_max: usize) -> Result<String, WireError> {
    if body.len() > bytes_max {
        return Err(WireError::Malformed);
    }
    let text = str::from_utf8(body).map_err(|_| WireError::Malformed)?;
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each message in hex, in the order of `messages`, then `answers`.
    const GOLDEN: &str = include_str!("messages.hex");

    fn messages() -> Vec<CosignRequest> {
        let note = || "o\n1\nr\n\n— o c2ln\n".to_owned();
        vec![CosignRequest::Cosign { note: note() }, CosignRequest::Keep { note: note() }]
    }

    fn answers() -> Vec<CosignAnswer> {
        vec![
            CosignAnswer::Behind,
            CosignAnswer::Differs { root: [0xab; 32] },
            CosignAnswer::Kept,
            CosignAnswer::Later,
            CosignAnswer::Passed,
            CosignAnswer::Refused,
            CosignAnswer::Signed { line: "— o/n1 c2ln\n".to_owned() },
            CosignAnswer::Stopped,
        ]
    }

    #[test]
    fn messages_have_their_golden_bytes() {
        let messages = messages();
        let answers = answers();
        let encoded = messages.iter().map(CosignRequest::encode);
        let encoded: Vec<Bytes> = encoded.chain(answers.iter().map(CosignAnswer::encode)).collect();
        let hex: Vec<String> = encoded.iter().map(|bytes| tollbook_audit::hex(bytes)).collect();
        assert_eq!(hex, GOLDEN.lines().collect::<Vec<_>>());
        let (asked, answered) = encoded.split_at(messages.len());
        for (bytes, message) in asked.iter().zip(&messages) {
            assert_eq!(CosignRequest::decode(bytes).as_ref(), Ok(message));
            assert_eq!(CosignAnswer::decode(bytes), Err(WireError::Malformed));
        }
        for (bytes, answer) in answered.iter().zip(&answers) {
            assert_eq!(CosignAnswer::decode(bytes).as_ref(), Ok(answer));
            assert_eq!(CosignRequest::decode(bytes), Err(WireError::Malformed));
        }
    }

    #[test]
    fn other_versions_cut_bytes_and_bytes_left_over_are_refused() {
        for bytes in [&[][..], &[VERSION], &[9]] {
            assert_eq!(CosignRequest::decode(bytes), Err(WireError::Malformed));
            assert_eq!(CosignAnswer::decode(bytes), Err(WireError::Malformed));
        }
        let version = Err(WireError::Version { version: 2 });
        assert_eq!(CosignRequest::decode(&[2, COSIGN, b'x']), version);
        assert_eq!(CosignAnswer::decode(&[2, KEPT]).map(|_| ()), version.map(|_| ()));
        for kind in [BEHIND, KEPT, LATER, PASSED, REFUSED, STOPPED] {
            let long = CosignAnswer::decode(&[VERSION, kind, 0]);
            assert_eq!(long, Err(WireError::Malformed), "{kind}");
        }
        for length in [0, 31, 33] {
            let body = message(DIFFERS, &vec![1; length]);
            assert_eq!(CosignAnswer::decode(&body), Err(WireError::Malformed), "{length}");
        }
        assert_eq!(CosignRequest::decode(&[VERSION, KEEP, 0xff]), Err(WireError::Malformed));
    }

    #[test]
    fn texts_are_read_up_to_their_bounds() {
        let at = message(KEEP, &vec![b'x'; NOTE_BYTES_MAX]);
        assert!(CosignRequest::decode(&at).is_ok());
        let over = message(KEEP, &vec![b'x'; NOTE_BYTES_MAX + 1]);
        assert_eq!(CosignRequest::decode(&over), Err(WireError::Malformed));
        let at = message(SIGNED, &vec![b'x'; COSIGNATURE_BYTES_LIMIT]);
        assert!(CosignAnswer::decode(&at).is_ok());
        let over = message(SIGNED, &vec![b'x'; COSIGNATURE_BYTES_LIMIT + 1]);
        assert_eq!(CosignAnswer::decode(&over), Err(WireError::Malformed));
    }

    fn hostile() -> impl Strategy<Value = Vec<u8>> {
        let body = prop_oneof![
            proptest::collection::vec(any::<u8>(), 0..80),
            ".{0,40}".prop_map(String::into_bytes),
        ];
        (0..4u8, 0..32u8, body).prop_map(|(version, kind, body)| {
            let mut bytes = vec![version, kind];
            bytes.extend(body);
            bytes
        })
    }

    proptest! {
        #[test]
        fn decoding_never_panics_and_encodings_are_canonical(
            bytes in prop_oneof![hostile(), proptest::collection::vec(any::<u8>(), 0..80)],
        ) {
            if let Ok(message) = CosignRequest::decode(&bytes) {
                prop_assert_eq!(&message.encode()[..], &bytes[..]);
            }
            if let Ok(answer) = CosignAnswer::decode(&bytes) {
                prop_assert_eq!(&answer.encode()[..], &bytes[..]);
            }
        }

        #[test]
        fn messages_round_trip(
            text in ".{0,80}",
            root in any::<[u8; 32]>(),
        ) {
            for message in [
                CosignRequest::Cosign { note: text.clone() },
                CosignRequest::Keep { note: text.clone() },
            ] {
                prop_assert_eq!(CosignRequest::decode(&message.encode()), Ok(message));
            }
            for answer in [CosignAnswer::Differs { root }, CosignAnswer::Signed { line: text }] {
                prop_assert_eq!(CosignAnswer::decode(&answer.encode()), Ok(answer));
            }
        }
    }
}
