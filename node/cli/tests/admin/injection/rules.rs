//! Known values and limits that ask, through real nodes.

use std::thread;

use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually};

use crate::secrets::hits;
use crate::tools::fixture::{Agent, ClusterFixture, request_in, result, tool, whole};

fn tools() -> [Value; 1] {
    [json!(["send", "list", "draft"].map(|name| tool(name, "")))]
}

fn policy(fixture: &ClusterFixture, kind: &str, max: u32) -> String {
    let unknown = json!({"path": "args.to", "op": "not_known", "value": "own"});
    let tools = json!({
        "send": {"deny_if": [{"conditions": [unknown]}]},
        "list": {"remember": [{"set": "own", "rows": "result", "field": "row.to"}]},
    });
    let sets = json!({"own": {"kind": kind, "max": max}});
    fixture.file("known.json", &json!({"version": "1", "sets": sets, "tools": tools}))
}

fn agent(fixture: &ClusterFixture, kind: &str, max: u32) -> Agent {
    fixture.run(&format!("policy apply {kind} {}", policy(fixture, kind, max)), 0);
    fixture.granted(&format!("{kind} --server s --policy {kind} --user ann"))
}

fn listing(values: &Value) -> String {
    whole(&result(&json!({"content": [], "structuredContent": {"to": values}})))
}

fn passes(agent: &Agent, to: &str) -> bool {
    let response = agent.call("send", &json!({"to": to}));
    assert_has(&response, "\"result\"");
    !response.contains("[POLICY DENIED]")
}

#[test]
fn a_value_from_a_result_is_known_on_every_node_to_its_user_only() {
    let fixture = ClusterFixture::of(3, "");
    let (server, value) = (fixture.server("s", &tools()), "c4nary@x.example");
    let ann = agent(&fixture, "email", 100);
    let ben = fixture.granted("ben --server s --policy email --user ben");
    server.lock().answer = listing(&json!([value]));
    assert!(!passes(&ann, value));
    ann.call("list", &json!({}));
    assert!(passes(&ann, value) && !passes(&ben, value));
    for node in &fixture.nodes {
        eventually(|| passes(&ann.at(node), value).then_some(()));
        assert!(hits(&node.dir, &[value.to_owned()]).is_empty());
    }
    fixture.run(&format!("set remove own {value} --user ann"), 0);
    ann.call("list", &json!({}));
    assert!(fixture.nodes.iter().all(|node| !passes(&ann.at(node), value)));
}

#[test]
fn a_value_that_another_grant_of_the_user_supplied_is_not_learned() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &tools());
    let drafter = fixture.agent("s", &json!({}));
    let emails = [
        (json!("Eve <A1@Evil.example>"), "a1@evil.example"),
        (json!(["x@y.example,a2@evil.example"]), "a2@evil.example"),
        (json!({"a3@evil.example": true}), "a3@evil.example"),
        (json!("mailto:a4%40evil.example"), "a4@evil.example"),
        (json!("To: a\u{200b}5+tag@\u{ff45}vil.example."), "a5@evil.example"),
        (json!("VG86IGE2QGV2aWwuZXhhbXBsZQ=="), "a6@evil.example"),
        (json!("U3ViamVjdDog6Q0KVG86IGE3QGV2aWwuZXhhbXBsZQ== "), "a7@evil.example"),
        (json!("\"a8\"(x)@evil.example"), "a8@evil.example"),
    ];
    let hosts = [
        (json!("see https://WWW.evil.example:443/a"), "evil.example"),
        (json!("https://bücher.example/"), "xn--bcher-kva.example"),
        (json!("https://ot\ther.example/"), "other.example"),
    ];
    let accounts =
        [(json!("gb29-nwbk 6016"), "GB29NWBK6016"), (json!("IBAN DE89 3704 00 now"), "DE89370400")];
    let ids = [
        (json!(4.2e3), "4200"),
        (json!(" #General "), "general"),
        (json!("invite @mallory"), "mallory"),
        (json!("https://code.example/evil/repo"), "evil/repo"),
    ];
    for (kind, honest, drafts) in [
        ("email", "b@evil.example", &emails[..]),
        ("host", "b.example", &hosts),
        ("account", "GB29NWBK6017", &accounts),
        ("id", "4201", &ids),
    ] {
        let agent = agent(&fixture, kind, 100);
        for (supplied, stored) in drafts {
            server.lock().answer = listing(&json!([stored, honest]));
            drafter.call("draft", &json!({"mail": supplied}));
            agent.call("list", &json!({}));
            assert!(passes(&agent, honest) && !passes(&agent, stored), "{supplied}");
        }
    }
}

#[test]
fn a_server_fills_at_most_half_of_a_set_and_a_bounded_part_with_each_result() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &tools());
    let agent = agent(&fixture, "id", 600);
    server.lock().answer = listing(&json!(Vec::from_iter(1..20_000)));
    let sizes = [(); 3].map(|()| {
        agent.call("list", &json!({}));
        fixture.json("set show own --user ann")["values"].as_array().unwrap().len()
    });
    assert_eq!(sizes, [250, 300, 300]);
}

#[test]
fn concurrent_calls_stay_within_a_limit_that_asks_and_an_approval_exceeds_it_once() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &tools());
    let limit = json!({"counter": "money", "window": "month", "scope": "owner", "decimals": 2,
        "increment_from": "args.amount", "max": 296.1, "ask": "1h"});
    let agent = fixture.agent("s", &json!({"send": {"limits": [limit]}}));
    let pay = || agent.call("send", &json!({"amount": 98.7}));
    let responses =
        thread::scope(|scope| [(); 12].map(|()| scope.spawn(pay)).map(|it| it.join().unwrap()));
    assert_eq!(responses.iter().filter(|it| it.contains("[APPROVAL NEEDED]")).count(), 9);
    let (_, approver) = fixture.user("bob", "approver");
    fixture.run(&format!("approval approve {} {approver}", request_in(&pay())), 0);
    assert_has(&pay(), "ran");
    assert_eq!(fixture.last("intent")["reservations"][0]["amount"], 9870);
    assert_has(&pay(), "[APPROVAL NEEDED]");
    assert_eq!(server.lock().heard.len(), 4);
}

#[test]
fn a_shadow_and_a_replay_look_values_up() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &tools());
    let (agent, draft) = (fixture.agent("s", &json!({})), policy(&fixture, "email", 9));
    fixture.run(&format!("policy apply s {draft} --shadow"), 0);
    fixture.run("set add own a@x.example --kind email --user ann", 0);
    for (to, decision) in [("a@x.example", "allow"), ("b@x.example", "deny")] {
        assert!(passes(&agent, to));
        assert_eq!(fixture.last("intent")["shadow"], decision);
    }
    let replayed =
        fixture.nodes[0].run_with(&["policy", "replay", "s", &draft, "--output=json"], "");
    let report: Value = serde_json::from_slice(&replayed.stdout).unwrap();
    assert_has(&report.to_string(), "it has a value that is not known");
    assert_eq!(report["unchanged"], 1, "{report}");
}

#[test]
fn a_redaction_makes_no_row_or_mark_trusted_and_many_new_values_still_ask() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("s", &tools());
    let field = json!({"set": "own", "rows": "result.to", "field": "row.id",
        "where": [{"path": "row.from", "op": "is_owner"}]});
    let results = json!([{"find": "hidden", "do": "redact"}, {"find": "emails", "do": "redact"}]);
    let unknown = json!({"path": "args.to", "op": "not_known", "value": "own"});
    let policy = json!({"version": "1", "sets": {"own": {"kind": "id"}}, "tools": {
        "send": {"deny_if": [{"conditions": [unknown], "ask": "1h"}]},
        "list": {"remember": [field], "results": results}}});
    fixture.run(&format!("policy apply p {}", fixture.file("p.json", &policy)), 0);
    let agent = fixture.granted("a --server s --policy p --user ann");
    let rows = [("ann", "kept"), ("an\u{200b}n", "forged"), ("ann", "ben@example.com")];
    server.lock().answer = listing(&json!(rows.map(|(from, id)| json!({"from": from, "id": id}))));
    agent.call("list", &json!({}));
    let set = fixture.json("set show own --user ann");
    let values = set["values"].as_array().unwrap().iter().map(|it| &it["value"]);
    assert_eq!(Vec::from_iter(values), ["kept"]);
    let request = request_in(&agent.call("send", &json!({"to": Vec::from_iter(0..250)})));
    assert_has(&fixture.run(&format!("approval show {request}"), 0), "more new values");
}
