//! Marks on the calls of a running cluster.

pub(crate) mod checks;
mod execution;
mod several_requests;

use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, eventually, text, tollbook};

use crate::backups::restore;
use crate::tools::fixture::{Agent, ClusterFixture, request_in, tool};

/// A repeated payment needs approval, and whoever has changed a payee cannot pay them.
fn marking_agent(fixture: &ClusterFixture) -> Agent {
    let paid = json!({"name": "paid", "values": ["args.to", "args.amount"]});
    let changed = json!({"name": "changed", "values": ["args.to"]});
    let marked =
        |mark: &Value, by| json!({"name": mark["name"], "values": mark["values"], "by": by});
    let policy = json!({
        "version": "1",
        "marks": {
            "paid": {"kinds": ["account", "amount"], "expires": "30d"},
            "changed": {"kinds": ["account"], "expires": "30d"},
        },
        "tools": {
            "change": {"mark": [changed]},
            "pay": {"mark": [paid], "deny_if": [
                {"marked": marked(&changed, "user"), "on_deny": "You changed this payee."},
                {"marked": marked(&paid, "anyone"), "ask": "1h"},
            ]},
        },
    });
    fixture.run(&format!("policy apply s {}", fixture.file("s.json", &policy)), 0);
    fixture.granted("s --server s --policy s --user ann")
}

fn tools() -> [Value; 1] {
    [json!([tool("pay", ""), tool("change", "")])]
}

fn pay(agent: &Agent, amount: &Value) -> String {
    agent.call("pay", &json!({"to": "DE89 3704", "amount": amount}))
}

/// The result of a recheck of everything in a backup.
pub(crate) fn recheck(node: &Node, folder: &Path) -> String {
    let folder = folder.to_str().unwrap();
    node.json(&["backup", "create", folder]);
    let key = node.dir.join("keys/seal.key");
    let recheck = ["audit", "recheck", folder, "--trust-included", "--seal-key"];
    let checked = tollbook().args(recheck).arg(key).output().unwrap();
    let said = text(&checked.stdout) + &text(&checked.stderr);
    assert!(checked.status.success(), "{said}");
    said
}

#[test]
fn a_repeat_needs_approval_from_someone_who_has_not_changed_the_payee() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &tools());
    let (ann, bob) =
        (marking_agent(&fixture), fixture.granted("b --server s --policy s --user bob"));
    let [by_bob, by_cat] = ["bob", "cat"].map(|name| fixture.user(name, "approver").1);
    assert_has(&pay(&ann, &json!(10)), "ran");
    let id = request_in(&pay(&ann, &json!("10.00")));
    assert_has(&bob.call("change", &json!({"to": "de893704"})), "ran");
    assert_has(&pay(&bob, &json!(11)), "You changed this payee.");
    assert_has(&fixture.run(&format!("approval approve {id} {by_bob}"), 5), "your own agent");
    fixture.run(&format!("approval approve {id} {by_cat}"), 0);
    assert_has(&pay(&ann, &json!("10.00")), "ran");
    assert_has(&recheck(&fixture.nodes[0], &fixture.home.path().join("backup")), "3 confirmed");
    assert_has(
        &fixture.run("audit erase --user ann --since 2020-01-01 --until 2100-01-01", 0),
        "marks are kept",
    );
    request_in(&pay(&fixture.granted("d --server s --policy s --user dan"), &json!(10)));
}

#[test]
fn a_budget_counts_one_currency_and_no_user_approves_what_it_denies() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &tools());
    let budget = json!({
        "conditions": [{"path": "args.currency", "op": "eq", "value": "EUR"}],
        "counter": "eur", "window": "month", "scope": "owner", "max": 100,
        "increment_from": "args.amount", "on_deny": "The budget is spent.",
    });
    let asks = json!({"conditions": [{"path": "args.full", "op": "exists"}], "ask": "1m"});
    let agent = fixture.agent("s", &json!({"pay": {"deny_if": [asks], "limits": [budget]}}));
    for (arguments, expected) in [
        (json!({"currency": "JPY", "amount": 9000}), "ran"),
        (json!({"currency": "EUR", "amount": 60}), "ran"),
        (json!({"currency": "EUR", "amount": 41}), "The budget is spent."),
        (json!({"amount": 1}), "The argument `currency` is missing."),
        (json!({"currency": "EUR", "full": true}), "Give the amount that a quota counts"),
        (json!({"currency": "EUR", "amount": 101, "full": true}), "The budget is spent."),
        (json!({"currency": "EUR", "amount": 40, "full": true}), "[APPROVAL NEEDED]"),
        (json!({"currency": "EUR", "amount": 40}), "ran"),
    ] {
        assert_has(&agent.call("pay", &arguments), expected);
    }
    assert_has(&recheck(&fixture.nodes[0], &fixture.home.path().join("backup")), "3 confirmed");
}

#[test]
fn a_restore_keeps_marks_and_says_if_it_cannot() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &tools());
    let agent = marking_agent(&fixture);
    assert_has(&pay(&agent, &json!(10)), "ran");
    let [backup, lost, kept] =
        ["backup", "lost", "kept"].map(|name| fixture.home.path().join(name));
    fixture.run(&format!("backup create {}", backup.display()), 0);
    assert_has(
        &text(&restore(&backup, &lost, &["--grants", "keep", "--accept-loss"]).stderr),
        "marks were not restored (1)",
    );
    let key = fixture.nodes[0].dir.join("keys/seal.key");
    let restored =
        restore(&backup, &kept, &["--grants", "keep", "--seal-key", key.to_str().unwrap()]);
    assert!(restored.status.success(), "{restored:?}");
    let node = Node::serve_restored(&kept);
    request_in(&pay(&agent.at(&node), &json!(10)));
    assert_has(&pay(&agent.at(&node), &json!(11)), "ran");
    assert_has(&recheck(&node, &fixture.home.path().join("second")), "1 confirmed");
}

#[test]
fn of_200_identical_payments_at_once_at_most_one_reaches_the_server() {
    let mut fixture = ClusterFixture::of(3, "");
    let (server, agent) = (fixture.server("s", &tools()), marking_agent(&fixture));

    // The first round has no kill.
    for (amount, kill_after_ms) in [(1, None), (2, Some(0)), (3, Some(20)), (4, Some(100))] {
        let agents = Vec::from_iter(fixture.nodes.iter().map(|node| agent.at(node)));
        for (other, agent) in (amount * 10..).zip(&agents) {
            eventually(|| pay(agent, &json!(other)).contains(r#""content""#).then_some(()));
        }
        let leader = eventually(|| fixture.json("cluster status")["leader"].as_u64());
        let leader = &mut fixture.nodes[usize::try_from(leader).unwrap() - 1];
        server.lock().heard.clear();
        thread::scope(|scope| {
            for agent in agents.iter().cycle().take(200) {
                scope.spawn(move || pay(agent, &json!(amount)));
            }
            if let Some(pause) = kill_after_ms {
                thread::sleep(Duration::from_millis(pause));
                leader.kill();
                leader.restart();
            }
        });
        let sent = || server.lock().heard.len();
        assert!(sent() == 1 || (sent() == 0 && kill_after_ms.is_some()), "{}", sent());
        for node in &fixture.nodes {
            pay(&agent.at(node), &json!(amount));
        }
        assert!(sent() <= 1, "{}", sent());
    }
}
