//! Teams, guardrails and access requests.

mod access_requests;
mod guardrails;
mod moves;
mod routes;

use serde_json::json;

use tollbook_kit::{Node, assert_has, tollbook};

use crate::backups::restore;
use crate::console::two_person_routes::submit;
use crate::tools::fixture::{Agent, ClusterFixture, always_asks, request_in, tool};

const SSO: &str = "\n[sso]\nlisten = \"127.0.0.1:0\"\n";

/// Adds a server with the tools `pay` and `ask`, and a policy and a grant of the same name. The
/// server and the policy are the team's, if one is given.
fn furnish(fixture: &ClusterFixture, team: Option<&str>, name: &str, owner: &str) -> Agent {
    fixture.server(name, &[json!([tool("pay", ""), tool("ask", "")])]);
    let limit = json!({"counter": "c", "scope": "owner", "window": "month", "max": 2});
    fixture.apply(name, &json!({"ask": always_asks(), "pay": {"limits": [limit]}}));
    if let Some(team) = team {
        fixture.run(&format!("team add {team}"), 0);
        fixture.run(&format!("team move --to {team} --server {name} --policy {name} --yes"), 0);
    }
    fixture.granted(&format!("{name} --server {name} --policy {name} --user {owner}"))
}

fn ran(agent: &Agent) -> bool {
    agent.call("pay", &json!({})).contains("\"ran\"")
}

#[test]
fn a_team_applies_its_own_files_and_a_central_administrator_approves_its_servers() {
    let fixture = ClusterFixture::of(1, SSO);
    furnish(&fixture, None, "core", "ann");
    fixture.run("team add red", 0);
    let [tina, uwe] = ["tina", "uwe"].map(|name| fixture.user(name, "administrator@red").1);
    let (_, root) = fixture.user("root", "administrator");
    let url = fixture.json("server show core")["url"].clone();
    let mut files = json!({
        "team": "red",
        "servers": {"red.shop": {"url": url}},
        "policies": {"red.open": {"document": {"version": "1", "default": "allow"}}},
    });
    let central = fixture.run("export", 0);
    let (_, id) = submit(&fixture, &format!("apply {} {tina}", fixture.file("red.json", &files)));
    assert_has(&fixture.run(&format!("approval approve {id} {uwe}"), 5), "central administrator");
    fixture.run(&format!("approval approve {id} {root}"), 0);
    assert_has(&fixture.run(&format!("approval approve {id} {root}"), 6), "already approved");
    assert_eq!(fixture.json("team list")[0]["servers"], json!(["red.shop"]));
    files["grants"] =
        json!({"red.ann": {"server": "red.shop", "policy": "red.open", "owner": "ann"}});
    let file = fixture.file("red.json", &files);
    let applied = fixture.run(&format!("apply {file} --prune {tina}"), 0);
    assert!(!applied.contains("tbk_") && !applied.contains("core"), "{applied}");
    fixture.run(&format!("plan {file} --prune {tina}"), 0);
    // The central files neither list nor prune the team's objects.
    assert_eq!(fixture.run("export", 0), central);
    fixture.run(&format!("plan {} --prune", fixture.file("central.yaml", &central)), 0);
    submit(&fixture, &format!("grant create red.bot --server red.shop --policy red.open {tina}"));
    assert_has(&fixture.run("team remove red", 2), "servers red.shop; policies red.open");
}

#[test]
fn a_teams_counters_locks_and_revocations_reach_only_its_own_servers() {
    let fixture = ClusterFixture::of(1, SSO);
    let [red, blue] = [("red", "red.s"), ("blue", "blue.s")]
        .map(|(team, name)| furnish(&fixture, Some(team), name, "ann"));
    assert_eq!([&red, &red, &red, &blue].map(ran), [true, true, false, true]);
    let (_, tina) = fixture.user("tina", "administrator@red");
    let both = fixture.granted("both --server red.s=red.s --server blue.s=blue.s --user bob");
    let endpoint = |name| fixture.json(&format!("grant show {name}"))["endpoint"].to_string();
    let path = |name| {
        format!("mcp/{}", endpoint(name).trim_end_matches('"').split_once("/mcp/").unwrap().1)
    };
    let [at_red, at_blue] = ["red.s", "blue.s"].map(|name| both.to(&path(name)));

    let lock = fixture.json(&format!("lock add --user bob --reason r {tina}"));
    assert_eq!([&at_red, &at_blue].map(ran), [false, true]);
    fixture.run(&format!("lock remove {} {tina}", lock["id"].as_str().unwrap()), 0);
    assert!(ran(&at_red));
    fixture.run(&format!("grant rotate both {tina}"), 5);
    fixture.run(&format!("grant revoke both {tina}"), 0);
    assert_eq!([&at_red, &at_blue].map(ran), [false, true]);
}

#[test]
fn the_approver_is_warned_of_a_credential_that_is_not_the_teams() {
    let fixture = ClusterFixture::of(1, "");
    furnish(&fixture, Some("red"), "red.s", "ann");
    fixture.run("team add blue --description Loans", 0);
    fixture.run("team add blue", 0);
    assert_eq!(fixture.json("team list")[0]["description"], "Loans");
    let secret = fixture.file("secret", &"value");
    fixture.run(&format!("credential set blue.key --from file:{secret} --team blue"), 0);
    let (_, tina) = fixture.user("tina", "administrator@red");
    let (_, id) =
        submit(&fixture, &format!("server set red.s --header Key:stored:blue.key {tina}"));
    assert_has(&fixture.run(&format!("approval show {id}"), 0), "belongs to team `blue`");
    assert!(!fixture.run(&format!("approval show {id} {tina}"), 0).contains("team `blue`"));
    let refused = fixture.run(&format!("server list --team blue {tina}"), 5);
    assert_has(&refused, "in team `blue`, and you have `administrator@red`");
    let rule = json!({"server": "red.s", "policy": "red.s", "groups": ["staff"]});
    let rules = fixture.file("rules.json", &json!({"grants": [rule]}));
    let tested =
        tollbook().args(["sso", "test", &rules, "--user", "ann", "--group", "staff"]).output();
    assert!(tested.unwrap().status.success());
}

#[test]
fn two_person_control_applies_within_a_team() {
    let fixture = ClusterFixture::of(1, "");
    let agent = furnish(&fixture, Some("red"), "red.s", "ann");
    fixture.run("team add blue", 0);
    let (_, tina) = fixture.user("tina", "administrator@red");
    let [red, blue] = ["red", "blue"].map(|team| fixture.user(team, &format!("approver@{team}")).1);
    for user in ["root", "bob", "cat"] {
        fixture.user(user, "administrator");
    }
    fixture.run("two-person everything", 0);
    let open = fixture.file("open.json", &json!({"version": "1", "default": "allow"}));
    let (_, change) = submit(&fixture, &format!("policy apply red.s {open} {tina}"));
    let call = request_in(&agent.call("ask", &json!({})));
    fixture.run(&format!("approval approve {change} {tina}"), 5);
    for id in [call, change] {
        fixture.run(&format!("approval approve {id} {blue}"), 6);
        fixture.run(&format!("approval approve {id} {red}"), 0);
    }
    assert_eq!([&agent; 3].map(ran), [true; 3]);
}

#[test]
fn a_restore_keeps_teams_guardrails_roles_and_counters() {
    let fixture = ClusterFixture::of(1, "");
    let agent = furnish(&fixture, Some("red"), "red.s", "ann");
    fixture.apply("cap", &json!({"ask": {"deny": "No."}}));
    fixture.run("guardrail attach cap --teams red", 0);
    fixture.user("tina", "auditor@red --role reader");
    assert_eq!([&agent; 2].map(ran), [true; 2]);
    let [backup, to] = ["backup", "restored"].map(|name| fixture.home.path().join(name));
    fixture.run(&format!("backup create {}", backup.display()), 0);
    let restored = restore(&backup, &to, &["--grants", "keep"]);
    assert!(restored.status.success(), "{restored:?}");
    let node = Node::serve_restored(&to);
    for list in ["team", "guardrail"] {
        assert_eq!(node.json(&[list, "list"]), fixture.json(&format!("{list} list")));
    }
    let agent = agent.at(&node);
    assert_has(&agent.call("pay", &json!({})), "limit");
    assert_has(&agent.call("ask", &json!({})), "No.");
}

#[test]
fn a_teams_approver_cannot_approve_what_only_the_centre_may_change() {
    let fixture = ClusterFixture::of(1, "");
    furnish(&fixture, Some("red"), "red.s", "ann");
    fixture.run("credential set secret --from env:VALUE", 0);
    let (_, red) = fixture.user("red", "approver@red");
    let [root, bob] = ["root", "bob"].map(|name| fixture.user(name, "administrator").1);
    fixture.run("two-person everything", 0);
    let (_, id) =
        submit(&fixture, &format!("server set red.s --header Key:stored:secret --team red {root}"));
    assert_has(&fixture.run(&format!("approval approve {id} {red}"), 5), "central administrator");
    assert_has(&fixture.run(&format!("approval show {id} {bob}"), 0), "`secret`, which is central");
    fixture.run(&format!("approval approve {id} {bob}"), 0);
}

#[test]
fn a_team_lists_its_changes_and_what_its_policies_can_name() {
    let fixture = ClusterFixture::of(1, "");
    for (team, name) in [(Some("red"), "red.s"), (Some("blue"), "blue.s"), (None, "core")] {
        furnish(&fixture, team, name, "ann");
    }
    let (_, tina) = fixture.user("tina", "administrator@red");
    fixture.run(&format!("lock add --server red.s --reason drill {tina}"), 0);
    let changes = fixture.run(&format!("audit changes {tina} --output jsonl"), 0);
    assert!(changes.contains("drill") && changes.contains("grant_"), "{changes}");
    assert!(!changes.contains("blue") && !changes.contains("core"), "{changes}");
    let url = tollbook_kit::mock::serve(|_| tollbook_kit::mock::response(200, "", ""));
    fixture.run(&format!("check add scanner --url {url}/hidden"), 0);
    crate::destinations::store(&fixture, "key", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    let webhook = format!("--type webhook --url {url}/hidden --credential key");
    fixture.run(&format!("destination add desk {webhook}"), 0);
    for (kind, name) in [("check", "scanner"), ("destination", "desk")] {
        for format in ["table", "json"] {
            let listed = fixture.run(&format!("{kind} list --output {format} {tina}"), 0);
            assert!(listed.contains(name) && !listed.contains("hidden"), "{listed}");
        }
    }
}
