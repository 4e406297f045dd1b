//! CORS for browser-based clients: responds to preflight requests, and lists the response headers
//! that a page may read (Fetch standard, "CORS protocol").

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, HeaderName, HeaderValue, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};

use crate::answer::reply::Reply;
use crate::inbound::AllowedNames;

/// The request headers that are always allowed. A page may ask to send others too. Which of them
/// reach a server is decided later, in the same way for all clients.
const SENT: &str = "accept, authorization, content-type, last-event-id, mcp-method, mcp-name, \
    mcp-protocol-version, mcp-session-id";
/// The response headers that clients must be able to read.
const READ: HeaderValue = HeaderValue::from_static(
    "Mcp-Session-Id, MCP-Protocol-Version, WWW-Authenticate, Retry-After, Allow, Tollbook-Receipt",
);
/// How many seconds a browser may cache a preflight response.
const KEPT_S: HeaderValue = HeaderValue::from_static("600");
/// Sent when a public web page calls an address on a private network.
const PRIVATE_ASKED: HeaderName = HeaderName::from_static("access-control-request-private-network");
const PRIVATE_ALLOWED: HeaderName = HeaderName::from_static("access-control-allow-private-network");

/// The request's origin, if its pages may call the gateway.
pub(crate) fn origin(headers: &HeaderMap, names: &AllowedNames) -> Option<HeaderValue> {
    let mut origins = headers.get_all(ORIGIN).iter();
    let origin = origins.next()?;
    if origins.next().is_some() {
        return None;
    }
    let is_known = origin.to_str().is_ok_and(|text| names.knows_origin(text));
    is_known.then(|| origin.clone())
}

/// Whether this is a preflight request. It needs no token, unlike the request that follows.
pub(crate) fn is_preflight(head: &Parts) -> bool {
    let headers = &head.headers;
    head.method == Method::OPTIONS
        && headers.contains_key(ORIGIN)
        && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// The response to a preflight request from an allowed origin.
pub(crate) fn answer(asked: &HeaderMap) -> Reply {
    let more = asked.get(ACCESS_CONTROL_REQUEST_HEADERS);
    let more = more.and_then(|names| names.to_str().ok()).unwrap_or("");
    let more = more.split(',').map(str::trim);
    let more = more.filter_map(|name| name.parse::<HeaderName>().ok());
    let mut sent = SENT.to_owned();
    for name in more {
        if !SENT.split(", ").any(|known| known == name.as_str()) {
            sent = format!("{sent}, {name}");
        }
    }
    let mut reply = Reply::empty(StatusCode::NO_CONTENT)
        .with(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST, DELETE"))
        .with(ACCESS_CONTROL_MAX_AGE, KEPT_S);
    if let Ok(sent) = HeaderValue::try_from(sent) {
        reply = reply.with(ACCESS_CONTROL_ALLOW_HEADERS, sent);
    }
    if asked.contains_key(PRIVATE_ASKED) {
        reply = reply.with(PRIVATE_ALLOWED, HeaderValue::from_static("true"));
    }
    reply
}

/// Lets a page of this origin read the response. Every response has `Vary: Origin`, so that no
/// cache serves it to another origin.
pub(crate) fn show(headers: &mut HeaderMap, origin: Option<HeaderValue>) {
    headers.insert(VARY, HeaderValue::from_static("Origin"));
    if let Some(origin) = origin {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, READ);
    }
}
