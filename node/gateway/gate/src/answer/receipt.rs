//! A signed receipt for one call, which a client asks for with the header `Tollbook-Receipt`.
//!
//! The receipt carries its public key, and the call's intent record has that key's thumbprint. So
//! any export that has the call can verify it, whatever has become of the key.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use tollbook_audit::hex;
use tollbook_mcp::sse::Splitter;
use tollbook_state::command::CallId;
use tollbook_upstream::headers::is_event_stream;
use tollbook_upstream::jws::{JwsKey, sha256_hex};

/// The header that requests a receipt, and that carries it in the response.
pub(crate) const RECEIPT: HeaderName = HeaderName::from_static("tollbook-receipt");
/// The `typ` of a receipt.
pub const RECEIPT_TYPE: &str = "tollbook-receipt+jwt";

/// The claims of a signed receipt.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReceiptClaims {
    /// The log ID.
    pub iss: String,
    /// When the request arrived, in seconds since the Unix epoch.
    pub iat: u64,
    /// The call's ID.
    pub call: String,
    /// The index of its intent record.
    pub record: u64,
    /// The hash of that record's frame.
    pub frame: String,
    /// The index of its outcome record. A denied call has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome_record: Option<u64>,
    /// The hash of the request body, as the client sent it.
    pub request_sha256: String,
    /// The hash of the JSON-RPC response, as the client receives it.
    pub response_sha256: String,
}

/// Collects what a receipt needs while its call goes through the gateway.
#[derive(Debug)]
pub(crate) struct ReceiptDraft {
    pub(crate) key: Arc<JwsKey>,
    issuer: Arc<str>,
    seconds: u64,
    is_taken: AtomicBool,
    pub(crate) request_sha256: OnceLock<String>,
    /// The call ID, the intent's index and the hash of its frame.
    pub(crate) intent: OnceLock<(CallId, u64, [u8; 32])>,
    pub(crate) outcome: OnceLock<u64>,
}

impl ReceiptDraft {
    pub(crate) const fn new(key: Arc<JwsKey>, issuer: Arc<str>, seconds: u64) -> Self {
        Self {
            key,
            issuer,
            seconds,
            is_taken: AtomicBool::new(false),
            request_sha256: OnceLock::new(),
            intent: OnceLock::new(),
            outcome: OnceLock::new(),
        }
    }

    /// The draft for a new attempt of the same request.
    pub(crate) fn renewed(&self) -> Self {
        Self {
            is_taken: AtomicBool::new(true),
            request_sha256: self.request_sha256.clone(),
            ..Self::new(Arc::clone(&self.key), Arc::clone(&self.issuer), self.seconds)
        }
    }

    /// Returns true only the first time, because a receipt covers one call.
    pub(crate) fn take(&self) -> bool {
        !self.is_taken.swap(true, Ordering::Relaxed)
    }

    /// Adds the receipt to the end of a response, if the call was recorded. In a stream whose
    /// headers are already sent, it is a comment before the last event.
    pub(crate) fn add_to(&self, headers: &mut HeaderMap, body: &mut Bytes, has_begun: bool) {
        let token = if has_begun || headers.get(CONTENT_TYPE).is_some_and(is_event_stream) {
            let events = Splitter::new(usize::MAX).push_shared(body.clone()).unwrap_or_default();
            let message = events.into_iter().rev().find_map(|event| event.data);
            message.and_then(|message| self.sign(&message))
        } else {
            self.sign(body)
        };
        match token {
            Some(token) if has_begun => {
                *body = [format!(": {RECEIPT} {token}\n\n").as_bytes(), body].concat().into();
            }
            Some(token) => headers.extend(HeaderValue::try_from(token).map(|it| (RECEIPT, it))),
            None => {}
        }
    }

    fn sign(&self, response: &[u8]) -> Option<String> {
        let (call, record, frame) = self.intent.get()?;
        let claims = ReceiptClaims {
            iss: self.issuer.to_string(),
            iat: self.seconds,
            call: Uuid::from_bytes(call.0).to_string(),
            record: *record,
            frame: hex(frame),
            outcome_record: self.outcome.get().copied(),
            request_sha256: self.request_sha256.get()?.clone(),
            response_sha256: sha256_hex(response),
        };
        self.key.sign_with_key(RECEIPT_TYPE, &claims)
    }
}
