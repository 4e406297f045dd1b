//! The CLI's HTTP/1.1 client for the admin API.

use std::ffi::OsString;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, IF_MATCH};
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

use tollbook_control::admin::api::{PENDING_HEADER, PendingChange, Problem};
use tollbook_control::dir::{DirError, read_token};
use tollbook_gate::token::{Token, TokenClass};
use tollbook_upstream::tls::{TlsFileError, explain_handshake};

pub use self::location::NodeLocation;
pub(crate) use self::saved_login::SavedLogins;
use self::tls::NodeTrust;

mod lines;
mod location;
mod saved_login;
mod tls;

const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// Longer than the node takes to say that it has no quorum.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// A node that can be asked.
pub struct AdminClient {
    base: Url,
    /// How the node proves who it is.
    known: NodeTrust,
    /// None for the routes that need none.
    token: Option<Token>,
    runtime: Runtime,
}

/// Why the node gave no answer, or not the one that was asked for.
#[derive(Debug, Error)]
pub enum ClientError {
    /// Not an address of an admin listener.
    #[error("`{found}` is not a valid node address; use a URL such as `http://127.0.0.1:7301`")]
    Address {
        /// As it was given.
        found: String,
    },
    /// What came back is no answer of ours.
    #[error("the service at {url} is not a tollbook node of this version; check the address")]
    Answer {
        /// Where.
        url: Url,
    },
    /// The connection broke.
    #[error("the connection to {url} was lost; check the node's process log, then try again")]
    Broken {
        /// Where.
        url: Url,
        /// Why.
        source: hyper::Error,
    },
    /// Nobody listens.
    #[error("cannot connect to a node at {url}; start it with `tollbook serve --dir DIR`")]
    Connect {
        /// Where.
        url: Url,
        /// Why.
        source: std::io::Error,
    },
    /// The directory that was named is not right.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// Neither directory nor address.
    #[error("no node specified; pass `--dir DIR`, or `--addr URL --token-file FILE`")]
    NoNode,
    /// The node's port is any free one, and it does not run.
    #[error("the node in `{dir}` is not running; start it with `tollbook serve --dir {dir}`")]
    NotRunning {
        /// Its directory.
        dir: String,
    },
    /// The node has not joined its cluster yet, so it has no admin listener.
    #[error("the node in `{dir}` has not joined its cluster yet; its process log says why")]
    NotJoined {
        /// Its directory.
        dir: String,
    },
    /// An address but no token.
    #[error(
        "no token specified; pass `--token-file FILE` with an admin token or a role token, or run \
         `tollbook login`"
    )]
    NoToken,
    /// The change waits for two-person approval.
    #[error("{}", .0.detail)]
    Pending(Box<PendingChange>),
    /// The node says no.
    #[error("{}", .0.detail)]
    Problem(Box<Problem>),
    /// The system gives no runtime.
    #[error("cannot start the async runtime")]
    Runtime(#[source] std::io::Error),
    /// The node shows no certificate that is known here, or speaks no TLS.
    #[error(
        "cannot connect to {} with TLS: {}",
        url.authority(),
        explain_handshake(error, "pass its CA with `--ca-file` or `TOLLBOOK_CA_FILE`")
    )]
    Tls {
        /// Where.
        url: Url,
        /// Why.
        error: std::io::Error,
    },
    /// A CA file, or the node's certificate file.
    #[error(transparent)]
    TlsFile(#[from] TlsFileError),
    /// Too long without an answer.
    #[error(
        "the request to {url} timed out, but may still take effect; check the node's process log"
    )]
    Timeout {
        /// Where.
        url: Url,
    },
}

impl AdminClient {
    /// The node's address, as a browser on this machine reaches it.
    pub fn origin(&self) -> String {
        self.base
            .origin()
            .ascii_serialization()
            .replace("//0.0.0.0", "//127.0.0.1")
            .replace("//[::]", "//[::1]")
    }

    /// Finds the node and its token. See [`NodeLocation::completed`].
    pub fn find(
        flags: &NodeLocation,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, ClientError> {
        let mut client = Self::anonymous(flags, &variable)?;
        let saved = || Some(SavedLogins::find(&variable)?.token_file(&client.base));
        let file = flags.completed(&variable).token_file;
        let file = file.or_else(|| saved().filter(|file| file.exists()));
        let file = file.ok_or(ClientError::NoToken)?;
        client.token = Some(read_token(&file, TokenClass::Admin)?);
        Ok(client)
    }

    /// Finds the node, for requests without a token. If nothing names one, it is that of the latest
    /// `tollbook login`.
    pub(crate) fn anonymous(
        flags: &NodeLocation,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, ClientError> {
        let mut place = flags.completed(&variable);
        // A token that was given is not sent to an address that was not.
        if place.addr.is_none() && place.dir.is_none() && place.token_file.is_none() {
            place.addr = SavedLogins::find(variable).and_then(|saved| saved.latest_address());
        }
        let (base, known) = place.base()?;
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(ClientError::Runtime)?;
        Ok(Self {
            base,
            known,
            token: None,
            runtime,
        })
    }

    /// The URL of the admin listener.
    pub(crate) const fn base(&self) -> &Url {
        &self.base
    }

    /// Asks for an object.
    pub fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T, ClientError> {
        self.ask(Method::GET, &self.url(path), None, Bytes::new())
    }

    /// The body of any route of the admin listener, such as `/metrics`.
    pub fn whole(&self, route: &str) -> Result<Bytes, ClientError> {
        let mut url = self.base.clone();
        url.set_path(route);
        self.fetch(Method::GET, &url, None, Bytes::new())
    }

    /// Sends an object.
    pub fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.send_to(method, path, None, body)
    }

    /// Sends an object in place of this revision of it, and of no other.
    pub fn replace<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        revision: u64,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.send_to(method, path, Some(revision), body)
    }

    fn send_to<T: DeserializeOwned>(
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

    /// The same for what is one person's, or everybody's; an empty body where nothing is sent.
    pub fn of_owner<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        owner: Option<&str>,
        body: Bytes,
    ) -> Result<T, ClientError> {
        let of = owner.map(|owner| ("owner", owner));
        self.with(method, path, of, body)
    }

    /// The same with something in the address's query.
    pub fn with<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        query: Option<(&str, &str)>,
        body: Bytes,
    ) -> Result<T, ClientError> {
        let mut url = self.url(path);
        if let Some((name, value)) = query {
            url.query_pairs_mut().append_pair(name, value);
        }
        self.ask(method, &url, None, body)
    }

    /// Sends a document as it is, in place of this revision if one is given.
    pub fn put_text<T: DeserializeOwned>(
        &self,
        path: &[&str],
        revision: Option<u64>,
        text: String,
    ) -> Result<T, ClientError> {
        self.ask(Method::PUT, &self.url(path), revision, text.into())
    }

    /// Removes an object; the answer is what it was.
    pub fn delete<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T, ClientError> {
        self.ask(Method::DELETE, &self.url(path), None, Bytes::new())
    }

    /// Gives the bytes of the answer to `piece`, as they come, until there are no more or `piece`
    /// fails.
    pub fn bytes<E: From<ClientError>>(
        &self,
        path: &[&str],
        piece: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.pieces(&self.url(path), (Method::GET, Bytes::new()), piece)
    }

    fn pieces<E: From<ClientError>>(
        &self,
        url: &Url,
        (method, body): (Method, Bytes),
        mut piece: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.runtime.block_on(async {
            let head = self.answer(method, url, None, body);
            let mut response = within(ANSWER_WITHIN, url, head).await?;
            while let Some(frame) = response.body_mut().frame().await {
                let frame = frame.map_err(|source| ClientError::Broken {
                    url: url.clone(),
                    source,
                })?;
                if let Ok(data) = frame.into_data() {
                    piece(&data)?;
                }
            }
            Ok(())
        })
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
        let bytes = self.fetch(method, url, revision, body)?;
        serde_json::from_slice(&bytes).map_err(|_| ClientError::Answer { url: url.clone() })
    }

    fn fetch(
        &self,
        method: Method,
        url: &Url,
        revision: Option<u64>,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        let whole = async {
            let response = self.answer(method, url, revision, body).await?;
            read_whole(url, response).await
        };
        self.runtime.block_on(within(ANSWER_WITHIN, url, whole))
    }

    /// The answer's head, if it is no problem.
    async fn answer(
        &self,
        method: Method,
        url: &Url,
        revision: Option<u64>,
        body: Bytes,
    ) -> Result<Response<Incoming>, ClientError> {
        let mut request = Request::builder()
            .method(method)
            .header(ACCEPT, "application/json, application/x-ndjson")
            .header(CONTENT_TYPE, "application/json");
        if let Some(token) = &self.token {
            let bearer = HeaderValue::try_from(format!("Bearer {}", token.expose()));
            let mut bearer = bearer.map_err(|_| wrong(url))?;
            bearer.set_sensitive(true);
            request = request.header(AUTHORIZATION, bearer);
        }
        if let Some(revision) = revision {
            request = request.header(IF_MATCH, format!("\"{revision}\""));
        }
        let response = send(url, &self.known, request, body).await?;
        let (status, waits) = (
            response.status(),
            response.headers().contains_key(PENDING_HEADER),
        );
        if status.is_success() && !waits {
            return Ok(response);
        }
        let bytes = read_whole(url, response).await?;
        if waits && let Ok(pending) = serde_json::from_slice(&bytes) {
            return Err(ClientError::Pending(pending));
        }
        Err(problem(url, status, &bytes))
    }
}

/// A connection, with TLS or without.
pub(crate) trait AdminSocket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> AdminSocket for S {}

impl fmt::Debug for AdminClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminClient")
            .field("base", &self.base.as_str())
            .finish_non_exhaustive()
    }
}

impl ClientError {
    /// The stable code.
    pub fn code(&self) -> &str {
        match self {
            Self::Address { .. } => "TB-CLIENT-ADDRESS",
            Self::Answer { .. } => "TB-CLIENT-ANSWER",
            Self::Broken { .. } => "TB-CLIENT-BROKEN",
            Self::Connect { .. } => "TB-CLIENT-CONNECT",
            Self::Dir(error) => error.code(),
            Self::NoNode => "TB-CLIENT-NO-NODE",
            Self::NotJoined { .. } | Self::NotRunning { .. } => "TB-CLIENT-NOT-RUNNING",
            Self::NoToken => "TB-CLIENT-NO-TOKEN",
            Self::Pending(_) => "TB-ADMIN-SECOND-PERSON",
            Self::Problem(problem) => &problem.code,
            Self::Runtime(_) => "TB-CLIENT-RUNTIME",
            Self::Timeout { .. } => "TB-CLIENT-TIMEOUT",
            Self::Tls { .. } | Self::TlsFile(_) => "TB-CLIENT-TLS",
        }
    }
}

/// Sends a text to who is no node, without a token. Status and text of the answer.
pub fn post(url: &Url, text: String) -> Result<(StatusCode, Bytes), ClientError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(ClientError::Runtime)?;
    runtime.block_on(exchange(url, Request::builder().method(Method::POST), text))
}

/// Sends one request to who is no admin API. Status and body of the answer.
pub(crate) async fn exchange(
    url: &Url,
    request: request::Builder,
    body: String,
) -> Result<(StatusCode, Bytes), ClientError> {
    let asked = async {
        let response = send(url, &NodeTrust::System, request, body.into()).await?;
        let status = response.status();
        Ok((status, read_whole(url, response).await?))
    };
    within(ANSWER_WITHIN, url, asked).await
}

/// Sends a request over a connection of its own; the answer's head.
async fn send(
    url: &Url,
    known: &NodeTrust,
    request: request::Builder,
    body: Bytes,
) -> Result<Response<Incoming>, ClientError> {
    let broken = |source| ClientError::Broken {
        url: url.clone(),
        source,
    };
    let stream = TokioIo::new(open(url, known).await?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(broken)?;
    // The connection goes on beside whoever reads the body. How it ends, its reader is told.
    Handle::current().spawn(async move { connection.await.unwrap_or_default() });
    let host = &url[url::Position::BeforeHost..url::Position::AfterPort];
    let request = request.uri(&url[url::Position::BeforePath..]);
    let request = request.header(HOST, host).body(Full::new(body));
    let request = request.map_err(|_| wrong(url))?;
    sender.send_request(request).await.map_err(broken)
}

/// Waits for `work`, but no longer than that.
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

/// A connection to the URL's host, encrypted where it says so.
async fn open(url: &Url, known: &NodeTrust) -> Result<Box<dyn AdminSocket>, ClientError> {
    let (stream, host) = connect(url).await?;
    if url.scheme() == "http" {
        return Ok(Box::new(stream));
    }
    let shaken = async {
        let shaken = tls::encrypt(stream, &host, known).await;
        shaken.map_err(|error| ClientError::Tls {
            url: url.clone(),
            error,
        })
    };
    Ok(Box::new(within(CONNECT_WITHIN, url, shaken).await?))
}

/// A connection to the URL's host, and that host's name.
async fn connect(url: &Url) -> Result<(TcpStream, String), ClientError> {
    let host = url.host_str().ok_or_else(|| wrong(url))?;
    // A listener on all addresses is reached on this machine.
    let host = match host.trim_start_matches('[').trim_end_matches(']') {
        "0.0.0.0" => "127.0.0.1",
        "::" => "::1",
        host => host,
    };
    let port = url.port_or_known_default().ok_or_else(|| wrong(url))?;
    let connected = async {
        let stream = TcpStream::connect((host, port)).await;
        stream.map_err(|source| ClientError::Connect {
            url: url.clone(),
            source,
        })
    };
    Ok((
        within(CONNECT_WITHIN, url, connected).await?,
        host.to_owned(),
    ))
}

async fn read_whole(url: &Url, response: Response<Incoming>) -> Result<Bytes, ClientError> {
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
        .collect()
        .await;
    body.map(http_body_util::Collected::to_bytes)
        .map_err(|_| ClientError::Answer { url: url.clone() })
}

fn problem(url: &Url, status: StatusCode, bytes: &[u8]) -> ClientError {
    match serde_json::from_slice::<Problem>(bytes) {
        Ok(problem) if problem.status == status.as_u16() => ClientError::Problem(Box::new(problem)),
        Ok(_) | Err(_) => ClientError::Answer { url: url.clone() },
    }
}
