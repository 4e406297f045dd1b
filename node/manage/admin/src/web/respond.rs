//! Helpers for admin API handlers: parsing bodies and preconditions, and rendering objects and
//! times.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::{FromRequest, FromRequestParts, Query, Request};
use axum::response::{IntoResponse, Response};
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, ETAG, HeaderValue, IF_MATCH, LOCATION};
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use serde::Serialize;
use serde::de::DeserializeOwned;
use uuid::Uuid;

use tollbook_control::config::read_duration;
use tollbook_evidence::calls::evicted::EvictionError;
use tollbook_state::State;
use tollbook_state::command::{Micros, ServerId};

use super::problem::AdminApiError;
use crate::AdminContext;
use crate::change::checks::shortened;

/// The default size limit of a JSON request body, such as a server or a grant.
const OBJECT_BYTES_MAX: usize = 64 << 10;

/// Responds with an object as JSON, and with its revision as the `ETag`.
pub(crate) fn object(
    status: StatusCode,
    object: &impl Serialize,
    revision: Option<u64>,
) -> Result<Response, AdminApiError> {
    let body = serde_json::to_vec(object).map_err(|_| AdminApiError::Internal)?;
    let mut response = (status, body).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(tag) = revision.and_then(|rev| HeaderValue::try_from(format!("\"{rev}\"")).ok()) {
        headers.insert(ETAG, tag);
    }
    Ok(response)
}

/// Responds with `201 Created`, the new object and its `Location`.
pub(crate) fn made(
    path: &str,
    object: &impl Serialize,
    revision: u64,
) -> Result<Response, AdminApiError> {
    let mut response = self::object(StatusCode::CREATED, object, Some(revision))?;
    if let Ok(location) = HeaderValue::try_from(format!("/api/v1/{path}")) {
        response.headers_mut().insert(LOCATION, location);
    }
    Ok(response)
}

/// Extracts a required JSON body of at most `LIMIT` bytes.
pub(crate) struct JsonBody<T, const LIMIT: usize = OBJECT_BYTES_MAX>(pub(crate) T);

impl<T: DeserializeOwned, const LIMIT: usize> FromRequest<Arc<AdminContext>>
    for JsonBody<T, LIMIT>
{
    type Rejection = AdminApiError;

    async fn from_request(
        request: Request,
        context: &Arc<AdminContext>,
    ) -> Result<Self, AdminApiError> {
        let bytes = body(request, LIMIT, context.gateway.deadlines().body).await?;
        serde_json::from_slice(&bytes).map(Self).map_err(AdminApiError::Json)
    }
}

/// A body that may be missing or `null`.
pub(crate) struct OptionalBody<T>(pub(crate) T);

impl<T: DeserializeOwned + Default> FromRequest<Arc<AdminContext>> for OptionalBody<T> {
    type Rejection = AdminApiError;

    async fn from_request(
        request: Request,
        context: &Arc<AdminContext>,
    ) -> Result<Self, AdminApiError> {
        if request.body().is_end_stream() {
            return Ok(Self(T::default()));
        }
        let JsonBody(given) = JsonBody::<Option<T>>::from_request(request, context).await?;
        Ok(Self(given.unwrap_or_default()))
    }
}

/// Extracts the query string. An invalid query is rejected with problem details, like other errors.
pub(crate) struct QueryParams<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for QueryParams<T> {
    type Rejection = AdminApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, AdminApiError> {
        Query::try_from_uri(&parts.uri)
            .map(|Query(asked)| Self(asked))
            .map_err(|error| AdminApiError::Query { reason: error.body_text() })
    }
}

/// Runs blocking or long work off the runtime's worker threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, AdminApiError> {
    tokio::task::spawn_blocking(work).await.map_err(|_panicked| AdminApiError::Internal)
}

/// Logs why the audit log cannot be read, and returns the generic error for the client.
pub(crate) fn unreadable(error: impl std::fmt::Display) -> AdminApiError {
    tracing::error!(%error, "cannot read the audit log");
    AdminApiError::Log
}

/// As [`unreadable`], but says so if the cause is the archive.
pub(crate) fn unreadable_log(error: &(dyn std::error::Error + 'static)) -> AdminApiError {
    match EvictionError::behind(error) {
        Some(cause) => AdminApiError::ArchiveRead(tollbook_upstream::with_causes(cause)),
        None => unreadable(error),
    }
}

/// Parses a duration such as `7d`, and returns the time that long ago.
pub(crate) fn ago(context: &AdminContext, text: &str) -> Result<Micros, AdminApiError> {
    Ok(Micros(now(context).0.saturating_sub(micros(text)?)))
}

/// Parses a duration in a query, such as `1m`, into microseconds.
pub(crate) fn micros(text: &str) -> Result<u64, AdminApiError> {
    read_duration(text).and_then(|time| time.as_micros().try_into().ok()).ok_or_else(|| {
        AdminApiError::Query {
            reason: format!("`{}` is not a duration such as `1h`", shortened(text)),
        }
    })
}

/// Reads a body of JSON, at most `limit` bytes of it, within `time`.
pub(crate) async fn body(
    request: Request,
    limit: usize,
    time: Duration,
) -> Result<Bytes, AdminApiError> {
    let headers = request.headers();
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = kind.to_ascii_lowercase().replace([' ', '"'], "");
    let plain = matches!(kind.as_str(), "application/json" | "application/json;charset=utf-8");
    if !plain || headers.contains_key(CONTENT_ENCODING) {
        return Err(AdminApiError::TypeUnsupported);
    }
    let whole = Limited::new(request.into_body(), limit).collect();
    match tokio::time::timeout(time, whole).await {
        Ok(Ok(whole)) => Ok(whole.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            Err(AdminApiError::BodyTooLarge { limit })
        }
        Ok(Err(_)) | Err(_) => Err(AdminApiError::BodyLate),
    }
}

/// Waits until this node has applied everything committed so far, even across an election. A change
/// must not be based on state older than what its author has already seen.
pub(crate) async fn catch_up(context: &AdminContext) -> Result<(), AdminApiError> {
    context.probe.catch_up().await?;
    context.replica.refresh();
    Ok(())
}

/// The time by this node's clock, or the replicated time if that is later.
pub(crate) fn now(context: &AdminContext) -> Micros {
    context.replica.whole().read(State::now).max(context.replica.now())
}

/// The revisions that a change may replace, according to `If-Match`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum IfMatch {
    /// No header: the object may have any revision, or not exist.
    Absent,
    /// `*`: the object must exist.
    Any,
    /// The object must have one of these revisions.
    OneOf(Vec<u64>),
}

impl IfMatch {
    /// Checks the precondition against the current `revision`, which is 0 if the object does not
    /// exist. Returns the revision that the object must still have at commit time, if any.
    pub(crate) fn check(&self, revision: u64) -> Result<Option<u64>, AdminApiError> {
        match self {
            Self::Absent => Ok(None),
            Self::Any if revision > 0 => Ok(None),
            Self::OneOf(wanted) if wanted.contains(&revision) => Ok(Some(revision)),
            Self::OneOf(_) if self.only_creates() => Err(AdminApiError::AlreadyExists),
            Self::Any | Self::OneOf(_) => Err(AdminApiError::PreconditionFailed { revision }),
        }
    }

    pub(crate) fn only_creates(&self) -> bool {
        matches!(self, Self::OneOf(wanted) if *wanted == [0])
    }
}

impl<S: Sync> FromRequestParts<S> for IfMatch {
    type Rejection = AdminApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, AdminApiError> {
        if_match(&parts.headers)
    }
}

/// Reads `If-Match`: `*`, or a list of tags (RFC 9110, 13.1.1).
fn if_match(headers: &HeaderMap) -> Result<IfMatch, AdminApiError> {
    let mut wanted = Vec::new();
    for value in headers.get_all(IF_MATCH) {
        let text = value.to_str().map_err(|_| AdminApiError::PreconditionInvalid)?;
        if text == "*" {
            return Ok(IfMatch::Any);
        }
        tags(text, &mut wanted).ok_or(AdminApiError::PreconditionInvalid)?;
    }
    if headers.contains_key(IF_MATCH) { Ok(IfMatch::OneOf(wanted)) } else { Ok(IfMatch::Absent) }
}

/// Adds the revisions in a list of entity tags to `revisions`. Weak and non-numeric tags are valid,
/// but match nothing. Returns `None` if the list is malformed.
fn tags(mut text: &str, revisions: &mut Vec<u64>) -> Option<()> {
    let mut has_tag = false;
    loop {
        text = text.trim_start_matches([' ', '\t', ',']);
        if text.is_empty() {
            return has_tag.then_some(());
        }
        let weak = text.strip_prefix("W/");
        let (tag, rest) = weak.unwrap_or(text).strip_prefix('"')?.split_once('"')?;
        let revision: Option<u64> = if weak.is_none() { tag.parse().ok() } else { None };
        revisions.extend(revision);
        has_tag = true;
        text = rest.trim_start_matches([' ', '\t']);
        if !text.is_empty() && !text.starts_with(',') {
            return None;
        }
    }
}

/// The URL that a server's clients are configured with.
pub(crate) fn endpoint(context: &AdminContext, state: &State, server: ServerId) -> String {
    let base = context.gateway.door.base_url.trim_end_matches('/');
    if server == ServerId::ALL {
        return format!("{base}/mcp/");
    }
    if state.servers.get(&server).is_some_and(|it| it.upstream.is_hooks()) {
        return format!("{base}/hooks/");
    }
    endpoint_at(context, &Uuid::from_bytes(server.0).to_string())
}

/// The endpoint with a server's ID or name.
pub(crate) fn endpoint_at(context: &AdminContext, server: &str) -> String {
    let base = context.gateway.door.base_url.trim_end_matches('/');
    format!("{base}/mcp/{server}/")
}

/// Responds with a text body of the content type `kind`.
pub(crate) fn text(status: StatusCode, kind: &'static str, text: String) -> Response {
    let mut response = (status, Body::from(text)).into_response();
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_may_name_any_of_several_revisions() {
        let read = |lines: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(IF_MATCH, HeaderValue::from_static(line));
            }
            if_match(&headers).ok()
        };
        let one_of = |revisions: &[u64]| Some(IfMatch::OneOf(revisions.to_vec()));
        assert_eq!(read(&[]), Some(IfMatch::Absent));
        assert_eq!(read(&["*"]), Some(IfMatch::Any));
        assert_eq!(read(&["\"7\""]), one_of(&[7]));
        assert_eq!(read(&["\"7\", \"8\",\"9\""]), one_of(&[7, 8, 9]));
        assert_eq!(read(&["\"7\"", "\"8\""]), one_of(&[7, 8]));
        assert_eq!(read(&["W/\"7\", \"a,b\" ,, \"8\""]), one_of(&[8]));
        for no_list in ["", "7", "\"7", "\"7\" \"8\"", "\"7\", *", "w/\"7\""] {
            assert_eq!(read(&[no_list]), None, "{no_list}");
        }
    }

    #[test]
    fn if_match_is_checked_against_the_current_revision() {
        let one_of = IfMatch::OneOf(vec![2, 3]);
        assert_eq!(one_of.check(3).ok(), Some(Some(3)));
        assert!(one_of.check(4).is_err());
        assert_eq!(IfMatch::Absent.check(0).ok(), Some(None));
        assert_eq!(IfMatch::Any.check(4).ok(), Some(None));
        assert!(IfMatch::Any.check(0).is_err());
    }
}
