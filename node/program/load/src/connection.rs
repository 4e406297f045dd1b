//! An endpoint's address, and one connection to it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use http::{HeaderValue, StatusCode};
use rustls_pki_types::ServerName;
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use url::{Position, Url};

use tollbook_mcp::inspect::{ServerMessage, inspect};
use tollbook_mcp::sse::Splitter;
use tollbook_upstream::{Target, TargetError, trust};

use crate::fault::{CallFault, KnownGoodResponse};
use crate::requests::EncodedRequest;
use crate::steps::{ServerTiming, TIMING_COMMENT};
use crate::wire::{LoadSocket, Socket, Unsent};

/// The size limit of one response.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// The most addresses of one host name that are tried.
const ADDRESSES_MAX: usize = 8;

/// An endpoint's address, looked up once.
#[derive(Clone)]
pub(crate) struct ResolvedEndpoint {
    url: Url,
    addresses: Arc<[SocketAddr]>,
    tls: Option<(TlsConnector, ServerName<'static>)>,
}

/// Whether a connection is used for more than one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionReuse {
    /// Each call has a connection of its own.
    No,
    /// Connections are reused, as real clients do.
    Yes,
}

/// Why an endpoint's address cannot be resolved.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EndpointResolveError {
    #[error("cannot resolve the host name")]
    Name(#[source] io::Error),
    /// The URL is invalid.
    #[error(transparent)]
    Url(#[from] TargetError),
}

/// A connection to an endpoint, with its last response.
pub(crate) struct LoadConnection {
    wire: LoadSocket,
    /// The response message to the last request.
    message: Vec<u8>,
    known: KnownGoodResponse,
}

/// A response's metadata.
#[derive(Debug)]
pub(crate) struct ResponseDetails {
    pub(crate) status: StatusCode,
    /// The session ID that the server assigned.
    pub(crate) session: Option<HeaderValue>,
    /// The number of messages that preceded the response in its stream.
    pub(crate) before: u64,
    pub(crate) timing: Option<ServerTiming>,
}

/// The result of sending a request.
#[derive(Debug)]
pub(crate) enum SendResult {
    Heard(ResponseDetails),
    Fault(CallFault),
    /// The connection was closed before any byte of the request was sent.
    Not,
}

impl ResolvedEndpoint {
    pub(crate) async fn find(text: &str) -> Result<Self, EndpointResolveError> {
        Target::parse(text)?;
        let url = Url::parse(text).map_err(TargetError::Unreadable)?;
        let host = url.host_str().unwrap_or_default();
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = url.port_or_known_default().unwrap_or_default();
        let found = lookup_host((host, port)).await.map_err(EndpointResolveError::Name)?;
        let tls = if url.scheme() == "https" {
            let invalid = |error| {
                EndpointResolveError::Name(io::Error::new(io::ErrorKind::InvalidInput, error))
            };
            let name = ServerName::try_from(host.to_owned()).map_err(invalid)?;
            Some((TlsConnector::from(trust().config), name))
        } else {
            None
        };
        Ok(Self { addresses: found.take(ADDRESSES_MAX).collect(), tls, url })
    }

    /// The URL without its query, where some servers expect a secret.
    pub(crate) fn shown(&self) -> String {
        self.url[..Position::AfterPath].to_owned()
    }

    /// The request target and the `Host` header.
    pub(crate) fn target(&self) -> Result<(&str, HeaderValue), TargetError> {
        let host = &self.url[Position::BeforeHost..Position::AfterPort];
        let host = HeaderValue::from_str(host);
        let host = host.map_err(|_odd| TargetError::Unreadable(url::ParseError::IdnaError))?;
        Ok((&self.url[Position::BeforePath..], host))
    }

    pub(crate) async fn connect(&self, kept: ConnectionReuse) -> io::Result<LoadConnection> {
        let socket = TcpStream::connect(&*self.addresses).await?;
        socket.set_nodelay(true)?;
        if kept == ConnectionReuse::No {
            // Skip `TIME_WAIT`, or thousands of connections a second would exhaust the local ports.
            socket.set_zero_linger()?;
        }
        let stream: Box<dyn Socket> = match &self.tls {
            None => Box::new(socket),
            Some((tls, name)) => Box::new(tls.connect(name.clone(), socket).await?),
        };
        Ok(LoadConnection {
            wire: LoadSocket::new(stream),
            message: Vec::new(),
            known: KnownGoodResponse::default(),
        })
    }
}

impl LoadConnection {
    /// The response message to the last request; empty if there was none.
    pub(crate) fn message(&self) -> &[u8] {
        &self.message
    }

    /// Checks that the last response is a successful one to the request with this ID.
    pub(crate) fn check_response(
        &mut self,
        response: &ResponseDetails,
        id: &str,
    ) -> Result<(), CallFault> {
        self.known.check_response(response.status, &self.message, id)
    }

    /// Whether the next request can be sent on it.
    pub(crate) fn is_open(&mut self) -> bool {
        self.wire.is_open()
    }

    /// Sends a request and reads up to the response to `id`.
    pub(crate) async fn round_trip(&mut self, request: &EncodedRequest, id: &str) -> SendResult {
        self.message.clear();
        match self.wire.send(request.bytes()).await {
            Ok(()) => {}
            Err(Unsent::Whole) => return SendResult::Not,
            Err(Unsent::Part) => return SendResult::Fault(CallFault::Broken),
        }
        match self.hear(id).await {
            Ok(response) => SendResult::Heard(response),
            Err(fault) => SendResult::Fault(fault),
        }
    }

    async fn hear(&mut self, id: &str) -> Result<ResponseDetails, CallFault> {
        let head = self.wire.head().await?;
        let mut response = ResponseDetails {
            status: head.status,
            session: head.session,
            before: 0,
            timing: head.timing,
        };
        if head.is_events {
            response.before = self.read_events(id, &mut response.timing).await?;
            return Ok(response);
        }
        while self.wire.more(&mut self.message).await? {
            if self.message.len() > ANSWER_BYTES_MAX {
                return Err(CallFault::TooLarge);
            }
        }
        Ok(response)
    }

    /// Reads a stream up to the response, and returns how many messages preceded it. Requests from
    /// the server are ignored, since this client offers no capabilities.
    async fn read_events(
        &mut self,
        id: &str,
        timing: &mut Option<ServerTiming>,
    ) -> Result<u64, CallFault> {
        let mut splitter = Splitter::new(ANSWER_BYTES_MAX);
        let mut before = 0;
        let mut data = Vec::new();
        while self.wire.more(&mut data).await? {
            let events = splitter.push(&data).map_err(|_| CallFault::TooLarge)?;
            data.clear();
            let comments = events.iter().filter_map(|event| event.raw.strip_prefix(TIMING_COMMENT));
            *timing = comments.filter_map(ServerTiming::parse).next_back().or(*timing);
            let messages = events.into_iter().filter_map(|event| event.data);
            for message in messages.filter(|message| !message.is_empty()) {
                let is_answer = match inspect(&message) {
                    ServerMessage::Response(answer) => {
                        answer.id.is_none_or(|given| given.token() == id)
                    }
                    ServerMessage::Notification { .. }
                    | ServerMessage::Request { .. }
                    | ServerMessage::Invalid(_) => false,
                };
                // If no response comes, the stream's last message is checked in its place.
                self.message = message.into();
                if is_answer {
                    return Ok(before);
                }
                before += 1;
            }
        }
        if self.message.is_empty() { Err(CallFault::Broken) } else { Ok(before) }
    }

    /// Reads the rest of the body, so that the connection can be reused.
    pub(crate) async fn settle(&mut self) -> Result<(), CallFault> {
        let mut rest = Vec::new();
        while self.wire.more(&mut rest).await? {
            rest.clear();
        }
        Ok(())
    }

    /// Whether the body has been read completely.
    pub(crate) fn is_settled(&self) -> bool {
        self.wire.is_settled()
    }
}
