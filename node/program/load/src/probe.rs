//! Probes an endpoint before the run: its MCP revision, its tools, and whether one call succeeds. A
//! setup problem is reported once here, rather than as a million failed calls.

use std::sync::Arc;

use serde_json::Value;
use tokio::time::timeout;

use tollbook_base::clock::Clock;
use tollbook_base::text::shown;
use tollbook_connect::connect::BridgeCause;
use tollbook_connect::connect::sign_in::GatewayAccess;
use tollbook_connect::mcp_client::{BridgedClient, OpenedServer, RequestRejection};
use tollbook_upstream::Target;

use crate::calls::CallMix;
use crate::connection::ResolvedUrl;
use crate::endpoint::{LoadEndpoint, LoadUser};
use crate::fault::words;
use crate::options::{BearerHeader, EndpointOptions, LoadCalls, LoadOptions, LoadTestError};
use crate::requests::{CLIENT_NAME, RequestWriter};

/// Names of tools that an error lists.
const NAMES_MAX: usize = 8;
/// The most characters of a server's message in an error.
const MESSAGE_CHARS: usize = 600;

/// Negotiates the revision with each of an endpoint's URLs, and lists its tools.
pub(crate) async fn probe(
    endpoint: &EndpointOptions,
    options: &LoadOptions,
) -> Result<OpenedServer, LoadTestError> {
    let token = endpoint.tokens.first();
    let mut opened = None;
    for target in &endpoint.urls {
        let late = |_| LoadTestError::Late { url: target.to_string(), within: options.within };
        let probed = timeout(options.within, Box::pin(open(target, token, options)));
        opened = Some(probed.await.map_err(late)??);
    }
    opened.ok_or(LoadTestError::NoUrl)
}

async fn open(
    target: &Target,
    token: Option<&BearerHeader>,
    options: &LoadOptions,
) -> Result<OpenedServer, LoadTestError> {
    let secret = token.map(BearerHeader::secret);
    let access = secret.map_or_else(GatewayAccess::anonymous, GatewayAccess::from_token);
    let mut client = BridgedClient::start(CLIENT_NAME, target.clone(), (access, None), None);
    let opened = match options.revision {
        Some(revision) => client.open_as(revision).await,
        None => client.open().await,
    };
    client.close().await;
    let url = target.to_string();
    let server = opened.map_err(|rejection| explained(&rejection, url.clone(), secret))?;
    match options.revision {
        Some(wanted) if wanted != server.revision => {
            let agreed = server.revision.name();
            Err(LoadTestError::Revision { url, wanted: wanted.name(), agreed })
        }
        Some(_) | None => Ok(server),
    }
}

fn explained(rejection: &RequestRejection, url: String, secret: Option<&str>) -> LoadTestError {
    let message = &rejection.message;
    let said = secret.map_or_else(|| message.clone(), |secret| message.replace(secret, "…"));
    let said = shown(&said, MESSAGE_CHARS);
    match rejection.bridge_cause() {
        Some(BridgeCause::NotSent) => LoadTestError::Connect { url, said },
        Some(BridgeCause::Unauthenticated | BridgeCause::Status { status: 403 }) => {
            LoadTestError::Token { url }
        }
        Some(BridgeCause::Interrupted | BridgeCause::Status { .. }) | None => {
            LoadTestError::Answer { url, said }
        }
    }
}

/// The calls to repeat, given the tools that the endpoint lists. `None` stands for `tools/list`,
/// because an unknown tool's side effects would be repeated thousands of times.
pub(crate) fn choose_calls(
    options: &LoadOptions,
    listed: &[Value],
) -> Result<Option<Arc<CallMix>>, LoadTestError> {
    let definition = |name: &str| listed.iter().find(|tool| name_of(tool) == Some(name));
    let no_tool = |name: &str| LoadTestError::NoTool { tool: shown(name, 100), has: names(listed) };
    let one = match &options.calls {
        LoadCalls::Mix(calls) => {
            // A gateway does not list the tools that it denies, so some may be missing.
            let is_any_listed = calls.tool_names().any(|name| definition(name).is_some());
            if !is_any_listed && !options.accept_errors {
                return Err(no_tool(calls.tool_names().next().unwrap_or_default()));
            }
            return Ok(Some(Arc::clone(calls)));
        }
        LoadCalls::One { tool, arguments } => {
            if !options.accept_errors {
                let given: Value = serde_json::from_str(arguments).unwrap_or_default();
                let mut required = required(definition(tool).ok_or_else(|| no_tool(tool))?);
                if let Some(missing) = required.find(|name| given.get(name).is_none()) {
                    let missing = shown(missing, 100);
                    return Err(LoadTestError::Argument { tool: tool.clone(), missing });
                }
            }
            Some((tool.as_str(), arguments.as_str()))
        }
        LoadCalls::Harmless => {
            let is_harmless = |tool: &&Value| {
                let only_reads = tool.pointer("/annotations/readOnlyHint");
                only_reads == Some(&Value::Bool(true)) && required(tool).next().is_none()
            };
            listed.iter().find(is_harmless).and_then(name_of).map(|name| (name, "{}"))
        }
    };
    let mix = one.map(|(tool, arguments)| CallMix::of_one(tool, arguments, options.request_bytes));
    Ok(mix.transpose()?.map(Arc::new))
}

/// Resolves an endpoint's URLs, and opens its users' sessions.
pub(crate) async fn prepare(
    endpoint: &EndpointOptions,
    server: &OpenedServer,
    calls: Option<Arc<CallMix>>,
    options: &LoadOptions,
) -> Result<LoadEndpoint, LoadTestError> {
    let mut urls = Vec::new();
    for target in &endpoint.urls {
        let unresolved = |error: std::io::Error| LoadTestError::Connect {
            url: target.to_string(),
            said: error.to_string(),
        };
        urls.push(ResolvedUrl::find(target.clone()).await.map_err(unresolved)?);
    }
    let users = match &endpoint.tokens[..] {
        [] => vec![LoadUser::new(None)],
        tokens => tokens.iter().map(|token| LoadUser::new(Some(token.clone()))).collect(),
    };
    // No run makes more than one call in a microsecond, so a later one begins above this one's end.
    let unique_base = Clock::default().wall().0;
    let requests = RequestWriter::new(server.revision, calls, &server.tools, unique_base);
    let prepared =
        LoadEndpoint { urls, users, requests, reuse: options.reuse, within: options.within };
    prepared.begin_sessions().await;
    Ok(prepared)
}

/// Makes the run's first call. If that fails, the same call would fail every time.
pub(crate) async fn try_once(
    endpoint: &LoadEndpoint,
    options: &LoadOptions,
) -> Result<(), LoadTestError> {
    let mut client = endpoint.client(0);
    let url = endpoint.shown_url();
    let Ok(called) = timeout(endpoint.within, client.call(0)).await else {
        return Err(LoadTestError::Late { url, within: endpoint.within });
    };
    match called.and_then(|(_, checked)| checked) {
        Err(fault) if !options.expected_faults().contains(fault) => {
            let said = match words(client.message(), endpoint.user_of(0).secret()) {
                Some(words) => format!("{fault}: {words}"),
                None => fault.to_string(),
            };
            Err(LoadTestError::FirstCall { url, said })
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn name_of(tool: &Value) -> Option<&str> {
    tool.get("name")?.as_str()
}

fn names(tools: &[Value]) -> String {
    let names = tools.iter().filter_map(name_of).take(NAMES_MAX);
    let names = Vec::from_iter(names.map(|name| shown(name, 60)));
    match (names.is_empty(), tools.len() > NAMES_MAX) {
        (true, _) => "none".to_owned(),
        (false, true) => names.join(", ") + ", …",
        (false, false) => names.join(", "),
    }
}

fn required(tool: &Value) -> impl Iterator<Item = &str> {
    let required = tool.pointer("/inputSchema/required");
    let required = required.and_then(Value::as_array);
    required.into_iter().flatten().filter_map(Value::as_str)
}

/// The name and version in a server's `serverInfo`.
pub(crate) fn server_name(server: &OpenedServer) -> String {
    let part = |key: &str| server.info.get(key)?.as_str().map(|text| shown(text, 60));
    let parts = [part("name"), part("version")];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
