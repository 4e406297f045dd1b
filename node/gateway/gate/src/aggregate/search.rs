//! The search endpoint's two tools, and the search itself.

use serde_json::json;

use tollbook_mcp::edit::{self, quoted};
use tollbook_mcp::reply;
use tollbook_mcp::search::{SearchedTool, ToolRanking, rank};
use tollbook_policy::json::Value;

use super::client::AggregateClient;
use super::tool_lists;
use super::views::{self, ServerView, ToolSelection};
use crate::answer::refusal::Refusal;
use crate::answer::reply::Reply;
use crate::grants::GrantPart;
use crate::sessions::catalog::{FIRST_LIST_WAIT, LIST_FRESH_FOR};
use crate::sessions::prepared_lists::ShownTool;

pub(super) const FIND: &str = "tools_find";
pub(super) const CALL: &str = "tools_call";

const LIMIT_DEFAULT: usize = 5;
const LIMIT_MAX: usize = 20;
/// How many further matches are returned by name only.
const MORE_NAMES: usize = 15;
/// The size budget per requested definition. The first definition is always returned.
const FOUND_BYTES_EACH: usize = 3 << 10;
const QUERY_BYTES_MAX: usize = 1024;

/// The definitions of the two tools, each with its name.
pub(super) fn definitions(parts: &[GrantPart]) -> [(String, String); 2] {
    let servers = parts.iter().filter(|part| part.grant.policy.is_some());
    let servers = servers.map(|part| &*part.prefix).collect::<Vec<_>>().join(", ");
    let find = json!({
        "name": FIND,
        "description": format!(
            "Find the tools for a task. Returns their names, descriptions and input schemas; then \
             run one with {CALL}. Covers these servers: {servers}."
        ),
        "inputSchema": {
            "type": "object",
            "properties": {
                "query": {
                    "type": "string",
                    "description": "A few English keywords for the server, action and object, or a \
                                    tool's exact name",
                },
                "limit": {"type": "integer", "minimum": 1, "maximum": LIMIT_MAX},
            },
            "required": ["query"],
        },
        "annotations": {"readOnlyHint": true},
    });
    let call = json!({
        "name": CALL,
        "description": format!("Run a tool that {FIND} has returned."),
        "inputSchema": {
            "type": "object",
            "properties": {
                "name": {"type": "string", "description": "The tool's name"},
                "arguments": {
                    "type": "object",
                    "description": "Its arguments, as its input schema describes them",
                    "additionalProperties": true,
                },
            },
            "required": ["name"],
        },
    });
    [(CALL, call), (FIND, find)].map(|(name, tool)| (name.to_owned(), tool.to_string()))
}

/// A tool's name, description and input schema: all that a model needs to call it.
fn brief(tool: &ShownTool) -> String {
    let [description, schema] = ["description", "inputSchema"].map(|key| {
        edit::field(&tool.text.json, &[key])
            .map(|json| format!(r#","{key}":{json}"#))
            .unwrap_or_default()
    });
    format!(r#"{{"name":{}{description}{schema}}}"#, quoted(&tool.name))
}

/// The definitions of the first `limit` tools, as far as the size budget allows.
fn fitting<'t>(found: impl Iterator<Item = &'t ShownTool>, limit: usize) -> Vec<String> {
    let mut tools = Vec::new();
    let mut bytes = 0;
    for tool in found.take(limit) {
        let definition = brief(tool);
        bytes += definition.len();
        if bytes > FOUND_BYTES_EACH * limit.max(LIMIT_DEFAULT) && !tools.is_empty() {
            break;
        }
        tools.push(definition);
    }
    tools
}

/// Handles `tools_find`. Records a `list` for each server that has a tool in the response.
pub(super) async fn find(
    client: &AggregateClient,
    arguments: Option<Value<'_>>,
) -> Result<Reply, Refusal> {
    let argument = |key| arguments.and_then(|all| all.get(key));
    let query = argument("query").and_then(Value::as_str).filter(|it| it.len() <= QUERY_BYTES_MAX);
    let Some(query) = query.map(String::from) else {
        let text = "`query` must be a string of at most 1,024 bytes";
        return Ok(client.own(|id| reply::tool_error(client.era(), id, text)));
    };
    let limit = argument("limit").and_then(|it| it.raw().trim_matches('"').parse().ok());
    let limit = limit.map_or(LIMIT_DEFAULT, |limit: usize| limit.clamp(1, LIMIT_MAX));
    let parts = client.check_active()?;
    client.gateway.health.check_writable()?;
    let known = tool_lists::refresh(client, &parts, LIST_FRESH_FOR, FIRST_LIST_WAIT).await;
    let (views, left_out) = views::views(client, parts, known, ToolSelection::ForModel).await?;
    let turn = client.gateway.places.lists.acquire().await;
    let ranked = tokio::task::spawn_blocking(move || (ranking(&views, &query), views)).await;
    let (ranking, views) = ranked.map_err(|_panicked| Refusal::ListUnreadable)?;
    drop(turn);
    let all: Vec<_> = views
        .iter()
        .flat_map(|view| view.shown.tools.iter().map(move |tool| (view, tool)))
        .collect();
    let mut found: Vec<_> =
        ranking.order.iter().take(limit + MORE_NAMES).filter_map(|at| all.get(*at)).collect();
    let named = views.iter().filter(|view| found.iter().any(|(of, _)| std::ptr::eq(*of, *view)));
    let recorded = views::record(client, named.collect()).await?;
    found.retain(|(view, _)| recorded.iter().any(|it| std::ptr::eq(*it, *view)));
    let tools = fitting(found.iter().map(|(_, tool)| *tool), limit);
    let more: Vec<&str> = found.iter().skip(tools.len()).map(|(_, tool)| &*tool.name).collect();
    let unavailable = left_out.iter().map(|(part, reason)| {
        client.gateway.sessions.catalog.count_left_out(part.grant.server, reason);
        match *reason {
            "no_token" => format!("{0}: run {0}_connect_account", part.prefix),
            _ => part.prefix.to_string(),
        }
    });
    let text = format!(
        r#"{{"tools":[{}],"more":{},"unmatched":{},"unavailable":{}}}"#,
        tools.join(","),
        json!(more),
        json!(ranking.unmatched),
        json!(unavailable.collect::<Vec<_>>()),
    );
    Ok(client.result(&format!(r#""content":[{{"type":"text","text":{}}}]"#, quoted(&text)), None))
}

fn ranking(views: &[ServerView], query: &str) -> ToolRanking {
    let tools = views.iter().flat_map(|view| {
        view.shown.tools.iter().map(|tool| SearchedTool {
            name: &tool.name,
            prefix: &view.part.prefix,
            words: tool.text.words(),
        })
    });
    rank(&tools.collect::<Vec<_>>(), query)
}
