//! Response filtering: a secret that a server sends, by any route, reaches no client and no file.

use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually, mock};

use super::fixture::{Agent, ClusterFixture, content, events, message_in, result, tool, whole};
use crate::secrets::hits;

const SECRET: &str = concat!("AKIA", "PLANTED0SECRET07");

fn notification(method: &str) -> Value {
    let params = json!({"taskId": "t1", "message": SECRET});
    json!({"jsonrpc": "2.0", "method": format!("notifications/{method}"), "params": params})
}

fn rules(of: &str, action: &str) -> Value {
    json!({of: {"labels": ["private"], "results": [{"find": "secrets", "do": action}]}})
}

#[test]
fn a_planted_secret_is_filtered_on_every_route() {
    let mut fixture = ClusterFixture::of(1, "\n[http]\nrecord_in_answers = true\n");
    for (action, mark) in [("redact", "[redacted]"), ("withhold", "[RESULT WITHHELD]")] {
        let server = fixture.server(action, &[json!([tool("a", "")])]);
        let agent = fixture.agent(action, &rules("a", action)).in_session();
        let listener = agent.with("Accept: text/event-stream");
        let says = |answer: String| server.lock().answer = answer;
        let got = |answer: String, wanted: &str| {
            assert_has(&answer, wanted);
            assert!(!answer.contains("PLANTED"), "{answer}");
        };
        let (leak, call) = (result(&content(SECRET)), |agent: &Agent| agent.call("a", &json!({})));
        let (progress, log) = (notification("progress"), notification("message"));
        let error = json!({"jsonrpc": "2.0", "id": 1, "error": {"code": 1, "message": SECRET}});
        let question =
            json!({"jsonrpc": "2.0", "id": 9, "method": "roots/list", "params": [SECRET]});
        let escaped = leak.to_string().replace("AKIA", r"\u0041KIA");
        for answer in [
            whole(&leak),
            whole(&error),
            mock::response(500, "", &error.to_string()),
            mock::response(200, "", &escaped),
            events(&[&progress, &log, &question, &leak]),
        ] {
            says(answer);
            for form in ["*/*", "application/json", "text/event-stream"] {
                got(call(&agent.with(&format!("Accept: {form}"))), mark);
            }
            let batch = r#"[{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"a"}}]"#;
            got(agent.send("POST", batch), mark);
        }
        // Interrupt a stream, then resume it twice from the same event.
        says(events(&[&json!({"jsonrpc": "2.0", "method": "notifications/progress"})]));
        call(&agent);
        says(events(&[&progress, &leak]));
        for _ in 0..2 {
            got(listener.with("Last-Event-ID: 1").send("GET", ""), mark);
        }
        says(events(&[&progress, &log]));
        got(listener.with("Last-Event-ID: 77").send("GET", ""), "200 OK");
        // A task's result is still filtered after the policy's rules have been removed.
        says(whole(&result(&json!({"task": {"taskId": "t1"}}))));
        call(&agent);
        fixture.apply(action, &json!({}));
        says(events(&[&notification("tasks/status"), &leak]));
        for method in ["tasks/get", "tasks/result", "tasks/cancel"] {
            got(agent.ask(method, &json!({"taskId": "t1"})), mark);
        }
        got(listener.send("GET", ""), "200 OK");
        fixture.apply(action, &rules("*", action));
        says(events(&[&log, &leak]));
        for method in ["resources/read", "prompts/get"] {
            got(agent.ask(method, &json!({"uri": "x:y", "name": "p"})), mark);
        }
        got(listener.send("GET", ""), "200 OK");
    }
    fixture.nodes[0].write_all();
    fixture.nodes[0].kill();
    let found = hits(fixture.home.path(), &[SECRET.to_owned()]);
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn the_audit_log_commits_to_the_original_and_the_delivered_response() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("a", "")])]);
    let (agent, came) = (fixture.agent("s", &rules("a", "redact")), result(&content(SECRET)));
    server.lock().answer = whole(&came);
    let answer = agent.call("a", &json!({}));
    assert_has(&answer, r#""_meta":{"tollbook/labels":["private"]}"#);
    let outcome = fixture.last("outcome");
    assert_eq!(outcome["inspected"], "redacted");
    assert_eq!(outcome["finds"], json!([["/tools/a/results/0", 1]]));
    assert_eq!(fixture.json("user show ann")["seen"], json!({"private": 11}));
    assert_has(&fixture.metrics(), "tollbook_results_redacted_total 1");
    let (dir, call) = (fixture.nodes[0].dir.to_str().unwrap(), outcome["call"].as_str().unwrap());
    for (path, value) in
        [("reply", &*came.to_string()), ("delivered", answer.lines().last().unwrap())]
    {
        let disclose = ["audit", "disclose", dir, "--call", call, "--path", path];
        let told = eventually(|| {
            Some(fixture.nodes[0].run_with(&disclose, "")).filter(|told| told.status.success())
        });
        let file = fixture.file("disclosure", &String::from_utf8_lossy(&told.stdout));
        let trust = format!("--trust={dir}/trust.policy");
        let check = ["audit", "check-disclosure", &file, &trust, "--value", value];
        let checked = fixture.nodes[0].run_with(&check, "");
        assert!(checked.status.success(), "{checked:?}");
    }
}

#[test]
fn a_redacted_result_fits_its_listed_schema_and_the_protocol() {
    let fixture = ClusterFixture::of(1, "");
    let with_output = |name| {
        let mut tool = tool(name, "");
        let email = json!({"type": "string", "format": "email"});
        tool["outputSchema"] = json!({"type": "object", "properties": {"email": email}});
        tool
    };
    let server = fixture.server("s", &[json!([with_output("a"), with_output("b")])]);
    let redact = ["emails", "urls", "secrets"].map(|find| json!({"find": find, "do": "redact"}));
    let agent = fixture.agent("s", &json!({"a": {"results": redact}}));
    let tools = message_in(&agent.list())["result"]["tools"].take();
    assert_eq!(tools[0]["outputSchema"], json!({"type": "object"}));
    assert_eq!(tools[1], with_output("b"));
    let call = |block: Value| {
        server.lock().answer = whole(&result(&json!({"content": [block]})));
        message_in(&agent.call("a", &json!({})))["result"].take()
    };
    let link = call(json!({"type": "resource_link", "name": "n", "uri": "https://else.example/"}));
    assert_eq!(link["content"][0]["uri"], "about:redacted");
    let image = call(json!({"type": "image", "mimeType": "image/png", "data": SECRET}));
    assert_has(&image.to_string(), "[RESULT WITHHELD]");
}

#[test]
fn a_repeated_list_follows_its_policy_and_its_guardrails_at_both_endpoints() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", &format!("Uses {SECRET}.")), tool("b", "")])]);
    let agent = fixture.agent("s", &json!({}));
    let apply = |name: &str, hidden: &[&str], tools: Value| {
        let policy = json!({"version": "1", "default": "allow", "hide": hidden, "tools": tools});
        fixture.run(&format!("policy apply {name} {}", fixture.file("p", &policy)), 0);
    };
    let expect = |count: usize, has_secret: bool| {
        for endpoint in ["mcp/s/", "mcp/"] {
            let [first, again] = [(); 2].map(|()| {
                let tools = message_in(&agent.to(endpoint).list())["result"]["tools"].take();
                let record = fixture.last("list");
                (tools, ["offered_hash", "shown_hash"].map(|field| record[field].clone()))
            });
            assert_eq!(first, again);
            let (tools, [offered_hash, shown_hash]) = first;
            assert_eq!(tools.as_array().unwrap().len(), count, "{endpoint}");
            assert_eq!(tools.to_string().contains(SECRET), has_secret, "{endpoint}");
            assert_eq!(offered_hash == shown_hash, count == 2 && has_secret, "{endpoint}");
        }
    };
    expect(2, true);
    apply("s", &["b"], json!({}));
    expect(1, true);
    apply("central", &[], rules("*", "redact"));
    fixture.run("guardrail attach central --all", 0);
    expect(1, false);
    apply("s", &[], json!({}));
    expect(2, false);
}

#[test]
fn an_agent_is_told_that_text_was_removed() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &rules("*", "redact"));
    let message = json!({"role": "user", "content": {"type": "text", "text": SECRET}});
    for (method, came, place) in [
        ("tools/call", content(SECRET), "/content/1/text"),
        ("tools/call", json!({"structuredContent": {"key": SECRET}}), "/content/0/text"),
        (
            "resources/read",
            json!({"contents": [{"uri": "x:y", "text": SECRET}]}),
            "/contents/1/text",
        ),
        ("prompts/get", json!({"messages": [message]}), "/messages/1/content/text"),
    ] {
        server.lock().answer = whole(&result(&came));
        let got = message_in(&agent.ask(method, &json!({"name": "a", "uri": "x:y"})));
        let notice = got["result"].pointer(place).and_then(Value::as_str);
        assert_has(notice.unwrap_or_default(), "Do not write it back");
    }
    server.lock().answer = whole(&result(&content("nothing to hide")));
    assert!(!agent.call("a", &json!({})).contains("REDACTED"));
}

/// `Refusal::AtLimit`.
#[test]
fn a_call_at_a_system_limit_is_told_which_one() {
    let fixture = ClusterFixture::of(1, "");
    let names = Vec::from_iter((0..=32).map(|number| format!("tool{number}")));
    fixture.server("s", &[names.iter().map(|name| tool(name, "")).collect()]);
    let rules = names.iter().map(|name| {
        let labels = Vec::from_iter((0..8).map(|number| format!("{name}-{number}")));
        (name.clone(), json!({ "labels": labels }))
    });
    let agent = fixture.agent("s", &rules.collect());
    for name in &names[..32] {
        assert_has(&agent.call(name, &json!({})), r#""result""#);
    }
    assert_has(&agent.call("tool32", &json!({})), "its limit of 256 labels of one owner");
    assert_has(&agent.call("tool0", &json!({})), r#""result""#);
}
