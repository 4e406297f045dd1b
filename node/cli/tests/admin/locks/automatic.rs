//! Automatic locks, and the budget for the payloads of denied calls.

use serde_json::{Value, json};

use tollbook_kit::assert_has;

use super::{LOCKED, agent_of, call_at, fixture, runs};
use crate::tools::fixture::{ClusterFixture, always_asks};

/// A policy that denies `read`.
pub(super) fn locking(rule: &Value) -> Value {
    let tools = json!({"read": {"deny": "No."}});
    json!({"version": "1", "default": "allow", "tools": tools, "auto_lock": [rule]})
}

pub(super) fn apply(fixture: &ClusterFixture, policy: &Value, flags: &str) {
    fixture.run(&format!("policy apply open {} {flags}", fixture.file("p.json", policy)), 0);
}

#[test]
fn a_listed_tool_locks_all_grants_of_its_user() {
    let fixture = fixture(1, "");
    apply(&fixture, &locking(&json!({"tools": ["decoy"], "lock": "user", "for": "1h"})), "");
    let [ann, bob] = ["ann", "bob"].map(|user| agent_of(&fixture, user));
    let second = fixture.granted("second --server bank --policy open --user ann");
    assert_has(&call_at(0, &ann, "wiki", "decoy"), LOCKED);
    assert_eq!([&ann, &second, &bob].map(runs), [false, false, true]);
    let lock = &fixture.json("lock list")[0];
    assert_eq!([&lock["source"], &lock["user"]], ["policy", "ann"]);
    assert!(lock["expires"].is_string());
}

#[test]
fn denials_at_all_servers_of_a_grant_count_together() {
    let fixture = fixture(1, "");
    apply(
        &fixture,
        &locking(&json!({"denials": 2, "within": "1h", "lock": "grant", "for": "1h"})),
        "",
    );
    let agent = agent_of(&fixture, "ann");
    for server in ["bank", "wiki"] {
        assert!(runs(&agent));
        assert_has(&call_at(1, &agent, server, "read"), "DENIED");
    }
    assert_has(&call_at(1, &agent, "wiki", "pay"), LOCKED);
}

#[test]
fn approval_requests_quotas_and_other_methods_place_no_lock() {
    let fixture = fixture(1, "");
    let mut policy = locking(&json!({"denials": 1, "within": "1h", "lock": "grant", "for": "1h"}));
    let once = json!({"limits": [{"counter": "n", "window": "month", "scope": "grant", "max": 1}]});
    policy["tools"] = json!({"read": always_asks(), "pay": once});
    policy["methods"] = json!({"deny": ["prompts/get"]});
    apply(&fixture, &policy, "");
    let agent = agent_of(&fixture, "ann");
    assert_eq!([runs(&agent), runs(&agent)], [true, false]);
    assert_has(&agent.call("read", &json!({})), "APPROVAL");
    agent.ask("prompts/get", &json!({"name": "p"}));
    assert_eq!(fixture.last("intent")["verdict"], "deny");
    assert_eq!(fixture.json("lock list"), json!([]));
}

#[test]
fn tests_and_shadows_show_the_lock_that_the_active_policy_then_places() {
    let fixture = fixture(1, "");
    let policy = locking(&json!({"denials": 2, "within": "1h", "lock": "grant", "for": "1h"}));
    apply(&fixture, &policy, "--shadow");
    let agent = agent_of(&fixture, "ann");
    let calls = ["read", "pay", "read", "pay"];
    let locked = || calls.map(|tool| agent.call(tool, &json!({})).contains(LOCKED));
    assert_eq!(locked(), [false; 4]);
    assert_has(&fixture.run("policy shadow open", 0), "would have placed 1 lock");
    fixture.run("policy shadow open --enforce", 0);
    assert_eq!(locked(), [false, false, false, true]);

    let step = |(tool, expect)| json!({"call": {"tool": tool, "arguments": {}}, "expect": expect});
    let mut calls =
        Vec::from_iter(calls.into_iter().zip(["deny", "allow", "deny", "deny"]).map(step));
    calls[3]["reason"] = json!("locked");
    let mut steps = calls.clone();
    steps.iter_mut().for_each(|step| step["by"] = json!("g"));
    steps.extend([json!({"wait": "1h"}), steps[1].clone()]);
    let scenario = json!({"name": "scenario", "policies": {"p": "p.json"}, "steps": steps,
        "grants": {"g": {"server": "s", "policy": "p"}}});
    let cases = json!({"policy": "p.json", "cases": [{"name": "calls", "calls": calls}, scenario]});
    fixture.run(&format!("policy test {}", fixture.file("p.test.json", &cases)), 0);
}

#[test]
fn beyond_the_budget_only_large_payloads_of_denied_calls_are_left_out() {
    let fixture = fixture(1, "");
    let policy = json!({"version": "1", "default": "allow",
        "tools": {"read": {"deny": "No."}, "asks": always_asks(), "vital": {"deny": "No."}},
        "audit": {"capture": "arguments", "denied_bytes_per_day": 12_000,
            "tools": {"vital": {"required": true}}}});
    apply(&fixture, &policy, "");
    let [ann, bob] = ["ann", "bob"].map(|user| agent_of(&fixture, user));
    for (agent, server, tool, bytes, is_left_out) in [
        (&ann, "bank", "read", 10_000, false),
        (&ann, "bank", "read", 10_000, true),
        (&ann, "wiki", "read", 10_000, true),
        (&ann, "bank", "read", 3_000, false),
        (&ann, "bank", "asks", 10_000, false),
        (&ann, "bank", "vital", 10_000, false),
        (&ann, "bank", "pay", 10_000, false),
        (&bob, "bank", "read", 10_000, false),
    ] {
        agent.to(&format!("mcp/{server}/")).call(tool, &json!({"text": "x".repeat(bytes)}));
        let intent = fixture.last("intent");
        assert_eq!(intent["payload_missing"] == "over_budget", is_left_out, "{intent}");
        assert_eq!(intent["payload"].is_null(), is_left_out, "{intent}");
    }
    assert_has(&fixture.metrics(), r#"{reason="over_budget"} 2"#);
}
