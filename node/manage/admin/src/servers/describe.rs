//! Describes changes to upstream servers, their tool definitions and their credentials.

use serde_json::{Value, json};

use tollbook_api::PlanAction::Change;
use tollbook_api::{PlanItem, ServerConfig, StdioSandbox};
use tollbook_audit::hex;
use tollbook_state::ExternalCheck;
use tollbook_state::State;
use tollbook_state::command::TeamObject;
use tollbook_state::command::{Definition, OnChange, ServerId, ServerPut, ToolHashes, Upstream};
use tollbook_state::is_name_of_team;
use tollbook_upstream::routes::Route;
use tollbook_upstream::secret::Reference;

use super::{convert, operations};
use crate::declarative::items::{compared, item};

/// Any change to a server's definition counts as widening, because the definition decides where
/// credentials are sent.
pub(crate) fn server(state: &State, put: &ServerPut, mode: Option<OnChange>) -> PlanItem {
    let old = state.servers.get(&put.server);
    let old_mode = state.tools.inventory(put.server);
    let mode = mode.unwrap_or(old_mode.on_change);
    let old_mode = old_mode.on_change;
    let shown = |upstream, mode| with_limits_in_words(&convert::config(upstream, mode));
    let before = old.map(|old| shown(&old.upstream, old_mode));
    let after = shown(&put.upstream, mode);
    let mut item = compared("server", &put.name, before.as_ref(), &after);
    // Nobody reaches a new server until a grant names it, but SSO rules refer to servers by name.
    item.widens = state.sso_rules.targets().any(|(server, _)| server == put.name);
    if let Some(old) = old {
        let trust = |mode| OnChange::ALL.iter().position(|one| *one == mode);
        item.widens = old.upstream != put.upstream || trust(mode) > trust(old_mode);
        if trust(mode) > trust(old_mode) {
            // The new mode can accept these quarantined definitions without a review.
            for tool in state.tools.pins_of(put.server) {
                for definition in state.tools.waiting_of(tool) {
                    attach(&mut item, "unreviewed", &tool.name, definition);
                }
            }
        }
        if old.name != put.name {
            item.details.push(format!("name: {} -> {}", old.name, put.name));
            // SSO rules and approvers' limits refer to servers by name.
            item.widens = true;
        } else if before == Some(after) && item.widens {
            let config = |upstream| convert::config(upstream, mode);
            let detail = if config(&old.upstream) == config(&put.upstream) {
                "a value that is redacted here changes"
            } else {
                "confirms the reach that the server has had since before the upgrade"
            };
            item.details.push(detail.to_owned());
        }
    }
    if old.is_none_or(|old| old.upstream != put.upstream) {
        let mut warnings = operations::warnings(&put.upstream);
        warnings.extend(foreign_credentials(state, put));
        item.details.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    }
    item
}

/// A warning for each stored credential that the server gets, and that its team does not have.
fn foreign_credentials(state: &State, put: &ServerPut) -> Vec<String> {
    let mut teams = state.teams.iter().map(|(team, _)| &**team);
    let of_new = teams.find(|team| is_name_of_team(team, &put.name));
    let own = if state.servers.get(&put.server).is_some() {
        state.teams.team_of_server(put.server)
    } else {
        of_new
    };
    let warning = |name: String| {
        let team = state.teams.team_of(&TeamObject::Credential(name.clone()));
        let holder =
            team.map_or_else(|| "is central".to_owned(), |it| format!("belongs to team `{it}`"));
        (team != own).then(|| format!("the server gets the credential `{name}`, which {holder}"))
    };
    stored_credentials(state, &put.upstream).into_iter().filter_map(warning).collect()
}

/// The names of the shared credentials that a server gets.
pub(crate) fn stored_credentials(state: &State, upstream: &Upstream) -> Vec<String> {
    let Ok(route) = Route::new(upstream) else {
        return Vec::new();
    };
    let stored = route.references().filter(|it| matches!(it, Reference::Stored(_)));
    let names = stored.map(Reference::name).filter(|name| state.credential(None, name).is_some());
    names.map(str::to_owned).collect()
}

/// A plan shows an absent field as `(none)`, which for a sandbox limit would say the opposite.
fn with_limits_in_words(config: &ServerConfig) -> Value {
    let mut fields = json!(config);
    if let Some(all) = fields.as_object_mut()
        && !config.command.is_empty()
        && let Value::Object(sandbox) = all.entry("sandbox").or_insert_with(|| json!({}))
    {
        let limits = &config.sandbox;
        for (name, limit) in [("network", limits.host_limit()), ("reads", limits.read_limit())] {
            let shown = match limit {
                None => StdioSandbox::ANY.into(),
                Some([]) if name == "network" && limits.observe => "public hosts".into(),
                Some([]) => StdioSandbox::NONE.into(),
                Some(values) => values.into(),
            };
            sandbox.insert(name.to_owned(), shown);
        }
    }
    fields
}

/// A server's accepted hashes, together with the quarantined ones that `is_meant` selects.
pub(crate) fn accepted(
    state: &State,
    server: ServerId,
    is_meant: impl Fn(&str, &[u8; 32]) -> bool,
) -> ToolHashes {
    let mut hashes = state.tools.accepted_hashes(server);
    for tool in state.tools.pins_of(server) {
        let waiting = state.tools.waiting_of(tool).map(|one| one.hash);
        let meant = waiting.filter(|hash| is_meant(&tool.name, hash));
        hashes.entry(tool.name.clone()).or_default().extend(meant);
    }
    hashes
}

pub(crate) fn pinned(state: &State, server: ServerId, name: &str, new: &ToolHashes) -> PlanItem {
    let old = state.tools.accepted_hashes(server);
    let mut item = item(Change, "tools of server", name, Vec::new());
    item.widens = only_in(new, &old).next().is_some();
    for (name, hash) in only_in(new, &old) {
        let tool = state.tools.get(server, name);
        let listed =
            tool.and_then(|tool| state.tools.definitions_of(tool).find(|one| one.hash == *hash));
        let note = listed.map_or(" (this cluster has not seen the definition)", |_| "");
        item.details.push(format!("accept {name} {}{note}", hex(hash)));
        if let Some((tool, definition)) = tool.zip(listed) {
            attach(&mut item, "new", name, definition);
            if let Some(current) = &tool.accepted {
                attach(&mut item, "current", name, current);
            }
        }
    }
    let dropped = only_in(&old, new).map(|(name, hash)| format!("quarantine {name} {}", hex(hash)));
    item.details.extend(dropped);
    item
}

fn only_in<'h>(
    one: &'h ToolHashes,
    other: &'h ToolHashes,
) -> impl Iterator<Item = (&'h str, &'h [u8; 32])> {
    let all = one.iter().flat_map(|(tool, hashes)| hashes.iter().map(move |hash| (&**tool, hash)));
    all.filter(|(tool, hash)| other.get(*tool).is_none_or(|all| !all.contains(*hash)))
}

pub(crate) fn rejected(state: &State, server: ServerId, name: &str, hash: &[u8; 32]) -> PlanItem {
    let details = vec![format!("reject the tool definition {}", hex(hash))];
    let mut item = item(Change, "server", name, details);
    item.widens = false;
    for tool in state.tools.pins_of(server) {
        if let Some(definition) = state.tools.definitions_of(tool).find(|one| one.hash == *hash) {
            attach(&mut item, "rejected", &tool.name, definition);
        }
    }
    item
}

/// Adds a definition as its server listed it, and its warnings.
fn attach(item: &mut PlanItem, status: &str, tool: &str, definition: &Definition) {
    let title = format!("tool {tool}, {status} definition");
    let findings = definition.findings.iter();
    item.details.extend(findings.map(|finding| format!("{title}: {finding}")));
    let text = definition.text.as_deref();
    let text = text.unwrap_or("(too large to store; read it at the server)");
    item.documents.insert(format!("{title} {}", hex(&definition.hash)), text.to_owned());
}

/// A credential's value is never shown, so the approver is told where it takes effect.
pub(crate) fn credential_uses(state: &State, name: &str, owner: Option<&str>) -> Vec<String> {
    let mut lines = Vec::from_iter(owner.map(|owner| format!("owner: {owner}")));
    let reference = match owner {
        Some(_) => Reference::Own(name.to_owned()),
        None => Reference::Stored(name.to_owned()),
    };
    for server in state.servers.iter() {
        let route = Route::new(&server.upstream);
        if route.is_ok_and(|route| route.references().any(|used| *used == reference)) {
            lines.push(format!("used by server {}", server.name));
        }
    }
    let is_sent = |check: &&ExternalCheck| {
        owner.is_none() && check.settings.credential.as_deref() == Some(name)
    };
    lines.extend(
        state.checks.iter().filter(is_sent).map(|check| format!("used by check {}", check.name)),
    );
    for destination in state.destinations.iter() {
        let settings = &destination.settings;
        if owner.is_none() && settings.credential.as_deref() == Some(name) {
            let purpose = settings.url.as_ref().map_or(" as its URL", |_| "");
            lines.push(format!("used by destination {}{purpose}", destination.name));
        }
    }
    lines
}

/// The field of a server's definition that a plan would not show in full, if there is one.
pub(crate) fn hidden_field(upstream: &Upstream) -> Option<&'static str> {
    let config = convert::config(upstream, OnChange::Hold);
    let variables = upstream.stdio().map_or(0, |stdio| stdio.environment.len());
    if config.headers.len() < upstream.headers().len() {
        Some("headers")
    } else if config.env.len() < variables {
        Some("env")
    } else {
        None
    }
}
