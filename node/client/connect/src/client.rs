//! The CLI's HTTP/1.1 client for the admin API.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, ETAG, HOST, HeaderValue, IF_MATCH};
use http::{Method, Request, Response, StatusCode, request};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use url::Url;

pub use self::plain_http::check_encrypted;
pub use self::saved_login::SavedLogins;
pub use self::tls::NodeTrust;
use tollbook_api::{CONFIGURATION_BYTES_MAX, PENDING_HEADER, PendingChange, Problem};
use tollbook_tokens::token::Token;
use tollbook_upstream::tls::{PrivateCa, TlsFileError, explain_handshake};

mod lines;
mod pages;
mod plain_http;
mod saved_login;
mod tls;

const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// Longer than the node takes to report that it has no quorum.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// A node plans one configuration at a time, and a client that gives up loses its new tokens.
const CONFIGURATION_WITHIN: Duration = Duration::from_mins(10);
/// The last path segments of the `POST` routes that only read, and are therefore safe to repeat.
const READING_POSTS: [&str; 8] =
    ["calls", "openings", "payloads", "plan", "recovery-key", "rehearsal", "stderr", "test"];

/// A client for one node's admin API.
pub struct AdminClient {
    base: Url,
    /// How the node's TLS certificate is verified.
    known: NodeTrust,
    /// `None` for routes that need no token.
    token: Option<Token>,
    team: Option<String>,
    accepts_unlisted: bool,
    answer_bytes: usize,
    answer_within: Duration,
    /// Gets the record index that a long request has reached.
    progress: fn(u64),
    runtime: Runtime,
}

/// Why a request to the node failed.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The address is not a valid admin listener URL.
    #[error("`{found}` is not a valid node address; use a URL such as `http://127.0.0.1:7301`")]
    Address { found: String },
    /// The response is not in the admin API's format.
    #[error("the service at {url} is not a tollbook node of this version; check the address")]
    Answer { url: Url },
    #[error(
        "the response of {url} exceeds this client's limit of {} MiB; ask for less, or upgrade the \
         node if it is older than this client",
        limit >> 20
    )]
    AnswerTooLarge { url: Url, limit: usize },
    #[error("the connection to {url} was lost; check the node's process log, then try again")]
    Broken { url: Url, source: hyper::Error },
    /// The connection could not be opened.
    #[error("cannot connect to a node at {url}; start it with `tollbook serve --dir DIR`")]
    Connect { url: Url, source: std::io::Error },
    /// Neither a data directory nor an address was given.
    #[error("no node specified; pass `--dir DIR`, or `--addr URL --token-file FILE`")]
    NoNode,
    /// The node is not running, so no address is known to be its own.
    #[error(
        "the node in `{dir}` is not running, or has not found a quorum since its start; start it \
         with `tollbook serve --dir {dir}`, or read its process log"
    )]
    NotRunning { dir: String },
    /// The node has not joined its cluster yet, so it has no admin listener.
    #[error(
        "the node in `{dir}` has not joined its cluster yet; its process log says why, or else \
         repeat `tollbook join`"
    )]
    NotJoined { dir: String },
    /// An address was given, but no token.
    #[error(
        "no token specified; pass `--token-file FILE` with an admin token or a role token, or run \
         `tollbook login`"
    )]
    NoToken,
    /// The change waits for two-person approval.
    #[error("{}", .0.detail)]
    Pending(Box<PendingChange>),
    /// A token would cross the network unencrypted.
    #[error(
        "the token would reach {host} unencrypted; use an `https` URL, or pass \
         `--allow-plain-http` on a network that you trust"
    )]
    PlainHttp { host: String },
    /// The node returned an error response.
    #[error("{}", .0.detail)]
    Problem(Box<Problem>),
    #[error("cannot start the async runtime")]
    Runtime(#[source] std::io::Error),
    /// The node's certificate is not trusted, or the node does not speak TLS.
    #[error(
        "cannot connect to {} with TLS: {}",
        url.authority(),
        explain_handshake(error, "pass its CA with `--ca-file` or `TOLLBOOK_CA_FILE`")
    )]
    Tls { url: Url, error: std::io::Error },
    /// A CA file or the node's certificate file cannot be read.
    #[error(transparent)]
    TlsFile(#[from] TlsFileError),
    #[error("the request to {url} timed out; check the node and the network, then try again")]
    Timeout { url: Url },
    #[error(
        "the node at {url} has sent nothing for a minute, so the response is incomplete; check the \
         node and the network, then try again"
    )]
    Silent { url: Url },
    /// A change was sent, and the node's response did not arrive.
    #[error(
        "the change was sent to {url} and may have taken effect, but no response confirms it; \
         check whether it did before you repeat it"
    )]
    Unconfirmed { url: Url, source: LostResponse },
}

/// Why the node's response to a change did not arrive.
#[derive(Debug, Error)]
pub enum LostResponse {
    #[error("the connection was lost")]
    Broken(#[source] hyper::Error),
    #[error("a proxy in front of the node responded with {0}")]
    Proxy(StatusCode),
    #[error("the request timed out")]
    Timeout,
}

impl AdminClient {
    /// A client for the admin listener at `base`, without a token.
    pub fn new(base: Url, known: NodeTrust) -> Result<Self, ClientError> {
        let runtime = Builder::new_current_thread().enable_all().build();
        Ok(Self {
            base,
            known,
            token: None,
            team: None,
            accepts_unlisted: false,
            answer_bytes: ANSWER_BYTES_MAX,
            answer_within: ANSWER_WITHIN,
            progress: |_| (),
            runtime: runtime.map_err(ClientError::Runtime)?,
        })
    }

    /// The node's address, as a browser on this machine reaches it.
    pub fn origin(&self) -> String {
        self.base
            .origin()
            .ascii_serialization()
            .replace("//0.0.0.0", "//127.0.0.1")
            .replace("//[::]", "//[::1]")
    }

    /// Sends this token with each request.
    #[must_use]
    pub fn with_token(self, token: Token) -> Self {
        Self { token: Some(token), ..self }
    }

    /// Lets a change have rules that name no known tool or argument.
    #[must_use]
    pub fn with_unlisted(self, accepts_unlisted: bool) -> Self {
        Self { accepts_unlisted, ..self }
    }

    /// Tells `progress` which record a long request has reached.
    #[must_use]
    pub fn with_progress(self, progress: fn(u64)) -> Self {
        Self { progress, ..self }
    }

    /// Acts for this team, unless a team is already set.
    #[must_use]
    pub fn or_team(self, team: Option<String>) -> Self {
        Self { team: self.team.or(team), ..self }
    }

    /// Allows the size and the time that a whole configuration needs.
    #[must_use]
    pub fn for_configuration(self) -> Self {
        Self { answer_bytes: CONFIGURATION_BYTES_MAX, answer_within: CONFIGURATION_WITHIN, ..self }
    }

    /// The URL of the admin listener.
    pub const fn base(&self) -> &Url {
        &self.base
    }

    /// Gets a JSON object.
    pub fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T, ClientError> {
        self.ask(Method::GET, &self.url(path), None, Bytes::new())
    }

    /// Gets a JSON object, and the revision in its `ETag` if it has one.
    pub fn get_with_revision<T: DeserializeOwned>(
        &self,
        path: &[&str],
    ) -> Result<(T, Option<u64>), ClientError> {
        let url = self.url(path);
        let (bytes, revision) = self.fetch(Method::GET, &url, None, Bytes::new())?;
        Ok((serde_json::from_slice(&bytes).map_err(|_| ClientError::Answer { url })?, revision))
    }

    /// Gets an object, with query parameters.
    pub fn query<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<T, ClientError> {
        let mut url = self.url(path);
        url.query_pairs_mut().extend_pairs(query);
        self.ask(Method::GET, &url, None, Bytes::new())
    }

    /// The body of any route of the admin listener, such as `/metrics`.
    pub fn whole(&self, route: &str) -> Result<Bytes, ClientError> {
        let mut url = self.base.clone();
        url.set_path(route);
        self.fetch(Method::GET, &url, None, Bytes::new()).map(|(bytes, _)| bytes)
    }

    /// Sends an object.
    pub fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.send_if(method, path, None, body)
    }

    /// Sends an object that replaces the stored one, but only if that still has this revision.
    pub fn replace<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        revision: u64,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.send_if(method, path, Some(revision), body)
    }

    /// Puts an object, unless one of that name exists.
    pub fn create<T: DeserializeOwned>(
        &self,
        path: &[&str],
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.replace(Method::PUT, path, 0, body)
    }

    /// Sends an object. With `revision`, the stored one must still have that revision.
    pub fn send_if<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        revision: Option<u64>,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        let url = self.url(path);
        let body = serde_json::to_vec(body);
        let body = body.map_err(|_| ClientError::Answer { url: url.clone() })?;
        self.ask(method, &url, revision, body.into())
    }

    /// Sends a request about one user's object, or the shared object if `owner` is `None`. `body`
    /// may be empty.
    pub fn send_for_owner<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        owner: Option<&str>,
        body: Bytes,
    ) -> Result<T, ClientError> {
        let of = owner.map(|owner| ("owner", owner));
        self.with(method, path, of, body)
    }

    /// Sends a request with query parameters.
    pub fn with<'q, T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        query: impl IntoIterator<Item = (&'q str, &'q str)>,
        body: Bytes,
    ) -> Result<T, ClientError> {
        let mut url = self.url(path);
        for (name, value) in query {
            url.query_pairs_mut().append_pair(name, value);
        }
        self.ask(method, &url, None, body)
    }

    /// Puts a document verbatim. With `revision`, the stored document must still have that
    /// revision.
    pub fn put_text<T: DeserializeOwned>(
        &self,
        path: &[&str],
        revision: Option<u64>,
        text: String,
    ) -> Result<T, ClientError> {
        self.ask(Method::PUT, &self.url(path), revision, text.into())
    }

    /// Deletes an object and returns its last value.
    pub fn delete<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T, ClientError> {
        self.delete_if(path, None)
    }

    /// Like [`Self::delete`]. With `revision`, the object must still have that revision.
    pub fn delete_if<T: DeserializeOwned>(
        &self,
        path: &[&str],
        revision: Option<u64>,
    ) -> Result<T, ClientError> {
        self.ask(Method::DELETE, &self.url(path), revision, Bytes::new())
    }

    fn url(&self, path: &[&str]) -> Url {
        let mut url = self.base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.clear().extend(["api", "v1"]).extend(path);
        }
        url
    }

    fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        url: &Url,
        revision: Option<u64>,
        body: Bytes,
    ) -> Result<T, ClientError> {
        let (bytes, _) = self.fetch(method, url, revision, body)?;
        serde_json::from_slice(&bytes).map_err(|_| ClientError::Answer { url: url.clone() })
    }

    /// Returns the response's body and revision.
    fn fetch(
        &self,
        method: Method,
        url: &Url,
        revision: Option<u64>,
        body: Bytes,
    ) -> Result<(Bytes, Option<u64>), ClientError> {
        let is_change = changes_something(&method, url);
        // Nothing is sent before the connection is open, so a failure here has changed nothing.
        let socket = self.runtime.block_on(open(url, &self.known))?;
        let whole = async {
            let response = self.answer(socket, method, url, revision, body).await?;
            let revision = revision_of(&response);
            Ok((read_whole(url, response, self.answer_bytes).await?, revision))
        };
        match self.runtime.block_on(within(self.answer_within, url, whole)) {
            Err(ClientError::Broken { url, source }) if is_change => {
                Err(ClientError::Unconfirmed { url, source: LostResponse::Broken(source) })
            }
            Err(ClientError::Timeout { url }) if is_change => {
                Err(ClientError::Unconfirmed { url, source: LostResponse::Timeout })
            }
            fetched => fetched,
        }
    }

    /// Sends a request and returns the response with its body unread. An error response or a
    /// pending change becomes an error.
    async fn answer(
        &self,
        socket: Box<dyn AdminSocket>,
        method: Method,
        url: &Url,
        revision: Option<u64>,
        body: Bytes,
    ) -> Result<Response<Incoming>, ClientError> {
        let is_change = changes_something(&method, url);
        let mut request = Request::builder()
            .method(method)
            .header(ACCEPT, "application/json, application/x-ndjson")
            .header(tollbook_api::PROGRESS_HEADER, "true")
            .header(CONTENT_TYPE, "application/json");
        if let Some(token) = &self.token {
            let bearer = HeaderValue::try_from(format!("Bearer {}", token.expose()));
            let mut bearer = bearer.map_err(|_| wrong(url))?;
            bearer.set_sensitive(true);
            request = request.header(AUTHORIZATION, bearer);
        }
        if self.accepts_unlisted {
            request = request.header(tollbook_api::UNLISTED_HEADER, "true");
        }
        if let Some(team) = &self.team {
            // The node says what is wrong with a name that no header can have.
            request = request.header(tollbook_api::TEAM_HEADER, team.escape_default().to_string());
        }
        if let Some(revision) = revision {
            request = request.header(IF_MATCH, format!("\"{revision}\""));
        }
        let response = send_on(socket, url, request, body).await?;
        let status = response.status();
        let waits = response.headers().contains_key(PENDING_HEADER);
        if status.is_success() && !waits {
            return Ok(response);
        }
        let bytes = read_whole(url, response, self.answer_bytes).await?;
        if waits && let Ok(pending) = serde_json::from_slice(&bytes) {
            return Err(ClientError::Pending(pending));
        }
        let is_of_proxy = matches!(status, StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT);
        let error = problem(url, status, &bytes);
        if is_change && is_of_proxy && matches!(error, ClientError::Answer { .. }) {
            let source = LostResponse::Proxy(status);
            return Err(ClientError::Unconfirmed { url: url.clone(), source });
        }
        Err(error)
    }
}

/// A proxy may have marked the `ETag` as weak.
fn revision_of(response: &Response<Incoming>) -> Option<u64> {
    let tag = response.headers().get(ETAG)?.to_str().ok()?;
    tag.trim_start_matches("W/").trim_matches('"').parse().ok()
}

fn changes_something(method: &Method, url: &Url) -> bool {
    let last = url.path().rsplit('/').next().unwrap_or_default();
    if method == Method::POST { !READING_POSTS.contains(&last) } else { method != Method::GET }
}

/// A connection, with TLS or without.
pub trait AdminSocket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> AdminSocket for S {}

impl fmt::Debug for AdminClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminClient").field("base", &self.base.as_str()).finish_non_exhaustive()
    }
}

impl ClientError {
    /// The stable error code.
    pub fn code(&self) -> &str {
        match self {
            Self::Address { .. } => "TB-CLIENT-ADDRESS",
            Self::Answer { .. } => "TB-CLIENT-ANSWER",
            Self::AnswerTooLarge { .. } => "TB-CLIENT-TOO-LARGE",
            Self::Broken { .. }
            | Self::Unconfirmed {
                source: LostResponse::Broken(_) | LostResponse::Proxy(_), ..
            } => "TB-CLIENT-BROKEN",
            Self::Connect { .. } => "TB-CLIENT-CONNECT",
            Self::NoNode => "TB-CLIENT-NO-NODE",
            Self::NotJoined { .. } | Self::NotRunning { .. } => "TB-CLIENT-NOT-RUNNING",
            Self::NoToken => "TB-CLIENT-NO-TOKEN",
            Self::Pending(_) => "TB-ADMIN-SECOND-PERSON",
            Self::PlainHttp { .. } => "TB-CLIENT-PLAIN-HTTP",
            Self::Problem(problem) => &problem.code,
            Self::Runtime(_) => "TB-CLIENT-RUNTIME",
            Self::Timeout { .. }
            | Self::Silent { .. }
            | Self::Unconfirmed { source: LostResponse::Timeout, .. } => "TB-CLIENT-TIMEOUT",
            Self::Tls { .. } | Self::TlsFile(_) => "TB-CLIENT-TLS",
        }
    }
}

/// Parses the address of a node's admin listener.
pub fn node_url(addr: &str) -> Result<Url, ClientError> {
    let wrong = || ClientError::Address { found: addr.to_owned() };
    let url = Url::parse(addr).map_err(|_| wrong())?;
    let bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    let good = ["http", "https"].contains(&url.scheme()) && bare && url.username().is_empty();
    if good && url.password().is_none() { Ok(url) } else { Err(wrong()) }
}

/// Posts text without a token to a service other than a node. Returns the status and body.
pub fn post(url: &Url, text: String) -> Result<(StatusCode, Bytes), ClientError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(ClientError::Runtime)?;
    runtime.block_on(exchange(url, Request::builder().method(Method::POST), text))
}

/// Sends one request to a service other than the admin API. Returns the status and body.
pub async fn exchange(
    url: &Url,
    request: request::Builder,
    body: String,
) -> Result<(StatusCode, Bytes), ClientError> {
    let asked = async {
        let response = send(url, &NodeTrust::System, request, body.into()).await?;
        let status = response.status();
        Ok((status, read_whole(url, response, ANSWER_BYTES_MAX).await?))
    };
    within(ANSWER_WITHIN, url, asked).await
}

impl NodeTrust {
    /// The URL of an admin listener, and how its certificate is verified.
    pub fn of_address(
        address: &str,
        ca_file: Option<&Path>,
        allows_plain_http: bool,
    ) -> Result<(Url, Self), ClientError> {
        let url = node_url(address)?;
        check_encrypted(url.as_str(), allows_plain_http)?;
        let ca_file = if url.scheme() == "https" { ca_file } else { None };
        let ca = ca_file.map(PrivateCa::read).transpose()?;
        Ok((url, ca.map_or(Self::System, Self::Ca)))
    }
}

/// A connection for one request, for a caller that must know whether anything was sent.
pub struct SingleRequest<'u> {
    url: &'u Url,
    socket: Box<dyn AdminSocket>,
}

impl fmt::Debug for SingleRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SingleRequest({})", self.url)
    }
}

impl<'u> SingleRequest<'u> {
    pub async fn connect(url: &'u Url, known: &NodeTrust) -> Result<Self, ClientError> {
        Ok(Self { url, socket: open(url, known).await? })
    }

    /// Returns the whole response. The time limit is left to the caller.
    pub async fn send(
        self,
        request: request::Builder,
        body: Bytes,
    ) -> Result<Response<Bytes>, ClientError> {
        let (head, body) = send_on(self.socket, self.url, request, body).await?.into_parts();
        let body = read_whole(self.url, Response::new(body), ANSWER_BYTES_MAX).await?;
        Ok(Response::from_parts(head, body))
    }
}

/// Sends a request over a new connection, and returns once the response headers arrive.
async fn send(
    url: &Url,
    known: &NodeTrust,
    request: request::Builder,
    body: Bytes,
) -> Result<Response<Incoming>, ClientError> {
    send_on(open(url, known).await?, url, request, body).await
}

async fn send_on(
    socket: Box<dyn AdminSocket>,
    url: &Url,
    request: request::Builder,
    body: Bytes,
) -> Result<Response<Incoming>, ClientError> {
    let broken = |source| ClientError::Broken { url: url.clone(), source };
    let stream = TokioIo::new(socket);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(broken)?;
    // Drive the connection in the background. Its errors surface when the body is read.
    Handle::current().spawn(async move { connection.await.unwrap_or_default() });
    let host = &url[url::Position::BeforeHost..url::Position::AfterPort];
    let request = request.uri(&url[url::Position::BeforePath..]);
    let request = request.header(HOST, host).body(Full::new(body));
    let request = request.map_err(|_| wrong(url))?;
    sender.send_request(request).await.map_err(broken)
}

/// Waits for `work`, for at most `time`.
async fn within<T>(
    time: Duration,
    url: &Url,
    work: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let late = |_| ClientError::Timeout { url: url.clone() };
    tokio::time::timeout(time, work).await.map_err(late)?
}

fn wrong(url: &Url) -> ClientError {
    let found = url.to_string();
    ClientError::Address { found }
}

/// Connects to the URL's host, with TLS unless the scheme is `http`.
async fn open(url: &Url, known: &NodeTrust) -> Result<Box<dyn AdminSocket>, ClientError> {
    let (stream, host) = connect(url).await?;
    if url.scheme() == "http" {
        return Ok(Box::new(stream));
    }
    let shaken = async {
        let shaken = tls::encrypt(stream, &host, known).await;
        shaken.map_err(|error| ClientError::Tls { url: url.clone(), error })
    };
    Ok(Box::new(within(CONNECT_WITHIN, url, shaken).await?))
}

/// A connection to the URL's host, and that host's name.
async fn connect(url: &Url) -> Result<(TcpStream, String), ClientError> {
    let host = url.host_str().ok_or_else(|| wrong(url))?;
    // A wildcard listen address is reached through loopback.
    let host = match host.trim_start_matches('[').trim_end_matches(']') {
        "0.0.0.0" => "127.0.0.1",
        "::" => "::1",
        host => host,
    };
    let port = url.port_or_known_default().ok_or_else(|| wrong(url))?;
    let connected = async {
        let stream = TcpStream::connect((host, port)).await;
        stream.map_err(|source| ClientError::Connect { url: url.clone(), source })
    };
    Ok((within(CONNECT_WITHIN, url, connected).await?, host.to_owned()))
}

async fn read_whole(
    url: &Url,
    response: Response<Incoming>,
    limit: usize,
) -> Result<Bytes, ClientError> {
    let body = Limited::new(response.into_body(), limit).collect().await;
    body.map(http_body_util::Collected::to_bytes).map_err(|error| {
        match error.downcast::<hyper::Error>() {
            Ok(source) => ClientError::Broken { url: url.clone(), source: *source },
            Err(_too_long) => ClientError::AnswerTooLarge { url: url.clone(), limit },
        }
    })
}

fn problem(url: &Url, status: StatusCode, bytes: &[u8]) -> ClientError {
    match serde_json::from_slice::<Problem>(bytes) {
        Ok(problem) if problem.status == status.as_u16() => ClientError::Problem(Box::new(problem)),
        Ok(_) | Err(_) => ClientError::Answer { url: url.clone() },
    }
}
