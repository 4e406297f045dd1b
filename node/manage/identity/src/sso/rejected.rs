//! Sign-in errors, rendered as JSON for a client or as a page for a user.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use http::{Response, StatusCode};
use serde_json::{Value, json};

use tollbook_upstream::headers::JSON;

use super::page;
use tollbook_oauth::error::OAuthError;

#[derive(Debug)]
pub(super) struct Rejected {
    status: StatusCode,
    /// The OAuth error code.
    pub(super) error: &'static str,
    /// [`Self::new`] keeps only characters that `error_description` allows (RFC 6749, section 5.2).
    pub(super) why: String,
}

impl Rejected {
    pub(super) fn new(status: StatusCode, error: &'static str, why: &str) -> Self {
        let why = why.chars().filter(|c| matches!(c, ' '..='~') && !matches!(c, '"' | '\\'));
        Self { status, error, why: why.collect() }
    }

    pub(super) fn bad(error: &'static str, why: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, error, why)
    }

    pub(super) fn request(why: &str) -> Self {
        Self::bad("invalid_request", why)
    }

    pub(super) fn denied(why: &str) -> Self {
        Self::new(StatusCode::FORBIDDEN, "access_denied", why)
    }

    pub(super) fn rules_changing() -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "temporarily_unavailable",
            "the SSO rules are being changed, or name a policy that no longer exists; try again \
             later",
        )
    }

    pub(super) fn as_json(&self) -> Response<Bytes> {
        let said = json!({ "error": self.error, "error_description": self.why });
        self.with_retry(json(self.status, &said))
    }

    /// For the script of "My access", which reads RFC 9457.
    pub(super) fn as_problem(&self) -> Response<Bytes> {
        let said = json!({ "status": self.status.as_u16(), "detail": self.why });
        self.with_retry(json(self.status, &said))
    }

    pub(super) fn as_page(&self) -> Response<Bytes> {
        self.with_retry(page::message(self.status, "The request failed", &self.why))
    }

    pub(super) fn is_temporary(&self) -> bool {
        matches!(self.status.as_u16(), 429 | 503)
    }

    fn with_retry(&self, mut response: Response<Bytes>) -> Response<Bytes> {
        if self.is_temporary() {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<OAuthError> for Rejected {
    /// The causes are only logged, because they may name internal files and addresses.
    fn from(error: OAuthError) -> Self {
        let later =
            |why: &str| Self::new(StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable", why);
        if matches!(error, OAuthError::NoRules) {
            return later(&error.to_string());
        }
        tracing::warn!(error = error.explained(), "a sign-in step was rejected");
        if error.is_temporary() || matches!(error, OAuthError::Secret(_)) {
            later(&error.to_string())
        } else {
            Self::denied(&error.to_string())
        }
    }
}

pub(super) fn json(status: StatusCode, value: &Value) -> Response<Bytes> {
    let mut response = Response::new(value.to_string().into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}
