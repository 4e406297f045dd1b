//! `tools/list` and `tools/call` at the endpoint for all servers.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use serde_json::json;

use tollbook_mcp::edit::{JsonEdits, WrappedCall, quoted};
use tollbook_mcp::names::{
    hash_in, may_have_qualified_uris, shown_name, split_name, with_own_uris,
};
use tollbook_mcp::{Era, Message, ParamHeaders, reply};
use tollbook_policy::ToolDefinition;

use super::client::{AggregateClient, Rewritten, invalid};
use super::search::{self, CALL, FIND};
use super::views::{self, ServerView, ToolSelection};
use super::{apps, servers, tool_lists};
use crate::answer::refusal::Refusal;
use crate::answer::reply::{Reply, ResponseSender};
use crate::forward;
use crate::grants::GrantPart;
use crate::read::RewrittenBody;
use crate::sessions::catalog::{FIRST_LIST_WAIT, LIST_FRESH_FOR};
use crate::sessions::list_store::ServerList;

/// A placeholder tool for a server that lists no tools until the user has connected an account.
const CONNECT: &str = "connect_account";
/// A call accepts a cached list up to this age. A name hash that the list lacks refreshes it.
const ROUTING_LIST_AGE_MAX: Duration = Duration::from_hours(24);

/// The merged list. The search endpoint has its two tools, and those that a host needs for MCP
/// Apps.
pub(super) async fn list(client: &AggregateClient, message: &Message) -> Result<Reply, Refusal> {
    let gateway = &client.gateway;
    let parts = client.check_active()?;
    if message
        .params()
        .and_then(|it| it.get("cursor"))
        .is_some_and(|it| !it.is_null() && !it.is_str(""))
    {
        return Err(invalid("this list has only one page, so it takes no cursor"));
    }
    client.count_if_locked(&parts);
    let mut own = if client.is_searching { search::definitions(&parts).into() } else { Vec::new() };
    if !client.lists_tools() {
        return Ok(list_reply(client, &own, &[], 0));
    }
    gateway.health.check_writable()?;
    let known = tool_lists::refresh(client, &parts, LIST_FRESH_FOR, FIRST_LIST_WAIT).await;
    let digest = tool_lists::digest(gateway, &parts, &known);
    let selection = if client.is_searching { ToolSelection::OfApps } else { ToolSelection::All };
    let (mut views, mut left_out) = views::views(client, parts, known, selection).await?;
    // If the response would be too large, leave out the largest lists.
    let bytes = |view: &ServerView| -> usize {
        view.shown.tools.iter().map(|tool| tool.text.json.len() + tool.name.len()).sum()
    };
    views.sort_by_cached_key(bytes);
    let mut total = 0;
    let too_large = views.extract_if(.., |view| {
        total += bytes(view);
        total > gateway.limits.reply_bytes
    });
    left_out.extend(too_large.map(|view| (view.part, "too_large")));
    let recorded = views::record(client, views.iter().collect()).await?;
    let is_whole = left_out.is_empty() && recorded.len() == views.len();
    for (part, reason) in &left_out {
        gateway.sessions.catalog.count_left_out(part.grant.server, reason);
        own.extend((*reason == "no_token" && !client.is_searching).then(|| connect_tool(part)));
    }
    if let Some(session) = &client.session {
        let mut state = session.state.lock();
        // The tools may have changed again while this list was being built. The session's stream
        // compares them with this digest, and notifies the client if they differ.
        if state.listed.replace(digest) != Some(digest) {
            state.wake_listener();
        }
    }
    let ttl_ms = if is_whole { u32::try_from(LIST_FRESH_FOR.as_millis()).ok() } else { None };
    Ok(list_reply(client, &own, &recorded, ttl_ms.unwrap_or(0)))
}

/// `own` has the name and definition of each tool of the gateway itself.
fn list_reply(
    client: &AggregateClient,
    own: &[(String, String)],
    views: &[&ServerView],
    ttl_ms: u32,
) -> Reply {
    let of_servers = views.iter().flat_map(|view| &view.shown.tools);
    let of_servers = of_servers.map(|tool| (&tool.name, &tool.renamed));
    let mut tools = Vec::from_iter(own.iter().map(|(name, json)| (name, json)).chain(of_servers));
    tools.sort_unstable();
    let separated = tools.iter().flat_map(|(_, json)| [",", json.as_str()]).skip(1);
    let pieces = Vec::from_iter([r#""tools":["#].into_iter().chain(separated).chain(["]"]));
    client.result(&pieces.concat(), Some(ttl_ms))
}

fn connect_tool(part: &GrantPart) -> (String, String) {
    let name = shown_name(&part.prefix, CONNECT);
    let prefix = &part.prefix;
    let description = format!(
        "The tools of {prefix} appear once an account is connected. Call this to get the link for \
         the user."
    );
    let tool = json!({"name": name, "description": description, "inputSchema": {"type": "object"}});
    (name, tool.to_string())
}

/// Rewrites a call for the server whose prefix begins the tool name. At the search endpoint, the
/// call may be wrapped in `tools_call`. The gateway answers its own tools itself.
pub(super) async fn call(
    client: &AggregateClient,
    message: &Message,
    answer: &mut ResponseSender,
) -> Result<Rewritten, Refusal> {
    let call = message.tool_call().ok_or(Refusal::NotRun)?;
    let wrapped = match &*call.name {
        FIND if client.is_searching => {
            return Box::pin(search::find(client, call.arguments)).await.map(Rewritten::Reply);
        }
        CALL if client.is_searching => {
            let read = |parser: &mut _| WrappedCall::read(parser, call.arguments);
            Some(client.gateway.readers.with_parser(read).map_err(invalid)?)
        }
        _ => None,
    };
    let shown = wrapped.as_ref().map_or(&call.name, |wrapped| &wrapped.name);
    let unknown = || unknown_tool(shown);
    let named = split_name(shown)
        .map(|(prefix, rest)| Ok::<_, Refusal>(client.part(prefix)?.zip(Some(rest))));
    let named = named.transpose()?.flatten();
    // The page of an MCP App calls a tool by its server's own name, without a prefix.
    let of_page = match wrapped {
        None => apps::called_by_page(client, shown, named.as_ref())?,
        Some(_) => None,
    };
    let (part, tool) = match (of_page, named) {
        (Some(part), _) => (part, shown.to_string()),
        (None, Some((part, CONNECT)))
            if let Some(reply) = Box::pin(connect(client, &part)).await =>
        {
            return Ok(Rewritten::Reply(reply));
        }
        (None, Some((part, rest))) => {
            let tool = own_name(client, &part, rest, shown).await;
            (part, tool.ok_or_else(unknown)?)
        }
        (None, None) => return Err(unknown()),
    };
    if wrapped.is_some() && !Box::pin(apps::model_may_call(client, &part, &tool)).await {
        return Err(unknown());
    }
    let mut headers = servers::named(client, Some(&tool));
    let body = match &wrapped {
        Some(wrapped) => {
            if client.era() == Era::Modern {
                Box::pin(mirror_arguments(client, &part, &tool, wrapped, headers.to_mut())).await;
            }
            wrapped.unwrapped(message, &tool).map(|text| with_own_uris(text, &part.prefix).into())
        }
        None => renamed(message, &tool, &part.prefix),
    };
    let body = body.ok_or_else(unknown)?;
    let (rewritten, mut relay) = servers::prepare(client, &part, body, headers).await?;
    relay.tool = Some((tool, shown.to_string()));
    answer.filter = Some(Box::new(relay));
    Ok(Rewritten::Call(Box::new(part.grant), Box::new(rewritten)))
}

/// The call with the server's own names for its tool, and for the URIs in its arguments.
fn renamed(message: &Message, tool: &str, prefix: &str) -> Option<RewrittenBody> {
    let text = message.json().text();
    if !may_have_qualified_uris(text)
        && let Some(renamed) = message.with_tool_name(tool)
    {
        return Some(RewrittenBody::Renamed(Box::new(renamed)));
    }
    let mut edits = JsonEdits::of(text);
    edits.set(message.params()?.get("name")?.raw(), quoted(tool));
    Some(with_own_uris(edits.finish(), prefix).into())
}

async fn cached(
    client: &AggregateClient,
    part: &GrantPart,
    age_max: Duration,
) -> Option<Arc<ServerList>> {
    tool_lists::for_routing(client, part, age_max, FIRST_LIST_WAIT).await
}

/// Resolves a name hash to a tool name. Includes hidden tools, so that calling one is recorded as a
/// denial.
async fn tool_with_hash(client: &AggregateClient, part: &GrantPart, hash: &str) -> Option<String> {
    for age_max in [ROUTING_LIST_AGE_MAX, Duration::ZERO] {
        let list = cached(client, part, age_max).await?;
        if let Some(at) = list.by_hash.get(hash) {
            return Some(list.tools.get((*at)?)?.name.clone());
        }
    }
    None
}

/// Adds the `Mcp-Param-*` headers, which a client of `tools_call` cannot know about.
async fn mirror_arguments(
    client: &AggregateClient,
    part: &GrantPart,
    tool: &str,
    call: &WrappedCall<'_>,
    headers: &mut HeaderMap,
) -> Option<()> {
    let list = cached(client, part, ROUTING_LIST_AGE_MAX).await?;
    let text = &list.tools.iter().find(|one| one.name == tool)?.text.json;
    let definition =
        text.contains("x-mcp-header").then(|| ToolDefinition::read(text.clone()))??;
    let arguments = Cow::as_ref(call.arguments.as_ref()?).as_bytes().to_vec();
    let arguments = client.gateway.readers.with_parser(|parser| parser.parse(arguments)).ok()?;
    for (name, value) in ParamHeaders::of(definition.input_schema()?).mirror(arguments.root()) {
        headers.insert(HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?);
    }
    Some(())
}

/// Handles the placeholder tool. `None` if the server has a tool of that name, or needs no account.
async fn connect(client: &AggregateClient, part: &GrantPart) -> Option<Reply> {
    let prefix = &part.prefix;
    let era = client.era();
    if let Err(Refusal::NoToken(why)) = forward::get_credentials(&client.gateway, &part.grant).await
    {
        return Some(client.own(|id| reply::tool_error(era, id, &format!("{prefix}: {}", why.0))));
    }
    let list = cached(client, part, ROUTING_LIST_AGE_MAX).await?;
    let is_stand_in = part.grant.is_connected && list.tools.iter().all(|tool| tool.name != CONNECT);
    let text = quoted(&format!("{prefix}: the account is connected; list the tools again"));
    is_stand_in
        .then(|| client.result(&format!(r#""content":[{{"type":"text","text":{text}}}]"#), None))
}

/// The server's name for the tool that is `shown`, of which `rest` follows the prefix.
async fn own_name(
    client: &AggregateClient,
    part: &GrantPart,
    rest: &str,
    shown: &str,
) -> Option<String> {
    let tool = match hash_in(rest) {
        Some(hash) => Box::pin(tool_with_hash(client, part, hash)).await?,
        None => rest.to_owned(),
    };
    // The lookup used only the hash, so the rest of a shortened name must match too.
    (tool == rest || shown_name(&part.prefix, &tool) == shown).then_some(tool)
}

fn unknown_tool(shown: &str) -> Refusal {
    invalid(format!("Unknown tool: {}", shown.chars().take(256).collect::<String>()))
}
