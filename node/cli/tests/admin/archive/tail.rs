//! The signed records that lie beyond the archive's last point.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::{Node, assert_has, eventually, http, mock};

use super::Archiving;
use super::private::SSO_LISTENER;
use crate::oauth::fixture::listener;
use crate::tools::fixture::tool;

impl Archiving {
    /// Loses the first node, after work of which the archive gets the records but no point.
    pub(super) fn lose_node_after(&mut self, work: impl FnOnce(&Self)) {
        self.wait_for(0);
        let changes = self.folder.path().join("changes");
        let away = self.fixture.home.path().join("changes");
        fs::create_dir_all(&changes).unwrap();
        fs::rename(&changes, &away).unwrap();
        fs::write(&changes, "not a folder").unwrap();
        work(self);
        self.wait_for_records(0);
        self.fixture.nodes[0].kill();
        fs::remove_file(&changes).unwrap();
        fs::rename(&away, &changes).unwrap();
    }
}

pub(super) fn is_allowed(response: &str) -> bool {
    response.contains("\"ran\"")
}

/// Restores, and removes the restore's own lock.
fn unlocked(archiving: &Archiving) -> (Node, Value) {
    let (node, shown) = archiving.restore_with("--recent");
    node.json(&["lock", "remove", "00000000"]);
    (node, shown["missing_changes"].clone())
}

#[test]
fn a_graceful_stop_archives_the_last_changes_or_warns() {
    const WARNING: &str = "the archive may lack the newest records";
    let mut it = Archiving::of(1);
    it.wait_for(0);
    it.fixture.nodes[0].kill();
    let states = it.files("state").len();
    let mut serve = it.fixture.nodes[0].serve_command();
    it.fixture.nodes[0].restart_as(serve.env("TOLLBOOK_ARCHIVE_INTERVAL", "30s"));
    eventually(|| (it.files("state").len() > states).then_some(()));
    it.fixture.run("team add later", 0);
    it.fixture.nodes[0].terminate();
    let log = it.fixture.nodes[0].latest_log();
    assert!(!log.contains(WARNING), "{log}");
    let (restored, missing) = unlocked(&it);
    assert_eq!(missing, json!([]));
    assert_has(&restored.json(&["team", "list"]).to_string(), "later");

    serve.env("TOLLBOOK_ARCHIVE_URL", it.fixture.home.path().join("unmounted"));
    it.fixture.nodes[0].restart_as(&mut serve);
    it.fixture.nodes[0].terminate();
    assert_has(&it.fixture.nodes[0].latest_log(), WARNING);
}

#[test]
fn each_change_is_listed_with_a_lock_of_its_own() {
    let mut it = Archiving::of(1);
    it.fixture.server("other", &[json!([tool("pay", "")])]);
    let bystander = it.fixture.granted("bob --server other --policy s --user bob");
    it.fixture.apply("other", &json!({}));
    it.lose_node_after(|it| {
        it.fixture.run("server set s --pass-header x-team", 0);
        it.fixture.run("grant set s --policy other", 0);
    });
    let (node, missing) = unlocked(&it);
    let missing = missing.as_array().unwrap();
    let repeats = Vec::from_iter(missing.iter().map(|change| &change["repeat"]));
    assert_eq!(repeats, ["tollbook server set s", "tollbook grant set"]);
    eventually(|| is_allowed(&bystander.at(&node).call("pay", &json!({}))).then_some(()));
    let agent = it.agent.at(&node);
    for change in missing {
        assert_has(&agent.call("pay", &json!({})), "[LOCKED]");
        let words = change["disabled"].as_str().unwrap();
        node.json(&["lock", "remove", words.split(' ').nth_back(1).unwrap()]);
    }
    assert!(is_allowed(&agent.call("pay", &json!({}))));
}

#[test]
fn what_was_taken_away_stays_away_when_the_restore_is_unlocked() {
    let mut it = Archiving::of(1);
    let names = ["revoked", "rotated", "locked", "offboarded", "kept"];
    let agents = names.map(|it_is| format!("{it_is} --server s --policy s --user {it_is}"));
    let agents = agents.map(|words| it.fixture.granted(&words));
    it.lose_node_after(|it| {
        it.fixture.run("grant revoke revoked", 0);
        it.fixture.run("grant rotate rotated --overlap 0s", 0);
        it.fixture.run("lock add --user locked --reason incident", 0);
        it.fixture.run("user remove offboarded", 0);
    });
    let (node, shown) = it.restore_with("--recent");
    let applied = shown["applied_changes"].to_string();
    for action in ["grant_revoke", "lock_add", "owner_remove"] {
        assert_has(&applied, action);
    }
    node.remove_recovery_locks();
    let runs = agents.map(|agent| is_allowed(&agent.at(&node).call("pay", &json!({}))));
    assert_eq!(runs, [false, false, false, false, true]);
}

#[test]
fn a_suspended_user_stays_suspended_when_the_restore_is_unlocked() {
    let mut it = Archiving::with(1, SSO_LISTENER);
    let bystander = it.fixture.granted("bob --server s --policy s --user bob");
    let admin = it.fixture.file("ann.token", &it.fixture.user("ann", "administrator").0);
    it.fixture.run("scim enable", 0);
    let token = it.fixture.json("scim token")["token"].as_str().unwrap().to_owned();
    let headers =
        format!("Authorization: Bearer {token}\r\nContent-Type: application/scim+json\r\n");
    it.lose_node_after(|it| {
        let users = format!("{}/scim/v2/Users", listener(&it.fixture.nodes[0]));
        http::send("POST", &users, &headers, r#"{"userName": "ann", "active": false}"#);
    });
    let (node, _) = it.restore_with("--recent");
    node.remove_recovery_locks();
    eventually(|| is_allowed(&bystander.at(&node).call("pay", &json!({}))).then_some(()));
    assert!(!is_allowed(&it.agent.at(&node).call("pay", &json!({}))));
    assert!(!node.run(&["grant", "list", "--token-file", &admin]).status.success());
}

#[test]
fn a_role_that_was_removed_or_rotated_does_not_come_back() {
    let mut it = Archiving::of(1);
    for user in ["kept", "removed", "rotated"] {
        it.fixture.run(&format!("role add {user} --role administrator"), 0);
    }
    it.lose_node_after(|it| {
        it.fixture.run("role remove removed", 0);
        it.fixture.run("role rotate rotated", 0);
    });
    let roles = unlocked(&it).0.json(&["role", "list"]).to_string();
    let has_role = |user| roles.contains(&format!("\"{user}\""));
    assert_eq!(["kept", "removed", "rotated"].map(has_role), [true, false, false], "{roles}");
}

#[test]
fn a_change_of_any_other_kind_locks_all_calls() {
    let mut it = Archiving::of(1);
    it.lose_node_after(|it| drop(it.fixture.run("team add later", 0)));
    let (node, missing) = unlocked(&it);
    assert_eq!(missing[0]["action"], "team_put");
    assert_has(&it.agent.at(&node).call("pay", &json!({})), "[LOCKED]");
}

#[test]
fn calls_use_their_quotas_and_count_their_labels() {
    let mut it = Archiving::of(1);
    let limit = json!({"counter": "calls", "window": "month", "scope": "owner", "max": 3});
    let has_seen = json!({"path": "seen.untrusted", "op": "gt", "value": 0});
    it.fixture.server("bank", &[json!(["pay", "read", "send"].map(|name| tool(name, "")))]);
    let tools = json!({
        "pay": {"limits": [limit]},
        "read": {"labels": ["untrusted"]},
        "send": {"deny_if": [{"conditions": [has_seen]}]},
    });
    let agent = it.fixture.agent("bank", &tools);
    assert!(is_allowed(&agent.call("pay", &json!({}))));
    it.lose_node_after(|_| {
        for tool in ["send", "pay", "read"] {
            assert!(is_allowed(&agent.call(tool, &json!({}))));
        }
    });
    let (node, missing) = unlocked(&it);
    assert_eq!(missing, json!([]));
    let runs = |tool| is_allowed(&agent.at(&node).call(tool, &json!({})));
    assert_eq!(["send", "pay", "pay"].map(runs), [false, true, false]);
}

#[test]
fn a_quarantine_comes_back_and_can_be_reviewed() {
    let mut it = Archiving::of(1);
    let tools = |text| vec![json!([tool("pay", text), tool("read", "")])];
    let server = it.fixture.server("bank --on-change hold", &tools("Pays."));
    let agent = it.fixture.agent("bank", &json!({}));
    agent.list();
    it.lose_node_after(|_| {
        server.lock().pages = tools("Pays twice.");
        agent.list();
    });
    let (node, missing) = unlocked(&it);
    assert_eq!(missing, json!([]));

    let agent = agent.at(&node);
    assert!(is_allowed(&agent.call("read", &json!({}))));
    assert!(!is_allowed(&agent.call("pay", &json!({}))));
    agent.list();
    let listed = node.json(&["server", "tools", "bank"]);
    node.json(&["server", "accept", "bank", "--hash", listed["hash"].as_str().unwrap()]);
    assert!(is_allowed(&agent.call("pay", &json!({}))));
}

#[test]
fn a_restore_keeps_only_the_marks_of_calls_that_may_have_run() {
    let mut archiving = Archiving::of(1);
    let fixture = &archiving.fixture;
    let server = fixture.server("bank", &[json!([tool("pay", "")])]);
    let policy = json!({
        "version": "1",
        "marks": {"paid": {"kinds": ["text"], "expires": "1d"}},
        "tools": {"pay": {
            "mark": [{"name": "paid", "values": ["args.to"]}],
            "deny_if": [{"marked": {"name": "paid", "values": ["args.to"], "by": "anyone"}}],
        }},
    });
    fixture.run(&format!("policy apply bank {}", fixture.file("bank.json", &policy)), 0);
    let agent = fixture.granted("bank --server bank --policy bank --user ann");
    let pay = |node: &Node, to: &str| agent.at(node).call("pay", &json!({"to": to}));
    // The first payment creates the marks' key, which the archived state must have.
    pay(&fixture.nodes[0], "first");
    archiving.lose_node_after(|it| {
        for status in [401, 502] {
            server.lock().answer = mock::response(status, "", "");
            let to = status.to_string();
            assert_has(&pay(&it.fixture.nodes[0], &to), &format!("status {status}"));
        }
    });
    let (node, _) = unlocked(&archiving);
    assert_has(&pay(&node, "401"), "status 502");
    assert_has(&pay(&node, "502"), "[POLICY DENIED]");
}
