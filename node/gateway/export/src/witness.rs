//! The client side of the C2SP `tlog-witness` protocol, without its transport.

use http::StatusCode;
use url::Url;

use tollbook_audit::dir::{self, ProveError};

/// The most requests for one signature. The witness's checkpoint can advance between two requests
/// if other clients submit to it too.
const ATTEMPTS_MAX: u32 = 4;

/// Why a witness did not sign.
#[derive(Debug, thiserror::Error)]
pub enum CosignatureError {
    /// The witness has signed more records than this copy of the log has.
    #[error(
        "the witness has signed {known} records of this audit log, more than this copy has; the \
         copy is out of date, or records are missing"
    )]
    Ahead {
        /// The tree size that the witness has signed.
        known: u64,
    },
    /// The witness has signed a different history of the log.
    #[error(
        "this audit log has two histories: the {known} records that the witness has signed are not \
         the first {known} of this copy; preserve this copy and ask the witness for its \
         checkpoint, which together prove the fork"
    )]
    Forked {
        /// The tree size that the witness has signed.
        known: u64,
    },
    /// The consistency proof for the request cannot be built.
    #[error("cannot prove that the audit log extends the witness's checkpoint")]
    Growth(#[from] ProveError),
    /// The witness's checkpoint advanced during every attempt.
    #[error("the witness's checkpoint changed during each attempt; try again")]
    Moving,
    /// The witness rejected the request.
    #[error("the witness refused to sign: {status} {text}")]
    Refused {
        status: StatusCode,
        /// The start of the response body.
        text: String,
    },
}

/// Asks a witness for one signature: call `request` and `response` in turn until it has signed.
#[derive(Debug, Default)]
pub struct WitnessExchange {
    /// The size that the witness is thought to have signed.
    known: u64,
    attempts: u32,
    note: String,
}

/// The URL of the witness's `add-checkpoint` endpoint.
#[must_use]
pub fn submission_url(mut witness: Url) -> Url {
    if let Ok(mut path) = witness.path_segments_mut() {
        path.pop_if_empty().push("add-checkpoint");
    }
    witness
}

impl WitnessExchange {
    /// The body of the next request, for the newest checkpoint of the log in `dir`. Blocks.
    pub fn request(&mut self, dir: impl Into<dir::LogFolder>) -> Result<String, CosignatureError> {
        self.attempts += 1;
        if self.attempts > ATTEMPTS_MAX {
            return Err(CosignatureError::Moving);
        }
        let growth = match dir::prove_consistency_from(dir, self.known) {
            Err(ProveError::Unknown) => return Err(CosignatureError::Ahead { known: self.known }),
            growth => growth?,
        };
        let body = growth.to_string();
        self.note = growth.note;
        Ok(body)
    }

    /// Returns the checkpoint with the witness's unverified signature lines appended, or `None` if
    /// another request is needed.
    pub fn response(
        &mut self,
        status: StatusCode,
        body: &[u8],
    ) -> Result<Option<String>, CosignatureError> {
        let text = String::from_utf8_lossy(body);
        let known = self.known;
        match (status, text.trim_end().parse()) {
            (StatusCode::OK, _) if text.starts_with("\u{2014} ") => {
                Ok(Some(std::mem::take(&mut self.note) + &text))
            }
            // The proof starts from this log's first `known` records, so the witness has signed
            // different ones. Until 2026 the protocol reported this as a conflict with the same
            // size.
            (StatusCode::UNPROCESSABLE_ENTITY, _) if known > 0 => {
                Err(CosignatureError::Forked { known })
            }
            (StatusCode::CONFLICT, Ok(size)) if size == known && known > 0 => {
                Err(CosignatureError::Forked { known })
            }
            (StatusCode::CONFLICT, Ok(size)) => {
                self.known = size;
                Ok(None)
            }
            (_, _) => {
                let text = text.chars().filter(|c| !c.is_control()).take(200).collect();
                Err(CosignatureError::Refused { status, text })
            }
        }
    }
}
