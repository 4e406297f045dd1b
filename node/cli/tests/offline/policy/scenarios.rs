//! `policy test` with scenarios, which also cover the policy language's edge cases.

use std::fs;

use serde_json::json;

use tollbook_kit::{assert_has, text, tollbook};

const STORIES: &str = include_str!("../data/scenarios.json");

fn test(stories: &str, code: i32) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, stories).unwrap();
    let output = tollbook().args(["policy", "test"]).arg(file.path()).output().unwrap();
    let said = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{said}");
    said
}

#[test]
fn all_scenarios_give_the_expected_results() {
    assert_has(&test(STORIES, 0), "5 cases, 5 as expected");
}

#[test]
fn a_wrong_expectation_fails_and_an_invalid_step_is_reported() {
    for (right, wrong, code, said) in [
        ("see [redacted]", "see", 3, "given "),
        ("not_allowed", "done", 3, "got       not_allowed"),
        (r#""wait""#, r#""sleep""#, 2, "a step needs one of"),
        (r#""by": "r""#, r#""by": "x""#, 2, "no grant with this name"),
        (r#""approve": 1"#, r#""approve": 99"#, 2, "an earlier call"),
        (r#""closed""#, r#""shut""#, 2, "TB-POL-080"),
    ] {
        assert_has(&test(&STORIES.replacen(right, wrong, 1), code), said);
    }
}

#[test]
fn scenarios_follow_values_from_approvals_results_and_administrators() {
    let scenarios = include_str!("../data/known_values.json");
    assert_has(&test(scenarios, 0), "4 cases, 4 as expected");
    let invalid = scenarios.replacen(r#""add": "p@"#, r#""add": " p@"#, 1);
    assert_has(&test(&invalid, 2), "expected one ASCII address");
}

#[test]
fn guardrails_apply_to_test_cases_and_scenarios() {
    let policy = tempfile::NamedTempFile::new().unwrap();
    fs::write(&policy, r#"{"version": "1", "tools": {"pay": {}}}"#).unwrap();
    let limit = json!({"counter": "c", "scope": "grant", "window": "day", "max": 1});
    let above = json!([{"path": "args.amount", "op": "gt", "value": 10}]);
    let rules = json!({"deny_if": [{"conditions": above}], "limits": [limit]});
    let call = |amount| json!({"tool": "pay", "arguments": {"amount": amount}});
    let pay = |amount, expect| json!({"call": call(amount), "expect": expect});
    let mut step = pay(11, "deny");
    step["by"] = "agent".into();
    step["rule"] = "/guardrails/cap/tools/pay/deny_if/args.amount-gt".into();
    let mut file = json!({
        "policy": policy.path(),
        "guardrails": {"cap": {"version": "1", "default": "allow", "tools": {"pay": rules}}},
        "cases": [
            {"name": "calls", "calls": [pay(11, "deny"), pay(1, "allow"), pay(1, "deny")]},
            {"name": "counters begin again", "calls": [pay(1, "allow")]},
            {
                "name": "scenario", "policies": {"own": policy.path()}, "steps": [step],
                "grants": {"agent": {"server": "bank", "policy": "own"}},
            },
        ],
    });
    assert_has(&test(&file.to_string(), 0), "3 cases, 3 as expected");
    file["guardrails"]["cap"] = "missing.json".into();
    assert_has(&test(&file.to_string(), 2), "missing.json");
    file["guardrails"] = json!({});
    assert_has(&test(&file.to_string(), 3), "3 cases, 1 as expected");
}
