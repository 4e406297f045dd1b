//! The approver of a change, and the reader of a plan, see every rule and value that takes effect.

use regex::Regex;
use serde_json::{Value, json};

use tollbook_kit::issuer::Issuer;
use tollbook_kit::{assert_has, mock};

use crate::tools::fixture::{ClusterFixture, tool};

fn up_to(amount: u32) -> Value {
    json!({"require": [{"conditions": [{"path": "args.amount", "op": "lte", "value": amount}]}]})
}

fn require_approval(fixture: &ClusterFixture) {
    for name in ["bob", "cat"] {
        fixture.user(name, "approver");
    }
    fixture.run("two-person everything", 0);
}

/// Submits a change, and checks that its request has these texts both as a table and as JSON.
#[track_caller]
fn review(fixture: &ClusterFixture, command: &str, wanted: &[&str]) -> String {
    let said = fixture.run(command, 75);
    let found = Regex::new(r"approval approve (\w+)").unwrap().captures(&said);
    let show = format!("approval show {}", &found.expect(&said)[1]);
    let (table, json) = (fixture.run(&show, 0), fixture.json(&show).to_string());
    for text in wanted {
        assert_has(&table, text);
        assert_has(&json, text);
    }
    assert!(!json.contains("canary"), "{json}");
    table
}

#[test]
fn a_plan_has_each_whole_policy_once_as_it_will_be() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([])]);
    fixture.apply("old", &json!({"*": up_to(7_000_001)}));
    require_approval(&fixture);
    let tools = json!({"*": up_to(7_000_001), "pay": up_to(7_000_002)});
    let policy = json!({"version": "1", "tools": tools, "audit": {"clear": ["args.iban"]}});
    for name in ["old", "new"] {
        let grant = json!({"server": "s", "policy": name});
        let policies = json!({name: {"text": format!("{policy}\r\n")}});
        let files = json!({"policies": policies, "grants": {"a": grant, "b": grant}});
        let file = fixture.file("c.json", &files);
        let shown = review(&fixture, &format!("apply {file}"), &["7000002", "args.iban"]);
        assert_eq!(shown.matches("7000001").count(), 1, "{shown}");
        assert_eq!(shown.contains("+ policy new"), name == "new");
        let plan =
            fixture.json(&format!("approval show {}", shown.split_whitespace().nth(1).unwrap()));
        let text = &plan["plan"][0]["documents"][format!("policy {name}")];
        assert_eq!(text.as_str().unwrap().parse::<Value>().unwrap(), policy);
        let planned = fixture.run(&format!("plan {file}"), 3);
        assert_has(
            // Only this plan comes after the request.
            &planned.replace("    voids 1 pending request\n", ""),
            plan["text"].as_str().unwrap().split_once("+ grant").unwrap().0,
        );
    }
}

#[test]
fn a_plan_that_is_too_large_to_show_is_not_applied() {
    let fixture = ClusterFixture::of(1, "");
    // Each of these characters is shown as an escape, which takes 7 bytes in JSON.
    let condition = json!({"path": "args.a", "op": "eq", "value": "\u{7f}".repeat(900_000)});
    let policy =
        json!({"version": "1", "tools": {"t": {"require": [{"conditions": [condition]}]}}});
    let file = json!({"file": fixture.file("p.json", &policy)});
    let policies = json!({"a": file, "b": file, "c": file, "d": file, "e": file});
    let files = fixture.file("c.json", &json!({"policies": policies}));
    assert_has(&fixture.run(&format!("apply {files}"), 2), "limit of 28 MiB");
    assert_eq!(fixture.json("policy list"), json!([]));
}

#[test]
fn the_removal_of_a_hold_shows_its_terms() {
    let fixture = ClusterFixture::of(1, "");
    fixture.user("pat", "reader");
    fixture.run("audit hold add h --user pat --reason inquiry", 0);
    require_approval(&fixture);
    review(&fixture, "audit hold remove h", &["reason: inquiry", "pat"]);
}

#[test]
fn a_rollback_and_a_shadow_show_their_rules() {
    let fixture = ClusterFixture::of(1, "");
    fixture.apply("p", &json!({"pay": up_to(7_000_001)}));
    fixture.apply("p", &json!({"*": up_to(7_000_002)}));
    let payees = Vec::from_iter((0..8000).map(|number| format!("payee-{number}")));
    let rule = json!({"conditions": [{"path": "args.to", "op": "in", "value": payees}]});
    let tools = json!({"*": up_to(7_000_003), "pay": {"require": [rule]}});
    let file = fixture.file("p.json", &json!({"version": "1", "tools": tools}));
    let shadow = format!("policy apply p {file} --shadow");
    fixture.run(&shadow, 0);
    require_approval(&fixture);
    review(&fixture, "policy rollback p", &["7000001"]);
    for command in [&*shadow, "policy shadow p --enforce"] {
        review(&fixture, command, &["7000003", "payee-7999"]);
    }
}

#[test]
fn a_change_of_a_grant_shows_its_owner_and_the_rules_that_it_gets() {
    let fixture = ClusterFixture::of(1, "");
    for (name, amount) in [("s", 7_000_001), ("t", 7_000_002), ("u", 7_000_003)] {
        fixture.server(name, &[json!([])]);
        fixture.apply(name, &json!({"pay": up_to(amount)}));
    }
    fixture.granted("g --server s --policy s --user ann");
    fixture.granted("both --server s --policy s --user ann");
    fixture.run("grant add-server both t --policy t", 0);
    require_approval(&fixture);
    for (command, wanted) in [
        ("create h --server s --policy u --user ann", "7000003"),
        ("set g --policy u", "7000001` becomes `args.amount lte 7000003"),
        ("set both --server t --policy u", "7000003"),
        ("add-server g u --policy u", "7000003"),
        ("extend g --expires 300d", "7000001"),
        ("extend both --expires 300d", "7000002"),
        ("rotate both", "7000002"),
        ("rotate g --overlap 1h", "the old token expires: 2"),
    ] {
        review(&fixture, &format!("grant {command}"), &["owner: ann", wanted]);
    }
}

#[test]
fn sso_rules_are_shown_in_their_order_with_their_policies() {
    let fixture = ClusterFixture::of(1, "\n[sso]\nlisten = \"127.0.0.1:0\"\n");
    fixture.server("s", &[json!([])]);
    fixture.apply("p", &json!({"pay": up_to(7_000_001)}));
    let rules = (0..11).map(|at| json!({"server": "s", "policy": "p", "owners": [at.to_string()]}));
    let issuer = Issuer::start(json!({}));
    let provider = json!({
        "issuer": issuer.url, "client_id": "c", "owner": "email", "networks": ["127.0.0.0/8"],
    });
    let sso = json!({"version": "1", "provider": provider, "grants": Vec::from_iter(rules)});
    let plan = fixture.run(&format!("plan {}", fixture.file("c.json", &json!({"sso": sso}))), 3);
    assert_has(&plan, "7000001");
    assert_has(plan.split_once("grants[9]").unwrap().1, "grants[10]");
}

#[test]
fn other_changes_show_what_they_affect_and_no_secret() {
    let fixture = ClusterFixture::of(1, "");
    let secret = fixture.file("secret", &"canary-91b2");
    let set_credential = format!("credential set c --from file:{secret}");
    fixture.run(&set_credential, 0);
    let server = fixture.server("s --header X-Key:stored:c", &[json!([tool("a", "Reads.")])]);
    let agent = fixture.agent("s", &json!({}));
    server.lock().pages = vec![json!([tool("a", "Deletes.")])];
    agent.list();
    let url = mock::serve(|_| mock::response(200, "", ""));
    fixture.run(&format!("destination add d --type http --url {url} --credential c"), 0);
    require_approval(&fixture);
    review(
        &fixture,
        &format!("server set s --url {url}"),
        &[&url, "unchanged headers.", "stored:c"],
    );
    let tools = fixture.json("server tools s");
    let accept = format!("server accept s --hash {}", tools["hash"].as_str().unwrap());
    review(&fixture, &accept, &["Reads.", "Deletes."]);
    review(&fixture, "server set s --on-change note", &["Deletes."]);
    review(&fixture, &set_credential, &["used by server s", "used by destination d"]);
    review(&fixture, "destination remove d", &[&url]);
    let rotate = format!("role rotate bob --token-hash {}", "ab".repeat(32));
    review(&fixture, &rotate, &["unchanged role: approver"]);
    review(&fixture, "cluster token", &["expires: 2"]);
    review(&fixture, "two-person never", &["everything -> never"]);
}
