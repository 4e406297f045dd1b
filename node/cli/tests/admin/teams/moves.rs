//! What becomes of marks, locks, sets and guardrails when objects move or are removed.

use serde_json::{Value, json};

use tollbook_kit::issuer::word;
use tollbook_kit::{Node, assert_has};

use super::furnish;
use crate::backups::restore;
use crate::console::two_person_routes::submit;
use crate::payments::recheck;
use crate::tools::fixture::{Agent, ClusterFixture};

fn against_duplicates() -> Value {
    let marked = json!({"name": "paid", "values": ["args.to"], "by": "anyone"});
    json!({
        "version": "1", "default": "allow",
        "marks": {"paid": {"kinds": ["account"], "expires": "30d"}},
        "tools": {"pay": {
            "mark": [{"name": "paid", "values": ["args.to"]}], "deny_if": [{"marked": marked}],
        }},
    })
}

fn apply(fixture: &ClusterFixture, words: &str) {
    let file = fixture.file("marks.json", &against_duplicates());
    fixture.run(&format!("policy apply {words} {file}"), 0);
}

fn pays(agent: &Agent, to: &str) -> bool {
    agent.call("pay", &json!({"to": to})).contains("\"ran\"")
}

#[test]
fn a_duplicate_stays_denied_through_moves_and_a_restore() {
    let fixture = ClusterFixture::of(1, "");
    let agent = furnish(&fixture, None, "s", "ann");
    apply(&fixture, "s");
    assert!(pays(&agent, "A"));
    for (team, account) in [("red", "B"), ("blue", "C")] {
        fixture.run(&format!("team add {team}"), 0);
        let moved = fixture.run(&format!("team move --to {team} --server s --policy s --yes"), 0);
        assert_has(&moved, "also finds the marks `paid`");
        assert_eq!(["A", account, account].map(|to| pays(&agent, to)), [false, true, false]);
    }
    let [backup, to] = ["backup", "restored"].map(|name| fixture.home.path().join(name));
    assert_has(&recheck(&fixture.nodes[0], &backup), "3 confirmed, 0 in violation, 0 not");
    let key = fixture.nodes[0].dir.join("keys/seal.key");
    let restored =
        restore(&backup, &to, &["--grants", "keep", "--seal-key", key.to_str().unwrap()]);
    assert!(restored.status.success(), "{restored:?}");
    let node = Node::serve_restored(&to);
    assert_eq!(
        ["A", "B", "C", "D"].map(|to| pays(&agent.at(&node), to)),
        [false, false, false, true]
    );
    assert_has(
        &recheck(&node, &fixture.home.path().join("second")),
        "1 confirmed, 0 in violation, 0 not",
    );
}

#[test]
fn the_same_rule_against_duplicates_in_a_guardrail_allows_the_first_payment() {
    let fixture = ClusterFixture::of(1, "");
    let agent = furnish(&fixture, None, "s", "ann");
    apply(&fixture, "s");
    apply(&fixture, "once");
    fixture.run("guardrail attach once --all", 0);
    assert_eq!(["A", "A", "B"].map(|to| pays(&agent, to)), [true, false, true]);
    assert_has(
        &recheck(&fixture.nodes[0], &fixture.home.path().join("backup")),
        "2 confirmed, 0 in violation, 0 not",
    );
}

#[test]
fn a_new_team_has_nothing_of_a_removed_one_with_its_name() {
    let fixture = ClusterFixture::of(1, "");
    for (round, name) in ["red.first", "red.second"].into_iter().enumerate() {
        let agent = furnish(&fixture, Some("red"), name, "ann");
        apply(&fixture, &format!("--team red {name}"));
        assert_eq!(["A", "A"].map(|to| pays(&agent, to)), [true, false]);
        assert_eq!(fixture.json("set list --team red")["sets"], json!([]));
        fixture.run("set add payees p1 --kind id --team red", 0);
        let (_, tina) = fixture.user("tina", "administrator@red");
        let changes = fixture.run(&format!("audit changes {tina}"), 0);
        assert!(
            changes.contains(name) && changes.contains("red.first") == (round == 0),
            "{changes}"
        );
        fixture.run("role remove tina", 0);
        for kind in ["grant revoke", "policy remove", "server remove"] {
            fixture.run(&format!("{kind} {name}"), 0);
        }
        assert_has(&fixture.run("team remove red", 0), "payees");
    }
    assert_has(
        &recheck(&fixture.nodes[0], &fixture.home.path().join("backup")),
        "2 confirmed, 0 in violation, 0 not",
    );
}

#[test]
fn a_teams_lock_moves_with_its_server_and_a_removal_names_what_ends() {
    let fixture = ClusterFixture::of(1, "");
    furnish(&fixture, Some("red"), "red.s", "ann");
    fixture.run("team add blue", 0);
    let [red, blue] =
        ["red", "blue"].map(|team| fixture.user(team, &format!("administrator@{team}")).1);
    let lock = fixture.json(&format!("lock add --server red.s --for 1h --reason r {red}"));
    let id = word(&lock["id"]);
    let moved = fixture.run("team move --to blue --server red.s --policy red.s --yes", 0);
    assert_has(&moved, &format!("lock {id} "));
    fixture.run(&format!("lock set {id} --for forever {red}"), 6);
    assert_has(&fixture.run(&format!("lock list {blue}"), 0), id);
    assert_has(&fixture.run(&format!("audit changes {red}"), 0), "team_move");
    fixture.apply("cap", &json!({}));
    fixture.run("guardrail attach cap --server red.s", 0);
    fixture.run("grant revoke red.s", 0);
    let (_, request) = submit(&fixture, &format!("server remove red.s {blue}"));
    fixture.run("lock add --server red.s --reason later", 0);
    let shown = fixture.run(&format!("approval show {request}"), 0);
    assert_has(&shown, "changed meanwhile");
    for said in [shown, fixture.run("server remove red.s", 0)] {
        assert_has(&said, "guardrail cap no longer applies to server red.s");
        assert_has(&said, &format!("lock {id} "));
        assert_has(&said, "the counters of server red.s and its grants end");
    }
    assert_has(&fixture.run("lock list", 0), "ended with its target");
    assert_has(&fixture.run(&format!("approval show {request}"), 0), "changed meanwhile");
}
