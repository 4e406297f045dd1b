//! Takes a sample of every kind of object through the features that each kind must support: a
//! foreign team, two-person approval, export and plan, and backup and restore.

use std::collections::BTreeMap;
use std::fs;

use regex::Regex;
use serde_json::{Value, json};

use tollbook_audit::actions::ObjectKind;
use tollbook_kit::issuer::{Issuer, SECRET, word};
use tollbook_kit::{Node, assert_has, code, http, stderr, stdout};

use crate::backups::restore;
use crate::injection::confirmation::MyAccess;
use crate::oauth::fixture::SsoFixture;
use crate::tools::fixture::{ClusterFixture, tool};

/// Its first field explains the others.
const SAMPLES: &str = "node/cli/tests/admin/object_kinds.json";
const PENDING: i32 = 75;

struct Bank {
    sso: SsoFixture,
    /// The values of the words that begin with `$` in the samples.
    variables: BTreeMap<String, String>,
    _upstream: Issuer,
}

fn run(node: &Node, line: &str) -> (i32, String) {
    let output = node.run_with(&Vec::from_iter(line.split_whitespace()), SECRET);
    (code(&output), stdout(&output) + &stderr(&output))
}

#[track_caller]
fn succeed(node: &Node, line: &str) -> String {
    let (exit, output) = run(node, line);
    assert_eq!(exit, 0, "{line}: {output}");
    output
}

impl Bank {
    fn start(samples: &Value) -> Self {
        let mut sso = SsoFixture::start(1, "");
        let upstream = Issuer::start(json!({}));
        let home = sso.home.path().to_owned();
        for (name, content) in samples["files"].as_object().unwrap() {
            fs::write(home.join(name), content.to_string()).unwrap();
        }
        let rules = sso.rules(&samples["files"]["rules.json"]);
        fs::write(home.join("rules.json"), rules.to_string()).unwrap();

        let nodes = std::mem::take(&mut sso.nodes);
        let cluster = ClusterFixture { nodes, home: tempfile::tempdir().unwrap() };
        // The last tool appears later, and is quarantined.
        let tools = ["pay", "post", "read", "send", "sample_tool"].map(|name| tool(name, ""));
        let server = cluster.server("desk", &[json!(tools[..4])]);
        server.lock().pages = vec![json!(tools)];
        cluster.agent("desk", &json!({})).list();
        sso.nodes = cluster.nodes;

        let variables = BTreeMap::from([
            ("$HOME".to_owned(), home.display().to_string()),
            ("$UPSTREAM".to_owned(), upstream.server.clone()),
        ]);
        let mut bank = Self { sso, variables, _upstream: upstream };
        for step in samples["before"].as_array().unwrap() {
            let line = bank.expand(step.get("run").unwrap_or(step));
            let Some(name) = step["as"].as_str() else {
                bank.act(bank.node(), &line);
                continue;
            };
            let output = bank.node().json(&Vec::from_iter(line.split_whitespace()));
            let value = word(output.pointer(word(&step["take"])).expect(&line));
            fs::write(home.join(name), value).unwrap();
            bank.variables.insert(format!("${name}"), value.to_owned());
        }
        bank
    }

    fn node(&self) -> &Node {
        &self.sso.nodes[0]
    }

    fn expand(&self, line: &Value) -> String {
        let variables = self.variables.iter();
        variables.fold(word(line).to_owned(), |line, (name, value)| line.replace(name, value))
    }

    /// Runs a command with the token of a user.
    fn run_as(&self, user: &str, line: &str) -> (i32, String) {
        run(self.node(), &format!("{line} --token-file={}/{user}", self.variables["$HOME"]))
    }

    /// Runs a command, or a step that begins with `@` and that no administrator takes.
    fn act(&self, node: &Node, line: &str) -> String {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("@call", tool) => {
                let params =
                    format!(r#"{{"name":"{tool}","arguments":{{"id":"1"}},{}}}"#, http::META);
                let body = format!(
                    r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#
                );
                let headers = http::call_headers(&self.variables["$AGENT"], tool);
                http::send("POST", &(node.address("data") + "/mcp/desk/"), &headers, &body).body
            }
            ("@confirm", tool) => {
                self.act(node, &format!("@call {tool}"));
                let requests = node.json(&["approval", "list"]);
                let mut requests = requests.as_array().unwrap().iter();
                let request = requests.find(|request| request["tool"] == tool).unwrap();
                MyAccess::sign_in(&self.sso, "sam").confirm(word(&request["id"]), false).body
            }
            ("@sign-in", user) => self.sso.sign_in(user, "shop").to_string(),
            ("@deactivate", user) => {
                let token = &self.variables["$SCIM"];
                let headers =
                    format!("Authorization: Bearer {token}\r\nContent-Type: application/json\r\n");
                let body = json!({"userName": user, "active": false}).to_string();
                http::send("POST", &self.sso.at("/scim/v2/Users"), &headers, &body).body
            }
            _ => succeed(node, line),
        }
    }

    fn has(&self, node: &Node, sample: &Value) -> bool {
        self.act(node, &self.expand(&sample["view"])).contains(word(&sample["shows"]))
    }

    /// Makes a sample's change: in vain as a foreign team, and then under two-person control.
    fn change(&self, sample: &Value) {
        let line = self.expand(&sample["change"]);
        if line.starts_with('@') {
            self.act(self.node(), &line);
            return;
        }
        // The same line succeeds below, so it is the team that is refused.
        let (exit, output) = self.run_as("FOREIGN", &line);
        assert!(![0, PENDING].contains(&exit), "a foreign team ran `{line}`: {output}");
        if sample["waits"] == false {
            assert!(!self.has(self.node(), sample), "a foreign team has made {sample}");
            let (exit, output) = self.run_as("AUTHOR", &line);
            return assert_eq!(exit, 0, "{line}: {output}");
        }
        let (exit, output) = self.run_as("AUTHOR", &line);
        assert_eq!(exit, PENDING, "{line}: {output}");
        assert!(!self.has(self.node(), sample), "one administrator has made {sample}");
        let id = &Regex::new(r"approval approve (\w+)").unwrap().captures(&output).unwrap()[1];
        let shown = succeed(self.node(), &format!("approval show {id}"));
        assert!(!shown.contains("cannot describe"), "{shown}");
        let (exit, output) = self.run_as("APPROVER", &format!("approval approve {id}"));
        assert_eq!(exit, 0, "{line}: {output}");
    }

    fn restored(&self) -> Node {
        let backup = self.sso.home.path().join("backup");
        let dir = self.sso.home.path().join("restored");
        succeed(self.node(), &format!("backup create {}", backup.display()));
        let key = format!("--seal-key={}/keys/seal.key", self.node().dir.display());
        let output = restore(&backup, &dir, &["--grants=keep", &key]);
        assert!(output.status.success(), "{output:?}");
        let node = Node::serve(&dir);
        succeed(&node, "lock remove 00000000 --break-glass restored");
        node
    }

    /// Applies the export to an empty cluster. Returns what then counts as managed.
    fn managed_after_apply(&self, exported: &str) -> Value {
        let empty = ClusterFixture::of(1, "\n[sso]\nlisten = \"127.0.0.1:0\"\n");
        let file = empty.file("all.yaml", &exported);
        assert_has(&succeed(self.node(), &format!("plan {file} --prune")), "no changes");
        empty.run("credential set sign-in --from env:VALUE", 0);
        empty.run(&format!("apply {file}"), 0);
        assert_eq!(export(&empty.nodes[0]), exported);
        empty.api(0, &empty.token(), "GET configuration/managed", "").json()
    }
}

fn export(node: &Node) -> String {
    stdout(&node.run(&["export"]))
}

#[test]
fn every_kind_of_object_works_with_teams_approval_files_and_backups() {
    let text = fs::read_to_string(tollbook_kit::repository(SAMPLES)).unwrap();
    let samples: Value = text.parse().unwrap();
    let kinds = Vec::from_iter(ObjectKind::ALL.iter().map(|kind| {
        let sample = samples["kinds"].get(kind.name());
        (kind.name(), sample.unwrap_or_else(|| panic!("add a sample of {kind:?} to {SAMPLES}")))
    }));
    let flag = |sample: &Value, name: &str| sample[name].as_bool().expect(name);
    let bank = Bank::start(&samples);

    // The two-person setting comes last, because its sample relaxes it.
    let mut ordered = kinds.clone();
    ordered.sort_by_key(|(kind, _)| *kind == ObjectKind::TwoPerson.name());
    let mut exported = export(bank.node());
    let mut wrong = Vec::new();
    let mut expect = |holds: bool, kind: &str, field: &str| {
        wrong.extend((!holds).then(|| format!("{kind}: `{field}` does not hold")));
    };
    for (kind, sample) in ordered {
        bank.change(sample);
        expect(bank.has(bank.node(), sample), kind, "shows");
        let view = bank.expand(&sample["view"]);
        let is_seen = !view.starts_with('@') && {
            let (exit, seen) = bank.run_as("FOREIGN", &view);
            exit == 0 && seen.contains(word(&sample["shows"]))
        };
        expect(is_seen == flag(sample, "teams_see"), kind, "teams_see");
        let former = std::mem::replace(&mut exported, export(bank.node()));
        expect((exported != former) == flag(sample, "exported"), kind, "exported");
    }

    let managed = bank.managed_after_apply(&exported);
    let restored = bank.restored();
    expect(export(&restored) == exported, "the whole export", "restored");
    for (kind, sample) in kinds {
        let name = sample["managed"].as_str();
        expect(name.is_none_or(|name| managed.get(name).is_some()), kind, "managed");
        expect(bank.has(&restored, sample) == flag(sample, "restored"), kind, "restored");
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_new_policy_widens_access_however_a_plan_gives_it() {
    let sso = SsoFixture::start(1, "");
    let node = &sso.nodes[0];
    succeed(node, "team add red");
    succeed(node, "server add red.shop --url http://127.0.0.1:9/mcp --team red");
    let issuer = json!({"issuer": "ci", "audience": "a", "jwks_url": "https://ci.example/keys"});
    let grant = json!({"server": "shop", "policy": "red.open", "issuer": "ci"});
    let rule = json!({"server": "red.shop", "policy": "red.open", "groups": ["staff"]});
    for mut files in [
        json!({"issuers": {"ci": issuer}, "grants": {"bot": grant}}),
        json!({"team": "red", "sso": {"grants": [rule]}}),
    ] {
        files["policies"] = json!({"red.open": {"document": {"version": "1", "default": "allow"}}});
        let (_, plan) = run(node, &format!("plan {}", sso.file(&files)));
        assert_has(&plan, "+ policy red.open  (widens access)");
    }
}
