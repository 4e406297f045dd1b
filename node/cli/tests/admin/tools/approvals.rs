//! An approver approves one exact call.

use serde_json::json;

use tollbook_kit::{Node, assert_has, eventually};

use super::fixture::{ClusterFixture, always_asks, message_in, request_in, tool};
use crate::secrets::hits;

#[test]
fn only_another_approver_decides_and_the_call_passes_once() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({"a": always_asks()}));
    let [ann, bob, eve] = [("Ann", "administrator"), ("bob", "approver"), ("eve", "reader")]
        .map(|(name, role)| fixture.user(name, role).1);
    let call = || agent.call("a", &json!({"to": "x\u{202e}y"}));
    let id = request_in(&call());
    assert_eq!(request_in(&call()), id);
    assert_has(&fixture.metrics(), "tollbook_approvals_waiting 1");
    assert_has(&fixture.run(&format!("approval list {eve}"), 0), "waiting");
    assert_has(&fixture.run(&format!("approval show {id} {bob}"), 0), r#"{"to":"x<U+202E>y"}"#);
    let give = |who: &str, code| fixture.run(&format!("approval approve {id} {who}"), code);
    assert_has(&give("", 5), "only a user with the role");
    assert_has(&give(&ann, 5), "your own");
    assert_has(&give(&eve, 5), "needs the role `approver`");
    give(&bob, 0);
    assert_has(&give(&bob, 5), "already");
    assert_eq!(fixture.last("approval")["person"], "bob");
    assert!(fixture.json(&format!("approval show {id}"))["arguments"].is_null());
    assert_has(&call(), "ran");
    assert_eq!(fixture.last("intent")["request"], id);
    assert_has(&give(&bob, 6), "no such approval request");
    fixture.run(&format!("approval reject {} --reason Twice. {bob}", request_in(&call())), 0);
    assert_has(&call(), "An approver rejected");
    fixture.run("audit capture none --limit 256KiB", 0);
    assert_has(&agent.call("a", &json!({"to": "x".repeat(256 << 10)})), "too large to be approved");
    let params = json!({"name": "a", "arguments": {}});
    let batch = json!([{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}]);
    assert_has(&agent.in_session().send("POST", &batch.to_string()), "outside a batch");
    assert_eq!(server.lock().heard.len(), 1);
}

#[test]
fn a_large_call_can_be_approved_and_a_flood_displaces_only_requests_without_votes() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({"a": {"deny_if": [{"ask": "1h", "approvers": 2}]}}));
    let [bob, cat] = ["bob", "cat"].map(|name| fixture.user(name, "approver").1);
    let call = |number: usize| agent.call("a", &json!({"n": number, "text": "x".repeat(250_000)}));
    let [voted, rejected, oldest] = [0, 1, 2].map(|number| request_in(&call(number)));
    fixture.run(&format!("approval approve {voted} {bob}"), 0);
    fixture.run(&format!("approval reject {rejected} --reason No. {bob}"), 0);
    for number in 3..80 {
        request_in(&call(number));
    }
    let newest = request_in(&call(80));

    let all = fixture.json("approval list");
    let waiting = all.as_array().unwrap().iter().filter(|it| it["status"] == "waiting");
    let waiting = Vec::from_iter(waiting.map(|it| it["id"].as_str().unwrap()));
    assert_eq!(waiting.len(), 33, "as many as fit into the bytes of one grant");
    assert_eq!([&voted, &oldest, &newest].map(|id| waiting.contains(&&**id)), [true, false, true]);
    let mut displaced = fixture.records("admin").into_iter();
    let first = displaced.find(|record| record["action"] == "approval_displace").unwrap();
    assert_eq!(first["target"], oldest);
    assert_has(&call(1), "An approver rejected");
    let shown = fixture.json(&format!("approval show {voted}"));
    assert!(shown["arguments"].as_str().unwrap().len() > 250_000);
    fixture.run(&format!("approval approve {voted} {cat}"), 0);
    assert_has(&call(0), "ran");
}

#[test]
fn pending_arguments_are_encrypted_and_survive_a_crash_and_rotation_but_not_erasure() {
    let mut fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let (agent, value) = (fixture.agent("s", &json!({"a": always_asks()})), "c4nary/Zk20+qpW81");
    let show = format!("approval show {}", request_in(&agent.call("a", &json!({"to": value}))));
    fixture.nodes[0].write_all();
    fixture.nodes[0].kill();
    assert!(hits(fixture.home.path(), &[value.to_owned()]).is_empty());
    fixture.nodes[0].restart();
    // The second rotation succeeds only once the original key has been retired.
    for _ in 0..2 {
        eventually(|| {
            fixture.nodes[0].run_with(&["seal", "rotate"], "").status.success().then_some(())
        });
    }
    assert_has(&fixture.run(&show, 0), value);
    let day: String = fixture.json(&show)["asked"].as_str().unwrap().chars().take(10).collect();
    fixture.run(&format!("audit erase --grant s --day {day}"), 0);
    let erased = fixture.json(&show);
    assert_eq!((erased["status"].as_str(), erased["arguments"].as_str()), (Some("void"), None));
}

#[test]
fn a_restore_keeps_tools_label_counters_and_roles_but_no_approval() {
    let mut fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", ""), tool("b", "")])]);
    let agent = fixture.agent("s", &json!({"a": always_asks(), "b": {"labels": ["public"]}}));
    agent.call("b", &json!({}));
    let id = request_in(&agent.call("a", &json!({})));
    let give = format!("approval approve {id} {}", fixture.user("bob", "approver").1);
    fixture.run(&give, 0);
    let tools = fixture.json("server tools s");
    fixture.run("two-person always --break-glass test", 0);
    eventually(|| fixture.nodes[0].dir.join("log/checkpoint").exists().then_some(()));
    fixture.nodes[0].write_all();
    let (backup, dir) =
        (fixture.nodes[0].dir.with_extension("backup"), fixture.home.path().join("new"));
    let restore = [
        "backup",
        "restore",
        backup.to_str().unwrap(),
        "--grants=keep",
        "--trust-included",
        "--dir",
        dir.to_str().unwrap(),
    ];
    fixture.nodes[0] = Node::builder().captured().create(dir.clone(), &restore);
    fixture.run("lock remove 00000000 --break-glass test", 0);
    assert_has(&fixture.run(&give, 6), "no such approval request");
    assert_ne!(request_in(&agent.at(&fixture.nodes[0]).call("a", &json!({}))), id);
    assert_eq!(fixture.json("server tools s"), tools);
    assert_eq!(fixture.json("two-person")["setting"], "everything");
    assert_eq!(fixture.json("user show ann")["seen"], json!({"public": 4}));
}

#[test]
fn an_approver_sees_normalized_arguments() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({"a": always_asks()}));
    let pad = " ".repeat(5000);
    let arguments = format!(r#"{{"to":"\u0065ve",{pad}"amount":0.5e6,"note":"a{pad}\n\u3000b"}}"#);
    let params = format!(r#"{{"name":"a","arguments":{arguments}}}"#);
    let call = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
    let id = request_in(&agent.send("POST", &call));
    assert_has(
        &fixture.run(&format!("approval show {id}"), 0),
        r#"{"amount":500000,"note":"a<5002 blank characters>b","to":"eve"}"#,
    );
}

#[test]
fn every_denial_says_what_to_do_and_names_its_call() {
    let fixture = ClusterFixture::of(1, "");
    let names = ["ask", "once", "read", "post", "small", "pay"];
    fixture.server("s", &[json!(names.map(|name| tool(name, "")))]);
    let when =
        |path| json!({"deny_if": [{"conditions": [{"path": path, "op": "gt", "value": 0}]}]});
    let limit = json!({"counter": "c", "window": "month", "scope": "grant", "max": 1});
    let mut amounts = limit.clone();
    (amounts["counter"], amounts["increment_from"]) = ("d".into(), "args.n".into());
    let tools = json!({"ask": always_asks(), "pay": {"limits": [amounts]},
        "once": {"limits": [limit]},
        "read": {"labels": ["public"]}, "post": when("seen.public"), "small": when("args.n")});
    let (agent, bob) = (fixture.agent("s", &tools), fixture.user("bob", "approver").1);
    agent.call("once", &json!({}));
    agent.call("read", &json!({}));
    for (name, arguments, advice) in [
        ("once", json!({}), "00:00 UTC. Wait until then."),
        ("pay", json!({"n": 2}), "waiting does not help"),
        ("post", json!({}), "data that the user received"),
        ("small", json!({"n": 1}), "Change the arguments"),
        ("small", json!({"n": [1]}), "its usual type"),
        ("other", json!({}), "a tool from the current list"),
    ] {
        let told = message_in(&agent.call(name, &arguments))["result"]["content"][1].to_string();
        assert_has(&told, advice);
        assert_has(&told, fixture.last("intent")["call"].as_str().unwrap());
    }
    let ask = |note: &str| agent.call("ask", &json!({"note": note}));
    let first = request_in(&ask("one wording"));
    fixture.run(&format!("approval approve {first} {bob}"), 0);
    let reworded = ask("another");
    assert_has(&reworded, &format!("earlier request {first} for this tool is approved"));
    let refuse = format!("approval reject {} {bob}", request_in(&reworded));
    fixture.run(&format!("{refuse} --reason Internal. --message Open-a-ticket."), 0);
    assert_has(&ask("another"), "rejected this call: Open-a-ticket.");
    assert!(!ask("another").contains("Internal"));
}

#[test]
fn an_approval_is_bound_to_passed_headers_and_outlasts_a_forgotten_session() {
    let fixture = ClusterFixture::of(1, "");
    let flags = "s --pass-header X-Env --pass-header X-Api-Key --pass-header X-Request-Id";
    let server = fixture.server(flags, &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({"a": always_asks()})).in_session();
    let call = |env: &str, attempt: u8| {
        let headers = format!("X-Env: {env}\r\nX-Api-Key: mine\r\nX-Request-Id: {attempt}");
        agent.with(&headers).call("a", &json!({}))
    };
    let (id, bob) = (request_in(&call("test", 1)), fixture.user("bob", "approver").1);
    let shown = fixture.run(&format!("approval show {id}"), 0).to_lowercase();
    assert_has(&shown, r#"{"header x-api-key":"***","header x-env":"test"}"#);
    fixture.run(&format!("approval approve {id} {bob}"), 0);
    assert_ne!(request_in(&call("live", 2)), id);
    let ran =
        std::mem::replace(&mut server.lock().answer, tollbook_kit::mock::response(404, "", ""));
    assert_has(&call("test", 3), "no such session");
    server.lock().answer = ran;
    assert_has(&call("test", 4), r#""text":"ran""#);
    assert_ne!(request_in(&call("test", 5)), id);
}
