//! Legacy sessions, tool lists, and header forwarding.

use serde_json::{Value, json};

use tollbook_kit::http::{META, Message};
use tollbook_kit::mock::{MockAction, MockUpstream, events, json};

use crate::client::{RawRequest, Response};
use crate::fixture::{ALLOW, Gateway};

/// Shows only the sample server's tools that it lists.
const TWO: &str = r#"{"version":"1","default":"deny","hide":["echo"],
    "tools":{"list_channels":{},"post_message":{},"delete_pod":{"deny":"no"}}}"#;

fn ping(id: u32) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"ping"}}"#)
}

fn names(list: &Value) -> Vec<&str> {
    let tools = list["result"]["tools"].as_array().expect("tools");
    tools.iter().filter_map(|tool| tool["name"].as_str()).collect()
}

/// The message in a response, whether it came as JSON or as one event.
fn message(response: &Response) -> Value {
    let text = response.text();
    let data = text.lines().find_map(|line| line.strip_prefix("data: "));
    serde_json::from_str(data.unwrap_or(&text)).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_is_sealed_for_its_grant_and_ends_with_delete() {
    let gateway = Gateway::start().await;
    let (grant, other) = (gateway.grant(ALLOW).await, gateway.grant(ALLOW).await);
    let (one, two) = (gateway.initialize(&grant).await, gateway.initialize(&grant).await);
    // The client's session ID is unique, and is not the server's own, which is a UUID.
    assert!(uuid::Uuid::parse_str(&one).is_err() && one.len() > 64, "{one}");
    assert_ne!(one, two);
    for session in [&one, &two] {
        let response = gateway.ask(&RawRequest::legacy(&grant, Some(session), ping(1))).await;
        assert_eq!((response.status, response.json()["result"].clone()), (200, json!({})));
        // Later responses carry neither the server's ID nor a new one.
        assert_eq!(response.header("mcp-session-id"), None);
        let stolen = gateway.ask(&RawRequest::legacy(&other, Some(session), ping(1))).await;
        assert_eq!(stolen.status, 404);
        let call = RawRequest::legacy_call(&other, Some(session), "echo", r#"{"text":"x"}"#);
        assert_eq!(gateway.ask(&call).await.status, 404);
    }
    let mut delete = RawRequest::legacy(&other, Some(&one), "");
    delete.line = delete.line.replace("POST", "DELETE");
    assert_eq!(gateway.ask(&delete).await.status, 404, "another grant ends nothing");
    assert_eq!(gateway.ask(&RawRequest::legacy(&grant, Some(&one), ping(2))).await.status, 200);
    let mut delete = RawRequest::legacy(&grant, Some(&one), "");
    delete.line = delete.line.replace("POST", "DELETE");
    assert_eq!(gateway.ask(&delete).await.status, 204);
    // The server no longer knows the deleted session. The other session continues.
    assert_eq!(gateway.ask(&RawRequest::legacy(&grant, Some(&one), ping(3))).await.status, 404);
    assert_eq!(gateway.ask(&RawRequest::legacy(&grant, Some(&two), ping(4))).await.status, 200);
    // The audit log links a call to its session by a hash, not by the session ID.
    let call = RawRequest::legacy_call(&grant, Some(&two), "echo", r#"{"text":"x"}"#);
    assert_eq!(gateway.ask(&call).await.seen(), "x");
    let intent = gateway.records("intent").pop().unwrap();
    let hash = intent["session"].as_str().unwrap();
    assert!(hash.len() >= 32 && !two.contains(hash), "{intent}");
    gateway.stop().await;
}

/// Some servers respond to `initialize` with a stream. Its session ID must be encrypted too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_a_stream_opens_is_sealed_too() {
    let gateway = Gateway::start().await;
    let init = r#"{"jsonrpc":"2.0","id":0,"result":{"protocolVersion":"2025-11-25"}}"#;
    let reply = events(&format!("id: 1\ndata:\n\nevent: message\ndata: {init}\n\n"));
    let reply = String::from_utf8(reply).unwrap();
    let reply = reply.replacen("\r\n", "\r\nMcp-Session-Id: secret-17\r\n", 1);
    let server = MockUpstream::saying(reply).await;
    let grant = gateway.grant_for(gateway.server(server.address).await, ALLOW).await;
    let session = gateway.initialize(&grant).await;
    assert!(!session.contains("secret-17"));
    gateway.ask(&RawRequest::legacy(&grant, Some(&session), ping(1))).await;
    let heard = server.heard().pop().unwrap();
    assert_eq!(heard.find_header("mcp-session-id"), Some("secret-17"));
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tool_list_is_filtered_and_recorded_for_legacy_and_modern_clients() {
    let gateway = Gateway::start().await;
    let (grant, bare) = (
        gateway.grant(TWO).await,
        gateway.trial.grant("bare", gateway.trial.server, None).await.unwrap(),
    );
    let all = gateway.grant(ALLOW).await;
    let legacy = r#"{"jsonrpc":"2.0","id":"l","method":"tools/list"}"#.to_owned();
    let modern =
        format!(r#"{{"jsonrpc":"2.0","id":"l","method":"tools/list","params":{{{META}}}}}"#);
    let mut shown = Vec::new();
    for of in [&grant, &bare, &all] {
        let session = gateway.initialize(of).await;
        let by_legacy = gateway.ask(&RawRequest::legacy(of, Some(&session), legacy.clone())).await;
        let by_modern =
            gateway.ask(&RawRequest::modern(of, "tools/list", None, modern.clone())).await;
        let (by_legacy, by_modern) = (by_legacy.json(), by_modern.json());
        assert_eq!(names(&by_legacy), names(&by_modern));
        assert_eq!(by_legacy["id"], "l");
        // The list depends on the grant, so it may only be cached privately and briefly.
        assert_eq!(by_modern["result"]["cacheScope"], "private");
        assert!(by_modern["result"]["ttlMs"].as_u64().unwrap() <= 30_000, "{by_modern}");
        shown.push(by_legacy["result"]["tools"].clone());
    }
    let by_name = |tools: &Value| names(&json!({ "result": { "tools": tools } })).join(" ");
    assert_eq!(by_name(&shown[0]), "post_message list_channels delete_pod");
    assert_eq!(by_name(&shown[1]), "");
    let total = shown[2].as_array().unwrap().len();
    assert!(total > 30, "{total} tools");
    // The tools that are shown are unchanged.
    for tool in shown[0].as_array().unwrap() {
        assert!(shown[2].as_array().unwrap().contains(tool), "{tool}");
    }
    let lists = gateway.records("list");
    let counts: Vec<_> = lists.iter().map(|l| (l["offered"].clone(), l["shown"].clone())).collect();
    let row = |count: usize| (json!(total), json!(count));
    assert_eq!(counts, [row(3), row(3), row(0), row(0), row(total), row(total)]);
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_in_a_stream_is_filtered_too_and_hides_nothing_in_other_events() {
    let gateway = Gateway::start().await;
    let list = concat!(
        r#"{"jsonrpc":"2.0","id":1,"result":{"tools":[{"name":"echo"},"#,
        r#"{"name":"list_channels","x": 1.0},{"name":"post_message"},{"name":"post_message"},"#,
        r#"{"name":5},{"Name":"list_channels"}],"nextCursor":"c"}}"#
    );
    let note = r#"{"jsonrpc":"2.0","method":"notifications/progress","params":{}}"#;
    let asks = r#"{"jsonrpc":"2.0","id":7,"method":"sampling/createMessage","params":{}}"#;
    let stream = format!(
        "id: 1\ndata:\n\ndata: {note}\n\ndata: {asks}\n\nevent: message\nid: 2\ndata: {list}\n\n"
    );
    for answer in [json(list), events(&stream), created(list)] {
        let script = move |heard: &Message| match heard.body.contains("tools/list") {
            true => MockAction::Say(answer.clone()),
            false => {
                MockAction::Say(b"HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n".to_vec())
            }
        };
        let server = MockUpstream::start(script).await;
        let grant = gateway.grant_for(gateway.server(server.address).await, TWO).await;
        let body = r#"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#;
        let response = gateway.ask(&RawRequest::legacy(&grant, None, body)).await;
        let text = response.text();
        for hidden in ["\"echo\"", "post_message", "sampling", "\"Name\"", ":5}"] {
            assert!(!text.contains(hidden), "{hidden} in {text}");
        }
        // The visible tool keeps its exact bytes, and the cursor is preserved.
        assert!(text.contains(r#"{"name":"list_channels","x": 1.0}"#), "{text}");
        assert!(text.contains(r#""nextCursor":"c""#), "{text}");
        if response.header("content-type") == Some("text/event-stream") {
            assert!(text.starts_with(&format!("id: 1\ndata:\n\ndata: {note}\n\n")), "{text}");
        } else {
            assert_eq!(names(&message(&response)), ["list_channels"]);
        }
        // The gateway never asks for compression, since it must be able to filter the response.
        let asked = server.heard().remove(0);
        assert_eq!(asked.find_header("accept-encoding"), Some("identity"));
    }
    gateway.stop().await;
}

/// H5 and H6 in `attacks.md`: only allowlisted headers are forwarded, and none that could affect
/// routing or authentication.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_sees_no_token_and_no_header_that_it_was_not_meant_to() {
    let gateway = Gateway::start().await;
    let server = MockUpstream::saying(json(r#"{"jsonrpc":"2.0","id":1,"result":{}}"#)).await;
    let grant = gateway.grant_for(gateway.server(server.address).await, ALLOW).await;
    let foul = |ask: RawRequest| {
        ask.add("Cookie", "a=b")
            .add("X-Forwarded-User", "root")
            .add("X-Forwarded-For", "10.0.0.1")
            .add("Forwarded", "for=10.0.0.1")
            .add("Proxy-Authorization", "Basic eA==")
            .add("mcp-init-host", "evil")
            .add("router-key", "secret-api-key")
            .add("Accept-Encoding", "gzip")
            .add("Connection", "keep-alive, TE")
            .add("Traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
            .add("Mcp-Param-Region", "us-west1")
    };
    let legacy = RawRequest::legacy_call(&grant, None, "echo", r#"{ "text" : "\u0068i" }"#)
        .add("Mcp-Name", "list_channels")
        .add("Mcp-Method", "tools/list");
    let modern = RawRequest::call(&grant, "echo", r#"{ "text" : "\u0068i" }"#);
    for (ask, mirrored) in [(foul(legacy), false), (foul(modern), true)] {
        assert_eq!(gateway.ask(&ask).await.status, 200);
        let heard = server.heard().pop().unwrap();
        let token = grant.token.expose();
        assert!(!heard.head.contains(token) && !heard.body.contains(token));
        let mut names: Vec<String> = heard
            .head
            .lines()
            .skip(1)
            .filter_map(|line| Some(line.split_once(':')?.0.to_ascii_lowercase()))
            .collect();
        names.sort();
        let mut wanted = vec![
            "accept",
            "accept-encoding",
            "content-length",
            "content-type",
            "host",
            "mcp-protocol-version",
            "traceparent",
        ];
        if mirrored {
            wanted.extend(["mcp-method", "mcp-name", "mcp-param-region"]);
        }
        wanted.sort_unstable();
        assert_eq!(names, wanted);
        assert_eq!(heard.find_header("accept-encoding"), Some("identity"));
        assert_eq!(heard.find_header("host"), Some(server.address.to_string().as_str()));
        // The server gets exactly the bytes that were evaluated.
        assert_eq!(heard.body.as_bytes(), ask.body);
    }
    gateway.stop().await;
}

/// A client that supports both eras falls back when a legacy-only server responds with 400. The
/// gateway adds the request's ID to the error, or else some clients would keep waiting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_servers_400_error_is_passed_on_with_the_request_id() {
    let gateway = Gateway::start().await;
    let body = r#"{"error": {"code":-32000,"message":"Bad Request: no server"},"id":null}"#;
    let length = body.len();
    let answer = format!(
        "HTTP/1.1 400 Bad\r\nContent-Type: application/json\r\nSet-Cookie: a=b\r\n\
         Access-Control-Allow-Origin: *\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    let server = MockUpstream::saying(answer).await;
    let grant = gateway.grant_for(gateway.server(server.address).await, ALLOW).await;
    let response = gateway.ask(&RawRequest::call(&grant, "echo", "{}")).await;
    let error = r#"{"code":-32000,"message":"Bad Request: no server"}"#;
    let told = format!(r#"{{"jsonrpc":"2.0","id":1,"error":{error}}}"#);
    assert_eq!((response.status, response.text()), (400, told));
    assert_eq!(response.header("set-cookie"), None);
    assert_eq!(response.header("access-control-allow-origin"), None);
    assert_eq!(gateway.outcomes(), ["rpc_error"]);
    gateway.stop().await;
}

fn created(body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "HTTP/1.1 201 Created\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n\
         {body}"
    )
    .into_bytes()
}
