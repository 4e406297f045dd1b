//! Allowlists of the HTTP headers that are forwarded in each direction. All others are dropped.

use http::header::{
    ACCEPT, ACCEPT_ENCODING, ALLOW, AUTHORIZATION, CACHE_CONTROL, CONNECTION, CONTENT_TYPE,
    RETRY_AFTER,
};
use http::{HeaderMap, HeaderName, HeaderValue};

use tollbook_commands::command::GrantId;

use super::reserved::is_ours;
use super::secret::{FixedHeader, HeaderError, SecretError, SecretValue, Secrets, SentCredentials};

/// `application/json`.
pub const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// The upstream session ID. It is on neither allowlist: the caller decrypts and encrypts it.
pub const SESSION_ID: HeaderName = HeaderName::from_static("mcp-session-id");
/// The request header with a proof of possession (RFC 9449).
pub const DPOP: HeaderName = HeaderName::from_static("dpop");

/// The ID of the event after which a stream resumes.
pub const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
pub const PROTOCOL_VERSION: HeaderName = HeaderName::from_static("mcp-protocol-version");
const MCP_METHOD: HeaderName = HeaderName::from_static("mcp-method");
const MCP_NAME: HeaderName = HeaderName::from_static("mcp-name");
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");
const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The prefix of the headers that mirror a tool's arguments, as its schema declares.
const MCP_PARAM: &str = "mcp-param-";

/// `text/event-stream`.
pub const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");
/// Accepts both response formats. The gateway reads either, and many servers insist on both.
pub const BOTH_FORMS: HeaderValue = HeaderValue::from_static("application/json, text/event-stream");

/// Room for the headers of most requests.
const USUAL_HEADERS: usize = 12;

/// Forwarded from server to client.
const RETURNED: [HeaderName; 3] = [ALLOW, CACHE_CONTROL, RETRY_AFTER];

/// A header that may appear only once is repeated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("header `{name}` appears more than once; send it once")]
pub struct Repeated {
    pub name: HeaderName,
}

/// The response formats that a client accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcceptedFormats {
    /// Either, as every client should.
    Both,
    /// `text/event-stream` only.
    Events,
    /// `application/json` only.
    Json,
}

impl AcceptedFormats {
    /// Reads the `Accept` headers of a request. If they name neither format, both are accepted.
    pub fn taken(headers: &HeaderMap) -> Self {
        let mut json = false;
        let mut events = false;
        for value in headers.get_all(ACCEPT) {
            // What nearly every client sends.
            if value == BOTH_FORMS {
                return Self::Both;
            }
            let value = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
            for range in value.split(',') {
                let mut parts = range.split(';').map(str::trim);
                let kind = parts.next().unwrap_or_default();
                let refused = |part: &str| {
                    let quality = part.strip_prefix("q=").map(str::parse::<f32>);
                    quality.is_some_and(|quality| quality.is_ok_and(|quality| quality <= 0.0))
                };
                if parts.any(refused) {
                    continue;
                }
                json |= ["application/json", "application/*", "*/*"].contains(&kind);
                events |= ["text/event-stream", "text/*", "*/*"].contains(&kind);
            }
        }
        match (json, events) {
            (true, false) => Self::Json,
            (false, true) => Self::Events,
            (true, true) | (false, false) => Self::Both,
        }
    }
}

/// Which values of a client's header reach the server.
enum Forwarding {
    Never,
    /// The header may appear only once, because two values are ambiguous.
    Once,
    /// The header is only a label, so the first of several values will do.
    First,
    All,
}

impl Forwarding {
    fn of(name: &HeaderName) -> Self {
        match name.as_str() {
            "content-type" | "last-event-id" | "mcp-method" | "mcp-name" => Self::Once,
            "mcp-protocol-version" => Self::Once,
            "user-agent" => Self::First,
            "accept" | "baggage" | "traceparent" | "tracestate" => Self::All,
            name if name.starts_with(MCP_PARAM) => Self::Once,
            _ => Self::Never,
        }
    }
}

/// The client's headers to forward to its server. Call it before the policy is evaluated. `passed`
/// are the additional headers in the server's definition. The caller adds [`SESSION_ID`].
pub fn forwarded(inbound: &HeaderMap, passed: &[String]) -> Result<HeaderMap, Repeated> {
    let mut out = HeaderMap::with_capacity(USUAL_HEADERS);
    let mut parents = 0;
    for (name, value) in inbound {
        match Forwarding::of(name) {
            Forwarding::Never => {}
            Forwarding::Once => {
                if out.insert(copy_name(name), value.clone()).is_some() {
                    return Err(Repeated { name: name.clone() });
                }
            }
            Forwarding::First => drop(out.entry(name).or_insert_with(|| value.clone())),
            Forwarding::All => {
                parents += usize::from(name == TRACEPARENT);
                out.append(name, value.clone());
            }
        }
    }
    // With two parents neither is valid, and the trace restarts (W3C Trace Context, 3.2.2).
    if parents != 1 {
        out.remove(TRACESTATE);
    }
    if parents > 1 {
        out.remove(TRACEPARENT);
    }
    for name in passed.iter().filter_map(|name| passable(name).ok()) {
        // The headers above have their own rules.
        if !out.contains_key(&name) {
            copy_once(inbound, &name, &mut out)?;
        }
    }
    strip_connection_listed(inbound, &mut out);
    // A compressed response would only have to be decompressed here.
    out.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    Ok(out)
}

/// The server's headers to forward with a buffered or empty response. A repeated header keeps its
/// first value. The content type is left out, because the gateway sets it from what it has parsed.
pub fn of_message(upstream: &HeaderMap) -> HeaderMap {
    // hyper reuses the map for the connection's next request.
    let mut out = HeaderMap::with_capacity(USUAL_HEADERS);
    for name in RETURNED {
        if let Some(value) = upstream.get(&name) {
            out.insert(name, value.clone());
        }
    }
    if !out.is_empty() {
        strip_connection_listed(upstream, &mut out);
    }
    out
}

/// Like [`of_message`], for an event stream. Adds headers that stop proxies from buffering it,
/// because not every server sends them.
pub fn of_stream(upstream: &HeaderMap) -> HeaderMap {
    let mut out = of_message(upstream);
    out.insert(CONTENT_TYPE, EVENTS);
    out.insert(X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    out.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache"));
    out
}

/// Adds a server's configured headers for a grant, replacing any that the client sent. Stored
/// credentials are added to `carried`, and all secrets to `used`.
pub async fn add_fixed(
    headers: &mut HeaderMap,
    fixed: &[FixedHeader],
    source: (&Secrets, &GrantId),
    carried: &mut SentCredentials,
    used: &mut Vec<SecretValue>,
) -> Result<(), SecretError> {
    let (secrets, grant) = source;
    for header in fixed {
        let value = secrets.fill(header.value(), grant, carried, used).await?;
        headers.insert(header.name().clone(), value);
    }
    Ok(())
}

/// A parameter of the challenges in `WWW-Authenticate` (RFC 9110, section 11.6.1).
pub fn challenge_parameter<'a>(
    challenges: impl IntoIterator<Item = &'a HeaderValue>,
    wanted: &str,
) -> Option<String> {
    challenges.into_iter().find_map(|challenge| {
        let mut rest = challenge.to_str().ok()?;
        loop {
            let (before, after) = rest.split_once('=')?;
            let name = before.trim_end().rsplit([' ', ',']).next()?;
            let mut characters = after.trim_start().chars();
            let mut value = String::new();
            let mut is_quoted = false;
            while let Some(character) = characters.next() {
                match character {
                    '"' => is_quoted = !is_quoted,
                    '\\' if is_quoted => value.extend(characters.next()),
                    ',' | ' ' if !is_quoted => break,
                    other => value.push(other),
                }
            }
            if name.eq_ignore_ascii_case(wanted) {
                return Some(value);
            }
            rest = characters.as_str();
        }
    })
}

/// Validates the name of a client header to be forwarded to a server. Headers between the client
/// and the gateway are rejected: the token, cookies, hop-by-hop headers and protocol headers.
pub fn passable(name: &str) -> Result<HeaderName, HeaderError> {
    let name = HeaderName::from_bytes(name.as_bytes())
        .map_err(|_invalid| HeaderError::Name { name: name.to_owned() })?;
    if is_ours(&name) || name == AUTHORIZATION || name.as_str().starts_with("x-tollbook-") {
        return Err(HeaderError::Kept { name });
    }
    Ok(name)
}

/// Whether this is the content type of server-sent events.
pub fn is_event_stream(kind: &HeaderValue) -> bool {
    let kind = kind.as_bytes().split(|byte| *byte == b';').next().unwrap_or_default();
    kind.trim_ascii().eq_ignore_ascii_case(b"text/event-stream")
}

/// Cloning a name that is not standard HTTP allocates, so those of every call are constants.
fn copy_name(name: &HeaderName) -> HeaderName {
    match name.as_str() {
        "mcp-method" => MCP_METHOD,
        "mcp-name" => MCP_NAME,
        "mcp-protocol-version" => PROTOCOL_VERSION,
        _ => name.clone(),
    }
}

fn copy_once(inbound: &HeaderMap, name: &HeaderName, out: &mut HeaderMap) -> Result<(), Repeated> {
    let mut values = inbound.get_all(name).iter();
    if let Some(value) = values.next() {
        if values.next().is_some() {
            return Err(Repeated { name: name.clone() });
        }
        out.insert(name.clone(), value.clone());
    }
    Ok(())
}

/// Headers that `Connection` lists are for one hop only.
fn strip_connection_listed(from: &HeaderMap, out: &mut HeaderMap) {
    for value in from.get_all(CONNECTION) {
        for name in value.as_bytes().split(|byte| *byte == b',') {
            if let Ok(name) = HeaderName::from_bytes(name.trim_ascii()) {
                out.remove(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(text: &str) -> HeaderMap {
        let lines = text.lines().filter_map(|line| line.trim().split_once(": "));
        lines
            .map(|(name, value)| {
                let name = HeaderName::from_bytes(name.as_bytes()).expect("a name");
                (name, HeaderValue::from_str(value).expect("a value"))
            })
            .collect()
    }

    #[test]
    fn a_parameter_of_a_challenge_is_found_outside_of_quotes_only() {
        for (challenge, scope) in [
            (r#"Bearer scope="a b", realm=x"#, Some("a b")),
            (r#"Basic realm="x, scope=\"no\"", Bearer SCOPE = a"#, Some("a")),
            ("Negotiate abc==, Bearer scope=a,realm=x", Some("a")),
            (r#"Bearer horoscope="a", realm="scope=b"#, None),
            ("Bearer", None),
        ] {
            let found = challenge_parameter([&HeaderValue::from_static(challenge)], "scope");
            assert_eq!(found.as_deref(), scope, "{challenge}");
        }
    }

    #[test]
    fn only_named_request_headers_pass() {
        let inbound = map("
            Accept: application/json
            Accept: text/event-stream
            Authorization: Bearer tbg_x
            Baggage: a=b
            Content-Length: 7
            Content-Type: application/json
            Cookie: a=b
            Forwarded: for=1.2.3.4
            Host: gate.example
            Last-Event-ID: 4
            MCP-Method: tools/call
            MCP-Name: echo
            Mcp-Param-Region: us-west1
            MCP-Protocol-Version: 2026-07-28
            Mcp-Session-Id: sealed
            Origin: https://gate.example
            Proxy-Authorization: Basic eA==
            TE: trailers
            Traceparent: 00-1-2-01
            Tracestate: k=v
            Transfer-Encoding: chunked
            User-Agent: a/1
            X-Forwarded-For: 1.2.3.4
            X-Tollbook-Internal: 1
        ");
        let expected = map("
            accept: application/json
            accept: text/event-stream
            accept-encoding: identity
            baggage: a=b
            content-type: application/json
            last-event-id: 4
            mcp-method: tools/call
            mcp-name: echo
            mcp-param-region: us-west1
            mcp-protocol-version: 2026-07-28
            traceparent: 00-1-2-01
            tracestate: k=v
            user-agent: a/1
        ");
        assert_eq!(forwarded(&inbound, &[]), Ok(expected));
    }

    #[test]
    fn a_repeated_header_is_refused_rather_than_chosen_from() {
        for name in ["mcp-name", "content-type", "mcp-protocol-version", "mcp-param-x"] {
            let inbound = map(&format!("{name}: a\n{name}: a"));
            let name = HeaderName::from_static(name);
            assert_eq!(forwarded(&inbound, &[]), Err(Repeated { name }));
        }
    }

    #[test]
    fn configured_headers_are_forwarded_unless_they_are_reserved() {
        let inbound = map("
            Accept: a/b
            Accept: c/d
            Authorization: Bearer tbg_x
            Connection: X-Hop
            Cookie: a=b
            X-Hop: 1
            X-Other: 1
            X-Tenant: acme
        ");
        let named = ["X-Tenant", "x-hop", "x-absent", "authorization", "cookie"];
        let named = named.map(str::to_owned);
        let expected = map("
            accept: a/b
            accept: c/d
            accept-encoding: identity
            x-tenant: acme
        ");
        assert_eq!(forwarded(&inbound, &named), Ok(expected));
        let twice = map("X-Tenant: a\nX-Tenant: b");
        let name = HeaderName::from_static("x-tenant");
        assert_eq!(forwarded(&twice, &named), Err(Repeated { name }));
        for ours in [
            "Authorization",
            "Cookie",
            "Host",
            "Keep-Alive",
            "MCP-Session-Id",
            "Mcp-Param-X",
            "Proxy-Authorization",
            "Transfer-Encoding",
        ] {
            let refused = passable(ours);
            assert!(matches!(refused, Err(HeaderError::Kept { .. })), "{ours}");
        }
        assert!(matches!(passable("a b"), Err(HeaderError::Name { .. })));
    }

    #[test]
    fn a_repeated_traceparent_is_dropped_and_the_first_user_agent_is_used() {
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let inbound = map(&format!(
            "traceparent: {parent}\ntraceparent: {parent}\ntracestate: k=v\n\
             user-agent: a\nuser-agent: b"
        ));
        let expected = map("user-agent: a\naccept-encoding: identity");
        assert_eq!(forwarded(&inbound, &[]), Ok(expected));
    }

    #[test]
    fn accept_selects_the_response_formats_and_defaults_to_both() {
        for (accept, forms) in [
            ("accept: application/json, text/event-stream", AcceptedFormats::Both),
            ("accept: application/json\naccept: text/event-stream", AcceptedFormats::Both),
            ("accept: */*", AcceptedFormats::Both),
            ("accept: application/json, */*;q=0.5", AcceptedFormats::Both),
            ("accept: text/html", AcceptedFormats::Both),
            ("", AcceptedFormats::Both),
            ("accept: Application/JSON; charset=utf-8", AcceptedFormats::Json),
            ("accept: application/*, text/event-stream;q=0", AcceptedFormats::Json),
            ("accept: text/event-stream", AcceptedFormats::Events),
        ] {
            assert_eq!(AcceptedFormats::taken(&map(accept)), forms, "{accept}");
        }
    }

    #[test]
    fn headers_listed_by_connection_stay_behind() {
        let inbound = map("
            Connection: close, Mcp-Param-A
            Connection: ,, TRACEPARENT ,@
            Mcp-Param-A: 1
            Mcp-Param-B: 2
            Traceparent: 00-1-2-01
        ");
        let expected = map("mcp-param-b: 2\naccept-encoding: identity");
        assert_eq!(forwarded(&inbound, &[]), Ok(expected));
    }

    #[test]
    fn only_named_response_headers_return() {
        let upstream = map("
            Access-Control-Allow-Origin: *
            Allow: POST
            Cache-Control: no-store
            Connection: keep-alive, Retry-After
            Content-Encoding: gzip
            Content-Length: 3
            Content-Type: application/json
            Content-Type: text/event-stream
            Location: https://elsewhere.example/
            Mcp-Session-Id: 17
            Retry-After: 3
            Server: x
            Set-Cookie: a=b
            WWW-Authenticate: Bearer resource_metadata=\"https://evil.example/\"
            X-Accel-Buffering: no
        ");
        let expected = map("
            allow: POST
            cache-control: no-store
        ");
        assert_eq!(of_message(&upstream), expected);
        let expected = map("
            allow: POST
            cache-control: no-store
            content-type: text/event-stream
            x-accel-buffering: no
        ");
        assert_eq!(of_stream(&upstream), expected);
    }
}
