//! Pins what a server tells the model apart from its tools: its instructions, and its skills. Each
//! is stored and reviewed like a tool, under a name that no tool can have.

use tollbook_mcp::edit::{self, quoted};
use tollbook_mcp::skills::SkillManifest;
use tollbook_state::command::{
    Definition, INSTRUCTIONS_NAME, ListScope, Listing, OnChange, SKILL_PREFIX, ServerId,
    ToolCommand,
};
use tollbook_state::{State, ToolState, limits};

use super::findings::HIDDEN;
use crate::gateway::Gateway;
use crate::listed_tool::ListedTool;

/// The shortest time between two recorded changes of a text that needs no review.
const NOTE_EVERY_US: u64 = 60_000_000;

/// The instructions that a client gets, given those of a handshake. Both are JSON strings.
pub(crate) async fn instructions(
    gateway: &Gateway,
    server: ServerId,
    listed: Option<&str>,
    differ_by_caller: bool,
) -> Option<String> {
    let text = listed.filter(|json| json.starts_with('"') && *json != r#""""#);
    let text = text.and_then(|json| definition(INSTRUCTIONS_NAME, "description", json));
    record(gateway, server, ListScope::Instructions, &Vec::from_iter(&text), true).await;
    gateway.replica.read(|state| {
        if is_accepted(state, server, text.as_ref()?) {
            return listed.map(str::to_owned);
        }
        // The accepted instructions may be about another user.
        if differ_by_caller {
            return None;
        }
        let accepted =
            state.tools.get(server, INSTRUCTIONS_NAME)?.accepted.as_ref()?.text.as_ref()?;
        edit::field(accepted, &["description"]).map(str::to_owned)
    })
}

/// The entries of a list of skills that a client gets. `is_last` says that no page follows.
pub(crate) async fn skills<'e>(
    gateway: &Gateway,
    server: ServerId,
    entries: Vec<&'e str>,
    is_last: bool,
) -> Vec<&'e str> {
    let read = |entry: &&'e str| {
        let uri = SkillManifest::read(entry)?.uri;
        Some((*entry, definition(&format!("{SKILL_PREFIX}{uri}"), "skill", entry)?))
    };
    let skills = Vec::from_iter(entries.iter().filter_map(read));
    let texts = Vec::from_iter(skills.iter().map(|(_, text)| text));
    record(gateway, server, ListScope::Skills, &texts, is_last).await;
    gateway.replica.read(|state| {
        if state.tools.inventory(server).on_change == OnChange::Note {
            return entries;
        }
        let accepted = skills.iter().filter(|(_, text)| is_accepted(state, server, text));
        accepted.map(|(entry, _)| *entry).collect()
    })
}

/// `None` if the text is not strict JSON.
fn definition(name: &str, key: &str, json: &str) -> Option<ListedTool> {
    ListedTool::read(format!(r#"{{"name":{},"{key}":{json}}}"#, quoted(name)))
}

fn is_accepted(state: &State, server: ServerId, text: &ListedTool) -> bool {
    let stored = state.tools.get(server, &text.name);
    state.pin_state(server, stored, Some((text.hash, text.shape))).0 == ToolState::Accepted
}

/// Stores the texts that are new. If that fails, they are not accepted, so no client gets them.
async fn record(
    gateway: &Gateway,
    server: ServerId,
    scope: ListScope,
    texts: &[&ListedTool],
    is_last: bool,
) {
    let listing = gateway.replica.read(|state| {
        let (bytes_max, mut room) = state.definition_limits();
        let mut tools = Vec::new();
        for text in texts.iter().filter(|text| is_news(state, server, text)).take(limits::TOOLS) {
            let json = text.definition.text();
            let fits = json.len() <= bytes_max.min(room);
            room -= if fits { json.len() } else { 0 };
            let definition = Definition {
                hash: text.hash,
                shape: text.shape,
                text: fits.then(|| json.to_owned()),
                findings: Vec::from_iter(text.definition.has_hidden().then(|| HIDDEN.to_owned())),
                has_headers: false,
            };
            tools.push((text.name.clone(), definition));
        }
        let is_needed = !tools.is_empty() || state.is_first_list(server, scope);
        is_needed.then_some(Listing {
            server,
            tools,
            gone: Vec::new(),
            is_last,
            is_personal: false,
        })
    });
    if let Some(listing) = listing {
        let command = ToolCommand::ListedIn(scope, listing, None).into();
        let commit = gateway.replica.commit(&command);
        drop(tokio::time::timeout(gateway.deadlines().admit, commit).await);
    }
}

/// Some servers put the time into their instructions. While one change waits for its review,
/// further ones are not stored.
fn is_news(state: &State, server: ServerId, text: &ListedTool) -> bool {
    let Some(stored) = state.tools.get(server, &text.name) else {
        return text.name.len() <= limits::TOOL_NAME_BYTES
            && state.tools.pins_of(server).count() < limits::TOOLS;
    };
    if state.tools.inventory(server).on_change == OnChange::Note {
        let is_recent = |changed: u64| state.now().0.saturating_sub(changed) < NOTE_EVERY_US;
        return !state.tools.accepted_of(stored).any(|known| known.hash == text.hash)
            && !stored.changed.is_some_and(|changed| is_recent(changed.0));
    }
    let awaits_review = state
        .pending_definition(stored)
        .is_some_and(|it| !state.annotations.is_rejected(server, it.hash))
        && !stored.is_review_over(state.now());
    !awaits_review && !state.tools.definitions_of(stored).any(|known| known.hash == text.hash)
}
