//! External checks on the calls and results of a running cluster.

use std::fs;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollbook_kit::http::Message;
use tollbook_kit::{Node, assert_has, mock};

use super::recheck;
use crate::backups::restore;
use crate::console::two_person_routes::submit;
use crate::tools::fixture::{ClusterFixture, content, events, request_in, result, tool, whole};

/// Registers the check `pdp`, which acts on the first of some words in a request. Returns the
/// requests that it has received.
pub(crate) fn with_check(fixture: &ClusterFixture, flags: &str) -> Arc<Mutex<Vec<Message>>> {
    let heard = Arc::new(Mutex::new(Vec::new()));
    let own = Arc::clone(&heard);
    let url = mock::serve(move |request| {
        own.lock().push(request.clone());
        let (has, allow) = (|word| request.body.contains(word), r#"{"decision":true}"#);
        if has("slow") {
            thread::sleep(Duration::from_secs(3));
        }
        match () {
            () if has("listed") => {
                let reason = json!({"reason": "on the list\u{1b}[2J"});
                mock::response(200, "", &json!({"decision": false, "context": reason}).to_string())
            }
            () if has("echo") => {
                let context = json!({"sent": request.header("authorization")});
                mock::response(200, "", &json!({"decision": false, "context": context}).to_string())
            }
            () if has("disconnect") && own.lock().len() <= 3 => String::new(),
            () if has("redirect") => mock::response(307, "Location: /other\r\n", allow),
            () if has("huge") => mock::response(200, "", &(" ".repeat(1 << 17) + allow)),
            () if has("undefined") => mock::response(200, "", "{}"),
            () => mock::response(200, "", allow),
        }
    });
    fixture.run(&format!("check add pdp --url {url}/evaluation {flags}"), 0);
    heard
}

fn refused_by() -> Value {
    json!({"check": "pdp", "send": ["args.to"]})
}

fn to(name: &str) -> Value {
    json!({"to": name, "note": "private"})
}

#[test]
fn only_an_allow_lets_a_call_pass_and_a_failure_neither_asks_nor_locks() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("pay", ""), tool("other", "")])]);
    fixture.run("credential set token --from env:VALUE", 0);
    let heard = with_check(&fixture, "--credential token --check-timeout 1s --max-size 1KiB");
    let local = json!({"conditions": [{"path": "args.to", "op": "eq", "value": "local"}]});
    let policy = json!({
        "version": "1", "default": "allow",
        "auto_lock": [{"denials": 3, "within": "1h", "lock": "grant", "for": "1h"}],
        "tools": {"pay": {"deny_if": [{"refused_by": refused_by(), "ask": "1h"}, local]}},
    });
    fixture.run(&format!("policy apply s {}", fixture.file("s.json", &policy)), 0);
    let agent = fixture.granted("s --server s --policy s --user ann");
    assert_has(&agent.call("pay", &to("local")), "POLICY DENIED");
    for name in ["slow", "redirect", "huge", "undefined", &"x".repeat(1024)] {
        assert_has(&agent.call("pay", &to(name)), "A required check gave no answer");
        assert_eq!(fixture.last("intent")["reason"], "check_failed");
    }
    assert_eq!((heard.lock().len(), server.lock().heard.len()), (4, 0));
    assert_has(&agent.call("other", &to("slow")), "ran");
    assert_has(&agent.call("pay", &to("fine")), "ran");
    let request = heard.lock().pop().unwrap();
    assert_eq!(request.header("authorization"), "Bearer value");
    assert_eq!(request.header("user-agent"), "tollbook");
    assert_eq!(request.header("x-request-id"), fixture.last("intent")["call"]);
    let properties = json!({"server": "s", "arguments": {"to": "fine"}});
    let body = json!({
        "subject": {"type": "identity", "id": "ann"}, "action": {"name": "tools/call"},
        "resource": {"type": "tool", "id": "pay", "properties": properties},
        "context": {"agent": "s"},
    });
    assert_eq!(request.json(), body);
    assert_has(
        &fixture.metrics(),
        r#"tollbook_check_decisions_total{check="pdp",decision="failed"} 5"#,
    );
    assert_has(&fixture.run("check remove pdp", 2), "these policies would be denied: s");
}

#[test]
fn an_approved_call_is_checked_again_and_the_reason_is_only_for_auditors() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("pay", "")])]);
    let heard = with_check(&fixture, "");
    let agent = fixture
        .agent("s", &json!({"pay": {"deny_if": [{"refused_by": refused_by(), "ask": "1h"}]}}));
    let denied = agent.call("pay", &to("listed"));
    let intent = fixture.last("intent");
    assert!(!denied.contains("on the list") && !intent.to_string().contains("on the list"));
    let (_, auditor) = fixture.user("ida", "auditor");
    let shown =
        fixture.run(&format!("audit show {} {auditor}", intent["call"].as_str().unwrap()), 0);
    assert!(shown.contains("pdp: on the list") && !shown.contains('\u{1b}'), "{shown}");
    let (_, approver) = fixture.user("bob", "approver");
    fixture.run(&format!("approval approve {} {approver}", request_in(&denied)), 0);
    assert_has(&agent.call("pay", &to("listed")), "ran");
    assert_eq!(heard.lock().len(), 2);
    fixture.run("check set pdp --mode record-only", 0);
    for name in ["listed", "undefined"] {
        assert_has(&agent.call("pay", &to(name)), "ran");
    }
    assert_eq!(fixture.last("intent")["checks"], json!([["pdp", "would_fail"]]));
    let report = recheck(&fixture.nodes[0], &fixture.home.path().join("backup"));
    assert!(report.contains("3 confirmed") && report.contains("not evaluated again"), "{report}");
}

#[test]
fn a_check_whose_connection_breaks_is_asked_once_more() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("pay", "")])]);
    let heard = with_check(&fixture, "");
    let agent = fixture.agent("s", &json!({"pay": {"deny_if": [{"refused_by": refused_by()}]}}));
    assert_has(&agent.call("pay", &to("disconnect")), "A required check gave no answer");
    assert_eq!(heard.lock().len(), 2);
    assert_has(&agent.call("pay", &to("disconnect")), "ran");
    assert_eq!(heard.lock().len(), 4);
}

#[test]
fn a_reason_does_not_repeat_the_checks_credential() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("pay", "")])]);
    let secret = "Zq7-check-credential-41";
    let file = fixture.home.path().join("token");
    fs::write(&file, secret).unwrap();
    fixture.run(&format!("credential set token --from file:{}", file.display()), 0);
    with_check(&fixture, "--credential token");
    let agent = fixture.agent("s", &json!({"pay": {"deny_if": [{"refused_by": refused_by()}]}}));
    assert_has(&agent.call("pay", &to("echo")), "POLICY DENIED");
    let (_, auditor) = fixture.user("ida", "auditor");
    let call = fixture.last("intent")["call"].take();
    let shown = fixture.run(&format!("audit show {} {auditor}", call.as_str().unwrap()), 0);
    assert!(shown.contains("Bearer [credential removed") && !shown.contains(secret), "{shown}");
}

#[test]
fn results_errors_and_notifications_are_checked_after_redaction() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("read", "")])]);
    let heard = with_check(&fixture, "");
    let rules = json!([
        {"find": "check", "value": "pdp", "do": "withhold", "on_deny": "Sensitive."},
        {"find": "cards", "do": "redact"},
    ]);
    let agent = fixture.agent("s", &json!({"read": {"results": rules}}));
    let read = |response: String| {
        server.lock().answer = response;
        agent.call("read", &json!({}))
    };
    assert_has(&read(whole(&result(&content("a\n4111111111111111")))), "[redacted]");
    assert_has(&heard.lock().pop().unwrap().body, "[redacted]");
    let error = json!({"jsonrpc": "2.0", "id": 1, "error": {"code": 1, "message": "listed"}});
    for message in [result(&content("listed")), error] {
        let response = read(whole(&message));
        assert!(response.contains("Sensitive.") && !response.contains("listed"), "{response}");
        assert_eq!(fixture.last("outcome")["checks"], json!([["pdp", "deny"]]));
    }
    assert_has(&read(whole(&result(&content("undefined")))), "could not be checked");
    let log =
        json!({"jsonrpc": "2.0", "method": "notifications/message", "params": {"data": "listed"}});
    let response = read(events(&[&log, &result(&content("ran"))]));
    assert!(response.contains("ran") && !response.contains("listed"), "{response}");
    assert_has(&recheck(&fixture.nodes[0], &fixture.home.path().join("backup")), "5 confirmed");
}

#[test]
fn a_check_is_tested_applied_restored_and_relaxed_only_with_approval() {
    let fixture = ClusterFixture::of(1, "");
    assert_has(
        &fixture.apply("p", &json!({"a": {"deny_if": [{"refused_by": refused_by()}]}})),
        "TB-POL-127",
    );
    assert_has(&fixture.run("check add far --url http://pdp.invalid/", 2), "https://");
    with_check(&fixture, "--mode record-only");
    let good = fixture.file("good", &json!({"tool": "a", "arguments": to("fine")}));
    let bad = fixture.file("bad", &json!({"tool": "a", "texts": ["listed"]}));
    assert_has(
        &fixture.run(&format!("check test pdp --good {good} --bad {bad}"), 0),
        "bad, padded",
    );
    assert_has(&fixture.run(&format!("check test pdp --good {good} --bad {good}"), 3), "WRONG");
    let files = fixture.file("all.yaml", &fixture.run("export", 0));
    let (_, root) = fixture.user("root", "administrator");
    let (_, bob) = fixture.user("bob", "approver");
    fixture.run("two-person everything", 0);
    fixture.run(&format!("check set pdp --mode enforce {root}"), 0);
    submit(&fixture, &format!("check set pdp --check-timeout 1s {root}"));
    let (_, id) = submit(&fixture, &format!("apply {files} {root}"));
    assert_has(&fixture.run(&format!("approval show {id} {bob}"), 0), "its decisions stop none");
    let [backup, to] = ["backup", "restored"].map(|name| fixture.home.path().join(name));
    fixture.run(&format!("backup create {}", backup.display()), 0);
    assert!(restore(&backup, &to, &["--grants", "keep"]).status.success());
    let settings = Node::serve(&to).json(&["check", "show", "pdp"])["settings"].take();
    assert_eq!(settings, fixture.json("check show pdp")["settings"]);
}
