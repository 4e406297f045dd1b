//! Tests of how a stdio server's response reaches its client.

use http_body_util::BodyExt as _;

use tollbook_commands::command::{GrantId, ServerId};
use tollbook_mcp::inspect::{ServerMessage, inspect};

use super::*;

/// Proxies close connections that are idle for a minute.
#[tokio::test(start_paused = true)]
async fn a_long_call_becomes_a_stream_that_ends_with_its_answer() {
    let (lines, _written) = mpsc::channel(1);
    let holder = ProcessOwner {
        grant: GrantId([1; 12]),
        server: ServerId([2; 16]),
        revision: 1,
        user: None,
    };
    let (end, clock) = (CancellationToken::new(), Clock::default());
    let session = "s".to_owned();
    let child =
        Child::new(session, holder, Era::Legacy, end, (InputChannel::Lines(lines), None), clock);
    let call = br#"{"jsonrpc":"2.0","id":"a","method":"tools/call"}"#;
    let ServerMessage::Request { id, method } = inspect(call) else {
        panic!("a request");
    };
    let asked = child.routing().ask(id, &method, call).expect("room");
    let sent = SentMessage {
        awaited: Some(Awaited {
            child: Arc::clone(&child),
            number: asked.number,
            messages: asked.messages,
            is_done: false,
        }),
        discovers: false,
        opens: false,
        clock,
    };
    let deadline = clock.moment().after(EVENTS_BEGIN_AFTER * 4);
    let response = sent.response(deadline).await.expect("it has begun");
    assert_eq!(response.headers()[CONTENT_TYPE], "text/event-stream");
    child.hear(Bytes::from_static(br#"{"jsonrpc":"2.0","id":1,"result":{}}"#));
    let body = response.into_body().collect().await.expect("whole");
    let answer = r#"{"jsonrpc":"2.0","id":"a","result":{}}"#;
    assert_eq!(body.to_bytes(), sse::frame(answer.as_bytes()));
}
