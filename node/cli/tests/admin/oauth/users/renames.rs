//! A property test: users are renamed at random, by an administrator or at the provider, and their
//! names are reused. Whatever selects a user must agree with a model.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_kit::issuer::word;
use tollbook_kit::{assert_has, eventually, http, text};

use crate::oauth::fixture::SsoFixture;
use crate::tools::fixture::{always_asks, request_in};

const NAMES: [&str; 4] = ["ann", "bob", "cat", "dan"];
const STEPS: usize = 32;
const QUOTA: usize = 3;
const IDENTITY: &str = "AGE-SECRET-KEY-1LSFHHEFRMDUT0Y694KM67N9ZPCTRLETHWPSJ7AC2UJEUAY20RP0Q0AMGGX";
const RECIPIENT: &str = "age1pz0mcdxz7f4rvysjlqqfsc6u25cjgnrvp54rjca3cg74yghq833s8q2c80";

#[derive(Debug, Default)]
struct ModelUser {
    id: String,
    /// None once the user is removed.
    name: Option<&'static str>,
    all_names: Vec<&'static str>,
    is_sso: bool,
    /// The endpoint and token of the user's agent.
    agent: (String, String),
    calls: Vec<String>,
}

struct World {
    fixture: SsoFixture,
    random: [u8; 32],
    users: Vec<ModelUser>,
    /// Used quota, which a removed user leaves with the name.
    used: BTreeMap<&'static str, usize>,
    allowed: usize,
}

fn call_ids(rows: &Value) -> Vec<&str> {
    let rows = rows.as_array().unwrap().iter();
    rows.map(|row| word(&row["call"])).collect()
}

impl World {
    fn new(seed: &str) -> Self {
        let world = Self {
            fixture: SsoFixture::start(1, ""),
            random: Sha256::digest(seed).into(),
            users: Vec::new(),
            used: BTreeMap::new(),
            allowed: 0,
        };
        let limit = json!({"counter": "c", "scope": "owner", "window": "month", "max": QUOTA});
        let tools = json!({"pay": {"limits": [limit]}, "ask": always_asks()});
        let policy = json!({"version": "1", "default": "deny", "tools": tools});
        world.json(&format!("policy apply all {}", world.fixture.file(&policy)));
        world.add_role("boss", "approver", "boss");
        world.add_role("ida", "auditor", "ida");
        fs::write(world.fixture.home.path().join("key"), IDENTITY).unwrap();
        world
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = Sha256::digest(self.random).into();
        usize::from(self.random[0]) % bound
    }

    /// The exit code, stdout and stderr. `~` stands for the test's folder.
    fn run(&self, line: &str) -> (i32, String, String) {
        let home = self.fixture.home.path().to_str().unwrap();
        let words = Vec::from_iter(line.split_whitespace().map(|it| it.replace('~', home)));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let output = self.fixture.nodes[0].run_with(&words, "");
        (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        let (code, out, err) = self.run(&format!("{line} --output json"));
        assert_eq!(code, 0, "{line}: {out}{err}");
        serde_json::from_str(&out).unwrap_or_default()
    }

    fn add_role(&self, name: &str, role: &str, file: &str) {
        let made = self.json(&format!("role add {name} --role {role}"));
        fs::write(self.fixture.home.path().join(file), word(&made["token"])).unwrap();
    }

    /// Signs in, or creates a grant.
    fn connect(&mut self, at: usize, name: &str) {
        self.users[at].agent = if self.users[at].is_sso {
            self.fixture.provider.state().habits["claims"] = json!({ "email": name });
            let tokens = self.fixture.sign_in(&format!("account{at}"), "shop");
            (self.fixture.at("/mcp/shop"), word(&tokens["access_token"]).into())
        } else {
            let grant =
                self.json(&format!("grant create g{at} --server shop --policy all --user {name}"));
            (word(&grant["endpoint"]).into(), word(&grant["token"]).into())
        };
    }

    /// Whether the call was allowed, and the response.
    fn call(&mut self, at: usize, tool: &str) -> (bool, String) {
        let (url, token) = &self.users[at].agent;
        let headers =
            format!("Authorization: Bearer {token}\r\nContent-Type: application/json\r\n");
        let params = json!({"name": tool, "arguments": {"user": at}});
        let body = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params});
        let response = http::send("POST", url, &headers, &body.to_string());
        assert_eq!(response.status(), 200, "{response:?}");
        let earlier = self.users.iter().map(|user| user.calls.len()).sum();
        let intent = eventually(|| self.fixture.records("intent").into_iter().nth(earlier));
        self.users[at].calls.push(word(&intent["call"]).into());
        self.allowed += usize::from(intent["verdict"] == "allow");
        (intent["verdict"] == "allow", response.body)
    }

    fn holder(&self, name: &str) -> Option<usize> {
        self.users.iter().position(|user| user.name == Some(name))
    }

    fn ever_named(&self, name: &str) -> Vec<&ModelUser> {
        let users = self.users.iter();
        users.filter(|user| user.all_names.contains(&name)).collect()
    }

    fn step(&mut self) {
        let [name, other] = [(); 2].map(|()| NAMES[self.below(NAMES.len())]);
        let (at, name) = match (self.holder(name), self.holder(other), self.below(2)) {
            (None, None, _) | (None, _, 0) => (self.create(name), name),
            (None, Some(at), _) => (at, self.rename(at, name)),
            (Some(at), None, _) => (at, self.rename(at, other)),
            (Some(at), Some(_), 0) if !self.users[at].is_sso => {
                self.json(&format!("grant revoke g{at}"));
                self.connect(at, name);
                (at, name)
            }
            (Some(at), Some(_), _) => {
                self.json(&format!("user remove {name}"));
                self.json(&format!("user allow {name}"));
                self.users[at].name = None;
                return;
            }
        };
        let (is_allowed, response) = self.call(at, "pay");
        let used = self.used.entry(name).or_default();
        assert_eq!(is_allowed, *used < QUOTA, "{name}: {response}");
        *used += usize::from(is_allowed);
    }

    fn create(&mut self, name: &'static str) -> usize {
        let at = self.users.len();
        self.users.push(ModelUser {
            name: Some(name),
            all_names: vec![name],
            is_sso: at.is_multiple_of(2),
            ..ModelUser::default()
        });
        self.connect(at, name);
        self.add_role(name, "approver", &format!("token{at}"));
        let changes = self.json("audit changes --object role");
        let role = changes.as_array().unwrap().last().unwrap();
        let mut fields = role["fields"].as_array().unwrap().iter();
        let id = word(&fields.find(|it| it["name"] == "user_id").unwrap()["after"]).to_owned();
        assert!(self.users.iter().all(|user| user.id != id), "{id}");
        self.users[at].id = id;
        at
    }

    /// The user asks for approval under the old name, and cannot give it under the new one.
    fn rename(&mut self, at: usize, to: &'static str) -> &'static str {
        let earlier = request_in(&self.call(at, "ask").1);
        let from = self.users[at].name.replace(to).unwrap();
        if self.users[at].is_sso {
            self.connect(at, to);
        } else {
            self.json(&format!("user rename {from} {to}"));
        }
        self.users[at].all_names.push(to);
        let moved = self.used.remove(from).unwrap_or(0);
        *self.used.entry(to).or_default() += moved;
        let approve = |request| format!("approval approve {request} --token-file");
        assert_ne!(self.run(&format!("{} ~/token{at}", approve(&earlier))).0, 0);
        let request = request_in(&self.call(at, "ask").1);
        assert_has(&self.run(&format!("{} ~/token{at}", approve(&request))).2, "own");
        self.json(&format!("{} ~/boss", approve(&request)));
        assert!(self.call(at, "ask").0);
        to
    }

    /// Searches by user, both through the node (which uses its state) and directly in the files.
    fn check_search(&self, name: &str) {
        let all = self.ever_named(name);
        let by_id = self.users.iter().find(|user| user.id == name);
        let holder = self.holder(name).map(|at| &self.users[at]);
        let only = all.first().copied().filter(|_| all.len() == 1);
        let selected = by_id.or(holder).or(only);
        for search in ["calls --user", "calls ~/n0/log --user", "search --user"] {
            let (code, out, err) = self.run(&format!("audit {search} {name} --output json"));
            assert_eq!(code != 0, selected.is_none() && all.len() > 1, "{search} {name}: {err}");
            if code == 0 {
                let calls = selected.map(|user| user.calls.clone()).unwrap_or_default();
                assert_eq!(call_ids(&out.parse().unwrap()), calls, "{search} {name}");
            }
            for user in all.iter().filter(|_| (2..10).contains(&all.len())) {
                assert_has(&err, &user.id);
            }
        }
    }

    fn recheck(&self, folder: &str, filter: &str) -> Value {
        let payloads = format!("--payloads --recipient {RECIPIENT} --token-file ~/ida");
        self.json(&format!("audit export ~/n0 ~/{folder} {filter} {payloads}"));
        let (_, out, _) =
            self.run(&format!("audit recheck ~/{folder} -i ~/key --trust-included --output json"));
        let report: Value = out.parse().unwrap();
        assert_eq!(report["calls"]["violating"], 0, "{report}");
        report
    }

    fn check_evidence(&self, user: &ModelUser) {
        let id = &user.id;
        self.check_search(id);
        self.recheck(id, &format!("--user {id}"));
        let file = self.fixture.home.path().join(id).join("partial/records.jsonl");
        let records = fs::read_to_string(file).unwrap();
        let report = self.run(&format!("audit report ~/n0 --user {id} --format csv")).1;
        let changes = self.json(&format!("audit changes --name {id}")).to_string();
        assert_eq!(changes.matches("owner_rename").count(), user.all_names.len() - 1);
        for other in &self.users {
            for call in &other.calls {
                assert_eq!([records.contains(call), report.contains(call)], [other.id == *id; 2]);
            }
            assert_eq!(
                [records.contains(&other.id), changes.contains(&other.id)],
                [other.id == *id; 2]
            );
        }
    }

    fn check_counts(&self) {
        let node = &self.fixture.nodes[0];
        let token = fs::read_to_string(node.dir.join("admin.token")).unwrap();
        let bearer = format!("Authorization: Bearer {}\r\n", token.trim());
        let url = node.address("admin") + "/api/v1/counts?by=user";
        let counts = eventually(|| {
            let counts: Value = http::send("GET", &url, &bearer, "").body.parse().unwrap();
            (counts["behind"] == 0).then_some(counts)
        });
        for user in &self.users {
            let mut rows = counts["rows"].as_array().unwrap().iter();
            let row = rows.find(|row| row["user_id"] == user.id).unwrap();
            assert_eq!(row["user"], json!(user.all_names.last()));
            assert_eq!(row["count"], user.calls.len());
        }
    }

    /// Erases each user in turn. A hold on a name covers all who have had it.
    fn check_erasure(&self, held: &str) {
        let erase = |user: &str| self.run(&format!("audit erase --user {user} --since 2020-01-01"));
        for name in NAMES.iter().filter(|name| self.ever_named(name).len() > 1) {
            assert_has(&erase(name).2, "usr_");
        }
        let mut erased = BTreeSet::new();
        for user in &self.users {
            let (code, _, err) = erase(&user.id);
            if user.all_names.contains(&held) {
                assert_has(&err, "lawsuit");
            } else {
                assert_eq!(code, 0, "{err}");
                erased.extend(user.calls.iter().map(String::as_str));
            }
            let rows = self.json("audit calls --arguments --token-file ~/ida");
            for row in rows.as_array().unwrap() {
                assert_eq!(
                    row["arguments"].is_null(),
                    erased.contains(word(&row["call"])),
                    "{row}"
                );
            }
        }
    }
}

#[test]
fn evidence_holds_and_approvals_follow_users_through_random_renames() {
    let seed = std::env::var("PROPTEST_RNG_SEED").unwrap_or_default();
    let mut world = World::new(&seed);
    let mut held = "";
    for step in 0..STEPS {
        world.step();
        world.check_search(NAMES[step % NAMES.len()]);
        if step == STEPS / 2 {
            held = world.users[0].all_names[0];
            world.json(&format!(
                "audit hold add lawsuit --user {held} --since 2020-01-01 --reason test"
            ));
        }
    }
    for user in &world.users {
        world.check_evidence(user);
    }
    let report = world.recheck("whole", "");
    assert_eq!(report["result"], "enforced", "{report}");
    assert_eq!(report["calls"]["confirmed"], world.allowed);
    world.check_counts();
    world.check_erasure(held);
}
