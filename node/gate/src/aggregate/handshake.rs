//! The requests about the connection itself, which the gateway handles without a server.

use std::time::Duration;

use http::HeaderValue;
use serde_json::{Value, json};
use uuid::Uuid;

use tollbook_mcp::edit::{self, JsonEdits, quoted};
use tollbook_mcp::headers::MODERN_VERSIONS;
use tollbook_mcp::methods::TASKS_GET;
use tollbook_mcp::{Era, Message, Version};

use super::client::{AggregateClient, invalid};
use super::{search, servers, tool_lists};
use crate::answer::refusal::Refusal;
use crate::answer::reply::Reply;
use crate::grants::GrantPart;
use crate::inbound::SESSION_ID;
use crate::sessions::catalog::LIST_FRESH_FOR;
use crate::sessions::merged::ClientSession;
use crate::sessions::session::Session;

/// Clients truncate longer instructions, so all servers share this budget.
const INSTRUCTIONS_BYTES_MAX: usize = 2000;
/// The size limit for the parameters that a session stores.
const STORED_BYTES_MAX: usize = 16 << 10;
/// How long the handshake waits for servers' instructions.
const INSTRUCTIONS_WAIT: Duration = Duration::from_millis(800);

fn stored_params(message: &Message) -> Result<&str, Refusal> {
    let params = message.params().map(|params| params.raw());
    let params = params.filter(|params| params.len() <= STORED_BYTES_MAX);
    params.ok_or_else(|| invalid("`params` must be an object of at most 16 KiB"))
}

/// Begins a session on this node.
pub(super) async fn initialize(
    client: &AggregateClient,
    message: &Message,
) -> Result<Reply, Refusal> {
    let (gateway, whole, params) = (&client.gateway, &client.whole, stored_params(message)?);
    let asked = message
        .initialize_version()
        .and_then(|name| Version::of(&name));
    let version = asked
        .filter(|it| it.era() == Era::Legacy)
        .unwrap_or(Version::V2025_11_25)
        .name();
    let described = describe(client).await?;
    let mut greeting = JsonEdits::of(params);
    greeting.change(&["protocolVersion"], |_| quoted(version));
    let own = Session {
        upstream_id: Uuid::now_v7().to_string(),
        protocol: version.to_owned(),
        owner: Some(gateway.sessions.node),
    };
    let id = gateway.sessions.key.seal(&own, whole.id, whole.server);
    let id = id
        .and_then(|id| HeaderValue::try_from(id).ok())
        .ok_or(Refusal::Busy)?;
    gateway.sessions.merged.insert(ClientSession::new(
        whole.id,
        own,
        greeting.finish(),
        gateway.clock.moment(),
    ));
    let members = format!(
        r#""protocolVersion":"{version}","serverInfo":{},{described}"#,
        servers::own_info()
    );
    Ok(client.result(&members, None).with(SESSION_ID, id))
}

pub(super) async fn discover(client: &AggregateClient) -> Result<Reply, Refusal> {
    let (versions, described) = (
        json!(MODERN_VERSIONS.map(Version::name)),
        describe(client).await?,
    );
    let meta = json!({"io.modelcontextprotocol/serverInfo": servers::own_info()});
    Ok(client.result(
        &format!(r#""supportedVersions":{versions},"_meta":{meta},{described}"#),
        Some(0),
    ))
}

/// Stores the log level for upstream sessions that open later, and sends it to the open ones.
pub(super) async fn set_level(
    client: &AggregateClient,
    message: &Message,
) -> Result<Reply, Refusal> {
    client.check_active()?;
    let params = stored_params(message)?;
    client
        .session
        .iter()
        .for_each(|it| it.state.lock().log_level = Some(params.to_owned()));
    servers::tell_all(client, ("logging/setLevel", Some(params)), |it| {
        it.has_logging
    })
    .await;
    Ok(client.result("", None))
}

/// The JSON fields `capabilities` and `instructions`.
async fn describe(client: &AggregateClient) -> Result<String, Refusal> {
    let parts = client.check_active()?;
    let (capabilities, instructions) = (
        capabilities(client, &parts).await,
        instructions(client, &parts).await,
    );
    let instructions =
        (!instructions.is_empty()).then(|| format!(r#","instructions":{}"#, quoted(&instructions)));
    Ok(format!(
        r#""capabilities":{capabilities}{}"#,
        instructions.unwrap_or_default()
    ))
}

/// Capabilities depend only on the policies, so they do not change when a server is down.
async fn capabilities(client: &AggregateClient, parts: &[GrantPart]) -> Value {
    let tasks = match client.era() {
        Era::Legacy => (
            "tasks",
            json!({"cancel": {}, "requests": {"tools": {"call": {}}}}),
        ),
        Era::Modern => ("extensions", json!({"io.modelcontextprotocol/tasks": {}})),
    };
    let subscribes = !client
        .allowing(parts, tollbook_mcp::methods::LISTEN)
        .await
        .is_empty();
    let optional = [
        (
            &["prompts/list", "prompts/get"][..],
            ("prompts", json!({"listChanged": true})),
        ),
        (
            &["resources/list", "resources/read"],
            (
                "resources",
                json!({"listChanged": true, "subscribe": subscribes}),
            ),
        ),
        (&["completion/complete"], ("completions", json!({}))),
        (&[TASKS_GET], tasks),
    ];
    let mut all = serde_json::Map::new();
    all.insert("tools".into(), json!({"listChanged": true}));
    all.insert("logging".into(), json!({}));
    for (methods, (name, value)) in optional {
        for method in methods {
            if !client.allowing(parts, method).await.is_empty() {
                all.insert(name.into(), value.clone());
            }
        }
    }
    all.into()
}

/// One line of instructions per server, filtered by its policy. Also starts fetching the tool
/// lists.
async fn instructions(client: &AggregateClient, parts: &[GrantPart]) -> String {
    if client.is_searching {
        tool_lists::refresh(client, parts, LIST_FRESH_FOR, Duration::ZERO).await;
        return format!(
            "Find a tool with {}, then run it with {}.",
            search::FIND,
            search::CALL
        );
    }
    let known = tool_lists::refresh(client, parts, LIST_FRESH_FOR, INSTRUCTIONS_WAIT).await;
    let mut lines = Vec::new();
    for (part, (list, _)) in parts
        .iter()
        .zip(known)
        .filter_map(|(part, known)| Some((part, known.list?)))
    {
        let Some(policy) = client.policy(part).await else {
            continue;
        };
        let filtered = policy.filter_unrecorded_response(&list.greeting);
        let greeting = filtered
            .as_deref()
            .or_else(|| str::from_utf8(&list.greeting).ok());
        let text = greeting.and_then(|it| edit::string(it, &["result", "instructions"]));
        // Remove line breaks, so that no server can forge another server's line.
        let words: Vec<&str> = text.iter().flat_map(|it| it.split_whitespace()).collect();
        lines.extend((!words.is_empty()).then(|| format!("{}: {}", part.prefix, words.join(" "))));
    }
    let share = (INSTRUCTIONS_BYTES_MAX / lines.len().max(1)).saturating_sub(1);
    lines
        .iter_mut()
        .for_each(|line| line.truncate(line.floor_char_boundary(share)));
    lines.join("\n")
}
