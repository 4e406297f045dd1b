//! A cluster that is restored from the archive decides calls as the archived cluster does.
//! `PROPTEST_RNG_SEED` chooses other calls and changes.

use std::path::PathBuf;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_kit::{Node, assert_has, code, eventually, http, mock, run, stdout};

use super::Archiving;
use crate::oauth::fixture::{CALLBACK, SsoFixture, listener};
use crate::tools::fixture::{Agent, tool};

const USERS: usize = 6;
const GRANTS: usize = 2 * USERS;
const TOOLS: [&str; 5] = ["pay", "pay", "read", "send", "drop"];
/// The first changes of [`RandomHistory::change`], which a restore can rebuild.
const REBUILT_CHANGES: usize = 10;
const ALL_CHANGES: usize = 13;

/// Three nodes that archive, with two grants for each user.
struct RandomHistory {
    archiving: Archiving,
    agents: Vec<Agent>,
    scim_token: String,
    /// The path of each user that SCIM has provisioned.
    provisioned: [Option<String>; USERS],
    random: [u8; 32],
}

impl RandomHistory {
    fn start(name: &str) -> Self {
        let seed = std::env::var("PROPTEST_RNG_SEED").unwrap_or_default();
        let archiving = Archiving::with(3, "[people]\nlisten = \"127.0.0.1:0\"\n");
        let fixture = &archiving.fixture;
        fixture.server(
            "bank",
            &[json!(TOOLS[1..].iter().map(|name| tool(name, "")).collect::<Vec<_>>())],
        );
        fixture.run("scim enable", 0);
        let mut history = Self {
            scim_token: fixture.json("scim token")["token"].as_str().unwrap().to_owned(),
            archiving,
            agents: Vec::new(),
            provisioned: Default::default(),
            random: Sha256::digest(format!("{name} {seed}")).into(),
        };
        for policy in 0..2 {
            history.apply_policy(policy);
        }
        for grant in 0..GRANTS {
            let (policy, user) = (grant % 2, grant / 2);
            let words = format!("g{grant} --server bank --policy p{policy} --user u{user}");
            history.agents.push(history.archiving.fixture.granted(&words));
        }
        history
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random = Sha256::digest(self.random).into();
        usize::from(self.random[0]) % limit
    }

    fn apply_policy(&mut self, number: usize) {
        let (budget, calls) = (100 + self.below(100), 4 + self.below(8));
        let mut tools = json!({
            "pay": {"limits": [
                {"counter": "spent", "window": "month", "scope": "owner", "max": budget,
                    "increment_from": "args.amount"},
                {"counter": "calls", "window": "month", "scope": "grant", "max": calls},
            ]},
            "read": {"labels": ["untrusted"]},
            "send": {"deny_if": [
                {"conditions": [{"path": "seen.untrusted", "op": "gt", "value": 0}]},
            ]},
        });
        if self.below(2) == 0 {
            tools["drop"] = json!({"deny": "Ask an administrator."});
        }
        self.archiving.fixture.apply(&format!("p{number}"), &tools);
    }

    /// An agent, a tool and its arguments.
    fn random_call(&mut self) -> (Agent, &'static str, Value) {
        let (grant, tool) = (self.below(GRANTS), self.below(TOOLS.len()));
        (self.agents[grant].clone(), TOOLS[tool], json!({"amount": self.below(60)}))
    }

    fn steps(&mut self, count: usize, changes: usize) {
        for _ in 0..count {
            for _ in 0..4 {
                let ((agent, tool, arguments), node) = (self.random_call(), self.below(3));
                agent.at(&self.archiving.fixture.nodes[node]).call(tool, &arguments);
            }
            let kind = self.below(changes);
            self.change(kind);
        }
    }

    /// The cluster may refuse it, for example because the grant is revoked.
    fn change(&mut self, kind: usize) {
        let (grant, user, policy) = (self.below(GRANTS), self.below(USERS), self.below(2));
        let line = match kind {
            0 => return self.apply_policy(policy),
            1 | 2 => return self.provision(user, kind == 1),
            3 => format!("grant set g{grant} --policy p{policy}"),
            4 => format!("grant revoke g{grant}"),
            5 => format!("lock add --user u{user} --tool pay --reason test"),
            6 => {
                let locks = self.archiving.fixture.json("lock list");
                format!("lock remove {}", locks[0]["id"].as_str().unwrap_or("none"))
            }
            7 => format!("user reset-label u{user} --label untrusted --reason test"),
            8 => format!("user rename u{user} renamed{grant}"),
            9 => format!("user remove u{}", user % 2),
            10 => format!("grant rotate g{grant} --overlap 0s"),
            11 => format!("grant create new{grant} --server bank --policy p0 --user u{user}"),
            _ => format!("server set s --pass-header x-{grant}"),
        };
        let output = self.archiving.fixture.nodes[0].run(&Vec::from_iter(line.split(' ')));
        println!("{line}: exit code {}", code(&output));
    }

    fn provision(&mut self, user: usize, is_active: bool) {
        let (method, path) = match &self.provisioned[user] {
            Some(path) => ("PUT", path.as_str()),
            None => ("POST", "Users"),
        };
        let url = format!("{}/scim/v2/{path}", listener(&self.archiving.fixture.nodes[0]));
        let token = &self.scim_token;
        let headers =
            format!("Authorization: Bearer {token}\r\nContent-Type: application/scim+json\r\n");
        let body = json!({"userName": format!("u{user}"), "active": is_active});
        let response = http::send(method, &url, &headers, &body.to_string());
        println!("SCIM {method} {body}: {}", response.status());
        if response.status() == 201 {
            self.provisioned[user] = response.json()["id"].as_str().map(|id| format!("Users/{id}"));
        }
    }

    /// The archive alone confirms as many calls as a backup of the cluster.
    fn compare_rechecks(&self) {
        let (it, key) = (&self.archiving, self.archiving.seal_key());
        let backup = it.fixture.home.path().join("backup");
        it.fixture.run(&format!("backup create {}", backup.display()), 0);
        it.wait_for(0);
        let expected = it.recheck(&format!("{} {key}", backup.display()));
        assert!(expected[0] != 0 && expected[1] == 0, "{expected}");
        assert_eq!(it.recheck(&format!("ARCHIVE {key}")), expected);
    }

    /// Returns a restored node without the restore's own lock, and the missing changes.
    fn run_and_restore(&mut self, changes: usize) -> (Node, Value) {
        let before_state = self.below(6);
        self.steps(before_state, changes);
        self.archiving.archive_state();
        let after_state = 12 + self.below(16);
        self.steps(after_state, changes);
        // Only for the records. Their keys, payloads and secrets may still be on their way.
        let size = self.archiving.fixture.json("status")["records"].as_u64();
        let signed =
            |file: &PathBuf| file.file_name()?.to_str()?.strip_suffix(".note")?.parse().ok();
        eventually(|| {
            (self.archiving.files("records").iter().filter_map(signed).max() >= size).then_some(())
        });
        let (node, shown) = self.archiving.restore_with("--recent");
        self.compare_rechecks();
        let locks = node.json(&["lock", "list"]);
        let is_own = |lock: &&Value| {
            lock["source"] == "recovery" && !lock["reason"].to_string().contains("rebuild")
        };
        let own = locks.as_array().unwrap().iter().find(is_own).unwrap();
        node.json(&["lock", "remove", own["id"].as_str().unwrap()]);
        (node, shown["missing_changes"].clone())
    }
}

fn is_allowed(response: &str) -> bool {
    response.contains("\"ran\"")
}

#[test]
fn after_changes_that_can_be_rebuilt_every_call_is_decided_alike() {
    let mut history = RandomHistory::start("rebuilt");
    let (restored, missing) = history.run_and_restore(REBUILT_CHANGES);
    assert_eq!(missing, json!([]));
    let mut allowed = 0;
    for _ in 0..200 {
        let (agent, tool, arguments) = history.random_call();
        let [new, old] = [&restored, &history.archiving.fixture.nodes[0]]
            .map(|node| agent.at(node).call(tool, &arguments));
        assert_eq!(is_allowed(&new), is_allowed(&old), "{tool} {arguments}\n{new}\n{old}");
        allowed += usize::from(is_allowed(&new));
    }
    assert!((1..200).contains(&allowed), "{allowed}");
}

#[test]
fn after_any_changes_no_call_is_allowed_that_the_archived_cluster_denies() {
    let mut history = RandomHistory::start("any");
    let (restored, _) = history.run_and_restore(ALL_CHANGES);
    let mut allowed = 0;
    for _ in 0..200 {
        let (agent, tool, arguments) = history.random_call();
        if is_allowed(&agent.at(&restored).call(tool, &arguments)) {
            let old = agent.at(&history.archiving.fixture.nodes[0]).call(tool, &arguments);
            assert!(is_allowed(&old), "{tool} {arguments}\n{old}");
            allowed += 1;
        }
    }
    assert!(allowed > 0);
}

#[test]
fn a_change_that_cannot_be_rebuilt_is_listed_and_disables_its_object() {
    let mut it = Archiving::of(1);
    it.archive_state();
    it.fixture.run("server set s --pass-header x-team", 0);
    it.fixture.run("grant create later --server s --policy s", 0);
    it.wait_for(0);
    let (node, shown) = it.restore();
    let [server, grant] = [0, 1].map(|at| &shown["missing_changes"][at]);
    assert_eq!(server["repeat"], "tollbook server set s", "{shown}");
    assert_eq!(grant["repeat"], "tollbook grant create", "{shown}");
    assert_eq!(grant["disabled"], Value::Null);

    let locks = node.json(&["lock", "list"]);
    let ids = locks.as_array().unwrap().iter().map(|lock| lock["id"].as_str().unwrap());
    let (repair, own): (Vec<_>, Vec<_>) =
        ids.partition(|id| server["disabled"].as_str().unwrap().contains(id));
    let agent = it.agent.at(&node);
    for lock in [own[0], repair[0]] {
        assert_has(&agent.call("pay", &json!({})), "[LOCKED]");
        node.json(&["lock", "remove", lock]);
    }
    eventually(|| is_allowed(&agent.call("pay", &json!({}))).then_some(()));
}

#[test]
fn a_quarantine_comes_back_and_can_be_reviewed() {
    let mut it = Archiving::of(1);
    let tools = |text| vec![json!([tool("pay", text), tool("read", "")])];
    let server = it.fixture.server("bank --on-change hold", &tools("Pays."));
    let agent = it.fixture.agent("bank", &json!({}));
    agent.list();
    it.archive_state();
    server.lock().pages = tools("Pays twice.");
    agent.at(&it.fixture.nodes[0]).list();
    it.wait_for(0);
    let (node, shown) = it.restore();
    assert_eq!(shown["missing_changes"], json!([]));
    node.json(&["lock", "remove", node.json(&["lock", "list"])[0]["id"].as_str().unwrap()]);

    let agent = agent.at(&node);
    assert!(is_allowed(&agent.call("read", &json!({}))));
    assert!(!is_allowed(&agent.call("pay", &json!({}))));
    agent.list();
    let listed = node.json(&["server", "tools", "bank"]);
    node.json(&["server", "accept", "bank", "--hash", listed["hash"].as_str().unwrap()]);
    assert!(is_allowed(&agent.call("pay", &json!({}))));
}

#[test]
fn an_sso_grant_that_is_newer_than_the_state_keeps_its_quota() {
    let folder = tempfile::tempdir().unwrap();
    let from = folder.path().display().to_string();
    let settings = format!("[archive]\nurl = \"file://{from}\"\ninterval = \"200ms\"");
    let mut sso = SsoFixture::start(1, &settings);
    let limit = json!({"counter": "calls", "window": "month", "scope": "grant", "max": 2});
    let policy = json!({"version": "1", "default": "allow", "tools": {"*": {"limits": [limit]}}});
    sso.admin(&["policy", "apply", "all", &sso.file(&policy)]);
    let states = || super::files_in(&folder.path().join("state")).len();
    let before = eventually(|| Some(states()).filter(|count| *count > 0));
    sso.nodes[0].terminate();
    sso.nodes[0].restart();
    eventually(|| (states() > before).then_some(()));
    let is_limited = |sso: &mut SsoFixture| {
        sso.sso_urls = vec![listener(&sso.nodes[0])];
        sso.client = sso.register("Agent", &[CALLBACK])["client_id"].as_str().unwrap().to_owned();
        sso.call("shop", &sso.sign_in("ann", "shop")).body.contains("limit")
    };
    assert!(!is_limited(&mut sso));
    let changes = || stdout(&run(&["audit", "calls", &from]));
    eventually(|| changes().contains("ann").then_some(()));
    sso.nodes[0].kill();

    let key = sso.nodes[0].dir.join("keys/seal.key").display().to_string();
    let restore = ["archive", "restore", "--url", &from, "--grants", "keep", "--seal-key", &key];
    let builder = Node::builder().captured().settings("\n[people]\nlisten = \"127.0.0.1:0\"\n");
    sso.nodes[0] = builder.create(sso.home.path().join("new"), &restore);
    sso.admin(&["lock", "remove", sso.admin(&["lock", "list"])[0]["id"].as_str().unwrap()]);
    assert_eq!([is_limited(&mut sso), is_limited(&mut sso)], [false, true]);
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
    archiving.archive_state();
    for status in [401, 502] {
        server.lock().answer = mock::response(status, "", "");
        let to = status.to_string();
        assert_has(&pay(&archiving.fixture.nodes[0], &to), &format!("status {status}"));
    }
    archiving.wait_for(0);
    archiving.fixture.nodes[0].kill();
    let (node, _) = archiving.restore();
    node.json(&["lock", "remove", "00000000"]);
    assert_has(&pay(&node, "401"), "status 502");
    assert_has(&pay(&node, "502"), "[POLICY DENIED]");
}
