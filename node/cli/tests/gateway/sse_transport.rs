//! Servers with the HTTP+SSE transport of MCP 2024-11-05: one event stream for all responses, and a
//! separate path for posting messages.

use std::sync::Mutex;
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc;

use tollbook::dev_gateway::DevGrant;
use tollbook_kit::http::Message;
use tollbook_kit::mock::{MockAction, MockUpstream, chunk, stream_head};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, ServerId, ServerPut, Transport, Upstream};

use crate::client::{PATIENCE, RawRequest};
use crate::fixture::{ALLOW, Gateway, until};

/// The response to `initialize`, which is the gateway's first request.
const INIT: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"protocolVersion":"2024-11-05"}}"#;

/// A server that streams what the test feeds it.
async fn streaming() -> (MockUpstream, mpsc::Sender<Vec<u8>>) {
    let (feed, fed) = mpsc::channel(16);
    let fed = Mutex::new(Some(fed));
    let script = move |heard: &Message| {
        if heard.head.starts_with("GET ") {
            let fed = fed.lock().expect("no panic under the lock").take();
            return fed.map_or(MockAction::Close, MockAction::Fed);
        }
        MockAction::Say(b"HTTP/1.1 202 Accepted\r\nContent-Length: 8\r\n\r\nAccepted".to_vec())
    };
    (MockUpstream::start(script).await, feed)
}

async fn grant(gateway: &Gateway, server: &MockUpstream, networks: &[&str]) -> DevGrant {
    let id = ServerId(uuid::Uuid::new_v4().into_bytes());
    let put = ServerPut {
        actor: "test".to_owned(),
        server: id,
        name: format!("old-{}", server.address.port()),
        upstream: Upstream::Endpoint {
            url: format!("http://{}/sse", server.address),
            headers: Vec::new(),
            transport: Transport::Events,
            networks: networks.iter().map(|network| (*network).to_owned()).collect(),
        },
        expected: 0,
    };
    let cluster = &gateway.trial.running.node.cluster;
    let put = cluster.commit(&Command::ServerPut(put)).await.unwrap();
    assert!(matches!(put, CommandResult::Put { .. }), "{put:?}");
    gateway.grant_for(id, ALLOW).await
}

fn event(kind: &str, data: &str) -> Vec<u8> {
    chunk(&format!("event: {kind}\ndata: {data}\n\n"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_of_the_first_revision_is_called_like_any_other() {
    let gateway = Gateway::start().await;
    let (server, feed) = streaming().await;
    let (grant, other) =
        (grant(&gateway, &server, &["127.0.0.0/8"]).await, gateway.grant(ALLOW).await);
    feed.send([stream_head(), event("endpoint", "/messages?session=7")].concat()).await.unwrap();
    let say = async {
        until("the first message", || server.heard().len() == 2).await;
        feed.send(event("message", INIT)).await.unwrap();
    };
    let hello = hello(&grant);
    let (begun, ()) = tokio::join!(gateway.ask(&hello), say);
    assert_eq!(begun.json()["result"]["protocolVersion"], "2024-11-05", "{}", begun.text());
    let session = begun.header("mcp-session-id").unwrap().to_owned();
    let posted = server.heard().pop().unwrap();
    assert!(posted.head.starts_with("POST /messages?session=7 "), "{}", posted.head);

    let say = async {
        until("the call", || server.heard().len() == 3).await;
        let note = json!({ "jsonrpc": "2.0", "method": "notifications/message", "params": {} });
        feed.send(event("message", &note.to_string())).await.unwrap();
        let result = json!({ "content": [{ "type": "text", "text": "x" }], "isError": false });
        let answer = json!({ "jsonrpc": "2.0", "id": 2, "result": result });
        feed.send(event("message", &answer.to_string())).await.unwrap();
    };
    let call = RawRequest::legacy_call(&grant, Some(&session), "echo", r#"{"text":"x"}"#);
    let (called, ()) = tokio::join!(gateway.ask(&call), say);
    assert!(called.text().contains(r#""text":"x""#), "{}", called.text());
    let stolen = RawRequest::legacy_call(&other, Some(&session), "echo", "{}");
    assert_eq!(gateway.ask(&stolen).await.status, 404);
    // The server's stream ends in the middle of a call, which may have run.
    let end = async {
        until("the call", || server.heard().len() == 4).await;
        drop(feed);
    };
    let (cut, ()) = tokio::join!(gateway.ask(&call), end);
    assert_eq!(cut.json()["error"]["code"], -31_007, "{}", cut.text());
    // The gateway tries to open the session again, but this server has no second stream.
    let gone = gateway.ask(&call).await;
    assert_eq!(gone.json()["error"]["code"], -31_006, "{}", gone.text());
    assert_eq!(gateway.outcomes(), ["ok", "upstream_down", "upstream_down"]);
    gateway.stop().await;
}

fn hello(grant: &DevGrant) -> RawRequest {
    let body = json!({ "jsonrpc": "2.0", "id": 0, "method": "initialize",
        "params": { "protocolVersion": "2025-11-25", "capabilities": {},
            "clientInfo": { "name": "test", "version": "1" } } });
    RawRequest::new(grant, body.to_string())
}

/// A server that starts on demand may take longer than the admission timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_starts_slowly_is_waited_for() {
    let admit = Duration::from_secs(1);
    let gateway = Gateway::with(|config| config.deadlines.admit = admit).await;
    let (server, feed) = streaming().await;
    let grant = grant(&gateway, &server, &[]).await;
    let begins = async {
        until("its stream to be asked for", || server.heard().len() == 1).await;
        let asked = tokio::time::Instant::now();
        until("the deadline of calls", || asked.elapsed() > admit).await;
        feed.send([stream_head(), event("endpoint", "/messages")].concat()).await.unwrap();
        until("the first message", || server.heard().len() == 2).await;
        feed.send(event("message", INIT)).await.unwrap();
    };
    let hello = hello(&grant);
    let (begun, ()) = tokio::join!(gateway.ask(&hello), begins);
    let begun = begun.json();
    assert_eq!(begun["result"]["protocolVersion"], "2024-11-05", "{begun}");
    assert_eq!(begun["id"], 0);
    gateway.stop().await;
}

/// The server's first event could name any URL, and the gateway would send its credentials there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_go_only_to_the_server_that_was_meant() {
    let gateway = Gateway::start().await;
    let elsewhere = MockUpstream::saying("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await;
    let named = format!("http://{}/messages", elsewhere.address);
    for first in [
        event("endpoint", &named),
        event("endpoint", "//127.0.0.1:9/messages"),
        event("message", "/messages"),
        event("endpoint", ""),
    ] {
        let (server, feed) = streaming().await;
        let grant = grant(&gateway, &server, &[]).await;
        feed.send([stream_head(), first].concat()).await.unwrap();
        drop(feed);
        let refused = tokio::time::timeout(PATIENCE, gateway.ask(&hello(&grant))).await.unwrap();
        assert_eq!(refused.json()["error"]["code"], -31_006, "{}", refused.text());
        assert_eq!(server.heard().len(), 1);
    }
    // A server that is restricted to another network is not even connected to.
    let (server, _feed) = streaming().await;
    let grant = grant(&gateway, &server, &["10.0.0.0/8"]).await;
    let refused = gateway.ask(&hello(&grant)).await;
    assert_eq!(refused.json()["error"]["code"], -31_006, "{}", refused.text());
    assert!(server.heard().is_empty() && elsewhere.heard().is_empty());
    gateway.stop().await;
}
