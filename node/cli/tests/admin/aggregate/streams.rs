//! The client's stream: it loses no notification of a server, and ends with its grant.

use std::io::Read;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use tollbook_kit::eventually;
use tollbook_kit::http::Message;
use tollbook_kit::mock::{self, MockAction, MockUpstream};

use super::{ALL, fixture, runs};
use crate::tools::fixture::{content, tool};

/// Sends each call's arguments as a log message on its GET stream, if that is open.
#[derive(Default)]
struct NotifyingServer {
    streams: Mutex<Vec<mpsc::Sender<Vec<u8>>>>,
}

impl NotifyingServer {
    fn respond(&self, request: &Message) -> MockAction {
        if request.head.starts_with("GET") {
            let (stream, fed) = mpsc::channel(16);
            stream.try_send(mock::stream_head()).unwrap();
            self.streams.lock().push(stream);
            return MockAction::Fed(fed);
        }
        let asked: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let result = match asked["method"].as_str() {
            _ if asked["id"].is_null() => return mock::reply("202 Accepted", "", ""),
            Some("server/discover") => return mock::reply("400 Bad Request", "", ""),
            Some("initialize") => json!({"protocolVersion": "2025-06-18"}),
            Some("tools/list") => json!({"tools": [tool("x", "")]}),
            Some("tools/call") => {
                self.notify(&asked["params"]["arguments"]);
                content("ran")
            }
            _ => json!({}),
        };
        let response = json!({"jsonrpc": "2.0", "id": asked["id"], "result": result});
        mock::reply("200 OK", "Mcp-Session-Id: s\r\n", &response.to_string())
    }

    fn notify(&self, data: &Value) {
        let params = json!({"level": "info", "data": data});
        let event = json!({"jsonrpc": "2.0", "method": "notifications/message", "params": params});
        for stream in &*self.streams.lock() {
            drop(stream.try_send(mock::chunk(&format!("data: {event}\n\n"))));
        }
    }

    /// Runs `cause`, and waits until the gateway has closed the stream that was open before.
    fn lose_stream(&self, cause: impl FnOnce()) {
        let stream = self.streams.lock().last().cloned().unwrap();
        cause();
        eventually(|| stream.is_closed().then_some(()));
    }
}

/// Reads a stream up to the end of `text`.
pub(super) fn read_until(stream: &mut impl Read, text: &str) {
    let mut read = Vec::new();
    while !read.ends_with(text.as_bytes()) {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap_or_else(|error| panic!("no {text:?} came: {error}"));
        read.extend(byte);
    }
}

#[test]
fn a_call_after_a_policy_change_or_a_reconnect_loses_no_notification() {
    let (fixture, server) = (fixture(1), Arc::<NotifyingServer>::default());
    let own = Arc::clone(&server);
    let url = MockUpstream::spawn(move |request| own.respond(request)).url();
    fixture.run(&format!("server add desk --url {url}"), 0);
    let agent = fixture.granted("ann --policy open --server desk").to(ALL).in_session();
    let listen = || {
        let mut stream = agent.with("Accept: text/event-stream").begin("GET", "").unwrap();
        read_until(&mut stream, ":\n\n");
        stream
    };
    let assert_notifies = |stream: &mut _, text: &str| {
        assert!(runs(&agent, "desk_x", &json!({"text": text})));
        read_until(stream, text);
    };
    let mut stream = listen();
    assert_notifies(&mut stream, "at first");

    server.lose_stream(|| {
        fixture.apply("open", &json!({"other": {}}));
    });
    assert_notifies(&mut stream, "after the policy change");

    server.lose_stream(|| drop(stream));
    let opened = server.streams.lock().len();
    assert!(runs(&agent, "desk_x", &json!({})));
    assert_eq!(server.streams.lock().len(), opened, "the client is not listening");
    assert_notifies(&mut listen(), "after the reconnect");
}

#[test]
fn an_idle_stream_ends_when_its_grant_expires() {
    let fixture = fixture(1);
    let agent = fixture.granted("ann --policy open --server shop").to(ALL).in_session();
    let mut stream = agent.with("Accept: text/event-stream").begin("GET", "").unwrap();
    read_until(&mut stream, ":\n\n");
    fixture.run("grant extend ann --expires 3s", 0);
    read_until(&mut stream, "\r\n0\r\n\r\n");
}
