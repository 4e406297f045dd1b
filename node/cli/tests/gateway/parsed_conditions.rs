//! The `sql` and `shell` conditions on a real node: what the agent is told, and what is stored.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, http, mock};

const POLICY: &str = r#"{"version": "1", "tools": {
  "query": {"require": [{"conditions": [{"path": "args.sql", "op": "sql",
    "value": {"dialect": "postgres", "statements": ["select"], "tables": ["orders"]}}]}]},
  "run": {"deny_if": [{"ask": "1h", "conditions": [
    {"path": "args", "op": "not_shell", "value": {"commands": ["git status"]}}]}]}}}"#;

fn upstream() -> String {
    mock::serve(|request| {
        let asked: Value = request.body.parse().unwrap_or_default();
        let result = match asked["method"] == "tools/list" {
            true => json!({"tools": []}),
            false => json!({"content": [{"type": "text", "text": "forwarded"}]}),
        };
        let body = json!({"jsonrpc": "2.0", "id": asked["id"], "result": result});
        mock::response(200, "", &body.to_string())
    })
}

fn call(grant: &Value, tool: &str, arguments: &Value) -> String {
    let [endpoint, token] = ["endpoint", "token"].map(|key| grant[key].as_str().unwrap());
    let params = format!(r#"{{"name":"{tool}","arguments":{arguments},{}}}"#, http::META);
    let body = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
    http::send("POST", endpoint, &http::call_headers(token, tool), &body).body
}

#[test]
fn only_the_agent_is_told_the_offending_part() {
    let node = Node::builder().captured().start();
    let policy = node.dir.with_extension("json");
    fs::write(&policy, POLICY).unwrap();
    node.json(&["server", "add", "s", "--url", &upstream()]);
    node.json(&["policy", "apply", "p", policy.to_str().unwrap()]);
    let grant = node.json(&["grant", "create", "g", "--server", "s", "--policy", "p"]);
    let query = |sql: &str| call(&grant, "query", &json!({"sql": sql}));
    let run = |command: &str| call(&grant, "run", &json!({"command": command}));

    assert_has(&query("SELECT * FROM orders WHERE a = 'x;y'"), "forwarded");
    assert_has(&run("git status"), "forwarded");
    let denied = query("SELECT * FROM canary_table");
    assert_has(&denied, r#""[POLICY DENIED] /tools/query/require/args.sql-sql""#);
    assert_has(&denied, "canary_table");
    let asked = run("git status && canary_program");
    for part in ["[APPROVAL NEEDED]", "canary_program", "is pending approval"] {
        assert_has(&asked, part);
    }
    assert_has(&run("$canary_variable"), "[APPROVAL NEEDED]");

    let node = node.stop();
    let segments = fs::read_dir(node.dir.join("log/seg")).unwrap();
    let bytes = Vec::from_iter(segments.flat_map(|file| fs::read(file.unwrap().path()).unwrap()));
    let records = String::from_utf8_lossy(&bytes);
    assert_has(&records, "/tools/run/deny_if/args-not_shell");
    assert!(!records.contains("canary") && !node.log().contains("canary"));
}
