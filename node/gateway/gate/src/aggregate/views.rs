//! Finds the tools in the catalog that a client may see now.

use std::sync::Arc;

use tollbook_mcp::edit::{JsonEdits, quoted};
use tollbook_mcp::links::pages_of;
use tollbook_mcp::names::{hash_in, name_hash, shown_name};
use tollbook_mcp::{Era, schema_fault};
use tollbook_policy::PolicyStack;
use tollbook_state::command::GrantId;
use tollbook_state::{State, ToolState};

use super::client::AggregateClient;
use super::tool_lists::array_hash;
use super::{apps, links};
use crate::answer::refusal::Refusal;
use crate::decide::policies::own_digest;
use crate::gateway::Gateway;
use crate::grants::GrantPart;
use crate::record::ledger::Listed;
use crate::sessions::catalog::KnownList;
use crate::sessions::list_store::{CatalogTool, ServerList, ToolText};
use crate::sessions::prepared_lists::{PreparedKey, PreparedList, ShownTool};

/// Which tools a view has, by their definitions.
#[derive(Clone, Copy, Debug)]
pub(super) enum ToolSelection {
    All,
    ForModel,
    OfApps,
}

impl ToolSelection {
    fn has(self, definition: &str) -> bool {
        match self {
            Self::All => true,
            Self::ForModel => apps::is_for_model(definition),
            Self::OfApps => apps::is_of_app(definition),
        }
    }
}

/// The tools of one server that a client can see.
#[derive(Debug)]
pub(super) struct ServerView {
    pub(super) part: GrantPart,
    pub(super) shown: Arc<PreparedList>,
    /// For the audit log.
    pub(super) listed: Listed,
}

/// The views of the servers that have a list, and those that are left out, with the reason.
pub(super) async fn views(
    client: &AggregateClient,
    parts: Vec<GrantPart>,
    known: Vec<KnownList>,
    selection: ToolSelection,
) -> Result<(Vec<ServerView>, Vec<(GrantPart, &'static str)>), Refusal> {
    let mut lists = Vec::new();
    let mut left_out = Vec::new();
    for (part, known) in parts.into_iter().zip(known) {
        let active_policy = client.gateway.caches.policies.active_policy(&part.grant).await;
        match (active_policy, known.list) {
            (Ok(None), _) => {}
            (Err(_), _) => left_out.push((part, "policy")),
            (_, None) if part.grant.is_locked(&client.gateway.replica, None) => {
                left_out.push((part, "locked"));
            }
            (_, None) => left_out.push((part, known.failure.map_or("slow", |it| it.label))),
            (_, Some((list, _))) if list.era > client.era() => {
                left_out.push((part, "client_too_old"));
            }
            (Ok(Some(policy)), Some((list, _))) => lists.push((part, policy, list)),
        }
    }
    let turn = client.gateway.places.lists.acquire().await;
    let gateway = Arc::clone(&client.gateway);
    let era = client.era();
    let views = tokio::task::spawn_blocking(move || {
        let view = |(part, policy, list): (_, _, Arc<_>)| {
            view(&gateway, part, &policy, &list, selection, era)
        };
        lists.into_iter().map(view).collect()
    });
    let views = views.await.map_err(|_panicked| Refusal::ListUnreadable)?;
    drop(turn);
    Ok((views, left_out))
}

/// A tool of a server's list that a client may see.
struct AcceptedTool<'l> {
    position: usize,
    listed: &'l CatalogTool,
    /// The accepted definition, if the server has reworded it since.
    former_text: Option<String>,
}

/// The tools that neither the policy hides nor pinning quarantines, as of now.
fn accepted<'l>(
    state: &State,
    part: &GrantPart,
    policy: &PolicyStack,
    list: &'l ServerList,
) -> Vec<AcceptedTool<'l>> {
    let server = part.grant.server;
    let grant: GrantId = part.grant.id;
    let shown = list.tools.iter().enumerate().filter(|(_, tool)| policy.shows(&tool.name));
    // A newer list than the cached one may have changed a tool.
    let shown = shown.filter(|(_, tool)| !state.pin_for(server, &tool.name, &grant).0.is_held());
    let accepted = shown.filter_map(|(position, listed)| {
        let pinned = state.tools.get(server, &listed.name);
        let former_text = match state.pin_state(server, pinned, Some(listed.pin)) {
            (ToolState::Accepted, _) => None,
            (ToolState::Reworded, accepted) => Some(accepted?.text.clone()?),
            (ToolState::New | ToolState::Changed | ToolState::Unlisted, _) => return None,
        };
        Some(AcceptedTool { position, listed, former_text })
    });
    accepted.collect()
}

fn view(
    gateway: &Gateway,
    part: GrantPart,
    policy: &PolicyStack,
    list: &ServerList,
    selection: ToolSelection,
    era: Era,
) -> ServerView {
    let accepted = gateway.replica.read(|state| accepted(state, &part, policy, list));
    let inputs = ListInputs { list, policy, prefix: &part.prefix, selection, era, accepted };
    let lists = &gateway.sessions.prepared_lists.parts;
    let shown = lists.get_or_prepare(&inputs.key(), gateway.clock.moment(), || inputs.prepare());
    let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
    let listed = Listed {
        policy: Some(own_digest(policy)),
        offered: count(list.tools.len()),
        shown: count(shown.tools.len()),
        // A cached list is not evidence of what the server offers now.
        is_whole: false,
        offered_hash: list.hash,
        shown_hash: shown.hash,
    };
    ServerView { part, shown, listed }
}

/// Everything that a prepared list depends on.
struct ListInputs<'a> {
    list: &'a ServerList,
    policy: &'a PolicyStack,
    prefix: &'a str,
    selection: ToolSelection,
    era: Era,
    accepted: Vec<AcceptedTool<'a>>,
}

impl ListInputs<'_> {
    fn key(&self) -> PreparedKey {
        let Self { list, policy, prefix, selection, era, accepted } = self;
        let mut key = PreparedKey::default();
        key.add(*era as usize, &list.hash);
        key.add(*selection as usize, prefix.as_bytes());
        key.add_policies(policy);
        for tool in accepted {
            key.add(tool.position, tool.former_text.as_deref().unwrap_or_default().as_bytes());
        }
        key
    }

    fn prepare(self) -> PreparedList {
        let Self { list, policy, prefix, selection, era, accepted } = self;
        let tools =
            accepted.into_iter().filter_map(|AcceptedTool { listed, former_text, .. }| {
                let text = former_text.map_or_else(|| Arc::clone(&listed.text), ToolText::new);
                let own = &listed.name;
                let name = shown_name(prefix, own);
                // Hide tools whose shown names collide, because a call could mean either of them.
                let is_unique = list.by_hash.get(&name_hash(own)) != Some(&None)
                    || hash_in(&name).is_none()
                        && list.tools.iter().filter(|it| it.name == *own).count() == 1;
                // A strict client would reject the tools of all servers for an invalid one.
                let is_valid = schema_fault(&text.json, era).is_none();
                (is_unique && is_valid && selection.has(&text.json)).then(|| {
                    let rules = policy.inspection(Some(own));
                    let edited = rules.changes_listed().then(|| rules.listed_tool(&text.json));
                    let text = edited.flatten().map_or(text, ToolText::new);
                    ShownTool { renamed: renamed(prefix, &name, &text.json), name, text }
                })
            });
        let tools = Vec::from_iter(tools);
        PreparedList { hash: array_hash(tools.iter().map(|tool| &*tool.text)), tools }
    }
}

fn renamed(prefix: &str, name: &str, definition: &str) -> String {
    let mut edits = JsonEdits::of(definition);
    edits.change(&["name"], |_| quoted(name));
    for page in pages_of(definition) {
        links::qualify(&mut edits, prefix, page);
    }
    edits.finish()
}

/// Commits a `list` record for each view, and drops those whose part has changed meanwhile.
pub(super) async fn record<'v>(
    client: &AggregateClient,
    views: Vec<&'v ServerView>,
) -> Result<Vec<&'v ServerView>, Refusal> {
    let ledger = &client.gateway.ledger;
    let records = views.iter().map(|view| ledger.record_list(&view.part.grant, &view.listed));
    let results = futures_util::future::join_all(records.collect::<Vec<_>>()).await;
    client.check_active()?;
    let mut recorded = Vec::new();
    for (view, result) in views.into_iter().zip(results) {
        match result {
            Ok(()) => recorded.push(view),
            Err(Refusal::Stale | Refusal::Unauthenticated(_)) => {
                client.gateway.sessions.catalog.count_left_out(view.part.grant.server, "stale");
            }
            Err(refusal) => return Err(refusal),
        }
    }
    Ok(recorded)
}
