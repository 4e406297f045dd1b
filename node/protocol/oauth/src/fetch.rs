//! The HTTP client for issuers. Their URLs are untrusted input, so each request uses `https`, goes
//! only to a public address or a listed network, follows no redirect, and has size and time limits.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, HeaderValue, USER_AGENT};
use http::{HeaderMap, Method, Response};
use ipnet::IpNet;
use serde_json::Value;
use tokio_util::task::TaskTracker;

use tollbook_base::clock::{Clock, Moment};
use tollbook_upstream::headers::JSON;
use tollbook_upstream::{
    ConnectFailure, ConnectRules, NotSent, Outgoing, Pool, PoolLimits, ReplyBody, ServerTrust,
    Target, text_files,
};

use crate::error::{OAuthError, shown};
use crate::freshness::cache_lifetime;
use crate::reason::{IssuerReason, secrets};

/// A provider may put all of a user's groups into each of three tokens.
const ANSWER_BYTES_MAX: usize = 512 << 10;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const THIS_MACHINE: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// The HTTP client for issuers. Clones share a connection pool.
#[derive(Clone, Debug)]
pub struct Fetcher {
    pool: Pool,
    pub clock: Clock,
    networks: Vec<IpNet>,
    deadline: Option<Moment>,
    /// URLs with this server's host and port are verified with its private CA.
    server: Option<Target>,
}

/// Whether a text is a network in CIDR notation, such as `10.0.0.0/8`.
pub fn is_network(text: &str) -> bool {
    text.parse::<IpNet>().is_ok()
}

impl Fetcher {
    /// Creates a client that connects only to public addresses.
    pub fn new(trust: &ServerTrust, ways: ConnectRules, clock: Clock) -> Self {
        // Keep idle connections only briefly. A refresh token that is sent on a closing connection
        // might be consumed without a response.
        let limits = PoolLimits { idle: Duration::from_millis(500), ways, ..PoolLimits::default() };
        let pool =
            Pool::new(limits, std::sync::Arc::clone(&trust.config), TaskTracker::new(), clock);
        Self { pool, clock, networks: Vec::new(), deadline: None, server: None }
    }

    /// A copy that may also connect to these networks.
    #[must_use]
    pub fn reaching(&self, networks: &[String]) -> Self {
        let networks = networks.iter().filter_map(|text| text.parse().ok()).collect();
        Self { networks, ..self.clone() }
    }

    /// A copy that uses the private CA of `server` for that server's own host and port.
    #[must_use]
    pub fn for_server(&self, server: Option<Target>) -> Self {
        Self { server, ..self.clone() }
    }

    /// A copy that sends nothing and accepts no response after `deadline`.
    pub fn until(&self, deadline: Moment) -> Self {
        Self { deadline: Some(deadline), ..self.clone() }
    }

    /// Parses a URL, and checks that it may be requested or that a browser may be sent to it.
    pub fn target(&self, url: &str) -> Result<Target, OAuthError> {
        let refused = || OAuthError::Address { url: shown(url) };
        let target = Target::parse(url).map_err(|_| refused())?;
        let target = match &self.server {
            Some(server) => target.with_ca_of(server),
            None => target,
        };
        let is_named = |address| self.networks.iter().any(|network| network.contains(address));
        if target.is_loopback() && THIS_MACHINE.iter().any(is_named) {
            // `localhost` has both addresses, whichever one was named.
            let mut networks = self.networks.clone();
            networks.extend(THIS_MACHINE.map(IpNet::from));
            Ok(target.within(networks))
        } else if target.is_tls() {
            Ok(target.public_or_within(self.networks.clone()))
        } else {
            Err(refused())
        }
    }

    fn deadline(&self) -> Moment {
        self.deadline.unwrap_or_else(|| self.clock.moment().after(ANSWER_WITHIN))
    }

    /// Sends a request, and returns once the response headers are read.
    pub(super) async fn send(
        &self,
        target: &Target,
        mut outgoing: Outgoing,
    ) -> Result<Response<ReplyBody>, OAuthError> {
        let deadline = self.deadline();
        let url = shown(&target.to_string());
        outgoing.headers.entry(ACCEPT).or_insert(JSON);
        outgoing.headers.insert(USER_AGENT, HeaderValue::from_static("tollbook"));
        match Box::pin(self.pool.send(target, outgoing, deadline)).await {
            Ok(sent) => {
                sent.response(deadline).await.map_err(|source| OAuthError::Broken { url, source })
            }
            Err(NotSent::Connect(ConnectFailure::AddressForbidden { .. })) => {
                Err(OAuthError::Private { url })
            }
            Err(source) => Err(OAuthError::Unreached { url, source }),
        }
    }

    /// The JSON of a successful response; null if the body cannot be parsed.
    pub(super) async fn json(
        &self,
        target: &Target,
        outgoing: Outgoing,
    ) -> Result<Value, OAuthError> {
        Ok(self.json_with_headers(target, outgoing).await?.0)
    }

    async fn json_with_headers(
        &self,
        target: &Target,
        outgoing: Outgoing,
    ) -> Result<(Value, HeaderMap), OAuthError> {
        let deadline = self.deadline();
        let url = shown(&target.to_string());
        let secrets = secrets(&outgoing);
        let (head, body) = self.until(deadline).send(target, outgoing).await?.into_parts();
        let status = head.status.as_u16();
        let body = body.whole(ANSWER_BYTES_MAX, deadline).await;
        let json: Value = match body {
            Ok(body) => {
                text_files::decode(&body).map_or(Value::Null, |text| read_body(text.as_bytes()))
            }
            Err(source) if status < 300 => return Err(OAuthError::Broken { url, source }),
            // An HTML error page may be too long, and the status is enough.
            Err(_) => Value::Null,
        };
        let reason = || IssuerReason::of_response(&json, &head.headers, &secrets);
        // GitHub and Slack report errors with status 200.
        let code = json.get("error").and_then(Value::as_str);
        // A proxy in front of the issuer repeats the status in words, which is not an OAuth error.
        let code = code.filter(|code| {
            !matches!((status, *code), (_, "") | (401, "Unauthorized") | (403, "Forbidden"))
        });
        match (status, code) {
            (200..300 | 400..404, Some(code)) | (404..500, Some(code @ "invalid_grant")) => {
                Err(OAuthError::refused(code, reason()))
            }
            (200..300, None) => Ok((json, head.headers)),
            _ => Err(OAuthError::Status { url, status, reason: reason() }),
        }
    }

    /// The JSON at a URL, and how long its headers allow caching it. `None` if there is no
    /// document.
    pub async fn document(&self, url: &str) -> Result<Option<(Value, Duration)>, OAuthError> {
        let target = self.target(url)?;
        let found = if_present(self.json_with_headers(&target, get(HeaderMap::new())).await)?;
        Ok(found.map(|(json, headers)| (json, cache_lifetime(&headers, self.clock.wall()))))
    }

    /// Sends a GET, and returns the JSON of a successful response.
    pub async fn get(&self, target: &Target, headers: HeaderMap) -> Result<Value, OAuthError> {
        self.json(target, get(headers)).await
    }

    pub(super) async fn object(
        &self,
        target: &Target,
        headers: HeaderMap,
    ) -> Result<Option<Value>, OAuthError> {
        Ok(if_present(self.get(target, headers).await)?.filter(Value::is_object))
    }
}

/// Treats a permanent rejection as the absence of a document.
fn if_present<T>(result: Result<T, OAuthError>) -> Result<Option<T>, OAuthError> {
    match result {
        Err(error @ (OAuthError::Refused { .. } | OAuthError::Status { .. }))
            if !error.is_temporary() =>
        {
            Ok(None)
        }
        result => result.map(Some),
    }
}

const fn get(headers: HeaderMap) -> Outgoing {
    Outgoing { method: Method::GET, headers, body: Bytes::new() }
}

/// Parses JSON, or the form encoding that some issuers use for token responses. Null if it is
/// neither.
fn read_body(body: &[u8]) -> Value {
    serde_json::from_slice(body).unwrap_or_else(|_| {
        let form: Value = url::form_urlencoded::parse(body.trim_ascii()).collect();
        let is_answer = form.get("access_token").or_else(|| form.get("error")).is_some();
        let is_form = body.trim_ascii().iter().all(u8::is_ascii_graphic);
        if is_answer && is_form { form } else { Value::Null }
    })
}

/// Builds a POST request with this content type and body.
pub(super) fn post(kind: HeaderValue, body: String) -> Outgoing {
    let headers = HeaderMap::from_iter([(http::header::CONTENT_TYPE, kind)]);
    Outgoing { method: Method::POST, headers, body: body.into() }
}
