//! What the admin API lists after a step: the objects that the next step can name, and the
//! restrictions that the assertions follow. In process, it comes from the state, which is faster.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use tollbook_kit::issuer::word;
use tollbook_state::command::{GuardrailScope, ServerId, TwoPersonMode};
use tollbook_state::{Grant, State};

use super::cluster::{Author, HistoryCluster};

#[derive(Clone, Debug)]
pub(super) struct ListedServer {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) team: Option<String>,
    /// All that apply to it.
    pub(super) guardrails: BTreeSet<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Inventory {
    pub(super) servers: Vec<ListedServer>,
    pub(super) policies: Vec<Value>,
    pub(super) locks: Vec<Value>,
    pub(super) guardrails: Vec<Value>,
    pub(super) is_mode_everything: bool,
    /// The unrevoked grants, their servers and the roles, as [`super::lasting`] names them.
    pub(super) access: BTreeSet<String>,
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

impl Inventory {
    pub(super) fn read(cluster: &HistoryCluster) -> Self {
        cluster.read_state(Self::of_state).unwrap_or_else(|| Self::of_api(cluster))
    }

    fn of_state(state: &State) -> Self {
        let server_name = |id: &ServerId| state.servers.get(id).map(|server| &server.name);
        let servers = state.servers.iter().map(|server| ListedServer {
            id: uuid::Uuid::from_bytes(server.id.0).to_string(),
            name: server.name.clone(),
            team: state.teams.team_of_server(server.id).map(str::to_owned),
            guardrails: state.guardrails_on(server.id).iter().map(|it| it.name.clone()).collect(),
        });
        let policy = |name| json!({"name": name, "team": state.teams.team_of_policy(name)});
        let locks = state.locks.active(state.now()).map(|lock| {
            let server = lock.terms.target.server.as_ref().and_then(server_name);
            let expires = lock.terms.until.map(|end| end.0);
            json!({"id": lock.terms.id.to_string(), "server": server, "expires": expires})
        });
        let guardrails = state.teams.guardrails().into_iter().map(|(policy, scopes)| {
            let servers = scopes.iter().filter_map(|scope| match scope {
                GuardrailScope::Server(id) => server_name(id),
                GuardrailScope::All | GuardrailScope::Team(_) => None,
            });
            json!({"policy": policy, "applies_to": {"servers": Vec::from_iter(servers)}})
        });
        Self {
            servers: servers.collect(),
            policies: state.policies.iter().map(|it| policy(&it.name)).collect(),
            locks: locks.collect(),
            guardrails: guardrails.collect(),
            access: access_of_state(state),
            is_mode_everything: state.changes.two_person_mode() == TwoPersonMode::Everything,
        }
    }

    pub(super) fn of_api(cluster: &HistoryCluster) -> Self {
        let list = |path| cluster.get(Author::Centre, path).as_array().expect(path).clone();
        let servers = list("servers").into_iter().map(|server| ListedServer {
            id: word(&server["id"]).to_owned(),
            name: word(&server["name"]).to_owned(),
            team: server["team"].as_str().map(str::to_owned),
            guardrails: items(&server["guardrails"]).iter().map(|it| word(it).to_owned()).collect(),
        });
        let mode = cluster.get(Author::Centre, "second-person");
        Self {
            servers: servers.collect(),
            policies: list("policies"),
            locks: list("locks"),
            guardrails: list("guardrails"),
            access: access_of_api(&list("grants?revoked=false"), &list("admins")),
            is_mode_everything: mode["setting"] == "everything",
        }
    }

    pub(super) fn server(&self, id: &str) -> Option<&ListedServer> {
        self.servers.iter().find(|server| server.id == id)
    }
}

fn grant_entries<'a>(
    name: &str,
    owner: Option<&str>,
    servers: impl Iterator<Item = &'a str>,
) -> Vec<String> {
    let mut all = Vec::from_iter(servers.map(|server| format!("server {server} of {name}")));
    all.push(format!("grant {name}"));
    all.extend(owner.map(|owner| format!("owned {name} by {owner}")));
    all
}

fn access_of_state(state: &State) -> BTreeSet<String> {
    let grants = state.grants.after_label("").filter(|grant| grant.has_token()).flat_map(|grant| {
        let servers = state.parts_of(grant).filter_map(|(_, part)| state.servers.get(&part.server));
        grant_entries(&grant.label, grant.owner.as_deref(), servers.map(|it| &*it.name))
    });
    grants.chain(state.roles.iter().map(|role| format!("role {}", role.user))).collect()
}

fn access_of_api(grants: &[Value], roles: &[Value]) -> BTreeSet<String> {
    let grants = grants.iter().filter(|grant| grant["parent"].is_null()).flat_map(|grant| {
        let servers = items(&grant["servers"]).iter().map(|part| word(&part["server"]));
        grant_entries(word(&grant["name"]), grant["owner"].as_str(), servers)
    });
    grants.chain(roles.iter().map(|role| format!("role {}", word(&role["person"])))).collect()
}

/// The fields of each list that a team sees of its objects. Others change with calls.
const TEAM_VIEW: [(&str, &[&str]); 8] = [
    ("servers", &["name", "revision", "guardrails"]),
    ("policies", &["name", "revision", "shadow"]),
    ("grants", &["name", "policy", "status", "expires"]),
    ("locks", &["id", "expires"]),
    ("credentials", &["name", "version"]),
    ("sets", &["sets"]),
    ("sign-in", &["rules"]),
    ("approvals", &["id", "change", "status"]),
];

/// Begins the line for a team's part of a grant that also has the servers of others.
pub(super) const SHARED_GRANT: &str = "part of a shared grant";

pub(super) fn team_view(cluster: &HistoryCluster, team: &'static str) -> BTreeSet<String> {
    let of_state = cluster.read_state(|state| team_view_of_state(state, team));
    of_state.unwrap_or_else(|| team_view_of_api(cluster, team))
}

fn team_view_of_state(state: &State, team: &str) -> BTreeSet<String> {
    let view = state.team_view(team);
    let mut lines = BTreeSet::from([
        format!("configuration: {:x?}", view.configuration_digest()),
        format!("sign-in: {:?}", view.sso_rules.get()),
    ]);
    let is_shared = |whole: &Grant| !whole.is_of_sign_ins() && state.team_of_grant(whole).is_none();
    let shared = view.grants.iter().filter(|part| is_shared(state.token_holder(part)));
    lines.extend(shared.map(|grant| format!("{SHARED_GRANT}: {}", grant.label)));
    lines.extend(view.object_digests().map(|object| format!("{object:x?}")));
    lines.extend(view.locks.active(state.now()).map(|lock| format!("{lock:?}")));
    lines
        .extend(view.credentials.iter().map(|it| format!("credential {} {}", it.name, it.version)));
    lines.extend(view.changes.iter().map(|it| format!("request {} {:?}", it.id, it.status)));
    lines.extend(view.requests.iter().map(|it| format!("request {} {:?}", it.id, it.status)));
    lines
}

fn team_view_of_api(cluster: &HistoryCluster, team: &'static str) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for (path, fields) in TEAM_VIEW {
        let shown = cluster.get(Author::AdministratorOf(team), path);
        for item in shown.as_array().cloned().unwrap_or_else(|| vec![shown]) {
            let part = item["name"].as_str().filter(|it| path == "grants" && it.contains('/'));
            lines.extend(part.map(|name| format!("{SHARED_GRANT}: {name}")));
            let values = fields.iter().map(|field| item[field].to_string());
            lines.insert(format!("{path}: {}", Vec::from_iter(values).join(" ")));
        }
    }
    lines
}
