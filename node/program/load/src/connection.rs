//! An endpoint's address, and one connection to it.

use std::io;
use std::net::SocketAddr;

use http::{HeaderValue, StatusCode};
use rustls_pki_types::ServerName;
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;

use tollbook_mcp::client::ResumePoint;
use tollbook_mcp::inspect::{ServerMessage, inspect};
use tollbook_mcp::sse::Splitter;
use tollbook_upstream::{Target, trust};

use crate::fault::{CallFault, KnownGoodResponse};
use crate::steps::{ServerTiming, TIMING_COMMENT};
use crate::wire::{LoadSocket, Socket, Unsent};

/// The size limit of one response.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// The most addresses of one host name that are tried.
const ADDRESSES_MAX: usize = 8;

/// A URL whose host has been looked up.
pub(crate) struct ResolvedUrl {
    pub(crate) target: Target,
    addresses: Vec<SocketAddr>,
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
    /// Set if the stream has ended before the response, and can be resumed.
    pub(crate) resume: Option<ResumePoint>,
}

impl ResolvedUrl {
    pub(crate) async fn find(target: Target) -> io::Result<Self> {
        let host = target.host();
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let addresses = lookup_host((host, target.port())).await?.take(ADDRESSES_MAX).collect();
        let tls = if target.is_tls() {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            Some((TlsConnector::from(target.tls_config(&trust().config)), name))
        } else {
            None
        };
        Ok(Self { target, addresses, tls })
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
        match self.known.check_response(response.status, &self.message, id) {
            // The error for a hidden tool looks like a server's, but its steps show the denial.
            Err(CallFault::Error) if response.timing.as_ref().is_some_and(|it| it.is_denied) => {
                Err(CallFault::Denied)
            }
            checked => checked,
        }
    }

    /// Whether the next request can be sent on it.
    pub(crate) fn is_open(&mut self) -> bool {
        self.wire.is_open()
    }

    /// Sends a request and reads up to the response to `id`. `resume` says where a stream that the
    /// request continues had got to.
    pub(crate) async fn round_trip(
        &mut self,
        request: &[u8],
        id: &str,
        resume: ResumePoint,
    ) -> Result<ResponseDetails, CallFault> {
        self.message.clear();
        self.wire.send(request).await.map_err(|unsent| match unsent {
            Unsent::Whole => CallFault::NoConnection,
            Unsent::Part => CallFault::Broken,
        })?;
        let head = self.wire.head().await?;
        let mut response = ResponseDetails {
            status: head.status,
            session: head.session,
            before: 0,
            timing: head.timing,
            resume: None,
        };
        if head.is_events {
            self.read_events(id, resume, &mut response).await?;
            return Ok(response);
        }
        while self.wire.more(&mut self.message).await? {
            if self.message.len() > ANSWER_BYTES_MAX {
                return Err(CallFault::TooLarge);
            }
        }
        Ok(response)
    }

    /// Reads a stream up to the response. Requests from the server are ignored, since this client
    /// offers no capabilities.
    async fn read_events(
        &mut self,
        id: &str,
        mut resume: ResumePoint,
        response: &mut ResponseDetails,
    ) -> Result<(), CallFault> {
        let mut splitter = Splitter::new(ANSWER_BYTES_MAX);
        let mut data = Vec::new();
        while self.wire.more(&mut data).await? {
            let events = splitter.push(&data).map_err(|_| CallFault::TooLarge)?;
            data.clear();
            let comments = events.iter().filter_map(|event| event.raw.strip_prefix(TIMING_COMMENT));
            if let Some(timing) = comments.filter_map(ServerTiming::parse).next_back() {
                response.timing = Some(timing);
            }
            events.iter().for_each(|event| resume.note(event));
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
                    return Ok(());
                }
                response.before += 1;
            }
        }
        if resume.last_event_id().is_some() {
            response.resume = Some(resume);
        } else if self.message.is_empty() {
            return Err(CallFault::Broken);
        }
        Ok(())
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
