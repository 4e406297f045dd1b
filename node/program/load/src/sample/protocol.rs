//! The sample server's MCP handling: revision detection and method dispatch.

use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use serde_json::{Map, Value, json};

use super::catalogue::{SampleTool, SampleToolBehaviour, number_or};
use super::responses::{self, SampleBody, code};
use super::{Hangup, LegacyVersion, SESSION_ID, SampleEra, SampleShared, session_id};

pub(super) const MODERN: &str = "2026-07-28";
pub(super) const VERSION: &str = "mcp-protocol-version";
const META_VERSION: &str = "io.modelcontextprotocol/protocolVersion";
const META_CAPABILITIES: &str = "io.modelcontextprotocol/clientCapabilities";
/// How long a client may cache the tool list, which never changes.
const LIST_TTL_MS: u64 = 300_000;
/// Messages of one batch.
const BATCH_MAX: usize = 64;

/// A parsed JSON-RPC request.
#[derive(Debug)]
struct SampleMessage {
    id: Value,
    method: String,
    params: Map<String, Value>,
}

/// The kind of message in a request body.
enum BodyKind {
    /// A request, which needs a response.
    Request(SampleMessage),
    /// A notification, or a response to a request that this server never makes.
    Silent(Map<String, Value>),
    /// Not a valid JSON-RPC message.
    Invalid,
}

/// The result of handling a request.
enum SampleResult {
    /// Close the connection without a response.
    Crash,
    /// A single response.
    Reply(Value),
    /// A response after `steps` progress events.
    Stream { steps: u64, delay: Duration, token: Option<Value>, last: Value },
}

impl LegacyVersion {
    fn from_name(name: &str) -> Option<Self> {
        [Self::March2025, Self::June2025, Self::November2025]
            .into_iter()
            .find(|version| version.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Self::March2025 => "2025-03-26",
            Self::June2025 => "2025-06-18",
            Self::November2025 => "2025-11-25",
        }
    }
}

/// Handles one POST.
pub(crate) async fn answer(
    shared: &SampleShared,
    headers: &HeaderMap,
    body: Value,
) -> Result<Response<SampleBody>, Hangup> {
    let header = text(headers, VERSION);
    let known = header.is_none_or(|name| LegacyVersion::from_name(name).is_some());
    if known && let Value::Array(messages) = body {
        return batch(shared, headers, messages).await;
    }
    match BodyKind::of(body) {
        BodyKind::Request(message) if known && message.meta(META_VERSION).is_none() => {
            legacy(shared, headers, message).await
        }
        BodyKind::Request(message) => modern(shared, headers, message).await,
        BodyKind::Silent(object) => Ok(silent(shared, headers, &object)),
        BodyKind::Invalid => Ok(invalid("a JSON-RPC message is an object with a method")),
    }
}

impl BodyKind {
    fn of(body: Value) -> Self {
        let Value::Object(mut object) = body else {
            return Self::Invalid;
        };
        let is_two = object.get("jsonrpc").and_then(Value::as_str) == Some("2.0");
        let is_answer = object.contains_key("result") || object.contains_key("error");
        let method = match object.remove("method") {
            Some(Value::String(method)) => Some(method),
            Some(_) => return Self::Invalid,
            None => None,
        };
        match (method, object.remove("id")) {
            _ if !is_two => Self::Invalid,
            (None, Some(_)) if is_answer => Self::Silent(object),
            (None, _) => Self::Invalid,
            (Some(_), None) => Self::Silent(object),
            (Some(method), Some(id)) if id.is_string() || id.is_i64() || id.is_u64() => {
                match object.remove("params") {
                    None => Self::Request(SampleMessage { id, method, params: Map::new() }),
                    Some(Value::Object(params)) => {
                        Self::Request(SampleMessage { id, method, params })
                    }
                    Some(_) => Self::Invalid,
                }
            }
            (Some(_), Some(_)) => Self::Invalid,
        }
    }
}

impl SampleMessage {
    fn meta(&self, key: &str) -> Option<&Value> {
        self.params.get("_meta")?.get(key)
    }

    fn name(&self) -> &str {
        self.params.get("name").and_then(Value::as_str).unwrap_or_default()
    }
}

async fn legacy(
    shared: &SampleShared,
    headers: &HeaderMap,
    message: SampleMessage,
) -> Result<Response<SampleBody>, Hangup> {
    if message.method == "initialize" {
        return Ok(initialize(shared, &message));
    }
    match session(shared, headers) {
        Ok(_version) => respond(request(shared, message, SampleEra::Legacy).await, headers),
        Err((status, error)) => Ok(responses::message(status, &error)),
    }
}

fn initialize(shared: &SampleShared, message: &SampleMessage) -> Response<SampleBody> {
    let asked = message.params.get("protocolVersion").and_then(Value::as_str);
    let version = asked.and_then(LegacyVersion::from_name).unwrap_or(LegacyVersion::November2025);
    let result = json!({
        "protocolVersion": version.name(),
        "capabilities": { "tools": { "listChanged": false } },
        "serverInfo": responses::server_info(),
        "instructions": "Sample tools. None of them touches anything real.",
    });
    let result = responses::result(&message.id, result, SampleEra::Legacy);
    let mut response = responses::message(StatusCode::OK, &result);
    let id = shared.sessions.start(version).to_string();
    if let Ok(id) = HeaderValue::try_from(id) {
        response.headers_mut().insert(HeaderName::from_static(SESSION_ID), id);
    }
    response
}

fn session(
    shared: &SampleShared,
    headers: &HeaderMap,
) -> Result<LegacyVersion, (StatusCode, Value)> {
    let error = |code, text| responses::error(&Value::Null, code, text, None);
    let Some(id) = headers.get(SESSION_ID) else {
        let text = "Bad Request: Mcp-Session-Id header is required";
        return Err((StatusCode::BAD_REQUEST, error(code::SERVER, text)));
    };
    session_id(id)
        .and_then(|id| shared.sessions.version(&id))
        .ok_or_else(|| (StatusCode::NOT_FOUND, error(code::SESSION_UNKNOWN, "Session not found")))
}

async fn batch(
    shared: &SampleShared,
    headers: &HeaderMap,
    messages: Vec<Value>,
) -> Result<Response<SampleBody>, Hangup> {
    match session(shared, headers) {
        Err((status, error)) => return Ok(responses::message(status, &error)),
        Ok(LegacyVersion::June2025 | LegacyVersion::November2025) => {
            return Ok(invalid("batches were removed in 2025-06-18"));
        }
        Ok(LegacyVersion::March2025) => {}
    }
    if messages.is_empty() || messages.len() > BATCH_MAX {
        return Ok(invalid("a batch has 1 to 64 messages"));
    }
    let mut replies = Vec::with_capacity(messages.len());
    for message in messages {
        match BodyKind::of(message) {
            BodyKind::Request(message) => match request(shared, message, SampleEra::Legacy).await {
                SampleResult::Reply(reply) => replies.push(reply),
                SampleResult::Stream { last, .. } => replies.push(last),
                SampleResult::Crash => return Err(Hangup),
            },
            BodyKind::Silent(_) => {}
            BodyKind::Invalid => {
                let text = "a JSON-RPC message is an object with a method";
                replies.push(responses::error(&Value::Null, code::INVALID_REQUEST, text, None));
            }
        }
    }
    if replies.is_empty() {
        return Ok(responses::empty(StatusCode::ACCEPTED));
    }
    Ok(responses::message(StatusCode::OK, &Value::from(replies)))
}

fn silent(
    shared: &SampleShared,
    headers: &HeaderMap,
    object: &Map<String, Value>,
) -> Response<SampleBody> {
    let in_meta = object.get("params").and_then(|params| params.get("_meta")?.get(META_VERSION));
    if text(headers, VERSION) == Some(MODERN) || in_meta.is_some() {
        return responses::empty(StatusCode::ACCEPTED);
    }
    match session(shared, headers) {
        Ok(_version) => responses::empty(StatusCode::ACCEPTED),
        Err((status, error)) => responses::message(status, &error),
    }
}

async fn modern(
    shared: &SampleShared,
    headers: &HeaderMap,
    message: SampleMessage,
) -> Result<Response<SampleBody>, Hangup> {
    if let Some((code, text, data)) = objection(headers, &message) {
        let error = responses::error(&message.id, code, &text, data);
        return Ok(responses::message(StatusCode::BAD_REQUEST, &error));
    }
    if message.method == "server/discover" {
        let result = json!({
            "supportedVersions": [MODERN],
            "capabilities": { "tools": {} },
            "instructions": "Sample tools. None of them touches anything real.",
            "ttlMs": LIST_TTL_MS,
            "cacheScope": "public",
        });
        let result = responses::result(&message.id, result, SampleEra::Modern);
        return Ok(responses::message(StatusCode::OK, &result));
    }
    if !["tools/call", "tools/list"].contains(&message.method.as_str()) {
        let error = unknown_method(&message);
        return Ok(responses::message(StatusCode::NOT_FOUND, &error));
    }
    respond(request(shared, message, SampleEra::Modern).await, headers)
}

/// Validates a stateless request's `_meta` and mirrored headers. Returns the error's code, message
/// and data.
fn objection(headers: &HeaderMap, message: &SampleMessage) -> Option<(i64, String, Option<Value>)> {
    let params = |text: &str| Some((code::INVALID_PARAMS, text.to_owned(), None));
    let Some(version) = message.meta(META_VERSION).and_then(Value::as_str) else {
        return params("_meta lacks io.modelcontextprotocol/protocolVersion");
    };
    let mut mirrored = vec![(VERSION, version), ("mcp-method", message.method.as_str())];
    if message.method == "tools/call" {
        mirrored.push(("mcp-name", message.name()));
    }
    for (header, value) in mirrored {
        if text(headers, header).and_then(decoded).as_deref() != Some(value) {
            let text = format!("header {header} is missing or differs from the body");
            return Some((code::HEADER_MISMATCH, text, None));
        }
    }
    if version != MODERN {
        let data = json!({ "supported": [MODERN], "requested": version });
        let text = "Unsupported protocol version".to_owned();
        return Some((code::VERSION_UNSUPPORTED, text, Some(data)));
    }
    if message.meta(META_CAPABILITIES).and_then(Value::as_object).is_none() {
        return params("_meta lacks io.modelcontextprotocol/clientCapabilities");
    }
    None
}

/// A mirrored header's value, which is encoded where it is not plain visible ASCII.
fn decoded(text: &str) -> Option<String> {
    let inside = text.strip_prefix("=?base64?").and_then(|rest| rest.strip_suffix("?="));
    match inside {
        Some(inside) => String::from_utf8(Base64::decode_vec(inside).ok()?).ok(),
        None => Some(text.to_owned()),
    }
}

async fn request(shared: &SampleShared, message: SampleMessage, era: SampleEra) -> SampleResult {
    match message.method.as_str() {
        "ping" => SampleResult::Reply(responses::result(&message.id, json!({}), era)),
        "tools/list" => {
            let mut result = json!({ "tools": shared.catalogue.listed() });
            if let (SampleEra::Modern, Some(result)) = (era, result.as_object_mut()) {
                result.insert("ttlMs".to_owned(), LIST_TTL_MS.into());
                result.insert("cacheScope".to_owned(), "public".into());
            }
            SampleResult::Reply(responses::result(&message.id, result, era))
        }
        "tools/call" => call(shared, message, era).await,
        _ => SampleResult::Reply(unknown_method(&message)),
    }
}

async fn call(shared: &SampleShared, mut message: SampleMessage, era: SampleEra) -> SampleResult {
    let name = message.name().to_owned();
    let id = message.id;
    let Some(tool) = shared.catalogue.called(&name) else {
        let text = format!("Unknown tool: {name}");
        return SampleResult::Reply(responses::error(&id, code::INVALID_PARAMS, &text, None));
    };
    let arguments = match message.params.remove("arguments") {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(arguments)) => arguments,
        Some(_) => {
            let text = "arguments must be an object";
            return SampleResult::Reply(responses::error(&id, code::INVALID_PARAMS, text, None));
        }
    };
    if let Some(complaint) = tool.complaint(&arguments) {
        return SampleResult::Reply(responses::tool_result(&id, &complaint, true, era));
    }
    let token = message.params.get("_meta").and_then(|meta| meta.get("progressToken")).cloned();
    run(shared, tool, &arguments, |text, is_error| responses::tool_result(&id, text, is_error, era))
        .await
        .with_token(token)
}

async fn run(
    shared: &SampleShared,
    tool: &SampleTool,
    arguments: &Map<String, Value>,
    result: impl Fn(&str, bool) -> Value,
) -> SampleResult {
    let text = tool.answer(arguments);
    match tool.behaviour {
        SampleToolBehaviour::Answer => SampleResult::Reply(result(&text, false)),
        SampleToolBehaviour::Crash => SampleResult::Crash,
        SampleToolBehaviour::Fail => SampleResult::Reply(result(&text, true)),
        SampleToolBehaviour::Hang if arguments.contains_key("ms") => {
            tokio::time::sleep(Duration::from_millis(number_or(arguments, "ms", 0))).await;
            SampleResult::Reply(result(&text, false))
        }
        SampleToolBehaviour::Hang => {
            shared.stop.cancelled().await;
            SampleResult::Crash
        }
        SampleToolBehaviour::Stream => SampleResult::Stream {
            steps: number_or(arguments, "steps", 3),
            delay: Duration::from_millis(number_or(arguments, "delay_ms", 100)),
            token: None,
            last: result(&text, false),
        },
    }
}

impl SampleResult {
    fn with_token(self, given: Option<Value>) -> Self {
        match self {
            Self::Stream { steps, delay, token: _, last } => {
                Self::Stream { steps, delay, token: given, last }
            }
            Self::Crash | Self::Reply(_) => self,
        }
    }
}

fn respond(done: SampleResult, headers: &HeaderMap) -> Result<Response<SampleBody>, Hangup> {
    match done {
        SampleResult::Crash => Err(Hangup),
        SampleResult::Reply(reply) => Ok(responses::message(StatusCode::OK, &reply)),
        SampleResult::Stream { steps, delay, token, last } if takes_events(headers) => {
            Ok(responses::events(steps, delay, token, &last))
        }
        // A client that does not accept event streams gets no progress.
        SampleResult::Stream { last, .. } => Ok(responses::message(StatusCode::OK, &last)),
    }
}

fn takes_events(headers: &HeaderMap) -> bool {
    let accepts = headers.get_all(http::header::ACCEPT).iter();
    accepts.filter_map(|value| value.to_str().ok()).any(|text| text.contains("text/event-stream"))
}

fn unknown_method(message: &SampleMessage) -> Value {
    let text = format!("Method not found: {}", message.method);
    responses::error(&message.id, code::METHOD_NOT_FOUND, &text, None)
}

fn invalid(text: &str) -> Response<SampleBody> {
    let error = responses::error(&Value::Null, code::INVALID_REQUEST, text, None);
    responses::message(StatusCode::BAD_REQUEST, &error)
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}
