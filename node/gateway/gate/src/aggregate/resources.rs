//! Finds the server that a prompt, a resource or a task belongs to. It never guesses.

use std::sync::Arc;

use tollbook_mcp::edit::{self, JsonEdits, quoted};
use tollbook_mcp::headers::INVALID_PARAMS;
use tollbook_mcp::names::{
    fits_template, fits_template_segments, hash_in, qualified_uri, shown_name, split_name,
    split_uri,
};
use tollbook_mcp::{Era, Message};
use tollbook_state::command::Handle;

use super::client::{AggregateClient, invalid};

use super::lists::{self, ListAge, MergedList};
use super::tool_lists;
use crate::answer::refusal::Refusal;
use crate::grants::GrantPart;
use crate::sessions::catalog::{FIRST_LIST_WAIT, LIST_FRESH_FOR};

/// The code for an unknown resource before 2026-07-28.
const NOT_FOUND: i32 = -32_002;
/// The most qualified URIs that a session remembers, and the size limit for one URI.
const SUBSCRIPTIONS_MAX: usize = 256;
const URI_BYTES_MAX: usize = 2048;

/// The target server, the edits to the request, and the name that `Mcp-Name` must mirror.
pub(super) type RoutedRequest<'t> = (GrantPart, JsonEdits<'t>, Option<String>);

fn renamed<'t>(
    part: GrantPart,
    text: &'t str,
    path: &[&'static str],
    shown: &str,
    own: String,
) -> RoutedRequest<'t> {
    let mut edits = JsonEdits::of(text);
    if shown != own {
        edits.change(path, |_| quoted(&own));
    }
    (part, edits, Some(own))
}

/// Routes a request that names a prompt at `path`.
pub(super) async fn prompt<'t>(
    client: &AggregateClient,
    text: &'t str,
    path: &[&'static str],
) -> Result<RoutedRequest<'t>, Refusal> {
    let shown = edit::string(text, path).unwrap_or_default();
    let unknown =
        || invalid(format!("Unknown prompt: {}", shown.chars().take(256).collect::<String>()));
    let (prefix, rest) = split_name(&shown).ok_or_else(unknown)?;
    let part = client.part(prefix)?.ok_or_else(unknown)?;
    if hash_in(rest).is_none() {
        return Ok(renamed(part, text, path, &shown, rest.to_owned()));
    }
    for age in [ListAge::Cached, ListAge::Current] {
        let names =
            lists::names(client, MergedList::PROMPTS, std::slice::from_ref(&part), age).await;
        let listed = names.iter().flat_map(|all| all.iter());
        if let Some(own) = only(listed.filter(|name| shown_name(prefix, name) == shown)) {
            return Ok(renamed(part, text, path, &shown, own.clone()));
        }
    }
    Err(unknown())
}

/// Routes a request that names a URI at `path`. `parts` are those whose policy allows the method.
pub(super) async fn resource<'t>(
    client: &AggregateClient,
    parts: &[GrantPart],
    message: &'t Message,
    path: &[&'static str],
) -> Result<RoutedRequest<'t>, Refusal> {
    let text = message.json().text();
    let shown = edit::string(text, path).ok_or_else(|| invalid("`uri` must be a string"))?;
    let (part, own) = owner_of_uri(client, parts, &shown).await?;
    if let Some(session) = client.session.as_ref()
        && own != shown
    {
        let qualified = &mut session.state.lock().qualified;
        match message.method() {
            Some("resources/subscribe")
                if qualified.len() >= SUBSCRIPTIONS_MAX || shown.len() > URI_BYTES_MAX =>
            {
                return Err(invalid(
                    "a session can subscribe to 256 qualified URIs of up to 2,048 bytes",
                ));
            }
            Some("resources/subscribe") => drop(qualified.insert(shown.clone())),
            Some("resources/unsubscribe") => drop(qualified.remove(&shown)),
            Some(_) | None => {}
        }
    }
    Ok(renamed(part, text, path, &shown, own))
}

/// Finds the server of a URI, and returns it with that server's own form of the URI. A qualified
/// URI names its server. Otherwise exactly one server must offer resources, list the URI, or have a
/// template for it.
pub(super) async fn owner_of_uri(
    client: &AggregateClient,
    parts: &[GrantPart],
    uri: &str,
) -> Result<(GrantPart, String), Refusal> {
    if let Some((prefix, own)) = split_uri(uri) {
        let part = client.part(prefix)?.ok_or_else(|| not_found(client, uri, &[]))?;
        return Ok((part, own));
    }
    let mut parts = parts.to_vec();
    if parts.len() > 1 {
        tool_lists::refresh(client, &parts, LIST_FRESH_FOR, FIRST_LIST_WAIT).await;
        parts.retain(|part| MergedList::RESOURCES.is_offered(client, part) != Some(false));
    }
    let mut owners = possible_owners(client, &parts, uri, ListAge::Cached).await;
    if owners.len() > 1 {
        // A server may have added or removed the resource since its last list.
        owners = possible_owners(client, &parts, uri, ListAge::Current).await;
    }
    let part = only(owners.iter()).ok_or_else(|| not_found(client, uri, &owners))?;
    Ok((part.clone(), uri.to_owned()))
}

/// The servers with the best claim to a URI, or all of them if none has a claim.
async fn possible_owners(
    client: &AggregateClient,
    parts: &[GrantPart],
    uri: &str,
    age: ListAge,
) -> Vec<GrantPart> {
    if parts.len() <= 1 {
        return parts.to_vec();
    }
    let resources = lists::names(client, MergedList::RESOURCES, parts, age).await;
    if let Some(owners) = listing(parts, &resources, |listed| listed == uri) {
        return owners;
    }
    let templates = lists::names(client, MergedList::TEMPLATES, parts, age).await;
    // A completion request names the template itself.
    listing(parts, &templates, |template| template == uri)
        .or_else(|| listing(parts, &templates, |template| fits_template_segments(template, uri)))
        // Many servers write `{path}` where they mean `{+path}`.
        .or_else(|| listing(parts, &templates, |template| fits_template(template, uri)))
        .unwrap_or_else(|| parts.to_vec())
}

/// The servers whose list has an entry that fits, if there are any.
fn listing(
    parts: &[GrantPart],
    lists: &[Arc<[String]>],
    fits: impl Fn(&str) -> bool,
) -> Option<Vec<GrantPart>> {
    let found = parts.iter().zip(lists).filter(|(_, list)| list.iter().any(|entry| fits(entry)));
    let found: Vec<_> = found.map(|(part, _)| part.clone()).collect();
    (!found.is_empty()).then_some(found)
}

fn not_found(client: &AggregateClient, uri: &str, candidates: &[GrantPart]) -> Refusal {
    let uri: String = uri.chars().take(256).collect();
    let forms: Vec<_> =
        candidates.iter().take(8).map(|it| qualified_uri(&it.prefix, &uri)).collect();
    let advice =
        (!forms.is_empty()).then(|| format!("; name its server, as in {}", forms.join(" or ")));
    Refusal::UnknownName {
        code: if client.era() == Era::Legacy { NOT_FOUND } else { INVALID_PARAMS },
        text: format!("Resource not found: {uri}{}", advice.unwrap_or_default()),
    }
}

/// The only server that has given the grant this task.
pub(super) async fn owner_of_task(
    client: &AggregateClient,
    parts: &[GrantPart],
    task: &str,
) -> Result<GrantPart, Refusal> {
    let replica = &client.gateway.replica;
    let task = Handle::of(task);
    let find = || {
        replica.read(|state| {
            only(parts.iter().filter(|it| state.tasks.owns_handle(&it.grant.id, &task))).cloned()
        })
    };
    if let Some(part) = find() {
        return Ok(part);
    }
    // Another node may have recorded the task a moment ago.
    replica.catch_up().await.map_err(|_| Refusal::NoQuorum)?;
    find().ok_or(Refusal::NotHanded)
}

fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    match (all.next(), all.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}
