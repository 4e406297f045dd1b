//! Keeping clients connected: errors that they can read and that fail only one request, and CORS
//! for browser clients.

use std::net::TcpStream;

use serde_json::{Value, json};

use tollbook::dev_gateway::DevGrant;
use tollbook_control::config::Config;
use tollbook_kit::mock::MockUpstream;

use crate::client::{Client, RawRequest, Response};
use crate::fixture::{ALLOW, Gateway, until};

const PAGE: &str = "https://inspect.shelf.example";

/// A legacy call with `bytes` of text. Its ID comes last, as some clients write it.
fn large(grant: &DevGrant, session: &str, id: &str, bytes: usize) -> RawRequest {
    let text = "x".repeat(bytes);
    let params = format!(r#"{{"name":"echo","arguments":{{"text":"{text}"}}}}"#);
    let body = format!(r#"{{"method":"tools/call","params":{params},"jsonrpc":"2.0","id":{id}}}"#);
    RawRequest::legacy(grant, Some(session), body)
}

fn error(response: &Response) -> (u16, Value, i64) {
    let json = response.json();
    let code = json["error"]["code"].as_i64().unwrap_or_default();
    (response.status, json["id"].clone(), code)
}

/// Official legacy clients end their session on any status other than 2xx.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_legacy_client_gets_rejections_as_errors_with_status_200() {
    let gateway = Gateway::start().await;
    let server = MockUpstream::saying("").await;
    let gone = gateway.grant_for(gateway.server(server.address).await, ALLOW).await;
    let address = server.address;
    drop(server);
    until("a closed port", || TcpStream::connect(address).is_err()).await;
    let both = |grant, arguments| {
        let modern = RawRequest::call(grant, "echo", arguments);
        (modern, RawRequest::legacy_call(grant, None, "echo", arguments))
    };
    let (modern, legacy) = both(&gone, "{}");
    assert_eq!(error(&gateway.ask(&modern).await), (502, json!(1), -31_006));
    assert_eq!(error(&gateway.ask(&legacy).await), (200, json!(1), -31_006));
    // Failed notifications and responses get 202, so that they do not end the session either.
    let note = r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;
    let quiet = gateway.ask(&RawRequest::legacy(&gone, None, note)).await;
    assert_eq!((quiet.status, quiet.body.len()), (202, 0));
    let late = r#"{"jsonrpc":"2.0","id":7,"result":{"action":"accept"}}"#;
    let late = gateway.ask(&RawRequest::legacy(&gone, None, late)).await;
    assert_eq!((late.status, late.body.len()), (202, 0));
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_still_sends_gets_an_answer_that_it_can_read() {
    let gateway = Gateway::start().await;
    let grant = gateway.grant(ALLOW).await;
    let session = gateway.initialize(&grant).await;
    let mut client = Client::connect(gateway.address()).await;
    let refused = client.ask(&large(&grant, &session, r#""a""#, 5 << 20)).await;
    assert_eq!(error(&refused), (200, json!("a"), -32_600));
    assert!(refused.seen().contains("too large"), "{}", refused.seen());
    assert_eq!(client.ask(&large(&grant, &session, "2", 2)).await.seen(), "xx");
    // With chunked encoding, the size is not known in advance.
    let ask = large(&grant, &session, "3", 5 << 20);
    let size = format!("{:x}\r\n", ask.body.len()).into_bytes();
    let body = [&size, &ask.body[..], b"\r\n0\r\n\r\n"].concat();
    let ask = RawRequest { body, ..ask }.add("Transfer-Encoding", "chunked");
    assert_eq!(error(&client.ask(&ask).await), (200, json!(3), -32_600));
    assert_eq!(client.ask(&large(&grant, &session, "4", 2)).await.seen(), "xx");
    // A client that is rejected before its body is read also gets a readable response.
    for ask in [
        large(&grant, &session, "5", 20 << 20).without("Authorization"),
        large(&grant, &session, "5", 20 << 20).set("Host", "elsewhere.example"),
        large(&grant, &session, "5", 20 << 20).add("X-Long", &"x".repeat(200_000)),
    ] {
        let mut client = Client::connect(gateway.address()).await;
        let refused = client.ask(&ask).await;
        assert!([401, 403, 431].contains(&refused.status));
    }
    assert_eq!(gateway.trial.sample.total(), 2);
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_of_allowed_origins_may_ask_and_read_and_no_others() {
    let allowed = |config: &mut Config| config.http.allowed_origins = vec![PAGE.to_owned()];
    let gateway = Gateway::with(allowed).await;
    let grant = gateway.grant(ALLOW).await;
    let echo = RawRequest::legacy_call(&grant, None, "echo", r#"{"text":"hi"}"#);
    let question = RawRequest {
        line: echo.line.replace("POST", "OPTIONS"),
        headers: Vec::new(),
        body: Vec::new(),
    };
    let question = question
        .add("Host", &gateway.address().to_string())
        .add("Access-Control-Request-Method", "POST")
        .add("Access-Control-Request-Headers", "authorization,x-tenant");
    let may_read = |response: &Response| {
        assert_eq!(response.header("vary"), Some("Origin"));
        let origin = response.header("access-control-allow-origin");
        origin.map(str::to_owned)
    };
    for page in [PAGE, "http://localhost:6274", "http://127.0.0.1:1"] {
        let answer = gateway.ask(&question.clone().add("Origin", page)).await;
        assert_eq!((answer.status, may_read(&answer)), (204, Some(page.to_owned())));
        let names = answer.header("access-control-allow-headers").expect("names");
        for name in ["authorization", "x-tenant", "mcp-session-id", "last-event-id"] {
            assert!(names.split(", ").any(|known| known == name), "{names}");
        }
        // A page must also be able to read rejections.
        for ask in [echo.clone(), echo.clone().without("Authorization")] {
            let answer = gateway.ask(&ask.add("Origin", page)).await;
            assert_eq!(may_read(&answer).as_deref(), Some(page));
            let names = answer.header("access-control-expose-headers").expect("names");
            assert!(names.contains("Mcp-Session-Id") && names.contains("WWW-Authenticate"));
        }
    }
    for page in ["null", "https://elsewhere.example", "http://localhost.elsewhere.example"] {
        for ask in [&question, &echo] {
            let answer = gateway.ask(&ask.clone().add("Origin", page)).await;
            assert_eq!((answer.status, may_read(&answer)), (403, None), "{page}");
            assert_eq!(answer.header("access-control-allow-headers"), None);
        }
    }
    // Without `Origin` there is no CORS: `OPTIONS` is rejected, and no CORS header is sent.
    assert_eq!(gateway.ask(&question).await.status, 405);
    assert_eq!(may_read(&gateway.ask(&echo).await), None);
    gateway.stop().await;
}

/// Load balancers send no token or allowed host name, and often only speak HTTP/1.0.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readyz_needs_no_token_or_allowed_host() {
    let gateway = Gateway::apart().await;
    let node = std::sync::Arc::clone(&gateway.trial.running.node);
    let ask = async |request: &str| {
        let mut client = Client::connect(gateway.address()).await;
        client.send(request.as_bytes()).await;
        client.response().await.expect("an answer")
    };
    for request in [
        "GET /readyz HTTP/1.1\r\nHost: 10.0.0.7\r\n\r\n",
        "GET /readyz?from=balancer HTTP/1.0\r\n\r\n",
    ] {
        let answer = ask(request).await;
        assert_eq!((answer.status, answer.text().as_str()), (200, "ready\n"));
    }
    let posted = ask("POST /readyz HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!((posted.status, posted.header("allow")), (405, Some("GET, HEAD")));
    // Without consensus the node is not ready. This public endpoint does not reveal why.
    node.cluster.shutdown().await;
    until("a node that is not ready", || !node.unready().is_empty()).await;
    let answer = ask("GET /readyz HTTP/1.1\r\nHost: a\r\n\r\n").await;
    assert_eq!((answer.status, answer.text().as_str()), (503, "not ready\n"));
}
