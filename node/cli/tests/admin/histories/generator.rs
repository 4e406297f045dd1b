//! Turns a seed into a request, from the templates in `changes.txt`. Each choice depends only on
//! the step's own seed and on the names to choose from, so a step stays the same when others are
//! left out.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_audit::hex;
use tollbook_kit::issuer::{SECRET, now_seconds, word};

use super::cluster::{Author, HistoryCluster};
use super::inventory::{Inventory, items};

pub(super) const TEAMS: [&str; 2] = ["red", "blue"];
pub(super) const USERS: [&str; 6] = ["ann", "anne", "carl", "dora", "eve", "eva"];

static FEATURES: LazyLock<BTreeMap<String, Value>> =
    LazyLock::new(|| serde_json::from_str(include_str!("features.json")).unwrap());
static CHOICE: LazyLock<Regex> = LazyLock::new(|| Regex::new("<([^<>]*)>").unwrap());
static PLACEHOLDER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$([a-z_]+)(?:\(([a-z,-]*)\))?").unwrap());

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StepSeed(u64);

impl StepSeed {
    pub(super) fn new(history: u64, step: u64) -> Self {
        Self(Self(history).draw(&step.to_string()))
    }

    /// A random number for this purpose: FNV-1a, and the last step of `SplitMix64`.
    pub(super) fn draw(self, purpose: &str) -> u64 {
        let mix = |sum: u64, byte| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        let sum = self.0.to_be_bytes().into_iter().chain(purpose.bytes()).fold(1, mix);
        let sum = (sum ^ (sum >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (sum ^ (sum >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 16
    }

    pub(super) fn happens(self, purpose: &str, percent: u64) -> bool {
        self.draw(purpose) % 100 < percent
    }

    fn one_of<T: Copy>(self, purpose: &str, all: &[T]) -> T {
        all[usize::try_from(self.draw(purpose)).unwrap() % all.len()]
    }

    /// Chooses by `key`, which must be the same in every run, unlike an ID.
    fn choose<T>(
        self,
        purpose: &str,
        all: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> String,
    ) -> Option<T> {
        all.into_iter().min_by_key(|item| self.draw(&format!("{purpose} {}", key(item))))
    }
}

#[derive(Debug)]
pub(super) struct Template {
    weight: u64,
    author: &'static str,
    /// The method, the path and the body.
    pub(super) text: &'static str,
}

pub(super) fn lines(file: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = file.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(' ').unwrap())
}

pub(super) fn templates() -> &'static [Template] {
    static ALL: LazyLock<Vec<Template>> = LazyLock::new(|| {
        let all = lines(include_str!("changes.txt")).map(|(weight, rest)| {
            let (author, text) = rest.split_once(' ').unwrap();
            Template { weight: weight.parse().unwrap(), author, text }
        });
        all.collect()
    });
    &ALL
}

impl Template {
    pub(super) fn of(seed: StepSeed) -> &'static Self {
        let mut left = seed.draw("template") % templates().iter().map(|it| it.weight).sum::<u64>();
        let is_drawn = |template: &&Self| {
            let is_drawn = left < template.weight;
            left = left.saturating_sub(template.weight);
            is_drawn
        };
        templates().iter().find(is_drawn).unwrap()
    }

    pub(super) fn is_change(&self) -> bool {
        !self.text.starts_with("USER")
    }

    pub(super) fn author(&self, seed: StepSeed) -> Author {
        let team = seed.one_of("team", &TEAMS);
        match (self.author, seed.draw("author") % 10) {
            ("centre", _) | ("any", 0..4) => Author::Centre,
            (_, 4) => Author::CentreFor(seed.one_of("for team", &["red", "blue", "green"])),
            _ => Author::AdministratorOf(team),
        }
    }

    /// The method and the path, with each of the path's choices.
    pub(super) fn routes(&self) -> Vec<String> {
        let route = Vec::from_iter(self.text.splitn(3, ' ').take(2)).join(" ");
        let Some(choice) = CHOICE.captures(&route) else {
            return vec![route];
        };
        choice[1].split('|').map(|option| route.replace(&choice[0], option)).collect()
    }
}

/// A request for a change or for access that a step has made.
#[derive(Clone, Debug)]
pub(super) struct RequestChoice<'a> {
    pub(super) id: &'a str,
    pub(super) seed: StepSeed,
}

pub(super) struct Generator<'a> {
    pub(super) seed: StepSeed,
    pub(super) author: Author,
    pub(super) cluster: &'a HistoryCluster,
    pub(super) inventory: &'a Inventory,
    pub(super) requests: Vec<RequestChoice<'a>>,
    /// The central files at earlier steps.
    pub(super) exports: &'a [(StepSeed, Value)],
}

impl Generator<'_> {
    /// `None` if the template names an object of a kind that has none.
    pub(super) fn fill(&self, template: &str) -> Option<String> {
        let mut text = template.to_owned();
        while CHOICE.is_match(&text) {
            let choose = |found: &Captures<'_>| {
                self.seed.one_of(&found[0], &Vec::from_iter(found[1].split('|'))).to_owned()
            };
            text = CHOICE.replace_all(&text, choose).into_owned();
        }
        let mut is_complete = true;
        let filled = PLACEHOLDER.replace_all(&text, |found: &Captures<'_>| {
            let value = self.value(&found[1], found.get(2).map_or("", |it| it.as_str()));
            is_complete &= value.is_some();
            value.unwrap_or_default()
        });
        is_complete.then(|| filled.into_owned())
    }

    fn value(&self, name: &str, argument: &str) -> Option<String> {
        let (cluster, seed) = (self.cluster, self.seed);
        let central = |path| cluster.get(Author::Centre, path);
        Some(match name {
            "url" => cluster.mock.url(),
            "provider" => cluster.provider.url.clone(),
            "provider_secret" => SECRET.to_owned(),
            "provider_settings" => self.provider_settings().to_string(),
            "scim_hash" => hex(&cluster.scim_token.hash().0),
            "hash" => hex(&Sha256::digest(seed.0.to_be_bytes())),
            "today" => today(),
            "user" => seed.one_of(name, &USERS).to_owned(),
            "new_name" => self.new_name(),
            "server" => self.server(name)?,
            "policy" => self.policy(name, self.usual_team())?,
            "policy_for_server" => self.policy_for(name, &self.server("server")?)?,
            "policies_of_server" => self.policies_of_server()?,
            "guardrail" => self.policy(name, Some(None))?,
            "features" => document(argument.split(',')).to_string(),
            "document" => self.document().to_string(),
            "extended" => self.extended(&self.value("policy", "")?)?.to_string(),
            "central_rules" => self.central_rules().to_string(),
            "team_rules" => json!({"grants": self.grant_rules()}).to_string(),
            "edited_export" => self.edited_export()?.to_string(),
            "earlier_export" => {
                seed.choose(name, self.exports, |(seed, _)| seed.0.to_string())?.1.to_string()
            }
            "workload_keys" => crate::issuers::jwks(&[1]).to_string(),
            "team_groups" => all_team_groups().to_string(),
            "grant" => self.field_of(&self.list("grants"), &["server", "owner"], "name")?,
            "credential" => {
                let all = self.list("credentials");
                let own = items(&all).iter().filter(|it| it["name"] != "sign-in").cloned();
                self.field_of(&own.collect(), &["name"], "name")?
            }
            "lock" => self.field_of(&self.list("locks"), &["target"], "id")?,
            "sign_in" => self.field_of(&central("sign-ins"), &["owner"], "id")?,
            "review_row" => {
                // Without its authors' roles, the rest of a history would change nothing.
                let is_spare = |row: &&Value| {
                    row["kind"] != "role" || row["owner"] == "rita" || row["owner"] == "ralf"
                };
                let all = self.list("access/rows");
                let rows = items(&all["rows"]).iter().filter(is_spare).cloned().collect();
                self.field_of(&rows, &["kind", "server", "owner"], "row")?
            }
            "request" => {
                let key = |it: &&RequestChoice<'_>| it.seed.0.to_string();
                seed.choose(name, &self.requests, key)?.id.to_owned()
            }
            "call_request" => {
                let all = central("approvals?pending=true");
                let calls = items(&all).iter().filter(|it| it["change"].is_null()).cloned();
                self.field_of(&calls.collect(), &["server", "owner", "tool"], "id")?
            }
            "tools_hash" | "definition" => {
                let tools = self.list(&format!("servers/{}/tools", self.server("server")?));
                let extra = items(&tools["tools"]).iter().find(|tool| tool["name"] == "extra")?;
                word(if name == "definition" { &extra["hash"] } else { &tools["hash"] }).to_owned()
            }
            _ => panic!("no generator fills in `${name}`"),
        })
    }

    fn list(&self, path: &str) -> Value {
        self.cluster.get(self.author, path)
    }

    /// A field of one item of a list, which is chosen by its `keys`.
    fn field_of(&self, list: &Value, keys: &[&str], field: &str) -> Option<String> {
        let key = |item: &&Value| keys.iter().map(|key| item[key].to_string()).collect();
        Some(word(&self.seed.choose(field, items(list), key)?[field]).to_owned())
    }

    /// The team whose objects the step names, or `None` for any. A team sometimes tries another's.
    #[expect(clippy::option_option, reason = "central objects have the team `None`")]
    fn usual_team(&self) -> Option<Option<&str>> {
        self.author.team().filter(|_| self.seed.happens("own", 95)).map(Some)
    }

    fn new_name(&self) -> String {
        let prefix = self.seed.one_of("prefix", &["core", "core", "red"]);
        let letter = self.seed.one_of("letter", &["a", "b", "c", "d"]);
        format!("{}.{letter}", self.author.team().unwrap_or(prefix))
    }

    fn server(&self, purpose: &str) -> Option<String> {
        let team = self.usual_team();
        let servers = self.inventory.servers.iter();
        let own = servers.filter(|server| team.is_none_or(|team| server.team.as_deref() == team));
        self.seed.choose(purpose, own.map(|server| server.name.clone()), String::clone)
    }

    #[expect(clippy::option_option, reason = "as in `usual_team`")]
    fn policy(&self, purpose: &str, team: Option<Option<&str>>) -> Option<String> {
        let all = self.inventory.policies.iter();
        let own = all.filter(|policy| team.is_none_or(|team| policy["team"].as_str() == team));
        self.seed.choose(purpose, own.map(|policy| word(&policy["name"]).to_owned()), String::clone)
    }

    fn policy_for(&self, purpose: &str, server: &str) -> Option<String> {
        let team = self.inventory.servers.iter().find(|it| it.name == server)?.team.as_deref();
        let is_central = self.author.team().is_none() && self.seed.happens("central policy", 30);
        self.policy(purpose, Some(team.filter(|_| !is_central)))
    }

    fn policies_of_server(&self) -> Option<String> {
        let (server, grants) = (self.server("server")?, self.list("grants"));
        let parts = items(&grants).iter().flat_map(|it| items(&it["servers"]).iter().chain([it]));
        let used = parts.filter(|part| part["server"] == server).map(|part| word(&part["policy"]));
        let mut used = Vec::from_iter(used.filter(|policy| !policy.is_empty()));
        used.sort_unstable();
        used.dedup();
        Some(json!(used).to_string())
    }

    fn document(&self) -> Value {
        let chosen = FEATURES.keys().filter(|name| self.seed.happens(name, 14));
        let mut document = document(chosen.map(String::as_str));
        if self.seed.happens("denies by default", 20) {
            document["default"] = "deny".into();
        }
        document
    }

    /// A policy's active text with one more feature, which often tightens it.
    fn extended(&self, policy: &str) -> Option<Value> {
        let active = self.cluster.get(Author::Centre, &format!("policies/{policy}"));
        let mut document = serde_json::from_str(active["text"].as_str()?).ok()?;
        merge(&mut document, self.seed.choose("feature", &*FEATURES, |it| it.0.clone())?.1);
        Some(document)
    }

    fn provider_settings(&self) -> Value {
        json!({
            "issuer": self.cluster.provider.url, "client_id": "gate", "owner": "email",
            "client_secret": "stored:sign-in", "groups": "groups", "networks": ["127.0.0.0/8"],
        })
    }

    fn central_rules(&self) -> Value {
        let grants = self.grant_rules();
        let mut rules =
            json!({"version": "1", "provider": self.provider_settings(), "grants": grants});
        if self.seed.happens("limits groups", 20) {
            rules["team_groups"] = json!({"red": ["contractors"]});
        } else if self.seed.happens("lists groups", 90) {
            rules["team_groups"] = all_team_groups();
        }
        rules
    }

    fn grant_rules(&self) -> Vec<Value> {
        let rule = |(at, group): (usize, &str)| {
            let server = self.server(&format!("server {}", at / 2))?;
            let policy = self.policy_for(&format!("policy {at}"), &server)?;
            let mut rule = json!({"server": server, "policy": policy});
            if self.seed.happens(&format!("has group {at}"), 90) {
                rule["groups"] = json!([group]);
            }
            if self.seed.happens(&format!("on request {at}"), 25) {
                rule["request"] = json!({"max": self.seed.one_of("max", &["1h", "1d", "30d"])});
            }
            Some(rule)
        };
        let count = if self.author.team().is_some() { 4 } else { 2 };
        ["contractors", "staff"]
            .into_iter()
            .cycle()
            .take(count)
            .enumerate()
            .filter_map(rule)
            .collect()
    }

    /// The author's files, with a server under a new name, or with a policy extended.
    fn edited_export(&self) -> Option<Value> {
        let mut files = self.list("configuration").get("configuration")?.clone();
        let one_of = |section: &str| {
            let names = files[section].as_object()?.keys().cloned();
            self.seed.choose(section, names, String::clone)
        };
        if self.seed.happens("extends a policy", 40) {
            let policy = one_of("policies")?;
            files["policies"][&policy] = json!({"document": self.extended(&policy)?});
            return Some(files);
        }
        let (old, new) = (one_of("servers")?, self.new_name());
        let definition = files["servers"].as_object_mut()?.remove(&old)?;
        files["servers"][&new] = definition;
        let field = |name: &str| format!(r#""server":"{name}""#);
        serde_json::from_str(&files.to_string().replace(&field(&old), &field(&new))).ok()
    }
}

fn all_team_groups() -> Value {
    json!({"red": ["contractors", "staff"], "blue": ["contractors", "staff"]})
}

fn document<'a>(features: impl Iterator<Item = &'a str>) -> Value {
    let mut document = json!({"version": "1", "default": "allow"});
    features.for_each(|name| merge(&mut document, &FEATURES[name]));
    document
}

fn merge(into: &mut Value, more: &Value) {
    match (into, more) {
        (Value::Object(fields), Value::Object(more)) => {
            for (name, value) in more {
                merge(fields.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(list), Value::Array(more)) => {
            let new = Vec::from_iter(more.iter().filter(|item| !list.contains(item)).cloned());
            list.extend(new);
        }
        (into, more) => more.clone_into(into),
    }
}

/// The date in UTC.
pub(super) fn today() -> String {
    let seconds = i64::try_from(now_seconds()).unwrap();
    jiff::Timestamp::from_second(seconds).unwrap().strftime("%F").to_string()
}
