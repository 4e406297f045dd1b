//! JSON-RPC batches, which exist only in MCP 2025-03-26. A batch is admitted whole or not at all.

use serde_json::{Value, json};

use tollbook::dev_gateway::DevGrant;
use tollbook_kit::mock::{MockUpstream, json as answer};

use crate::client::{RawRequest, Response};
use crate::fixture::{ALLOW, Gateway, ONCE};

const DENIES: &str = r#"{"version":"1","default":"allow","hide":["hidden"],
    "tools":{"post_message":{"deny":"Not you."}}}"#;

fn call(id: u32, tool: &str) -> Value {
    let params = json!({ "name": tool, "arguments": { "text": id.to_string() } });
    json!({ "jsonrpc": "2.0", "id": id, "method": "tools/call", "params": params })
}

/// Starts a session with this protocol version.
async fn session(gateway: &Gateway, grant: &DevGrant, revision: &str) -> String {
    let params = json!({ "protocolVersion": revision, "capabilities": {},
        "clientInfo": { "name": "test", "version": "1" } });
    let body = json!({ "jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params });
    let response = gateway.ask(&RawRequest::new(grant, body.to_string())).await;
    response.header("mcp-session-id").unwrap().to_owned()
}

async fn send(gateway: &Gateway, grant: &DevGrant, session: &str, batch: &Value) -> Response {
    let ask = RawRequest::new(grant, batch.to_string()).add("Mcp-Session-Id", session);
    gateway.ask(&ask).await
}

/// The responses in a stream, sorted by ID.
fn answers(response: &Response) -> Vec<Value> {
    let text = response.text();
    let data = text.lines().filter_map(|line| line.strip_prefix("data: "));
    let mut all: Vec<Value> = data.map(|data| serde_json::from_str(data).unwrap()).collect();
    all.sort_by_key(|answer| answer["id"].as_u64());
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_messages_are_handled_separately_and_answered_on_one_stream() {
    let gateway = Gateway::start().await;
    let grant = gateway.grant(DENIES).await;
    let session = session(&gateway, &grant, "2025-03-26").await;
    let batch = json!([
        call(1, "echo"),
        { "jsonrpc": "2.0", "id": 2, "method": "tools/list" },
        { "jsonrpc": "2.0", "method": "notifications/initialized" },
        { "jsonrpc": "2.0", "id": 3, "method": "ping" },
        call(4, "echo"),
    ]);
    let response = send(&gateway, &grant, &session, &batch).await;
    assert_eq!(response.header("content-type"), Some("text/event-stream"));
    let all = answers(&response);
    let ids: Vec<_> = all.iter().map(|answer| answer["id"].clone()).collect();
    assert_eq!(ids, [1, 2, 3, 4], "{}", response.text());
    assert_eq!(all[0]["result"]["content"][0]["text"], "1");
    assert_eq!(all[3]["result"]["content"][0]["text"], "4");
    assert!(!all[1].to_string().contains("\"hidden\""));
    assert_eq!(gateway.outcomes(), ["ok", "ok"]);
    // A batch of only notifications gets an empty response.
    let quiet = json!([{ "jsonrpc": "2.0", "method": "notifications/initialized" }]);
    let response = send(&gateway, &grant, &session, &quiet).await;
    assert_eq!((response.status, response.body.len()), (202, 0));
    gateway.stop().await;
}

/// `Refusal::NotRun`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_denied_call_keeps_the_whole_batch_from_the_server_and_from_the_quota() {
    let gateway = Gateway::start().await;
    let init = r#"{"jsonrpc":"2.0","id":0,"result":{"protocolVersion":"2025-03-26"}}"#;
    let opened = String::from_utf8(answer(init)).unwrap();
    let opened = opened.replacen("\r\n", "\r\nMcp-Session-Id: s\r\n", 1);
    let server = MockUpstream::saying(opened).await;
    let at = gateway.server(server.address).await;
    let grant = gateway.grant_for(at, DENIES).await;
    let session_id = session(&gateway, &grant, "2025-03-26").await;
    let before = server.heard().len();
    let batch = json!([call(1, "echo"), call(2, "post_message"), call(3, "hidden")]);
    let response = send(&gateway, &grant, &session_id, &batch).await;
    let told = response.json();
    let told = told.as_array().unwrap();
    assert_eq!(told.len(), 3, "{}", response.text());
    assert_eq!(told[0]["error"]["code"], -31_001);
    assert!(told[1]["result"]["content"][0]["text"].to_string().contains("Not you."));
    assert_eq!(told[2]["error"]["code"], -32_602);
    assert_eq!(server.heard().len(), before, "nothing was forwarded");

    // A batch of two exceeds a limit of one, and the denied batch uses no quota.
    let once = gateway.grant(ONCE).await;
    let session_id = session(&gateway, &once, "2025-03-26").await;
    let both = json!([call(1, "echo"), call(2, "echo")]);
    let response = send(&gateway, &once, &session_id, &both).await;
    assert!(response.text().contains("Spent."), "{}", response.text());
    let alone = send(&gateway, &once, &session_id, &json!([call(3, "echo")])).await;
    assert_eq!(answers(&alone)[0]["result"]["content"][0]["text"], "3");
    let again = send(&gateway, &once, &session_id, &json!([call(4, "echo")])).await;
    assert!(again.text().contains("Spent."));
    assert_eq!(gateway.outcomes(), ["ok"]);
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_batch_or_one_outside_a_2025_03_26_session_is_rejected() {
    let gateway = Gateway::start().await;
    let grant = gateway.grant(ALLOW).await;
    let old = session(&gateway, &grant, "2025-03-26").await;
    let new = session(&gateway, &grant, "2025-11-25").await;
    let good = json!([call(1, "echo")]);
    let init = json!({ "jsonrpc": "2.0", "id": 9, "method": "initialize", "params": {} });
    let many: Vec<Value> = (0..65).map(|id| call(id, "echo")).collect();
    let rows = [
        (&new, good.clone()),
        (&old, json!([])),
        (&old, json!([[call(1, "echo")]])),
        (&old, json!([call(1, "echo"), call(1, "echo")])),
        (&old, json!([call(1, "echo"), init])),
        (&old, json!([call(1, "echo"), 5])),
        (&old, json!(many)),
    ];
    for (session, batch) in rows {
        let response = send(&gateway, &grant, session, &batch).await;
        assert_eq!(response.status, 400, "{batch}: {}", response.text());
    }
    let nowhere = gateway.ask(&RawRequest::new(&grant, good.to_string())).await;
    assert_eq!(nowhere.status, 400);
    assert_eq!(gateway.outcomes(), [""; 0]);
    gateway.stop().await;
}
