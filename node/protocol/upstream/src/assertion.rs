//! The signed assertion that tells an upstream server who called, and what exactly was sent.

use http::{HeaderName, HeaderValue};
use serde::Serialize;
use uuid::Uuid;

use crate::Outgoing;
use crate::jws::{JwsKey, sha256_hex};

/// The request header that carries the assertion.
pub const ASSERTION: HeaderName = HeaderName::from_static("tollbook-assertion");
/// How long an assertion is valid. A server remembers each for this long, to detect a replay.
const LIFETIME_SECONDS: u64 = 60;

/// What the gateway asserts about one request.
#[derive(Debug, Serialize)]
pub struct Assertion<'a> {
    /// The log ID.
    pub iss: &'a str,
    /// The server's URL, without its query.
    pub aud: &'a str,
    /// The grant's ID, or `tollbook` for a request of the gateway itself.
    pub sub: &'a str,
    /// The grant's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grant: Option<&'a str>,
    /// The grant's owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<&'a str>,
    /// The call's ID, if the request is a recorded call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub call: Option<&'a str>,
    /// The index of the call's intent record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<u64>,
    /// The time, in seconds since the Unix epoch.
    pub iat: u64,
}

#[derive(Serialize)]
struct AssertionClaims<'a> {
    #[serde(flatten)]
    about: &'a Assertion<'a>,
    exp: u64,
    jti: &'a str,
    htm: &'a str,
    body_sha256: &'a str,
}

impl Assertion<'_> {
    /// Signs the assertion for exactly this request, and adds the header. `None` if signing failed.
    pub fn add_to(&self, outgoing: &mut Outgoing, key: &JwsKey) -> Option<()> {
        let token = key.sign(&AssertionClaims {
            about: self,
            exp: self.iat.saturating_add(LIFETIME_SECONDS),
            jti: &Uuid::new_v4().to_string(),
            htm: outgoing.method.as_str(),
            body_sha256: &sha256_hex(&outgoing.body),
        })?;
        let mut value = HeaderValue::try_from(token).ok()?;
        value.set_sensitive(true);
        outgoing.headers.insert(ASSERTION, value);
        Some(())
    }
}
