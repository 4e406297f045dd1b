//! Calls that AI clients report through their hooks pass the same admission as MCP calls.

use serde_json::{Value, json};

use tollbook_kit::issuer::with;
use tollbook_kit::{assert_has, eventually, http};

use crate::tools::fixture::{Agent, ClusterFixture, always_asks, message_in, request_in, tool};

fn with_hooks(nodes: usize, tools: &Value) -> (ClusterFixture, Agent) {
    let fixture = ClusterFixture::of(nodes, "");
    fixture.run("server add own --hooks", 0);
    let agent = fixture.agent("own", tools).to("hooks/claude-code");
    (fixture, agent)
}

/// Claude Code's message before it writes `/project/notes`, with these changes.
fn message(changes: &Value) -> String {
    let message = json!({
        "hook_event_name": "PreToolUse", "session_id": "talk", "cwd": "/project",
        "tool_use_id": "1", "tool_name": "Write", "tool_input": {"file_path": "/project/notes"},
    });
    with(message, changes).to_string()
}

/// The reason of a denial, or `pass`. Clients may run the tool after any other response.
fn reason_in(response: &str) -> String {
    assert_has(response, "HTTP/1.1 200");
    let body = message_in(response);
    if body == json!({}) {
        return "pass".into();
    }
    let output = &body["hookSpecificOutput"];
    assert_eq!(output["permissionDecision"], "deny");
    output["permissionDecisionReason"].as_str().unwrap().into()
}

fn hook(agent: &Agent, changes: &Value) -> String {
    reason_in(&agent.send("POST", &message(changes)))
}

/// Covers `Refusal::HookTokenNeeded`.
#[test]
fn hooks_and_mcp_endpoints_never_accept_the_same_token() {
    let (fixture, agent) = with_hooks(1, &json!({}));
    fixture.server("shop", &[json!([tool("a", "")])]);
    for path in ["mcp/", "mcp/own/", "mcp/shop/", "mcp/~search/"] {
        assert_has(&agent.to(path).call("a", &json!({})), "HTTP/1.1 404");
    }
    let other = fixture.agent("shop", &json!({})).to("hooks/claude-code");
    assert_has(&hook(&other, &json!({})), "This token is for MCP servers");
    assert!(fixture.records("intent").is_empty());
}

/// Covers `Refusal::HookMalformed`.
#[test]
fn every_failure_before_a_call_is_a_denial() {
    let (fixture, agent) = with_hooks(1, &json!({}));
    let huge =
        message(&json!({"tool_name": "Bash", "tool_input": {"command": "a".repeat(5 << 20)}}));
    for (body, reason) in [
        ("", "not valid"),
        ("[]", "not a JSON object"),
        (r#"{"tool_name": "Bash", "tool_name": "Read"}"#, "unambiguous"),
        (&"[".repeat(100_000), "not valid"),
        (&huge, "too large"),
    ] {
        assert_has(&reason_in(&agent.send("POST", body)), reason);
    }
    assert_has(&hook(&agent.with("Origin: https://other.example"), &json!({})), "origin");
    fixture.run("grant revoke own", 0);
    assert_has(&hook(&agent, &json!({})), "does not accept this token");
}

#[test]
fn an_unknown_tool_or_format_is_recorded_and_follows_the_default() {
    let (fixture, agent) = with_hooks(1, &json!({}));
    assert_eq!(hook(&agent, &json!({"tool_name": "Teleport"})), "pass");
    let policy = fixture.file("deny.json", &json!({"version": "1", "tools": {"write": {}}}));
    fixture.run(&format!("policy apply own {policy}"), 0);
    assert_has(&reason_in(&agent.send("POST", r#"{"event": 2}"#)), "[POLICY DENIED] /default");
    let tools =
        Vec::from_iter(fixture.records("intent").into_iter().map(|mut it| it["tool"].take()));
    assert_eq!(tools, ["unknown", "unknown"]);
}

#[test]
fn any_node_knows_the_first_directory_and_takes_the_result() {
    let inside = json!({"path": "args.workspace_paths[*]", "op": "path_in", "value": ["."]});
    let (fixture, first) =
        with_hooks(3, &json!({"write": {"require": [{"conditions": [inside]}]}}));
    assert_eq!(hook(&first, &json!({})), "pass");
    let other = first.at(&fixture.nodes[2]);
    assert_eq!(
        hook(&other, &json!({"hook_event_name": "PostToolUse", "tool_response": "done"})),
        "pass"
    );
    let late = eventually(|| Some(fixture.last("outcome")).filter(|it| it["status"] == "ok"));
    assert_eq!(late["cause"], "hook");
    for (cwd, file, reason) in [
        ("/project/src", "../notes", "pass"),
        ("/", "etc/passwd", "DENIED"),
        ("/project2", "notes", "DENIED"),
        ("/private", "notes", "DENIED"),
    ] {
        let changes = json!({"cwd": cwd, "tool_use_id": cwd, "tool_input": {"file_path": file}});
        assert_has(&hook(&other, &changes), reason);
    }
}

#[test]
fn a_label_applies_to_mcp_calls_before_any_result_is_reported() {
    let (fixture, agent) = with_hooks(1, &json!({"fetch": {"labels": ["web"]}}));
    fixture.server("shop", &[json!([tool("a", "")])]);
    let seen = json!({"path": "seen.web", "op": "gt", "value": 0});
    let mcp =
        fixture.agent("shop", &json!({"a": {"deny_if": [{"conditions": [seen], "ask": "1h"}]}}));
    assert_has(&mcp.call("a", &json!({})), r#""ran""#);
    assert_eq!(hook(&agent, &json!({"tool_name": "WebSearch"})), "pass");
    assert_has(&mcp.call("a", &json!({})), "[APPROVAL NEEDED]");
}

#[test]
fn a_result_that_is_too_large_or_too_deep_still_counts_towards_its_labels() {
    let seen = json!({"path": "seen.web", "op": "gt", "value": 300});
    let rules = json!({
        "fetch": {"labels": ["web"]},
        "write": {"deny_if": [{"conditions": [seen], "ask": "1h"}]},
    });
    let large = format!("\"{}\"", "a".repeat(17 << 20));
    for result in [large, "[".repeat(200) + &"]".repeat(200)] {
        let (_fixture, agent) = with_hooks(1, &rules);
        assert_eq!(hook(&agent, &json!({"tool_name": "WebSearch"})), "pass");
        assert_eq!(hook(&agent, &json!({"tool_use_id": "2"})), "pass");
        let report = message(&json!({
            "hook_event_name": "PostToolUse", "tool_name": "WebSearch", "tool_response": "RESULT",
        }));
        assert_eq!(reason_in(&agent.send("POST", &report.replace("\"RESULT\"", &result))), "pass");
        assert_has(&hook(&agent, &json!({"tool_use_id": "3"})), "[APPROVAL NEEDED]");
    }
}

#[test]
fn one_approval_covers_one_call_although_the_client_asks_twice() {
    let (fixture, agent) = with_hooks(1, &json!({"write": always_asks()}));
    let (request, approver) =
        (request_in(&hook(&agent, &json!({}))), fixture.user("bob", "approver").1);
    fixture.run(&format!("approval approve {request} {approver}"), 0);
    for (changes, reason) in [
        (json!({"tool_use_id": "2", "tool_input": {"file_path": "notes"}}), "pass"),
        (json!({"tool_use_id": "2"}), "pass"),
        (json!({"tool_use_id": "2", "tool_input": {"file_path": "other"}}), "[APPROVAL NEEDED]"),
        (json!({"tool_use_id": "3"}), "[APPROVAL NEEDED]"),
    ] {
        assert_has(&hook(&agent, &changes), reason);
    }
}

#[test]
fn a_held_hook_passes_once_it_is_approved_and_counts_against_its_quota() {
    let limit = json!({"counter": "all", "window": "month", "scope": "grant", "max": 1});
    let rules =
        json!({"write": {"deny_if": [{"ask": "1h", "wait": "5m"}]}, "*": {"limits": [limit]}});
    let (fixture, agent) = with_hooks(1, &rules);
    let approver = fixture.user("bob", "approver").1;
    let held = agent.begin("POST", &message(&json!({}))).unwrap();
    let denied = eventually(|| fixture.records("intent").pop());
    fixture.run(&format!("approval approve {} {approver}", denied["request"].as_str().unwrap()), 0);
    assert_eq!(reason_in(&http::read_to_end(held)), "pass");
    assert_has(&hook(&agent, &json!({"tool_name": "Read"})), "/limits/all");
}

#[test]
fn a_prompt_for_an_upload_does_not_skip_the_rules_for_its_file() {
    let within =
        |folder| json!([{"path": "args.workspace_paths[*]", "op": "path_in", "value": [folder]}]);
    let rules = json!({
        "unknown": {"deny_if": [{"ask": "1h", "approvers": "client", "on_deny": "Publish it?"}]},
        "read": {"deny_if": [
            {"conditions": within("secrets")},
            {
                "conditions": within("drafts"),
                "ask": "1h", "approvers": "client", "on_deny": "It is a draft.",
            },
        ]},
    });
    let (_fixture, agent) = with_hooks(1, &rules);
    for (folder, decision, texts) in [
        ("secrets", "deny", &["[POLICY DENIED]"][..]),
        ("drafts", "ask", &["Publish it?", "It is a draft."][..]),
        ("pages", "ask", &["Publish it?"][..]),
    ] {
        let upload = message(&json!({
            "permission_mode": "default", "tool_use_id": folder, "tool_name": "Artifact",
            "tool_input": {"file_path": format!("/project/{folder}/a.html")},
        }));
        let response = message_in(&agent.send("POST", &upload));
        let output = &response["hookSpecificOutput"];
        assert_eq!(output["permissionDecision"], decision, "{folder}: {response}");
        for text in texts {
            assert_has(output["permissionDecisionReason"].as_str().unwrap(), text);
        }
    }
}

#[test]
fn only_calls_to_the_managed_entry_are_skipped() {
    let (fixture, agent) = with_hooks(1, &json!({"mcp": {"deny": "No."}}));
    let managed = agent.with("Tollbook-Managed-Server: tollbook");
    let call = json!({"tool_name": "mcp__tollbook__a"});
    assert_eq!(hook(&managed, &call), "pass");
    assert!(fixture.records("intent").is_empty());
    assert_has(&hook(&agent, &call), "No.");
    assert_has(&hook(&managed, &json!({"tool_name": "mcp__other__a"})), "No.");
}
