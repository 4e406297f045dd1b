//! Tests of `policy eval`, which prints one decision per call.

use std::fs;
use std::io::Write as _;
use std::process::{Output, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_kit::{code, repository, run, run_with, stderr, stdout, tollbook};

use crate::data;

const REFUNDS: &str = r#"{"version":"1","default":"deny","tools":{
    "refund":{"deny_if":[{"conditions":[{"path":"args.amount","op":"gt","value":100}],
                          "on_deny":"Too much."}],
              "limits":[{"counter":"n","window":"day","scope":"grant","max":2}]}}}"#;

fn refunds(space: &TempDir) -> String {
    let path = space.path().join("refunds.json");
    fs::write(&path, REFUNDS).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn one_call_prints_one_decision_with_all_its_fields() {
    let space = TempDir::new().unwrap();
    let policy = refunds(&space);
    let eval = ["policy", "eval", "--policy", &policy, "--call", "-"];
    let allowed = run_with(&eval, b"{\"tool\": \"refund\",\n \"arguments\": {\"amount\": 100}}");
    assert_eq!(code(&allowed), 0, "{}", stderr(&allowed));
    let line = "{\"verdict\":\"allow\",\"rule\":null,\"pointer\":null,\"reason\":null,\
                \"message\":null}\n";
    assert_eq!(stdout(&allowed), line);
    let denied = run_with(&eval, br#"{"tool":"refund","arguments":{"amount":500000}}"#);
    assert_eq!(code(&denied), 3);
    let verdict: Value = serde_json::from_slice(&denied.stdout).unwrap();
    assert_eq!(
        verdict,
        json!({
            "verdict": "deny",
            "rule": "/tools/refund/deny_if/args.amount-gt",
            "pointer": "/tools/refund/deny_if/0/conditions/0",
            "reason": null,
            "message": "Too much."
        })
    );
}

#[test]
fn counters_start_at_zero_and_add_up_over_the_lines_of_one_run() {
    let space = TempDir::new().unwrap();
    let policy = refunds(&space);
    let calls = space.path().join("calls.jsonl");
    let call = r#"{"tool":"refund","arguments":{"amount":1}}"#;
    // A denied call charges nothing, blank lines are skipped, and the final line feed is optional.
    let dear = r#"{"tool":"refund","arguments":{"amount":101}}"#;
    fs::write(&calls, format!("{call}\n{dear}\n\n{call}\n{call}")).unwrap();
    let calls = calls.to_str().unwrap();
    for _ in 0..2 {
        let output = run(&["policy", "eval", "--policy", &policy, "--call", calls, "--jsonl"]);
        assert_eq!(code(&output), 3);
        let decisions: Vec<Value> =
            stdout(&output).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let words: Vec<&str> = decisions.iter().map(|v| v["verdict"].as_str().unwrap()).collect();
        assert_eq!(words, ["allow", "deny", "allow", "deny"]);
        assert_eq!(decisions[3]["rule"], "/tools/refund/limits/n");
        assert_eq!(decisions[3]["reason"], "limit");
    }
}

/// (call, reason)
const MALFORMED: &[(&str, &str)] = &[
    ("", "json"),
    ("{", "json"),
    ("[]", "object"),
    ("null", "object"),
    ("{}", "tool"),
    (r#"{"tool":1}"#, "tool"),
    (r#"{"tool":""}"#, "tool"),
    (r#"{"tool":"refund","arguments":null}"#, "arguments"),
    (r#"{"tool":"refund","arguments":[1]}"#, "arguments"),
    (r#"{"tool":"refund","tool":"x"}"#, "json"),
    (r#"{"tool":"refund","arguments":{"a":1,"\u0061":2}}"#, "json"),
    (r#"{"tool":"refund","arguments":{"__proto__":1}}"#, "json"),
    (r#"{"tool":"refund","arguments":{"a":1e999}}"#, "json"),
    (r#"{"tool":"refund","arguments":{"a":18446744073709551616}}"#, "json"),
    (r#"{"tool":"refund","arguments":{"a":"\ud800"}}"#, "json"),
    (r#"{"tool":"refund"} {}"#, "json"),
];

#[test]
fn an_ambiguous_or_invalid_call_is_malformed() {
    let space = TempDir::new().unwrap();
    let policy = refunds(&space);
    let eval = ["policy", "eval", "--policy", &policy, "--call", "-"];
    for (call, reason) in MALFORMED {
        let output = run_with(&eval, call.as_bytes());
        assert_eq!(code(&output), 3, "{call}");
        let verdict: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(verdict["verdict"], "malformed", "{call}");
        assert_eq!(verdict["reason"], *reason, "{call}: {verdict}");
        assert!(verdict["message"].is_string(), "{call}");
    }
    let output = run_with(&eval, b"{\"tool\":\"\xff\"}");
    let verdict: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(verdict["reason"], "utf8");
}

#[test]
fn an_invalid_policy_evaluates_no_call() {
    let bad = data("check/unknown_field.json");
    let eval = ["policy", "eval", "--policy", bad.to_str().unwrap(), "--call", "-"];
    let output = run_with(&eval, br#"{"tool":"create_refund"}"#);
    assert_eq!(code(&output), 3);
    assert!(output.stdout.is_empty());
    assert!(stderr(&output).contains("error[TB-POL-010]"), "{}", stderr(&output));
}

/// Evaluates `call` ten thousand times, with stdout on a closed pipe.
fn evaluate_into_closed_pipe(policy: &str, call: &str) -> Output {
    let mut child = tollbook()
        .args(["policy", "eval", "--policy", policy, "--call", "-", "--jsonl"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    let mut input = child.stdin.take().unwrap();
    // The command exits when it writes its first line, so this write may fail.
    drop(input.write_all(format!("{call}\n").repeat(10_000).as_bytes()));
    drop(input);
    child.wait_with_output().unwrap()
}

#[test]
fn every_published_policy_loads_and_gives_the_published_decisions() {
    let rows = fs::read_to_string(repository("node/rules/policy/tests/data/calls.jsonl")).unwrap();
    let rows: Vec<Value> = rows.lines().map(|row| serde_json::from_str(row).unwrap()).collect();
    assert_eq!(rows.len(), 89);
    let mut names: Vec<&str> = rows.iter().map(|row| row["policy"].as_str().unwrap()).collect();
    names.dedup();
    assert_eq!(names.len(), 7);
    for name in names {
        let policy = repository("deploy/policies").join(name);
        let policy = policy.to_str().unwrap();
        assert_eq!(code(&run(&["policy", "check", policy])), 0, "{name}");
        let rows: Vec<&Value> = rows.iter().filter(|row| row["policy"] == name).collect();
        let calls: String = rows.iter().map(|row| format!("{row}\n")).collect();
        let eval = ["policy", "eval", "--policy", policy, "--call", "-", "--jsonl"];
        let output = run_with(&eval, calls.as_bytes());
        let decisions: Vec<Value> =
            stdout(&output).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(decisions.len(), rows.len(), "{name}: {}", stderr(&output));
        for (verdict, row) in decisions.iter().zip(&rows) {
            for field in ["verdict", "rule", "message"] {
                assert_eq!(verdict[field], row[field], "{field} of {row}");
            }
        }
        let denied = rows.iter().any(|row| row["verdict"] != "allow");
        assert_eq!(code(&output), if denied { 3 } else { 0 }, "{name}");
    }
}

#[test]
fn a_closed_stdout_is_no_error_and_keeps_the_exit_code() {
    let space = TempDir::new().unwrap();
    let policy = refunds(&space);
    for (amount, exit) in [(1, 0), (500_000, 3)] {
        let call = format!(r#"{{"tool":"refund","arguments":{{"amount":{amount}}}}}"#);
        let output = evaluate_into_closed_pipe(&policy, &call);
        assert_eq!(stderr(&output), "");
        assert_eq!(code(&output), exit);
    }
}
