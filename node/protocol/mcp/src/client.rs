//! What every MCP client of ours does on any transport: it finds the server's era, greets the
//! server, pages through a list, and resumes a stream.

use std::collections::HashSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::sse::Event;
use crate::{Era, Version};

pub const DISCOVER: &str = "server/discover";
/// The timeout for [`DISCOVER`]. Some older servers never respond to it.
pub const DISCOVER_WITHIN: Duration = Duration::from_secs(5);
/// The notification that ends the handshake of the legacy era.
pub const INITIALIZED: &str = r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;

const METHOD_NOT_FOUND: i64 = -32_601;
/// How older servers on the Python SDK reject a method that they do not know.
const INVALID_PARAMS: i64 = -32_602;
/// The delay before a stream is resumed, unless the server sets `retry`.
const RETRY_DEFAULT: Duration = Duration::from_secs(1);
/// Keeps a server that closes each connection at once from causing a busy loop.
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// How a client describes itself.
#[derive(Clone, Debug)]
pub struct ClientIntroduction {
    pub capabilities: Value,
    pub info: Value,
}

impl ClientIntroduction {
    /// A client of this build that offers the server nothing.
    pub fn without_capabilities(name: &str) -> Self {
        let info = json!({"name": name, "version": env!("CARGO_PKG_VERSION")});
        Self { capabilities: json!({}), info }
    }

    /// The `params` of `initialize`.
    pub fn initialize_params(&self, version: Version) -> Value {
        json!({
            "protocolVersion": version.name(),
            "capabilities": self.capabilities,
            "clientInfo": self.info,
        })
    }

    /// The `_meta` that each request needs in the modern era.
    pub fn stateless_meta(&self) -> Value {
        json!({
            "io.modelcontextprotocol/protocolVersion": Version::V2026_07_28.name(),
            "io.modelcontextprotocol/clientCapabilities": self.capabilities,
            "io.modelcontextprotocol/clientInfo": self.info,
        })
    }
}

/// What a server's reaction to [`DISCOVER`] says about its era.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscoverResult {
    /// The server speaks the modern era.
    Answered,
    /// The server does not know the method, so it is older.
    Unknown,
    /// Any other error, or an exit.
    Failed,
    Silent,
}

impl DiscoverResult {
    pub fn of(response: &[u8]) -> Self {
        let response: Value = serde_json::from_slice(response).unwrap_or_default();
        match response.pointer("/error/code").and_then(Value::as_i64) {
            None if response.get("result").is_some() => Self::Answered,
            Some(METHOD_NOT_FOUND | INVALID_PARAMS) => Self::Unknown,
            Some(_) | None => Self::Failed,
        }
    }
}

/// The cursors that have been followed in one list.
#[derive(Debug, Default)]
pub struct FollowedCursors {
    followed: HashSet<String>,
    is_last_empty: bool,
}

impl FollowedCursors {
    /// The cursor of the next page, given a page's `nextCursor`. A cursor that repeats ends the
    /// list. An empty one does so before 2026-07-28, where servers write it for the last page.
    pub fn next(&mut self, cursor: Option<Value>, era: Era) -> Option<Value> {
        let cursor = cursor.filter(|cursor| !cursor.is_null())?;
        self.is_last_empty = cursor == "";
        if self.is_last_empty && era == Era::Legacy {
            return None;
        }
        self.followed.insert(cursor.to_string()).then_some(cursor)
    }

    /// Whether an error in place of the next page ends the list. A server that rejects its own
    /// empty cursor meant it as the end.
    pub const fn ends_at_error(&self) -> bool {
        self.is_last_empty
    }
}

/// Where and when a stream can be resumed. It outlives each connection, because a server may close
/// one again before it has sent a new event.
#[derive(Clone, Debug, Default)]
pub struct ResumePoint {
    last_event_id: Option<Vec<u8>>,
    retry: Option<Duration>,
}

impl ResumePoint {
    pub fn note(&mut self, event: &Event) {
        if let Some(id) = &event.id {
            self.last_event_id = Some(id.clone()).filter(|id| !id.is_empty());
        }
        self.retry = event.retry.or(self.retry);
    }

    /// The value of `Last-Event-ID`. `None` if the stream cannot be resumed.
    pub fn last_event_id(&self) -> Option<&[u8]> {
        self.last_event_id.as_deref()
    }

    /// How long to wait before the next connection.
    pub fn pause(&self) -> Duration {
        self.retry.map_or(RETRY_DEFAULT, |retry| retry.clamp(RETRY_MIN, RETRY_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sse::Splitter;

    #[test]
    fn a_connection_without_events_keeps_the_resume_point() {
        let mut point = ResumePoint::default();
        let mut read = |stream: &str| {
            let events = Splitter::new(100).push(stream.as_bytes()).unwrap();
            events.iter().for_each(|event| point.note(event));
            (point.last_event_id().map(<[u8]>::to_vec), point.pause().as_millis())
        };
        assert_eq!(read(": hello\n"), (None, 1_000));
        assert_eq!(read("id: e1\nretry: 200\ndata: \n\n"), (Some(b"e1".to_vec()), 200));
        assert_eq!(read("retry: soon\n\n"), (Some(b"e1".to_vec()), 200));
        assert_eq!(read("id:\nretry: 99999999\n\n"), (None, 30_000));
    }

    #[test]
    fn an_empty_cursor_is_followed_once_and_only_in_the_modern_era() {
        let empty = || Some(json!(""));
        assert_eq!(FollowedCursors::default().next(empty(), Era::Legacy), None);
        let mut cursors = FollowedCursors::default();
        assert_eq!(cursors.next(empty(), Era::Modern), empty());
        assert!(cursors.ends_at_error());
        assert_eq!(cursors.next(Some(json!("2")), Era::Modern), Some(json!("2")));
        assert!(!cursors.ends_at_error());
        assert_eq!(cursors.next(empty(), Era::Modern), None);
    }
}
