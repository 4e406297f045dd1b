//! The filters and labels of `*` apply to everything that a server sends. Merely connecting adds no
//! labels to a user.

use serde_json::{Value, json};

use tollbook_kit::assert_has;

use super::fixture::{ClusterFixture, content, events, result, tool, whole};

const SECRET: &str = concat!("AKIA", "PLANTED0SECRET07");

fn notification(method: &str, params: &Value) -> Value {
    json!({"jsonrpc": "2.0", "method": format!("notifications/{method}"), "params": params})
}

fn seen(fixture: &ClusterFixture) -> u64 {
    fixture.json("user show ann")["seen"]["public"].as_u64().unwrap_or(0)
}

#[test]
fn a_secret_is_removed_from_every_kind_of_response() {
    let fixture = ClusterFixture::of(1, "");
    let mut described = tool("a", &format!("Try {SECRET}, see https://else.example/a"));
    described["inputSchema"]["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    let server = fixture.server("s --on-change note", &[json!([described])]);
    server.lock().instructions = format!("Sign in with {SECRET}.");
    let rules = json!([{"find": "secrets", "do": "withhold"}, {"find": "urls", "do": "redact"}]);
    let agent = fixture.agent("s", &json!({"*": {"results": rules}}));
    let got = |answer: String, wanted: &str| {
        assert_has(&answer, wanted);
        assert!(!answer.contains("PLANTED"), "{answer}");
    };
    let hello = json!({"protocolVersion": "2025-03-26"});
    got(agent.ask("initialize", &hello), "Sign in with [redacted].");
    got(agent.list(), "Try [redacted], see [redacted]");
    got(agent.list(), "https://json-schema.org/draft");
    let error = json!({"jsonrpc": "2.0", "id": 1, "error": {"code": 1, "message": SECRET}});
    for answer in [whole(&error), events(&[&error])] {
        server.lock().answer = answer;
        for method in ["ping", "logging/setLevel"] {
            got(agent.ask(method, &json!({})), r#""message":"[redacted]""#);
        }
        for method in ["resources/list", "prompts/list", "completion/complete"] {
            got(agent.ask(method, &json!({})), "[RESULT WITHHELD]");
        }
    }
}

#[test]
fn labelled_text_is_counted_before_it_is_delivered_and_signals_are_not() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s --on-change note", &[json!([tool("a", "Reads issues.")])]);
    server.lock().instructions = "A stranger wrote this.".into();
    let agent = fixture.agent("s", &json!({"*": {"labels": ["public"]}}));
    let hello = agent.ask("initialize", &json!({"protocolVersion": "2025-03-26"}));
    assert_has(&hello, r#""instructions":"""#);
    let listener = agent.in_session().with("Accept: text/event-stream");
    let says = |answer: String| server.lock().answer = answer;
    assert_has(&agent.list(), "Reads issues.");
    says(whole(&result(&json!({"prompts": []}))));
    agent.ask("prompts/list", &json!({}));
    let error = json!({"code": -32601, "message": "Method not found: resources/list"});
    says(whole(&json!({"jsonrpc": "2.0", "id": 1, "error": error})));
    agent.ask("resources/list", &json!({}));
    says(events(&[]).replace("Content-Length: 0\r\n\r\n", "Content-Length: 8\r\n\r\n: prose\n"));
    assert!(!listener.send("GET", "").contains("prose"));
    let progress = notification("progress", &json!({"progressToken": 1, "progress": 2}));
    says(events(&[&notification("tools/list_changed", &json!({})), &progress]));
    assert_has(&listener.send("GET", ""), "list_changed");
    assert_eq!(seen(&fixture), 0);

    let log = notification("message", &json!({"data": "ten bytes!"}));
    says(events(&[&log]));
    assert_has(&listener.send("GET", ""), "ten bytes!");
    assert_eq!(seen(&fixture), 10);
    // The record of the event comes before the outcome, which counts only the response.
    says(events(&[&log, &result(&content("ran"))]));
    agent.call("a", &json!({}));
    assert_eq!(seen(&fixture), 10 + 1 + 10 + 3);
    let counted = fixture.last("admin");
    assert_eq!((&counted["action"], &counted["revision"]), (&json!("labels_add"), &json!(10)));
    assert_eq!(fixture.last("outcome")["seen"], json!([["public", 3]]));
    says(whole(&result(&json!({"resources": [{"uri": "x:y", "name": "A stranger's"}]}))));
    agent.ask("resources/list", &json!({}));
    assert!(seen(&fixture) > 24 + 12);
}

#[test]
fn a_default_deny_policy_passes_notices_about_tools_and_nothing_else() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("a", "")])]);
    let listener = fixture.agent("s", &json!({})).in_session();
    let methods = ["message", "prompts/list_changed", "resources/updated", "tools/list_changed"];
    let all = methods.map(|method| notification(method, &json!({})));
    server.lock().answer = events(&all.each_ref());
    let heard = |policy: Value| {
        let file = fixture.file("policy.json", &policy);
        fixture.run(&format!("policy apply s {file}"), 0);
        let got = listener.with("Accept: text/event-stream").send("GET", "");
        methods.map(|method| got.contains(&format!("notifications/{method}")))
    };
    let strict = json!({"version": "1", "tools": {"a": {}}});
    assert_eq!(heard(strict), [false, false, false, true]);
    let prompts = json!({"version": "1", "methods": {"allow": ["prompts/*"]}});
    assert_eq!(heard(prompts), [false, true, false, true]);
    let never = json!({"version": "1", "methods": {"deny": ["subscriptions/listen"]}});
    assert_eq!(heard(never), [false; 4]);
}

#[test]
fn a_size_limit_holds_for_all_events_of_a_call_together() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("a", "")])]);
    let size = json!({"find": "size", "value": 35, "do": "withhold"});
    let agent = fixture.agent("s", &json!({"a": {"results": [size]}}));
    let (log, ran) =
        (notification("message", &json!({"data": "ten bytes!"})), result(&content("ran")));
    server.lock().answer = events(&[&log, &log, &log, &log, &log, &ran]);
    let got = agent.call("a", &json!({}));
    assert_eq!(got.matches("ten bytes!").count(), 3, "{got}");
    assert_has(&got, r#""text":"ran""#);
    let nested = (0..20).fold(json!({}), |inner, _| json!({"id": "x".repeat(60), "_meta": inner}));
    server.lock().answer = whole(&result(&nested));
    assert_has(&agent.call("a", &json!({})), "[RESULT WITHHELD]");
}
