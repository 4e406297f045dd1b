//! How unusual responses affect the client, the audit log and the next call: oversized events,
//! long-running work, cancelled calls, redirects and a proxy's error page.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;

use tollbook::dev_gateway::DevGrant;
use tollbook_control::config::Config;
use tollbook_kit::http::Message;
use tollbook_kit::mock::{
    LAST_CHUNK, MockAction, MockUpstream, chunk, events, json as answer, stream_head,
};

use crate::client::{Client, RawRequest, Response};
use crate::fixture::{ALLOW, Gateway, ONCE, until};

const PROGRESS: &str = concat!(
    r#"{"jsonrpc":"2.0","method":"notifications/progress","#,
    r#""params":{"progressToken":1,"progress":1}}"#
);
const OURS: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[]}}"#;

fn event(message: &str) -> String {
    format!("event: message\ndata: {message}\n\n")
}

fn result(text: &str) -> String {
    OURS.replace("[]", &format!(r#"[{{"type":"text","text":"{text}"}}]"#))
}

/// An HTTP response with this status, headers and body.
fn http(status: &str, headers: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\n{headers}Content-Length: {length}\r\n\r\n{body}").into_bytes()
}

async fn grant_of(gateway: &Gateway, server: &MockUpstream, policy: &str) -> DevGrant {
    let id = gateway.server(server.address).await;
    gateway.grant_for(id, policy).await
}

async fn ask_legacy(gateway: &Gateway, grant: &DevGrant) -> Response {
    gateway.ask(&RawRequest::legacy_call(grant, None, "echo", "{}")).await
}

/// The message in the last event.
fn last(response: &Response) -> Value {
    let text = response.text();
    let data = text.rsplit("data: ").next().unwrap_or_default();
    serde_json::from_str(data).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_final_event_has_the_reply_limit_and_other_large_events_are_dropped() {
    let edit = |config: &mut Config| {
        config.limits.event_bytes = 1 << 10;
        config.limits.reply_bytes = 64 << 10;
    };
    let gateway = Gateway::with(edit).await;
    let note = r#"{"jsonrpc":"2.0","method":"notifications/message","params":{"data":"DATA"}}"#;
    let note = event(&note.replace("DATA", &"n".repeat(5_000)));
    let large = result(&"x".repeat(60_000));
    let server = MockUpstream::saying(events(&(note + &event(&large)))).await;
    let grant = grant_of(&gateway, &server, ALLOW).await;
    let response = ask_legacy(&gateway, &grant).await;
    assert_eq!(response.text(), event(&large));
    let server = MockUpstream::saying(events(&event(&result(&"x".repeat(80_000))))).await;
    let grant = grant_of(&gateway, &server, ALLOW).await;
    // Responses that are buffered before they are passed on have the same limit.
    let body = r#"{"jsonrpc":"2.0","id":1,"method":"initialize","params":{}}"#;
    let opened = gateway.ask(&RawRequest::new(&grant, body)).await;
    assert!(opened.seen().contains("`limits.reply_bytes`"));
    let told = last(&ask_legacy(&gateway, &grant).await);
    let said = "the server responded with more than 64 KiB (`limits.reply_bytes`); the call may \
                have run; do not repeat it";
    let data = json!({ "_meta": crate::answers::stated("allow", "may_have_run") });
    assert_eq!(told["error"], json!({ "code": -31007, "message": said, "data": data }));
    let outcome = gateway.records("outcome").pop().unwrap();
    let found = [&outcome["status"], &outcome["cause"]];
    assert_eq!(found, ["rpc_error", "reply_too_large"]);
    assert!(outcome["bytes"].as_u64() > Some(64 << 10), "{outcome}");
    gateway.stop().await;
}

/// Feeds progress notifications for at least three seconds, or until the stream closes.
async fn report(feed: &mpsc::Sender<Vec<u8>>) {
    for _ in 0..150 {
        if feed.send(chunk(&event(PROGRESS))).await.is_err() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_of_progress_start_the_deadline_again_up_to_a_bound() {
    for (call_max, cause) in [(60_000, Value::Null), (2_500, "deadlines.call_max".into())] {
        let edit = |config: &mut Config| {
            config.deadlines.call = Duration::from_secs(2);
            config.deadlines.call_max = Duration::from_millis(call_max);
        };
        let gateway = Gateway::with(edit).await;
        let (server, feed) = MockUpstream::fed().await;
        let grant = grant_of(&gateway, &server, ALLOW).await;
        let mut client = Client::connect(gateway.address()).await;
        let ask = RawRequest::legacy_call(&grant, None, "build", "{}");
        client.send(&ask.bytes()).await;
        feed.send(stream_head()).await.unwrap();
        report(&feed).await;
        if cause.is_null() {
            let last = [chunk(&event(OURS)), LAST_CHUNK.to_vec()].concat();
            feed.send(last).await.unwrap();
        }
        let text = client.response().await.expect("an answer").text();
        assert_eq!(text.ends_with(&event(OURS)), cause.is_null(), "{text}");
        let outcome = gateway.records("outcome").pop().unwrap();
        assert_eq!(outcome["cause"], cause, "{outcome}");
        assert_eq!(outcome["status"] == "timeout", !cause.is_null());
        gateway.stop().await;
    }
}

/// `Refusal::Cancelled`. A server should not respond to a request that was cancelled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_legacy_call_whose_client_cancels_it_ends_and_frees_its_place() {
    let gateway = Gateway::start().await;
    for streams in [false, true] {
        let script = move |heard: &Message| {
            if heard.body.contains("\"initialize\"") {
                let body = r#"{"jsonrpc":"2.0","id":0,"result":{"protocolVersion":"2025-11-25"}}"#;
                return MockAction::Say(http("200 OK", "Mcp-Session-Id: s\r\n", body));
            }
            if heard.body.contains("notifications/") {
                return MockAction::Say(http("202 Accepted", "", ""));
            }
            if streams {
                let working = [stream_head(), chunk(": working\n\n")].concat();
                return MockAction::Say(working);
            }
            MockAction::Mute
        };
        let server = MockUpstream::start(script).await;
        let grant = grant_of(&gateway, &server, ALLOW).await;
        let session = gateway.initialize(&grant).await;
        let mut client = Client::connect(gateway.address()).await;
        let ask = RawRequest::legacy_call(&grant, Some(&session), "slow", "{}");
        client.send(&ask.bytes()).await;
        until("the call", || server.heard().len() == 2).await;
        let cancel = |id| {
            let params = format!(r#"{{"requestId":{id},"reason":"the user stopped it"}}"#);
            let method = "notifications/cancelled";
            let body = format!(r#"{{"jsonrpc":"2.0","method":"{method}","params":{params}}}"#);
            RawRequest::legacy(&grant, Some(&session), body)
        };
        // Only the last of these IDs matches the call. The others cancel nothing.
        for id in ["2", "\"1\"", "1"] {
            assert_eq!(gateway.ask(&cancel(id)).await.status, 202);
        }
        let response = client.response().await.expect("an end");
        assert_eq!(response.status, 200);
        assert_eq!(response.header("content-type"), Some("text/event-stream"));
        assert!(!response.text().contains("data:"), "{}", response.text());
        assert_eq!(gateway.outcomes().pop().unwrap(), "cancelled");
    }
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streamed_answers_keep_their_connection() {
    let gateway = Gateway::start().await;
    let server = MockUpstream::saying(events(&event(OURS))).await;
    let grant = grant_of(&gateway, &server, ALLOW).await;
    for _ in 0..10 {
        assert_eq!(last(&ask_legacy(&gateway, &grant).await)["id"], 1);
    }
    // A body that ends after the next call has started needs a new connection, but that is rare.
    let connections = server.connections();
    assert!(connections < 6, "{connections} connections for ten calls");
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_has_moved_is_named_and_the_call_costs_nothing_if_it_did_not_run() {
    let gateway = Gateway::start().await;
    for (status, path, ran) in [
        (307, "/mcp/", "the call did not run"),
        (308, "/mcp/", "the call did not run"),
        (301, "/mcp/", "the call may have run; do not repeat it"),
        (302, "/$(id)", "the call may have run; do not repeat it"),
        (303, "/mcp/?key=hush", "the call may have run; do not repeat it"),
    ] {
        let head = format!("Location: {path}\r\n");
        let server =
            MockUpstream::saying(http(&format!("{status} Elsewhere"), &head, "secret")).await;
        let grant = grant_of(&gateway, &server, ONCE).await;
        let said = gateway.ask(&RawRequest::call(&grant, "echo", "{}")).await;
        let shown = path.replace("$(id)", "%24%28id%29").replace("?key=hush", "");
        let to = format!("http://{}{shown}", server.address);
        let message = said.json()["error"]["message"].as_str().unwrap().to_owned();
        assert_eq!((said.status, said.header("location")), (200, None));
        for part in [&*format!("redirects to `{to}`"), &format!("--url {to}`"), ran] {
            assert!(message.contains(part), "`{part}` is not in: {message}");
        }
        let outcome = gateway.records("outcome").pop().unwrap();
        assert_eq!(outcome["cause"], "redirected");
        let is_refunded = status > 303;
        assert_eq!(outcome["status"] == "not_sent", is_refunded, "{outcome}");
        let again = gateway.ask(&RawRequest::call(&grant, "echo", "{}")).await.seen();
        assert_eq!(again == "[POLICY DENIED] Spent.", !is_refunded, "{again}");
    }
    gateway.stop().await;
}

/// Clients before 2026-07-28 end their session on an error status.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_status_becomes_an_error_that_every_client_can_read() {
    let gateway = Gateway::start().await;
    let kind = "Content-Type: text/html\r\nContent-Encoding: gzip\r\n";
    let limited = "Retry-After: 30\r\n";
    let refusing =
        r#"{"jsonrpc":"2.0","id":"server-error","error":{"code":-32600,"message":"no"}}"#;
    // The server's status, headers and body; the status that a modern client gets; the message.
    for (status, head, body, modern, said) in [
        ("502 Bad Gateway", kind, "<html>", 200, "responded with status 502 and no MCP message"),
        ("503 Busy", "", "", 200, "responded with status 503 and no MCP message"),
        ("404 Not Found", kind, "<html>", 404, "check the URL"),
        ("429 Many", limited, "wait", 200, "429) and asks to wait 30 s; the call may have run"),
        ("400 Bad Request", "", refusing, 400, "no"),
        ("500 Error", "", refusing, 500, "no"),
    ] {
        let server = MockUpstream::saying(http(status, head, body)).await;
        let grant = grant_of(&gateway, &server, ALLOW).await;
        for (ask, status) in [
            (RawRequest::legacy_call(&grant, None, "echo", "{}"), 200),
            (RawRequest::call(&grant, "echo", "{}"), modern),
        ] {
            let response = gateway.ask(&ask).await;
            let (text, error) = (response.text(), response.json());
            assert_eq!((response.status, &error["id"]), (status, &json!(1)), "{text}");
            assert!(response.seen().contains(said), "`{said}` is not in: {text}");
            assert_eq!(response.header("content-type"), Some("application/json"));
        }
        let outcome = gateway.records("outcome").pop().unwrap();
        assert_eq!(outcome["cause"], format!("http_{}", status.split_once(' ').unwrap().0));
    }
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notification_gets_a_bare_202_whatever_the_server_says() {
    let gateway = Gateway::start().await;
    let json = "Content-Type: application/json\r\n";
    for said in [
        http("200 OK", json, ""),
        http("200 OK", json, "null"),
        b"HTTP/1.1 204 No Content\r\n\r\n".to_vec(),
        http("202 Accepted", "Content-Type: text/plain\r\n", "Accepted"),
        http("500 Error", json, "{}"),
        // A stream that does not end.
        stream_head(),
    ] {
        let server = MockUpstream::saying(said).await;
        let grant = grant_of(&gateway, &server, ALLOW).await;
        for method in ["notifications/initialized", "notifications/cancelled"] {
            let body = format!(r#"{{"jsonrpc":"2.0","method":"{method}"}}"#);
            let response = gateway.ask(&RawRequest::legacy(&grant, None, body)).await;
            assert_eq!((response.status, response.text()), (202, String::new()));
            assert_eq!(response.header("content-type"), None);
        }
    }
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_are_asked_for_both_forms_and_clients_get_the_one_they_take() {
    let gateway = Gateway::start().await;
    let streamed = events(&(event(PROGRESS) + &event(OURS)));
    let (as_json, as_events) = ("application/json", "text/event-stream");
    for (said, accept, kind, body) in [
        (&answer(OURS), Some("*/*"), as_json, OURS.to_owned()),
        (&answer(OURS), None, as_json, OURS.to_owned()),
        (&answer(OURS), Some(as_events), as_events, event(OURS)),
        (&streamed, Some(as_json), as_json, OURS.to_owned()),
        (&streamed, Some("*/*"), as_events, event(PROGRESS) + &event(OURS)),
    ] {
        let server = MockUpstream::saying(said.clone()).await;
        let grant = grant_of(&gateway, &server, ALLOW).await;
        let ask = RawRequest::legacy_call(&grant, None, "echo", "{}").without("Accept");
        let ask = match accept {
            Some(accept) => ask.add("Accept", accept),
            None => ask,
        };
        let response = gateway.ask(&ask).await;
        assert_eq!(response.header("content-type"), Some(kind), "{accept:?}");
        assert_eq!(response.text(), body, "{accept:?}");
        let heard = server.heard().remove(0);
        assert_eq!(heard.find_header("accept"), Some("application/json, text/event-stream"));
    }
    gateway.stop().await;
}

/// A session ID may be a JWT, so it is only limited like any other header.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_session_id_passes_and_one_that_no_client_could_send_is_named() {
    let gateway = Gateway::start().await;
    let opened = r#"{"jsonrpc":"2.0","id":0,"result":{"protocolVersion":"2025-11-25"}}"#;
    for (bytes, passes) in [(6_000, true), (9_000, false)] {
        let id = "j".repeat(bytes);
        let head = format!("Mcp-Session-Id: {id}\r\n");
        let server = MockUpstream::saying(http("200 OK", &head, opened)).await;
        let grant = grant_of(&gateway, &server, ALLOW).await;
        let body = r#"{"jsonrpc":"2.0","id":0,"method":"initialize","params":{}}"#;
        let response = gateway.ask(&RawRequest::new(&grant, body)).await;
        let Some(session) = response.header("mcp-session-id") else {
            assert!(!passes, "{}", response.text());
            assert!(response.seen().contains("session with an ID longer than 8192 bytes"));
            continue;
        };
        assert!(passes);
        let ping = r#"{"jsonrpc":"2.0","id":0,"method":"ping"}"#;
        gateway.ask(&RawRequest::legacy(&grant, Some(session), ping)).await;
        assert_eq!(server.heard()[1].find_header("mcp-session-id"), Some(&*id));
    }
    gateway.stop().await;
}

/// `Refusal::Unsent`. A problem that only an operator can fix is not reported as temporary.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_a_missing_credential_holds_up_says_so() {
    use tollbook_state::command::{Command, ServerId, ServerPut, Upstream};

    let gateway = Gateway::start().await;
    let server = MockUpstream::saying(answer(OURS)).await;
    let id = ServerId([7; 16]);
    let put = Command::ServerPut(ServerPut {
        actor: "test".to_owned(),
        server: id,
        name: "keyed".to_owned(),
        upstream: Upstream::Http {
            url: format!("http://{}/mcp", server.address),
            headers: vec![("x-key".to_owned(), "env:TOLLBOOK_TEST_UNSET".to_owned())],
        },
        expected: 0,
    });
    gateway.trial.running.node.cluster.commit(&put).await.unwrap();
    let grant = gateway.grant_for(id, ONCE).await;
    let response = gateway.ask(&RawRequest::call(&grant, "echo", "{}")).await;
    let said = "the server: the gateway is missing a credential for it; nothing was sent to it";
    assert_eq!(response.seen(), said);
    let outcome = gateway.records("outcome").pop().unwrap();
    let found = [&outcome["status"], &outcome["cause"]];
    assert_eq!(found, ["not_sent", "no_credential"]);
    assert_eq!(server.heard().len(), 0);
    gateway.stop().await;
}
