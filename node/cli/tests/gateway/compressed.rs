//! Servers behind a CDN that compresses responses although the request did not ask for it.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;

use tollbook_kit::mock::MockUpstream;

use crate::answers::assert_unanswered;
use crate::client::RawRequest;
use crate::fixture::{ALLOW, Gateway};

fn packed(kind: &str, body: &str, cut: usize) -> Vec<u8> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(body.as_bytes()).unwrap();
    let mut body = gzip.finish().unwrap();
    body.truncate(body.len() - cut);
    let head = format!(
        "HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Encoding: gzip\r\n\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    [head.into_bytes(), body].concat()
}

fn result(text: &str) -> String {
    let content = format!(r#"[{{"type":"text","text":"{text}"}}]"#);
    format!(r#"{{"jsonrpc":"2.0","id":1,"result":{{"content":{content}}}}}"#)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compressed_response_is_read_within_the_size_limit() {
    let gateway = Gateway::with(|config| config.limits.reply_bytes = 1 << 20).await;
    let ask = async |answer: Vec<u8>| {
        let server = MockUpstream::saying(answer).await;
        let grant = gateway.grant_for(gateway.server(server.address).await, ALLOW).await;
        gateway.ask(&RawRequest::call(&grant, "echo", "{}")).await
    };
    let (json, events) = ("application/json", "text/event-stream");
    let whole = ask(packed(json, &result("hi"), 0)).await;
    assert_eq!(whole.seen(), "hi");
    assert_eq!(whole.header("content-encoding"), None);
    let event = format!("data: {}\n\n", result("hi"));
    assert!(ask(packed(events, &event, 0)).await.text().contains(&event));
    let bomb = ask(packed(json, &result(&"a".repeat(2 << 20)), 0)).await;
    assert_unanswered(&bomb, "limits.reply_bytes");
    assert_unanswered(&ask(packed(json, &result("hi"), 9)).await, "corrupt");
    gateway.stop().await;
}
