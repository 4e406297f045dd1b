//! Locks on real nodes: what they stop, who may place and remove them, and where they show.

mod automatic;
mod chaos;
mod in_flight;
mod two_person;

use std::path::Path;

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, eventually, mock, output_with, stderr, tollbook};

use crate::tools::fixture::{Agent, ClusterFixture, tool};

const LOCKED: &str = "[LOCKED]";

/// The servers `bank` and `wiki` with the tools `pay` and `read`, and the policy `open`.
fn fixture(nodes: usize, settings: &str) -> ClusterFixture {
    let fixture = ClusterFixture::of(nodes, settings);
    for name in ["bank", "wiki"] {
        fixture.server(name, &[json!([tool("pay", ""), tool("read", "")])]);
    }
    fixture.apply("open", &json!({}));
    fixture
}

/// An agent with both servers, whose grant is named like its user.
fn agent_of(fixture: &ClusterFixture, user: &str) -> Agent {
    let servers = "--server bank --server wiki";
    fixture.granted(&format!("{user} {servers} --policy open --user {user} --unlisted"))
}

/// Places a lock, and returns its ID.
fn lock(fixture: &ClusterFixture, words: &str) -> String {
    let placed = fixture.json(&format!("lock add {words} --reason internal-reason"));
    placed["id"].as_str().unwrap().to_owned()
}

/// Calls a tool at the server's own endpoint, at `/mcp/`, or through tool search.
fn call_at(endpoint: usize, agent: &Agent, server: &str, tool: &str) -> String {
    let name = format!("{server}_{tool}");
    match endpoint % 3 {
        0 => agent.to(&format!("mcp/{server}/")).call(tool, &json!({})),
        1 => agent.to("mcp/").call(&name, &json!({})),
        _ => agent.to("mcp/~search/").call("tools_call", &json!({"name": name, "arguments": {}})),
    }
}

fn runs(agent: &Agent) -> bool {
    call_at(0, agent, "bank", "pay").contains(r#""text":"ran""#)
}

/// `Refusal::CallLocked`, and `Refusal::Locked` for other requests.
#[test]
fn selectors_combine_at_every_endpoint_and_removal_restores_everything() {
    let fixture = fixture(1, "");
    let agents = ["ann", "bob"].map(|user| (user, agent_of(&fixture, user)));
    let stopped = |endpoint: usize| {
        let mut stopped = Vec::new();
        for (user, agent) in &agents {
            for (server, tool) in [("bank", "pay"), ("bank", "read"), ("wiki", "pay")] {
                let answer = call_at(endpoint, agent, server, tool);
                assert!(!answer.contains("internal-reason"), "{answer}");
                assert_has(
                    &answer,
                    if answer.contains(LOCKED) { "Do not retry" } else { r#""text":"ran""# },
                );
                stopped.extend(answer.contains(LOCKED).then(|| format!("{user}:{server}:{tool}")));
            }
        }
        stopped.join(" ")
    };
    (0..3).for_each(|endpoint| assert_eq!(stopped(endpoint), ""));
    for (selectors, wanted) in [
        ("--server wiki", "ann:wiki:pay bob:wiki:pay"),
        ("--tool read", "ann:bank:read bob:bank:read"),
        ("--server bank --tool pay", "ann:bank:pay bob:bank:pay"),
        ("--user ANN", "ann:bank:pay ann:bank:read ann:wiki:pay"),
        ("--user bob --server wiki", "bob:wiki:pay"),
        ("--grant bob --tool pay", "bob:bank:pay bob:wiki:pay"),
        (
            "--all",
            "ann:bank:pay ann:bank:read ann:wiki:pay bob:bank:pay bob:bank:read bob:wiki:pay",
        ),
    ] {
        let id = lock(&fixture, selectors);
        (0..3).for_each(|endpoint| {
            assert_eq!(stopped(endpoint), wanted, "{selectors} at {endpoint}");
        });
        fixture.run(&format!("lock remove {id}"), 0);
    }
    (0..3).for_each(|endpoint| assert_eq!(stopped(endpoint), ""));
}

#[test]
fn a_users_lock_covers_a_new_name_and_a_new_grant() {
    let fixture = fixture(1, "");
    let old = agent_of(&fixture, "ann");
    lock(&fixture, "--user ann");
    fixture.run("user rename ann anne", 0);
    assert!(!runs(&old) && !runs(&agent_of(&fixture, "anne")));
    assert_has(&old.list(), LOCKED);
    assert_has(&old.ask("resources/read", &json!({"uri": "a:b"})), LOCKED);
}

/// `Refusal::LockedOverBudget`.
#[test]
fn an_agent_that_loops_on_a_locked_tool_adds_few_records_and_keeps_its_other_tools() {
    let fixture = fixture(1, "\n[limits]\nrefusals_per_second = 1\nrefusals_burst = 5\n");
    let agent = agent_of(&fixture, "ann");
    lock(&fixture, "--tool read");
    for _ in 0..100 {
        assert_has(&agent.call("read", &json!({})), LOCKED);
    }
    assert!(runs(&agent));
    let recorded = fixture.records("intent").len() as u64 - 1;
    assert!((5..50).contains(&recorded), "{recorded}");
    let counted =
        || fixture.records("refused").iter().filter_map(|it| it["count"].as_u64()).sum::<u64>();
    eventually(|| (recorded + counted() == 100).then_some(()));
}

#[test]
fn a_lock_that_would_stop_nothing_is_refused_with_advice() {
    let fixture = fixture(1, "");
    agent_of(&fixture, "anna").list();
    fixture.granted("bot --server wiki --policy open --user bob");
    for (words, advice) in [
        ("--reason r", "--all"),
        ("--all", "--reason"),
        ("--all --server bank --reason r", "cannot be used with"),
        ("--server bnak --reason r", "did you mean `bank`?"),
        ("--user ana --reason r", "did you mean `anna`?"),
        ("--grant bott --reason r", "did you mean `bot`?"),
        ("--tool raed --reason r", "did you mean `read`?"),
        ("--tool bank_pay --reason r", "did you mean `pay`?"),
        ("--grant bot --server bank --reason r", "would stop nothing"),
        ("--grant bot --user anna --reason r", "would stop nothing"),
        ("--all --for soon --reason r", "not a duration"),
    ] {
        assert_has(&fixture.run(&format!("lock add {words}"), 2), advice);
    }
    for body in
        [r#"{"reason":"r"}"#, r#"{"all":true,"reason":" "}"#, r#"{"server":"","reason":"r"}"#]
    {
        assert_eq!(fixture.api(0, &fixture.token(), "POST locks", body).status(), 400, "{body}");
    }
    assert_eq!(fixture.json("lock list"), json!([]));
    lock(&fixture, "--tool raed --unlisted");
}

#[test]
fn a_lock_shows_in_status_metrics_plans_notifications_and_evidence() {
    let fixture = fixture(1, "");
    let agent = agent_of(&fixture, "ann");
    let hook = mock::MockUpstream::spawn(|_| mock::reply("200 OK", "", ""));
    fixture.nodes[0].run_with(&["credential", "set", "hook", "--from", "env:VALUE"], &hook.url());
    fixture.run("destination add chat --type slack --credential hook", 0);
    assert!(runs(&agent));
    let id = lock(&fixture, "--user ann");
    assert!(!runs(&agent));
    assert_eq!(fixture.last("intent")["rule"], format!("/lock/{id}"));
    assert_has(&fixture.run("status", 0), "1 active");
    assert_has(&fixture.metrics(), r#"tollbook_locks{source="administrator"} 1"#);
    let file = fixture.file("c.json", &fixture.json("export"));
    assert_has(&fixture.run(&format!("plan {file} --prune"), 0), &id);
    fixture.run(&format!("apply {file} --prune"), 0);
    assert_has(&fixture.run("lock list", 0), "internal-reason");
    eventually(|| hook.heard().iter().any(|it| it.body.contains(&id)).then_some(()));
    let access = fixture.json("audit access");
    assert!(
        access["grants"].as_array().unwrap().iter().all(|grant| grant["locked_by"] == *id),
        "{access}"
    );
    assert_has(&fixture.run("audit changes --object lock", 0), "internal-reason");
}

#[test]
fn a_lock_is_placed_while_credentials_are_sealed() {
    let mut fixture = fixture(1, "");
    fixture.run("credential set c --from env:VALUE", 0);
    fixture.nodes[0].kill();
    std::fs::remove_file(fixture.nodes[0].dir.join("keys/seal.key")).unwrap();
    fixture.nodes[0].restart();
    assert_has(&fixture.run("credential set d --from env:VALUE", 75), "TB-ADMIN-SEALED");
    lock(&fixture, "--all");
}

#[test]
fn a_locked_agent_is_told_so_even_if_its_servers_credential_is_missing() {
    let fixture = fixture(1, "");
    fixture.server("vault --header X-Key:stored:missing", &[json!([])]);
    let agent = fixture.granted("ann --server vault --policy open");
    lock(&fixture, "--grant ann");
    assert_has(&agent.call("pay", &json!({})), LOCKED);
    assert_has(&agent.list(), LOCKED);
}

#[test]
fn a_lock_is_placed_while_the_disk_is_at_its_reserve() {
    let mut fixture = fixture(1, "");
    let agent = agent_of(&fixture, "ann");
    fixture.nodes[0].kill();
    let settings = fixture.nodes[0].dir.join("tollbook.toml");
    let text = std::fs::read_to_string(&settings).unwrap();
    std::fs::write(settings, text + "\n[limits]\ndisk_reserve = \"9000TiB\"\n").unwrap();
    fixture.nodes[0].restart();
    eventually(|| (!runs(&agent.at(&fixture.nodes[0]))).then_some(()));
    lock(&fixture, "--all");
}

#[test]
fn without_a_quorum_the_command_says_that_no_call_is_admitted() {
    let mut fixture = fixture(2, "");
    fixture.nodes[1].kill();
    let output = fixture.nodes[0].run(&["lock", "add", "--all", "--reason", "r"]);
    assert!(!output.status.success());
    assert_has(&stderr(&output), "admits no call");
}

fn sources(node: &Node) -> Vec<Value> {
    node.json(&["lock", "list"])
        .as_array()
        .unwrap()
        .iter()
        .map(|lock| lock["source"].clone())
        .collect()
}

/// The node starts with a lock of its own on all calls, and keeps the earlier lock on `bob`.
fn assert_starts_locked(dir: &Path, [ann, bob]: &[Agent; 2]) {
    let node = Node::serve(dir);
    let (ann, bob) = (ann.at(&node), bob.at(&node));
    assert_has(&call_at(0, &ann, "bank", "pay"), LOCKED);
    assert_eq!(sources(&node), ["administrator", "recovery"]);
    let all = node.json(&["lock", "list"])[1]["id"].clone();
    node.json(&["lock", "remove", all.as_str().unwrap()]);
    assert!(runs(&ann) && !runs(&bob));
}

#[test]
fn a_restored_or_recovered_node_can_start_locked() {
    let mut fixture = fixture(1, "");
    let agents = ["ann", "bob"].map(|user| agent_of(&fixture, user));
    lock(&fixture, "--user bob");
    let [backup, restored] = ["backup", "restored"].map(|name| fixture.home.path().join(name));
    fixture.json(&format!("backup create {}", backup.display()));
    fixture.nodes[0].join("lost");
    let log_id = fixture.json("cluster status")["cluster"].as_str().unwrap().to_owned();
    let survivor = fixture.nodes.remove(0).stop();
    let mut restore = tollbook();
    restore
        .args(["backup", "restore", "--trust-included", "--grants", "keep"])
        .arg(&backup)
        .arg("--dir")
        .arg(&restored);
    restore.args(Node::LISTENERS).arg("--seal-key").arg(survivor.dir.join("keys/seal.key"));
    let mut recover = tollbook();
    recover.args(["recover", "--from-survivor", "--locked", "--dir"]).arg(&survivor.dir);
    for (mut command, dir) in [(restore, &restored), (recover, &survivor.dir)] {
        let output = output_with(&mut command, format!("{log_id}\n").as_bytes());
        assert_has(&stderr(&output), "all calls are locked");
        assert_starts_locked(dir, &agents);
    }
}
