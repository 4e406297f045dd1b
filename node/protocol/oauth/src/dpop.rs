//! Makes proofs of possession (RFC 9449).

use http::{HeaderValue, Method};
use serde::{Deserialize, Serialize};
use url::Url;

use tollbook_commands::command::Micros;
use tollbook_upstream::jws::{JwsKey, sha256_base64};

use crate::random::random_text;

/// The `typ` in a proof's header.
pub const PROOF_TYPE: &str = "dpop+jwt";

/// The claims of a proof.
#[derive(Debug, Serialize, Deserialize)]
pub struct ProofClaims {
    pub jti: String,
    pub htm: String,
    pub htu: String,
    pub iat: serde_json::Number,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ath: Option<String>,
}

/// Creates a proof for one request. `None` if the URL is invalid, or the system has no randomness.
pub fn prove(
    key: &JwsKey,
    method: &Method,
    url: &str,
    token: Option<&str>,
    now: Micros,
) -> Option<HeaderValue> {
    let claims = ProofClaims {
        jti: random_text(),
        htm: method.to_string(),
        htu: without_query(url)?.into(),
        iat: (now.0 / 1_000_000).into(),
        ath: token.map(|token| sha256_base64(token.as_bytes())),
    };
    key.sign_with_key(PROOF_TYPE, &claims)?.try_into().ok()
}

/// The part of a URL that a proof covers.
pub fn without_query(url: &str) -> Option<Url> {
    let mut url = Url::parse(url).ok()?;
    url.set_query(None);
    url.set_fragment(None);
    Some(url)
}
