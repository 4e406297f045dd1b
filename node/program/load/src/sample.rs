//! The sample server: a real MCP server over HTTP whose tools match the example policies and have
//! no side effects. `tollbook dev` and the load tests put a gateway in front of it.
//!
//! It serves session-based and stateless MCP revisions at `/mcp`, and responds in JSON except for
//! `slow_report`. It counts every call, so that tests can check how often one was really sent
//! (`GET /counters`).

mod catalogue;
mod protocol;
mod responses;
mod sessions;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::header::{ALLOW, CONTENT_ENCODING, CONTENT_TYPE, HOST, ORIGIN};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use tollbook_base::accept::next_connection;

use self::catalogue::Catalogue;
use self::responses::{SampleBody, code};
use self::sessions::SampleSessions;

/// The size limit of a request body.
const BODY_BYTES_MAX: usize = 4 << 20;
/// The most concurrent connections.
const CONNECTIONS_MAX: usize = 8192;
/// The timeout for a request's headers, including the idle time before it.
const HEAD_WAIT: Duration = Duration::from_secs(30);
/// The session header of the session-based revisions.
const SESSION_ID: &str = "mcp-session-id";

/// The family of MCP revisions that a request uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SampleEra {
    /// Handshake and session.
    Legacy,
    /// 2026-07-28: each request stands alone.
    Modern,
}

/// A legacy protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LegacyVersion {
    March2025,
    June2025,
    November2025,
}

/// A running sample server. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Sample {
    address: SocketAddr,
    shared: Arc<SampleShared>,
}

struct SampleShared {
    catalogue: Catalogue,
    sessions: SampleSessions,
    stop: CancellationToken,
    /// Require a loopback `Host`, which stops DNS rebinding from a browser on this machine.
    loopback_only: bool,
}

/// The connection is closed without a reply.
#[derive(Debug, thiserror::Error)]
#[error("the sample server closes this connection")]
struct Hangup;

impl Sample {
    /// Serves on `listener` until [`Sample::stop`]; `tasks` does not end before that.
    pub fn start(listener: TcpListener, tasks: &TaskTracker) -> io::Result<Self> {
        Self::start_with(listener, tasks, |_| true)
    }

    /// Like [`Self::start`], with the tool definitions that `keep` selects and may change.
    pub fn start_with(
        listener: TcpListener,
        tasks: &TaskTracker,
        keep: impl FnMut(&mut Value) -> bool,
    ) -> io::Result<Self> {
        Self::serve(listener, tasks, Catalogue::new(keep))
    }

    /// Like [`Self::start`], with these tool definitions. Each tool takes any arguments, and
    /// responds at once with a text of `result_bytes`.
    pub fn start_mock(
        listener: TcpListener,
        tasks: &TaskTracker,
        definitions: Vec<Value>,
        result_bytes: usize,
    ) -> io::Result<Self> {
        Self::serve(listener, tasks, Catalogue::of_mock(definitions, result_bytes))
    }

    /// The definitions of the sample's own tools.
    pub fn definitions() -> Vec<Value> {
        Catalogue::new(|_| true).listed().as_array().cloned().unwrap_or_default()
    }

    fn serve(listener: TcpListener, tasks: &TaskTracker, catalogue: Catalogue) -> io::Result<Self> {
        let address = listener.local_addr()?;
        let shared = Arc::new(SampleShared {
            catalogue,
            sessions: SampleSessions::default(),
            stop: CancellationToken::new(),
            loopback_only: address.ip().is_loopback(),
        });
        let serve = accept(listener, Arc::clone(&shared), tasks.clone());
        tasks.spawn(serve);
        Ok(Self { address, shared })
    }

    /// The listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL for `tollbook server add`.
    pub fn url(&self) -> String {
        format!("http://{}/mcp", self.address)
    }

    /// How many calls of this tool were received, with or without a response.
    pub fn calls(&self, tool: &str) -> u64 {
        self.shared.catalogue.calls(tool)
    }

    /// How many calls were received, including those of unknown tools.
    pub fn total(&self) -> u64 {
        self.shared.catalogue.total()
    }

    /// Stops accepting connections, ends hanging calls, and lets the others finish. Idempotent.
    pub fn stop(&self) {
        self.shared.stop.cancel();
    }
}

impl fmt::Debug for SampleShared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SampleShared")
            .field("total", &self.catalogue.total())
            .finish_non_exhaustive()
    }
}

async fn accept(listener: TcpListener, shared: Arc<SampleShared>, tasks: TaskTracker) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let next = || async {
        let place = Arc::clone(&places).acquire_owned().await.ok()?;
        Some((place, next_connection(&listener).await))
    };
    while let Some(Some((place, (stream, _)))) = shared.stop.run_until_cancelled(next()).await {
        tasks.spawn(serve(stream, Arc::clone(&shared), place));
    }
}

async fn serve(stream: TcpStream, shared: Arc<SampleShared>, _place: OwnedSemaphorePermit) {
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let service = service_fn(|request| answer(Arc::clone(&shared), request));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_WAIT)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = shared.stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection to the sample server ended");
    }
}

async fn answer(
    shared: Arc<SampleShared>,
    request: Request<Incoming>,
) -> Result<Response<SampleBody>, Hangup> {
    let path = request.uri().path().trim_end_matches('/');
    if !is_near(request.headers(), shared.loopback_only) {
        return Ok(responses::empty(StatusCode::FORBIDDEN));
    }
    match (path, request.method()) {
        ("/counters", &Method::GET) => {
            Ok(responses::message(StatusCode::OK, &shared.catalogue.counters()))
        }
        ("/mcp", &Method::POST) => post(&shared, request).await,
        ("/mcp", &Method::DELETE) if !is_modern(request.headers()) => {
            Ok(end_session(&shared, request.headers()))
        }
        // A GET stream is optional in the session-based revisions, and absent from the stateless
        // one.
        ("/mcp", _) => {
            let mut response = responses::empty(StatusCode::METHOD_NOT_ALLOWED);
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST, DELETE"));
            Ok(response)
        }
        _ => Ok(responses::empty(StatusCode::NOT_FOUND)),
    }
}

async fn post(
    shared: &Arc<SampleShared>,
    request: Request<Incoming>,
) -> Result<Response<SampleBody>, Hangup> {
    let (parts, body) = request.into_parts();
    let json = parts.headers.get(CONTENT_TYPE).is_some_and(is_json);
    if !json || parts.headers.contains_key(CONTENT_ENCODING) {
        return Ok(responses::empty(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    let Ok(body) = Limited::new(body, BODY_BYTES_MAX).collect().await else {
        return Ok(responses::empty(StatusCode::PAYLOAD_TOO_LARGE));
    };
    match serde_json::from_slice::<Value>(&body.to_bytes()) {
        Ok(value) => protocol::answer(shared, &parts.headers, value).await,
        Err(error) => {
            let error = responses::error(&Value::Null, code::PARSE, &error.to_string(), None);
            Ok(responses::message(StatusCode::BAD_REQUEST, &error))
        }
    }
}

fn end_session(shared: &SampleShared, headers: &HeaderMap) -> Response<SampleBody> {
    let id = headers.get(SESSION_ID).map(session_id);
    responses::empty(match id {
        None => StatusCode::BAD_REQUEST,
        Some(Some(id)) if shared.sessions.end(&id) => StatusCode::NO_CONTENT,
        Some(_) => StatusCode::NOT_FOUND,
    })
}

fn is_modern(headers: &HeaderMap) -> bool {
    headers.get(protocol::VERSION).is_some_and(|version| version == protocol::MODERN)
}

fn session_id(value: &HeaderValue) -> Option<Uuid> {
    Uuid::parse_str(value.to_str().ok()?).ok()
}

fn is_json(value: &HeaderValue) -> bool {
    let text = value.to_str().unwrap_or_default();
    let kind = text.split(';').next().unwrap_or_default();
    kind.trim().eq_ignore_ascii_case("application/json")
}

/// Whether `Origin`, if present, is a loopback name, and with `loopback_only` `Host` too.
fn is_near(headers: &HeaderMap, loopback_only: bool) -> bool {
    let is_loopback = |host: &str| {
        let name = host.rsplit_once(':').map_or(host, |(name, port)| {
            if port.bytes().all(|byte| byte.is_ascii_digit()) { name } else { host }
        });
        ["localhost", "127.0.0.1", "[::1]"].contains(&name)
    };
    let host = headers.get(HOST).and_then(|value| value.to_str().ok());
    let origin = headers.get(ORIGIN).map(|value| value.to_str().unwrap_or_default());
    let host_is_near = !loopback_only || host.is_some_and(is_loopback);
    host_is_near
        && origin.is_none_or(|origin| {
            origin.split_once("://").is_some_and(|(_scheme, host)| is_loopback(host))
        })
}
