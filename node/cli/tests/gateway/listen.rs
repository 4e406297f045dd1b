//! Server-initiated messages, and responses that arrive on a different stream than their call's.

use std::sync::Mutex;

use serde_json::json;
use tokio::sync::mpsc;

use tollbook::dev_gateway::DevGrant;
use tollbook_kit::http::Message;
use tollbook_kit::mock::{MockAction, MockUpstream, chunk, events, stream_head};

use crate::client::{Client, RawRequest};
use crate::fixture::{ALLOW, Gateway};

const NO_LISTENING: &str =
    r#"{"version":"1","methods":{"deny":["subscriptions/listen"]},"tools":{"report":{}}}"#;
const FINAL: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[],"isError":false}}"#;
const CHANGED: &str = r#"{"jsonrpc":"2.0","method":"notifications/tools/list_changed"}"#;
/// Allows one tool, and does not explicitly allow listening.
const ONE_TOOL: &str = r#"{"version":"1","tools":{"report":{}}}"#;

/// A server with sessions. A call's stream ends after an event ID, and a GET streams what the test
/// feeds it.
async fn server() -> (MockUpstream, mpsc::Sender<Vec<u8>>) {
    let (feed, fed) = mpsc::channel(16);
    let fed = Mutex::new(Some(fed));
    let server = MockUpstream::start(move |heard: &Message| {
        if heard.head.starts_with("GET ") {
            let fed = fed.lock().expect("no panic under the lock").take();
            return fed.map_or(MockAction::Close, MockAction::Fed);
        }
        if heard.body.contains("initialize") {
            let result = r#"{"jsonrpc":"2.0","id":0,"result":{"protocolVersion":"2025-11-25"}}"#;
            let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nMcp-Session-Id: s-1";
            let length = result.len();
            let answer = format!("{head}\r\nContent-Length: {length}\r\n\r\n{result}");
            return MockAction::Say(answer.into_bytes());
        }
        if heard.body.contains("tools/call") {
            return MockAction::SayAndClose(events("id: 5\ndata:\n\n"));
        }
        MockAction::Say(b"HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n".to_vec())
    });
    (server.await, feed)
}

fn get(grant: &DevGrant, session: &str) -> RawRequest {
    let mut get = RawRequest::legacy(grant, Some(session), "");
    get.line = get.line.replace("POST", "GET");
    get
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_initiated_messages_are_evaluated_and_end_with_the_grant() {
    for revoked in [true, false] {
        a_stream_that_ends(revoked).await;
    }
}

/// The stream ends on a revocation, or on a policy change, after which it must be evaluated again.
async fn a_stream_that_ends(revoked: bool) {
    let gateway = Gateway::start().await;
    let (server, feed) = server().await;
    let grant = gateway.grant_for(gateway.server(server.address).await, ALLOW).await;
    let session = gateway.initialize(&grant).await;
    let mut client = Client::connect(gateway.address()).await;
    client.send(&get(&grant, &session).bytes()).await;
    feed.send(stream_head()).await.unwrap();
    assert_eq!(client.head().await.expect("a head").status, 200);
    // The opening of the stream is recorded before any event passes.
    assert_eq!(gateway.outcomes(), ["ok"]);
    assert_eq!(gateway.records("intent")[0]["method"], "subscriptions/listen");
    let asks = r#"{"jsonrpc":"2.0","id":9,"method":"sampling/createMessage","params":{}}"#;
    // An unsolicited response is dropped, since it could contain an unfiltered tool list.
    let list = r#"{"jsonrpc":"2.0","id":3,"result":{"tools":[{"name":"hidden"}]}}"#;
    for message in [asks, list, CHANGED] {
        feed.send(chunk(&format!("id: 1\ndata: {message}\n\n"))).await.unwrap();
    }
    let changed = format!("id: 1\ndata: {CHANGED}\n\n");
    assert_eq!(client.until("\n\n").await, changed);
    if revoked {
        gateway.trial.revoke(grant.id).await.unwrap();
    } else {
        gateway.trial.apply("policy-1", ONE_TOOL).await.unwrap();
    }
    // Clients cache lists, so the gateway announces possible changes before it ends the stream.
    let rest = client.rest().await;
    let notices: Vec<&str> = rest.lines().filter_map(|line| line.strip_prefix("data: ")).collect();
    let of = |what: &str| CHANGED.replace("tools", what);
    let changed = [of("tools"), of("prompts"), of("resources")];
    let wanted: &[String] = if revoked { &[] } else { &changed };
    assert_eq!(notices, wanted, "{rest}");
    drop(feed);
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_the_policy_denies_gets_405() {
    let gateway = Gateway::start().await;
    let (server, _feed) = server().await;
    let grant = gateway.grant_for(gateway.server(server.address).await, NO_LISTENING).await;
    let session = gateway.initialize(&grant).await;
    let refused = gateway.ask(&get(&grant, &session)).await;
    assert_eq!((refused.status, refused.header("allow")), (405, Some("POST, DELETE")));
    // Count only intents, since a checkpoint may be signed meanwhile.
    assert_eq!((gateway.records("intent").len(), server.heard().len()), (0, 1));
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_that_comes_on_another_stream_is_on_record_before_it_passes() {
    let gateway = Gateway::start().await;
    let (server, feed) = server().await;
    let grant = gateway.grant_for(gateway.server(server.address).await, NO_LISTENING).await;
    let session = gateway.initialize(&grant).await;
    let call = RawRequest::legacy_call(&grant, Some(&session), "report", "{}");
    assert_eq!(gateway.ask(&call).await.text(), "id: 5\ndata:\n\n");
    assert_eq!(gateway.outcomes(), ["detached"]);
    let rest = get(&grant, &session).add("Last-Event-ID", "5");
    let mut client = Client::connect(gateway.address()).await;
    client.send(&rest.bytes()).await;
    feed.send(stream_head()).await.unwrap();
    assert_eq!(client.head().await.expect("a head").status, 200);
    let last = format!("id: 6\ndata: {FINAL}\n\n");
    feed.send(chunk(&last)).await.unwrap();
    assert_eq!(client.until("\n\n").await, last);
    let asked = server.heard().pop().unwrap();
    assert_eq!(
        (asked.find_header("last-event-id"), asked.find_header("mcp-session-id")),
        (Some("5"), Some("s-1"))
    );
    let late = gateway.records("outcome").pop().unwrap();
    assert_eq!((&late["status"], &late["late"]), (&json!("ok"), &json!(true)));
    // The client has its response, so this is a request for an ordinary stream, which the policy
    // denies.
    let after = rest.set("Last-Event-ID", "6");
    assert_eq!(gateway.ask(&after).await.status, 405);
    drop((client, feed));
    gateway.stop().await;
}
