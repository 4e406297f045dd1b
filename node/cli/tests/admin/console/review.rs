//! The approver of a change, and the reader of a plan, see every rule and value that takes effect.

use regex::Regex;
use serde_json::{Value, json};

use tollbook_kit::{assert_has, mock};

use crate::tools::fixture::{ClusterFixture, tool};

fn up_to(amount: u32) -> Value {
    json!({"require": [{"conditions": [{"path": "args.amount", "op": "lte", "value": amount}]}]})
}

fn require_approval(office: &ClusterFixture) {
    for name in ["bob", "cat"] {
        office.user(name, "approver");
    }
    office.run("two-person everything", 0);
}

/// Submits a change, and checks that its request has these texts both as a table and as JSON.
#[track_caller]
fn review(office: &ClusterFixture, command: &str, wanted: &[&str]) -> String {
    let said = office.run(command, 75);
    let found = Regex::new(r"approval approve (\w+)")
        .unwrap()
        .captures(&said);
    let show = format!("approval show {}", &found.expect(&said)[1]);
    let (table, json) = (office.run(&show, 0), office.json(&show).to_string());
    for text in wanted {
        assert_has(&table, text);
        assert_has(&json, text);
    }
    assert!(!json.contains("canary"), "{json}");
    table
}

#[test]
fn a_plan_has_each_whole_policy_once_as_it_will_be() {
    let office = ClusterFixture::of(1, "");
    office.server("s", &[json!([])]);
    office.apply("old", &json!({"*": up_to(7_000_001)}));
    require_approval(&office);
    let tools = json!({"*": up_to(7_000_001), "pay": up_to(7_000_002)});
    let policy = json!({"version": "1", "tools": tools, "audit": {"clear": ["args.iban"]}});
    for name in ["old", "new"] {
        let grant = json!({"server": "s", "policy": name});
        let policies = json!({name: {"text": format!("{policy}\r\n")}});
        let files = json!({"policies": policies, "grants": {"a": grant, "b": grant}});
        let file = office.file("c.json", &files);
        let shown = review(&office, &format!("apply {file}"), &["7000002", "args.iban"]);
        assert_eq!(shown.matches("7000001").count(), 1, "{shown}");
        assert_eq!(
            shown.contains("+ policy new  (widens access)"),
            name == "new"
        );
        let plan = office.json(&format!(
            "approval show {}",
            shown.split_whitespace().nth(1).unwrap()
        ));
        let text = &plan["plan"][0]["documents"][format!("policy {name}")];
        assert_eq!(text.as_str().unwrap().parse::<Value>().unwrap(), policy);
        assert_has(
            &office.run(&format!("plan {file}"), 3),
            plan["text"]
                .as_str()
                .unwrap()
                .split_once("+ grant")
                .unwrap()
                .0,
        );
    }
}

#[test]
fn a_plan_that_is_too_large_to_show_is_not_applied() {
    let office = ClusterFixture::of(1, "");
    // Each of these characters is shown as an escape, which takes 7 bytes in JSON.
    let condition = json!({"path": "args.a", "op": "eq", "value": "\u{7f}".repeat(900_000)});
    let policy =
        json!({"version": "1", "tools": {"t": {"require": [{"conditions": [condition]}]}}});
    let file = json!({"file": office.file("p.json", &policy)});
    let policies = json!({"a": file, "b": file, "c": file, "d": file, "e": file});
    let files = office.file("c.json", &json!({"policies": policies}));
    assert_has(&office.run(&format!("apply {files}"), 2), "limit of 28 MiB");
    assert_eq!(office.json("policy list"), json!([]));
}

#[test]
fn the_removal_of_a_hold_shows_its_terms() {
    let office = ClusterFixture::of(1, "");
    office.user("pat", "reader");
    office.run("audit hold add h --user pat --reason inquiry", 0);
    require_approval(&office);
    review(&office, "audit hold remove h", &["reason: inquiry", "pat"]);
}

#[test]
fn a_rollback_and_a_shadow_show_their_rules() {
    let office = ClusterFixture::of(1, "");
    office.apply("p", &json!({"pay": up_to(7_000_001)}));
    office.apply("p", &json!({"*": up_to(7_000_002)}));
    let payees = Vec::from_iter((0..8000).map(|number| format!("payee-{number}")));
    let rule = json!({"conditions": [{"path": "args.to", "op": "in", "value": payees}]});
    let tools = json!({"*": up_to(7_000_002), "pay": {"require": [rule]}});
    let file = office.file("p.json", &json!({"version": "1", "tools": tools}));
    let shadow = format!("policy apply p {file} --shadow");
    office.run(&shadow, 0);
    require_approval(&office);
    review(&office, "policy rollback p", &["7000001"]);
    for command in [&*shadow, "policy shadow p --enforce"] {
        review(&office, command, &["7000002", "payee-7999"]);
    }
}

#[test]
fn a_change_of_a_grant_shows_its_owner_and_the_rules_that_it_gets() {
    let office = ClusterFixture::of(1, "");
    for (name, amount) in [("s", 7_000_001), ("t", 7_000_002), ("u", 7_000_003)] {
        office.server(name, &[json!([])]);
        office.apply(name, &json!({"pay": up_to(amount)}));
    }
    office.granted("g --server s --policy s --owner ann");
    office.granted("both --server s --policy s --owner ann");
    office.run("grant add-server both t --policy t", 0);
    require_approval(&office);
    for (command, wanted) in [
        ("create h --server s --policy u --owner ann", "7000003"),
        (
            "set g --policy u",
            "7000001` becomes `args.amount lte 7000003",
        ),
        ("set both --server t --policy u", "7000003"),
        ("add-server g u --policy u", "7000003"),
        ("extend g --expires 300d", "7000001"),
        ("extend both --expires 300d", "7000002"),
        ("rotate both", "7000002"),
        ("rotate g --overlap 1h", "the old token expires: 2"),
    ] {
        review(
            &office,
            &format!("grant {command}"),
            &["owner: ann", wanted],
        );
    }
}

#[test]
fn sso_rules_are_shown_in_their_order_with_their_policies() {
    let office = ClusterFixture::of(1, "\n[sso]\nlisten = \"127.0.0.1:0\"\n");
    office.server("s", &[json!([])]);
    office.apply("p", &json!({"pay": up_to(7_000_001)}));
    let rules = (0..11).map(|at| json!({"server": "s", "policy": "p", "owners": [at.to_string()]}));
    let issuer = mock::serve(|_| mock::response(404, "", ""));
    let provider = json!({"issuer": issuer, "client_id": "c", "owner": "email"});
    let sso = json!({"version": "1", "provider": provider, "grants": Vec::from_iter(rules)});
    let plan = office.run(
        &format!("plan {}", office.file("c.json", &json!({"sso": sso}))),
        3,
    );
    assert_has(&plan, "7000001");
    assert_has(plan.split_once("grants[9]").unwrap().1, "grants[10]");
}

#[test]
fn other_changes_show_what_they_affect_and_no_secret() {
    let office = ClusterFixture::of(1, "");
    let secret = office.file("secret", &"canary-91b2");
    let set_credential = format!("credential set c --from file:{secret}");
    office.run(&set_credential, 0);
    let server = office.server("s --header X-Key:stored:c", &[json!([tool("a", "Reads.")])]);
    let agent = office.agent("s", &json!({}));
    server.lock().pages = vec![json!([tool("a", "Deletes.")])];
    agent.list();
    let url = mock::serve(|_| mock::response(200, "", ""));
    office.run(
        &format!("destination add d --type http --url {url} --credential c"),
        0,
    );
    office.server("t --header X-Api-Key:text:canary-91b2", &[json!([])]);
    require_approval(&office);
    let file = office.file("c.json", &json!({"servers": {"t": {"url": url}}}));
    review(&office, &format!("apply {file}"), &["<redacted>"]);
    review(
        &office,
        &format!("server set s --url {url}"),
        &[&url, "unchanged headers.", "stored:c"],
    );
    let tools = office.json("server tools s");
    let accept = format!("server accept s --hash {}", tools["hash"].as_str().unwrap());
    review(&office, &accept, &["Reads.", "Deletes."]);
    review(&office, "server set s --on-change note", &["Deletes."]);
    review(
        &office,
        &set_credential,
        &["used by server s", "used by destination d"],
    );
    review(&office, "destination remove d", &[&url]);
    let rotate = format!("role rotate bob --token-hash {}", "ab".repeat(32));
    review(&office, &rotate, &["unchanged role: approver"]);
    review(&office, "cluster token", &["expires: 2"]);
    review(&office, "two-person never", &["everything -> never"]);
}
