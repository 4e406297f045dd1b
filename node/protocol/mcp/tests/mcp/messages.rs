//! Tests of message parsing and of the gateway's own responses.

use serde_json::{Value, json};

use tollbook_mcp::inspect::{ResponseClass, ServerMessage, inspect};
use tollbook_mcp::limits::{ARGUMENT_KEY_BYTES, ARGUMENT_KEYS_MAX, CLIENT_LABEL_BYTES};
use tollbook_mcp::list::{ListError, ListReply, filter};
use tollbook_mcp::sse::{Splitter, SseError, with_data};
use tollbook_mcp::{
    Era, Id, JsonReply, MalformedKind, Message, MessageLimits, Parser, Reader, reply,
};

fn read(body: &str) -> Message {
    Reader::new(MessageLimits::DEFAULT).read(body.as_bytes().to_vec()).expect("a readable body")
}

fn call(params: &str) -> Message {
    read(&format!(r#"{{"jsonrpc":"2.0","id":"c\u00311","method":"tools/call","params":{params}}}"#))
}

fn id() -> Id {
    call(r#"{"name":"a"}"#).id().expect("a request has an id").clone()
}

fn json_of(reply: &JsonReply) -> Value {
    serde_json::from_slice(&reply.body).expect("our own answers are JSON")
}

#[test]
fn a_call_shows_its_tool_and_arguments_once_escapes_are_resolved() {
    let message = call(r#"{"name":"r\u0065ad","arguments":{"pa\u0074h":"a\/b","n":1.50}}"#);
    let call = message.tool_call().unwrap();
    assert_eq!(call.name, "read");
    let arguments = call.arguments.unwrap();
    assert!(arguments.get("path").unwrap().is_str("a/b"));
    assert_eq!(arguments.get("n").unwrap().number_text(), Some("1.50"));
    assert!(read(r#"{"jsonrpc":"2.0","id":1,"method":"ping"}"#).tool_call().is_none());
}

#[test]
fn argument_keys_are_named_up_to_the_limits_and_the_rest_counted() {
    let members: Vec<String> = (0..70).map(|n| format!(r#""k{n}":{n}"#)).collect();
    let long = "x".repeat(ARGUMENT_KEY_BYTES + 1);
    let message =
        call(&format!(r#"{{"name":"a","arguments":{{"{long}":1,{}}}}}"#, members.join(",")));
    let keys = message.argument_keys();
    assert_eq!(keys.named.len(), ARGUMENT_KEYS_MAX);
    assert_eq!(keys.named[0], "k0");
    assert_eq!(keys.more, 7);
    assert_eq!(call(r#"{"name":"a"}"#).argument_keys().more, 0);
}

#[test]
fn the_client_name_is_found_in_both_eras_and_sanitised() {
    let info = r#"{"name":"x\ny","version":"1"}"#;
    let meta = format!(r#"{{"io.modelcontextprotocol/clientInfo":{info}}}"#);
    let modern = call(&format!(r#"{{"name":"a","_meta":{meta}}}"#));
    assert_eq!(modern.client_label().as_deref(), Some("x?y/1"));
    let legacy = |info: &str| {
        let params = format!(r#"{{"protocolVersion":"2025-11-25","clientInfo":{info}}}"#);
        let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"initialize","params":{params}}}"#);
        read(&body)
    };
    assert_eq!(legacy(r#"{"name":"cursor"}"#).client_label().as_deref(), Some("cursor"));
    assert_eq!(legacy("{}").client_label(), None);
    assert_eq!(legacy("{}").initialize_version().as_deref(), Some("2025-11-25"));
    let long = legacy(&format!(r#"{{"name":"{}"}}"#, "é".repeat(CLIENT_LABEL_BYTES)));
    assert_eq!(long.client_label().unwrap().len(), CLIENT_LABEL_BYTES);
    // Only `initialize` may introduce a client outside `_meta`.
    assert_eq!(call(r#"{"name":"a","clientInfo":{"name":"evil"}}"#).client_label(), None);
}

#[test]
fn a_traceparent_is_used_only_if_it_is_well_formed() {
    let good = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let with = |text: &str| {
        call(&format!(r#"{{"name":"a","_meta":{{"traceparent":"{text}","progressToken":7}}}}"#))
    };
    assert_eq!(with(good).traceparent(), Some(good));
    assert_eq!(with(good).progress_token(), Some("7"));
    let no_trace = "00-00000000000000000000000000000000-b7ad6b7169203331-01";
    let no_parent = "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01";
    for bad in [
        "",
        "00",
        no_trace,
        no_parent,
        &good.to_uppercase(),
        &good.replacen("00", "ff", 1),
        &format!("{good}-x"),
        &good.replace('-', ""),
    ] {
        assert_eq!(with(bad).traceparent(), None, "{bad}");
    }
}

#[test]
fn a_denied_call_is_a_tool_result_of_its_era_with_the_requests_own_id() {
    let legacy = reply::denied_call(Era::Legacy, &id(), "Posting is \"limited\".\n\u{2028}");
    assert_eq!(legacy.status, 200);
    assert_eq!(
        String::from_utf8_lossy(&legacy.body),
        "{\"jsonrpc\":\"2.0\",\"id\":\"c\\u00311\",\"result\":{\"content\":[{\"type\":\"text\",\
         \"text\":\"[POLICY DENIED] Posting is \\\"limited\\\".\\n\\u2028\"}],\"isError\":true}}"
    );
    let modern = json_of(&reply::denied_call(Era::Modern, &id(), "/default"));
    assert_eq!(
        modern["result"],
        json!({
            "content": [{"type": "text", "text": "[POLICY DENIED] /default"}],
            "isError": true,
            "resultType": "complete",
        })
    );
}

#[test]
fn each_error_response_has_the_expected_status_and_code() {
    let id = id();
    let cases = [
        (reply::unknown_tool(&id, "a\"\u{1}"), 200, -32602, "Unknown tool: a\"\u{1}"),
        (reply::method_denied(&id, "x/y"), 200, -31001, "denied by policy: x/y"),
        (reply::unavailable(Some(&id), "no quorum", 2), 503, -31003, "not forwarded: no quorum"),
        (
            reply::outcome_unknown(&id),
            200,
            -31005,
            "outcome unknown: the call may have run; do not repeat it",
        ),
    ];
    for (reply, status, code, message) in &cases {
        let body = json_of(reply);
        assert_eq!(reply.status, *status, "{message}");
        assert_eq!(reply.retry_after_s.is_some(), matches!(status, 503 | 429), "{message}");
        let want = json!({"jsonrpc": "2.0", "id": "c11",
            "error": {"code": code, "message": message}});
        assert_eq!(body, want);
    }
    let unknown = json_of(&reply::unavailable(None, "draining", 1));
    assert_eq!(unknown["id"], Value::Null);
}

#[test]
fn a_rejection_gives_position_and_reason_without_quoting_the_body() {
    let mut reader = Reader::new(MessageLimits::DEFAULT);
    let body = br#"{"jsonrpc":"2.0","id":5,"method":"ping","METHOD":"hunter2"}"#;
    let refused = reader.read(body.to_vec()).unwrap_err();
    let body = json_of(&reply::malformed(&refused));
    assert_eq!(body["id"], 5);
    let text = body["error"]["message"].as_str().unwrap();
    assert!(text.contains("`method`") && text.contains("at byte 40"), "{text}");
    assert!(!text.contains("hunter2"), "{text}");
}

#[test]
fn a_body_above_the_limit_is_413_and_the_next_one_is_read() {
    let mut limits = MessageLimits::DEFAULT;
    limits.json.document_bytes = 40;
    let mut reader = Reader::new(limits);
    let small = r#"{"jsonrpc":"2.0","id":1,"method":"ping"}"#;
    assert_eq!(small.len(), 40);
    let refused = reader.read(format!("{small} ").into_bytes()).unwrap_err();
    assert_eq!(refused.malformed.status(), 413);
    assert!(reader.read(small.as_bytes().to_vec()).is_ok());
}

#[test]
fn a_large_body_does_not_stay_in_the_parsers_memory_and_is_read_whole() {
    let mut reader = Reader::new(MessageLimits::DEFAULT);
    let text = "y".repeat(1 << 20);
    let params = format!(r#"{{"name":"a","arguments":{{"t":"{text}"}}}}"#);
    let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
    for body in [body.as_str(), r#"{"jsonrpc":"2.0","id":1,"method":"ping"}"#, &body] {
        assert_eq!(reader.read(body.as_bytes().to_vec()).unwrap().into_body(), body.as_bytes());
    }
}

#[test]
fn a_deeply_nested_result_is_inspected_without_recursion() {
    let deep = format!("{}{}", "[".repeat(1 << 18), "]".repeat(1 << 18));
    let reply = format!(r#"{{"jsonrpc":"2.0","id":1,"result":{{"content":{deep}}}}}"#);
    let ServerMessage::Response(answer) = inspect(reply.as_bytes()) else {
        panic!("a result is a response");
    };
    assert_eq!(answer.class, ResponseClass::Ok);
}

#[test]
fn an_event_that_does_not_end_is_given_up_at_the_limit() {
    let mut splitter = Splitter::new(16);
    assert_eq!(splitter.push(b"data: 1\n\n").unwrap().len(), 1);
    assert_eq!(splitter.push(b"data: 2\n").unwrap().len(), 0);
    assert_eq!(splitter.push(b"data: 34").unwrap().len(), 0);
    assert_eq!(splitter.push(b"5"), Err(SseError::EventTooLarge { limit: 16 }));
}

#[test]
fn a_carriage_return_at_the_end_of_a_chunk_ends_its_line_at_once() {
    let mut splitter = Splitter::new(64);
    let first = splitter.push(b"data: 1\r\n\r").unwrap();
    assert_eq!(first.len(), 1);
    assert_eq!(first[0].data.as_deref(), Some(&b"1"[..]));
    // The line feed of the CRLF is forwarded immediately, not with the next event.
    let rest = splitter.push(b"\n").unwrap();
    assert_eq!(rest.len(), 1);
    assert_eq!((&*rest[0].raw, rest[0].data.as_deref()), (&b"\n"[..], None));
    assert!(splitter.finish().is_empty());
}

#[test]
fn replacing_event_data_does_not_merge_line_endings() {
    for stream in ["data: 1\rdata: 2\n\n", "data: 1\nid: 7\rdata: 2\n\n"] {
        let events = Splitter::new(64).push(stream.as_bytes()).unwrap();
        let raw = with_data(&events[0].raw, b"3");
        let again = Splitter::new(64).push(&raw).unwrap();
        assert_eq!(again.len(), 1, "{raw:?}");
        assert_eq!(again[0].data.as_deref(), Some(&b"3"[..]));
    }
}

#[test]
fn invalid_utf8_removes_only_the_affected_tool() {
    let id = read(r#"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#);
    let id = id.id().expect("a request has an id").clone();
    let mut parser = Parser::new(MessageLimits::DEFAULT.json);
    let mut list = |odd: &[u8], beside: &[u8]| {
        let tools =
            br#"{"jsonrpc":"2.0","id":1,"result":{"tools":[{"name":"a"},{"name":"odd","x":""#;
        let body = [tools, odd, br#""}],"y":""#, beside, br#""}}"#].concat();
        filter(&mut parser, body, &id, Era::Legacy, |_| true)
    };
    // An emoji that was cut after three of its four bytes.
    let Ok(ListReply::Tools(page)) = list(b"\xf0\x9f\x98", b"") else {
        panic!("the other tool can be read");
    };
    assert_eq!((page.shown_names, page.left_out), (vec!["a".to_owned()], vec!["odd".to_owned()]));
    assert!(matches!(list(b"", b"\xff"), Err(ListError::Unreadable(_))));
}

#[test]
fn every_task_that_a_client_names_is_a_handle() {
    let listen = |notifications: &str| {
        let params = format!(r#"{{"notifications":{notifications}}}"#);
        format!(r#"{{"jsonrpc":"2.0","id":1,"method":"subscriptions/listen","params":{params}}}"#)
    };
    for (notifications, wanted) in [
        (r#"{"taskIds":["t-1","t\u002d2"],"toolsListChanged":true}"#, &["t-1", "t-2"][..]),
        (r#"{"taskIds":[1,["t"],null]}"#, &["1", r#"["t"]"#]),
        (r#"{"taskIds":"t-1"}"#, &["t-1"]),
        (r#"{"toolsListChanged":true}"#, &[]),
        ("null", &[]),
    ] {
        let message = read(&listen(notifications));
        assert_eq!(message.handles().collect::<Vec<_>>(), wanted, "{notifications}");
        let is_to_hear = notifications.contains("toolsListChanged");
        assert_eq!(message.subscribes_to("toolsListChanged"), is_to_hear);
    }
    let folded = Reader::new(MessageLimits::DEFAULT).read(listen(r#"{"TaskIds":["t-1"]}"#).into());
    let kind = folded.expect_err("some servers read `taskIds`").malformed.kind;
    assert_eq!(kind, MalformedKind::MistakableKey("taskIds"));
}

#[test]
fn a_denied_list_is_empty_and_well_formed() {
    for (method, key) in [
        ("prompts/list", "prompts"),
        ("resources/list", "resources"),
        ("resources/templates/list", "resourceTemplates"),
    ] {
        let legacy = reply::denied_list(Era::Legacy, &id(), method).expect("a list");
        assert_eq!(json_of(&legacy)["result"], json!({ key: [] }), "{method}");
        let modern = reply::denied_list(Era::Modern, &id(), method).expect("a list");
        let more =
            json!({ key: [], "resultType": "complete", "ttlMs": 0, "cacheScope": "private" });
        assert_eq!(json_of(&modern)["result"], more, "{method}");
    }
    assert_eq!(reply::denied_list(Era::Legacy, &id(), "prompts/get"), None);
    assert_eq!(reply::denied_list(Era::Legacy, &id(), "tasks/list"), None);
}
