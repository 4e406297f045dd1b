//! The HTTP client for receivers, and the error of a delivery.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use rustls::ClientConfig;

use tollbook_base::clock::Clock;
use tollbook_upstream::http_time::retry_after;
use tollbook_upstream::tls::{PrivateCa, explain_handshake};
use tollbook_upstream::{ConnectFailure, NotSent, Outgoing, Pool, Target, with_causes};

/// The timeout for one request and its response, or for one write.
pub(crate) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 256 << 10;
const RETRY_AFTER_MAX: Duration = Duration::from_mins(10);
/// The advice for a certificate whose issuer is not trusted.
pub(crate) const NAME_CA: &str =
    "specify its CA (`destination add --receiver-ca-file`, or `[upstream] ca_file` on a node)";

/// Why something was not delivered. The message has no secret and no URL, which can contain one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct DeliveryError {
    message: String,
    /// The receiver's status, if it responded.
    pub status: Option<StatusCode>,
    /// How long the receiver asks the sender to wait before a retry.
    pub retry_after: Option<Duration>,
}

impl DeliveryError {
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), status: None, retry_after: None }
    }

    /// Builds the message from `what`, followed by `error` and its causes.
    pub fn caused(what: &str, error: &dyn std::error::Error) -> Self {
        Self::new(format!("{what}: {}", with_causes(error)))
    }
}

/// Connects to receivers. Clones share their connections.
#[derive(Clone, Debug)]
pub struct ReceiverClient {
    /// Separate from the pool for upstream servers, so that a slow receiver cannot delay calls.
    pub pool: Pool,
    /// The CAs for receivers that have none of their own.
    pub trust: Arc<ClientConfig>,
    pub clock: Clock,
}

/// A receiver's response.
#[derive(Debug)]
pub struct ReceiverResponse {
    pub status: StatusCode,
    /// Empty if the body is too large or incomplete.
    pub body: Bytes,
    pub(crate) headers: HeaderMap,
    retry_after: Option<Duration>,
}

impl ReceiverClient {
    /// Sends one request. Redirects are not followed.
    pub async fn post(
        &self,
        target: &Target,
        head: (&'static str, HeaderMap),
        body: Bytes,
    ) -> Result<ReceiverResponse, DeliveryError> {
        let (content_type, mut headers) = head;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(USER_AGENT, HeaderValue::from_static("tollbook"));
        let request = Outgoing { method: Method::POST, headers, body };
        let deadline = self.clock.moment().after(DELIVERY_TIMEOUT);
        let sent = Box::pin(self.pool.send(target, request, deadline)).await;
        let response = sent.map_err(|error| not_sent(&error))?.response(deadline);
        let response = response.await;
        let response =
            response.map_err(|error| DeliveryError::caused("the request failed", &error))?;
        let (head, body) = response.into_parts();
        let pause = retry_after(&head.headers, self.clock.wall());
        let body = body.whole(RESPONSE_BYTES_MAX, deadline).await;
        Ok(ReceiverResponse {
            status: head.status,
            headers: head.headers,
            body: body.unwrap_or_default(),
            retry_after: pause.map(|pause| pause.min(RETRY_AFTER_MAX)),
        })
    }
}

fn not_sent(error: &NotSent) -> DeliveryError {
    if let NotSent::Connect(ConnectFailure::Tls(error)) = error {
        handshake_failed(error)
    } else {
        DeliveryError::new(with_causes(error))
    }
}

pub(crate) fn handshake_failed(error: &std::io::Error) -> DeliveryError {
    let why = explain_handshake(error, NAME_CA);
    DeliveryError::new(format!("the TLS handshake failed: {why}"))
}

impl ReceiverResponse {
    /// The body of a successful response. An error leaves the body out, because a receiver may
    /// repeat the credential in it.
    pub fn accepted(self) -> Result<Bytes, DeliveryError> {
        let advice = match self.status.as_u16() {
            200..=299 => return Ok(self.body),
            300..=399 => "redirects are not followed, so set the URL that it redirects to",
            401 | 403 => "check the credential",
            404 | 405 | 410 => "check the URL",
            413 => "raise its request size limit",
            429 | 503 => "it is busy",
            _ => "see its log",
        };
        Err(self.refusal(advice))
    }

    /// An error with the response's status and `Retry-After`.
    #[must_use]
    pub fn refusal(&self, advice: &str) -> DeliveryError {
        DeliveryError {
            message: format!("the receiver responded with {}; {advice}", self.status),
            status: Some(self.status),
            retry_after: self.retry_after,
        }
    }
}

/// Parses a receiver's HTTP URL. If `ca` is given, only its CAs are trusted for the receiver.
pub fn receiver_target(url: &str, ca: Option<&str>) -> Result<Target, DeliveryError> {
    if url::Url::parse(url).is_ok_and(|url| !url.username().is_empty() || url.password().is_some())
    {
        let message = "the URL contains a user name or password; use the `credential` setting";
        return Err(DeliveryError::new(message));
    }
    let target = Target::parse(url).map_err(|error| DeliveryError::new(error.to_string()))?;
    if !target.references().is_empty() {
        let message = "the URL cannot refer to a credential; use the `credential` setting";
        return Err(DeliveryError::new(message));
    }
    Ok(target.issued_by(private_ca(ca)?))
}

/// As [`receiver_target`], for data that must not cross a network in plain text.
pub fn confidential_target(url: &str, ca: Option<&str>) -> Result<Target, DeliveryError> {
    let target = receiver_target(url, ca)?;
    if target.is_tls() || target.is_loopback() {
        return Ok(target);
    }
    let message = "the URL must start with `https://`, unless the receiver is on the same machine";
    Err(DeliveryError::new(message))
}

pub(crate) fn private_ca(pem: Option<&str>) -> Result<Option<PrivateCa>, DeliveryError> {
    let ca = pem.map(|pem| PrivateCa::parse(pem.as_bytes())).transpose();
    ca.map_err(|error| DeliveryError::caused("the CA certificates cannot be used", &error))
}

/// Builds a header value that is marked as sensitive, so that it is never printed.
pub(crate) fn secret_header(parts: &[&[u8]]) -> Result<HeaderValue, DeliveryError> {
    let text = zeroize::Zeroizing::new(parts.concat());
    let value = HeaderValue::from_bytes(&text);
    let mut value = value.map_err(|_| DeliveryError::new("the credential must be one line"))?;
    value.set_sensitive(true);
    Ok(value)
}
