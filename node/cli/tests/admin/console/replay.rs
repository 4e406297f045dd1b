//! Replaying recorded calls against a draft policy.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::assert_has;

use crate::secrets::hits;
use crate::tools::fixture::{ClusterFixture, always_asks, tool};

const KEEP: &str = "\n[rehearsal]\nkeep = \"7d\"\n";

fn denies(path: &str, op: &str, value: u32) -> Value {
    json!({"deny_if": [{"conditions": [{"path": path, "op": op, "value": value}]}]})
}

fn draft(fixture: &ClusterFixture, rules: &Value) -> String {
    fixture.file("draft.json", &json!({"version": "1", "tools": {"a": rules}}))
}

/// Counts the calls that would now be denied, would now be allowed, or are inconclusive.
fn run_replay(fixture: &ClusterFixture, rules: &Value) -> [u64; 3] {
    let file = draft(fixture, rules);
    let output = fixture.nodes[0].run(&["policy", "replay", "s", &file, "--output", "json"]);
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    let count = |result: &str| found[result]["count"].as_u64().unwrap();
    assert_eq!(output.status.code(), Some(if count("unknown") > 0 { 4 } else { 0 }), "{output:?}");
    ["denied", "passed", "unknown"].map(count)
}

#[test]
fn replay_matches_eval_for_the_calls_of_all_nodes() {
    let mut fixture = ClusterFixture::of(3, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let (agent, mut calls) =
        (fixture.agent("s", &json!({"a": denies("args.n", "gt", 80)})), String::new());
    for at in 0..90 {
        let n = at * 37 % 100;
        let arguments =
            [json!({"n": n}), json!({"n": n}), json!({"N": n}), json!({"n": "1"})][at % 4].clone();
        agent.at(&fixture.nodes[at % 3]).call("a", &arguments);
        calls += &(json!({"tool": "a", "arguments": arguments}).to_string() + "\n");
    }
    let mut rules = denies("args.n", "lt", 20);
    rules["limits"] = json!([{"counter": "c", "scope": "grant", "window": "month", "max": 1500}]);
    rules["limits"][0]["increment_from"] = "args.n".into();
    let (file, calls) = (draft(&fixture, &rules), fixture.file("calls", &calls));
    let found = fixture.json(&format!("policy replay s {file}"));
    let evaluated = fixture.nodes[0]
        .run_with(&["policy", "eval", "--policy", &file, "--call", &calls, "--jsonl"], "");
    let evaluated: Vec<_> = str::from_utf8(&evaluated.stdout)
        .unwrap()
        .lines()
        .map(|line| line.contains("\"deny\""))
        .collect();
    let is_among = |result: &str, intent: &Value| {
        found[result]["newest"].as_array().unwrap().iter().any(|call| call["t"] == intent["t"])
    };
    let is_denied = |intent: &Value| {
        is_among("denied", intent) || (intent["verdict"] == "deny" && !is_among("passed", intent))
    };
    assert_eq!(Vec::from_iter(fixture.records("intent").iter().map(is_denied)), evaluated);
    assert!(matches!(run_replay(&fixture, &rules), [(1..), (1..), 0]));
    assert_has(&found.to_string(), "/limits/c");
    fixture.nodes[2].kill();
    let said =
        fixture.run(&format!("policy replay s {}", draft(&fixture, &denies("args.n", "gt", 0))), 0);
    assert!(!said.contains("node 3"), "{said}");
    assert_eq!(run_replay(&fixture, &denies("args.n", "gt", 0))[2], 0);
}

#[test]
fn a_call_with_changed_or_erased_arguments_is_inconclusive() {
    let fixture = ClusterFixture::of(1, KEEP);
    // The node's own setting is enough.
    fixture.run("audit capture none", 0);
    fixture.server("s", &[json!([tool("a", "")])]);
    let (agent, rules) = (fixture.agent("s", &json!({})), denies("args.n", "gt", 1));
    for n in 1..=3 {
        agent.call("a", &json!({"n": n, "text": "a-kept-canary"}));
    }
    assert_eq!(run_replay(&fixture, &rules), [2, 0, 0]);
    assert_eq!(run_replay(&fixture, &json!({"schema": "match"})), [0, 0, 0]);
    assert_eq!(run_replay(&fixture, &json!({"schema": "closed"})), [3, 0, 0]);
    assert_eq!(run_replay(&fixture, &always_asks()), [0, 0, 3]);
    assert!(hits(fixture.home.path(), &["a-kept-canary".to_owned()]).is_empty());
    let file = fs::read_dir(fixture.nodes[0].dir.join("log/payloads"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.extension().is_some_and(|it| it == "tbp"))
        .unwrap();
    let mut bytes = fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(file, bytes).unwrap();
    assert_eq!(run_replay(&fixture, &rules), [1, 0, 1]);
    let created = fixture.json("grant show s")["created"].clone();
    fixture.run(&format!("audit erase --grant s --day {:.10}", created.as_str().unwrap()), 0);
    assert_eq!(run_replay(&fixture, &rules), [0, 0, 3]);
}

#[test]
fn without_stored_arguments_replay_uses_only_the_audit_records() {
    let fixture = ClusterFixture::of(1, "");
    fixture.run("audit capture none", 0);
    fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    let open = json!({"version": "1", "default": "allow", "audit": {"clear": ["args.o.n"]}});
    fixture.run(&format!("policy apply s {}", fixture.file("open.json", &open)), 0);
    for arguments in [json!({"m": 5}), json!({"o": {"n": 5}}), json!({"O": {"n": 5}})] {
        agent.call("a", &arguments);
    }
    let once = json!([{"counter": "c", "scope": "grant", "window": "month", "max": 1}]);
    let mut after_a_doubt = denies("args.m", "gt", 1);
    after_a_doubt["limits"] = once.clone();
    for (rules, wanted) in [
        (json!({}), [0, 0, 0]),
        (json!({"deny": "No."}), [3, 0, 0]),
        (json!({"only": ["m"]}), [2, 0, 0]),
        (json!({"limits": once}), [2, 0, 0]),
        (json!({"schema": "match"}), [0, 0, 3]),
        (denies("args.o.n", "gt", 1), [1, 0, 1]),
        (denies("args.o.k", "gt", 1), [0, 0, 2]),
        (after_a_doubt, [0, 0, 3]),
    ] {
        assert_eq!(run_replay(&fixture, &rules), wanted, "{rules}");
    }
    assert!(!fixture.nodes[0].dir.join("rehearsal").exists());
}
