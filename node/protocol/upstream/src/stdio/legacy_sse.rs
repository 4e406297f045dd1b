//! The HTTP+SSE transport of MCP 2024-11-05: one event stream carries all responses, and its first
//! event names the endpoint that accepts messages. The stream is equivalent to a stdio server's
//! stdout, so everything but its setup is shared with stdio servers.

use bytes::Bytes;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use http_body_util::BodyExt as _;
use tokio::sync::mpsc;

use tollbook_base::clock::{Clock, Moment};
use tollbook_commands::command::GrantId;
use tollbook_mcp::sse::{Event, Splitter};

use super::exits::ChildExits;
use super::output::HiddenValues;
use super::table::ChildSlot;
use crate::headers::{JSON, add_fixed, is_event_stream};
use crate::secret::{FixedHeader, SecretValue, Secrets};
use crate::{NotSent, Outgoing, Pool, ReplyBody, ResponseReadError, Target};

/// An HTTP+SSE server's address, and the headers that are sent with each request.
#[derive(Debug)]
pub struct Events {
    pub(crate) target: Target,
    pub(crate) fixed: Vec<FixedHeader>,
    /// The client headers to forward. Their values come from the request that begins the session.
    pub(crate) passed: Vec<HeaderName>,
}

/// An open stream that has announced its message endpoint.
pub(super) struct EndpointStream {
    pub(super) endpoint: Target,
    pub(super) headers: HeaderMap,
    pub(super) stream: EventReader,
}

/// Reads the remaining events of a stream.
pub(super) struct EventReader {
    body: ReplyBody,
    splitter: Splitter,
    /// Events that arrived in the same chunk as the last one.
    ready: std::vec::IntoIter<Event>,
}

impl Events {
    /// The headers for each request of a session, given the headers of its first request.
    pub(super) async fn headers(
        &self,
        first: &HeaderMap,
        secrets: (&Secrets, &GrantId),
        used: &mut Vec<SecretValue>,
    ) -> Result<HeaderMap, NotSent> {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        for name in &self.passed {
            if let Some(value) = first.get(name) {
                headers.insert(name, value.clone());
            }
        }
        let added = add_fixed(&mut headers, &self.fixed, secrets, &mut Vec::new(), used).await;
        added.map_err(NotSent::Secret)?;
        Ok(headers)
    }

    /// Opens a stream. Whatever the error, no message was sent.
    pub(super) async fn open(
        &self,
        pool: &Pool,
        target: &Target,
        mut headers: HeaderMap,
        event_bytes: usize,
        clock: Clock,
        by: Moment,
    ) -> Result<EndpointStream, NotSent> {
        headers.insert(ACCEPT, HeaderValue::from_static("text/event-stream"));
        let outgoing =
            Outgoing { method: Method::GET, headers: headers.clone(), body: Bytes::new() };
        let mut response = pool.send(target, outgoing.clone(), by).await?.response(by).await;
        if response.as_ref().is_err_and(ResponseReadError::is_disconnect) {
            response = pool.send(target, outgoing, by).await?.response(by).await;
        }
        let response = match response {
            Ok(response) => response,
            Err(ResponseReadError::HandshakeRejected(why)) => return Err(NotSent::Connect(*why)),
            Err(_broken) => return Err(NotSent::NoStream),
        };
        let kind = response.headers().get(CONTENT_TYPE);
        if response.status() != StatusCode::OK || !kind.is_some_and(is_event_stream) {
            return Err(NotSent::NoStream);
        }
        let mut stream = EventReader {
            body: response.into_body(),
            splitter: Splitter::new(event_bytes),
            ready: Vec::new().into_iter(),
        };
        let named = clock.within(by, stream.next()).await;
        let named = named.map_err(|_late| NotSent::NoStream)?;
        let named = named.filter(|(_, name)| name.as_deref() == Some(b"endpoint"));
        let path = named.and_then(|(path, _)| String::from_utf8(path.into()).ok());
        // Require the same origin, or the server could direct messages and credentials anywhere.
        let endpoint = path.and_then(|path| target.beside(path.trim()));
        headers.remove(ACCEPT);
        headers.insert(CONTENT_TYPE, JSON);
        Ok(EndpointStream { endpoint: endpoint.ok_or(NotSent::NoStream)?, headers, stream })
    }
}

impl EventReader {
    /// The data and name of the next event that has data. `None` if the stream ended or is invalid.
    async fn next(&mut self) -> Option<(Bytes, Option<Vec<u8>>)> {
        loop {
            for event in self.ready.by_ref() {
                if let Some(data) = event.data.filter(|data| !data.is_empty()) {
                    return Some((data, event.name));
                }
            }
            if let Ok(data) = self.body.frame().await?.ok()?.into_data() {
                self.ready = self.splitter.push_shared(data).ok()?.into_iter();
            }
        }
    }

    /// Routes each message to its recipient, until the stream or the session ends.
    pub(super) async fn follow(
        mut self,
        slot: ChildSlot,
        hidden: HiddenValues,
        mut rejections: mpsc::Receiver<String>,
        exits: &ChildExits,
    ) {
        let reason = loop {
            let next = tokio::select! {
                next = self.next() => next,
                Some(reason) = rejections.recv() => break hidden.hide_in(reason),
                () = slot.child.stopped.cancelled() => return,
            };
            let Some((message, _)) = next else {
                break "ended its event stream, or sent an event that is too large".to_owned();
            };
            slot.hear(match &hidden.mask {
                Some(mask) => mask.message(message),
                None => message,
            });
        };
        slot.exit();
        exits.note(&slot.child, reason, String::new());
    }
}
