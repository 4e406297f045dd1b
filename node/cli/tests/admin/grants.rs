//! `grant rotate`, and the users of grants.

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, policy, text};

use crate::tools::fixture::ClusterFixture;

/// A node with a server `s`, a policy `p` and a grant `g`, and the grant's token.
pub(crate) fn with_grant() -> (Node, String) {
    let node = Node::start();
    node.json(&["server", "add", "s", "--url", "http://127.0.0.1:9/"]);
    node.json(&["policy", "apply", "p", &policy("shell-exec-unsafe.json")]);
    let made = node.json(&["grant", "create", "g", "--server", "s", "--policy", "p"]);
    (node, made.get("token").unwrap().as_str().unwrap().to_owned())
}

/// Sends one request to the admin API. Returns the status and the JSON body.
pub(crate) fn ask(node: &Node, line: &str, tag: &str, body: &str) -> (u16, Value) {
    let (status, _, body) = node.send(format!(
        "{line} HTTP/1.1\r\nconnection: close\r\nhost: 127.0.0.1\r\nauthorization: Bearer {}\r\n\
         content-type: application/json\r\n{tag}content-length: {}\r\n\r\n{body}",
        node.token(),
        body.len()
    ));
    (status, serde_json::from_str(&body).unwrap())
}

#[test]
fn a_rotated_token_is_printed_alone_and_keeps_the_grants_id() {
    let (node, first) = with_grant();
    let rotated = node.run(&["grant", "rotate", "g"]);
    let (second, said) = (text(&rotated.stdout), text(&rotated.stderr));
    assert!(rotated.status.success(), "{said}");
    assert_eq!((second.len(), second.trim_end().len()), (56, 55));
    assert_eq!(second.get(..17), first.get(..17), "prefix and handle stay");
    assert_ne!(second.trim_end(), first);
    assert!(said.contains("former   valid until "), "{said}");
    assert!(!said.contains(second.trim_end()), "{said}");
    let shown = node.json(&["grant", "show", "g"]);
    assert_eq!(shown["revision"], 2);
    assert!(shown["former_until"].is_string(), "{shown}");

    let third = node.json(&["grant", "rotate", "g", "--overlap", "0s"]);
    assert_eq!(
        (&third["name"], &third["id"], &third["revision"]),
        (&json!("g"), &shown["id"], &json!(3))
    );
    assert_eq!(third["former_until"], Value::Null);
    let shown = node.json(&["grant", "show", "g"]);
    assert_eq!(shown.get("former_until"), None);
    let records = node.run(&["audit", "search", "--grant", "g", "--output", "jsonl"]);
    let actions: Vec<Value> = text(&records.stdout)
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["action"].clone())
        .collect();
    assert_eq!(actions, ["grant_put", "grant_rotate", "grant_rotate"]);
    // The maximum overlap is accepted, although the node's clock is ahead of the log's.
    node.json(&["grant", "rotate", "g", "--overlap", "30d"]);
    let node = node.stop();
    assert!(!node.dir.join("run").exists());
}

#[test]
fn an_invalid_rotation_is_rejected_with_its_code() {
    let (node, _) = with_grant();
    node.json(&["grant", "create", "gone", "--server", "s"]);
    node.json(&["grant", "revoke", "gone"]);
    let rows: [(&[&str], i32, &str); 4] = [
        (&["grant", "rotate", "nope"], 6, "TB-ADMIN-GRANT-UNKNOWN"),
        (&["grant", "rotate", "gone"], 6, "TB-ADMIN-GRANT-REVOKED"),
        (&["grant", "rotate", "g", "--overlap", "31d"], 2, "TB-ADMIN-OVERLAP"),
        (&["grant", "rotate", "g", "--overlap", "soon"], 2, "TB-ADMIN-OVERLAP"),
    ];
    for (arguments, exit, code) in rows {
        let output = node.run(arguments);
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {said}");
        assert!(said.contains(&format!("error[{code}]: ")), "{said}");
        assert!(output.stdout.is_empty(), "{arguments:?}");
    }
    let rotate = "POST /api/v1/grants/g/rotate";
    let (status, problem) = ask(&node, rotate, "if-match: \"9\"\r\n", "{}");
    assert_eq!((status, &problem["code"]), (412, &json!("TB-ADMIN-REVISION")));
    let (status, problem) = ask(&node, rotate, "", r#"{"overlap":"1h","more":1}"#);
    assert_eq!((status, &problem["code"]), (400, &json!("TB-ADMIN-JSON")));
    assert_eq!(node.json(&["grant", "show", "g"])["revision"], 1);
}

#[test]
fn a_grant_needs_a_user_or_isolation_if_its_policy_uses_labels() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([])]);
    let seen = json!({"path": "seen.mail", "op": "gte", "value": 1});
    let send = json!({"deny_if": [{"conditions": [seen]}]});
    let tools = json!({"read": {"labels": ["mail"]}, "send": send});
    fixture.apply("labels", &tools);
    fixture.apply("open", &json!({}));
    let refused = fixture.run("grant create a --policy labels --server s", 2);
    assert_has(&refused, "TB-ADMIN-NEEDS-USER");
    for words in ["a --policy labels --isolated", "b --policy labels --user ann", "c --policy open"]
    {
        fixture.run(&format!("grant create {words} --server s"), 0);
    }
    assert_has(&fixture.run("grant set c --policy labels", 2), "TB-ADMIN-NEEDS-USER");
    assert_has(&fixture.run("grant set a --isolated=false", 2), "TB-ADMIN-NEEDS-USER");
    // A revision adds labels: to the policy of a grant's second server, and to a guardrail.
    fixture.server("t", &[json!([])]);
    for name in ["second", "guard"] {
        fixture.apply(name, &json!({}));
    }
    fixture.run("grant add-server c t --policy second", 0);
    fixture.run("guardrail attach guard --all", 0);
    let labels = json!({"version": "1", "default": "allow", "tools": tools});
    let labels = fixture.file("labels.json", &labels);
    for name in ["second", "guard"] {
        let refused = fixture.run(&format!("policy apply {name} {labels}"), 2);
        assert_has(&refused, "these grants have no user: c;");
    }
    let text = "grants:\n  c: {server: s, policy: open}\n  a: {server: s, policy: labels}\n";
    let file = fixture.file("grants.yaml", &text);
    let refused = fixture.run(&format!("plan {file}"), 2);
    assert_has(&refused, "grants.yaml:3: grants.a: policy `labels` uses data labels");
}
