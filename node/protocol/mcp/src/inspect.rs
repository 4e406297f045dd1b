//! Classifies a message from an upstream server, as far as the gateway must before forwarding it.
//!
//! Parsing is strict where ambiguity could change behaviour, and lenient elsewhere. The envelope,
//! the top level of a result and its input requests may have no duplicate key, and no key that
//! could be mistaken for a protocol key. Otherwise a server could show the gateway a notification
//! and the client a result or a denied input request. Deeper content affects no decision here:
//! duplicate keys, out-of-range numbers and lone surrogates are left to the client, and the bytes
//! pass unchanged. A rejected message is [`ServerMessage::Invalid`] and must not be forwarded.
//!
//! Some clients treat the ID `"1"` or `1.0` as `1`. So on a call's response stream, a response that
//! does not have exactly the call's ID must not be forwarded either.

use std::borrow::Cow;
use std::{fmt, mem};

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use simdutf8::basic::from_utf8;

use tollbook_policy::json::{InstructionSet, Value};

use crate::fold::{ENVELOPE, RESULT, mistaken_for};
use crate::id::Id;
use crate::limits::{INPUT_REQUESTS_MAX, REPLY_MEMBERS_MAX};
use crate::methods::ELICIT;
use crate::quote::quoted;

/// The classification of a message from an upstream server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerMessage {
    Notification {
        method: String,
    },
    /// A request to the client, which the policy decides.
    Request {
        /// The id to which the client or the gateway responds.
        id: Id,
        method: String,
    },
    Response(RpcResponse),
    /// A malformed or ambiguous message.
    Invalid(InvalidServerMessage),
}

/// The parts of a JSON-RPC response that the gateway acts on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RpcResponse {
    /// The request's id. `None` for an error whose id is `null` or absent, because the upstream
    /// server could not parse the request.
    pub id: Option<Id>,
    pub class: ResponseClass,
    /// Handles that the client will send back later: a task's id, or a `requestState`.
    pub handed: Vec<String>,
    /// The methods that the response requests from the client, in input requests (modern era) or
    /// with a URL elicitation error. The policy decides each like a request from the server.
    pub asks: Vec<String>,
    /// Set if the result describes a task, whose id is then the first of `handed`. Also set for an
    /// error that would be the task's own in a response to `tasks/result`.
    pub task: Option<TaskState>,
}

/// What a result says about its task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskState {
    /// It has not ended, or its result has yet to be fetched.
    Open,
    Cancelled,
    /// Its call has ended with a response of this class.
    Ended(ResponseClass),
}

/// A server's notification about a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskNotification {
    /// The task's id.
    pub task: String,
    /// The task's state, classified like a response to `tasks/get`.
    pub answer: RpcResponse,
}

/// The outcome of a request, according to its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseClass {
    /// A result that first requires input from the client (modern era).
    InputRequired,
    /// A successful result.
    Ok,
    /// A JSON-RPC error.
    RpcError,
    /// A tool's result with `isError`.
    ToolError,
}

/// Why a message from an upstream server is malformed or ambiguous.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidServerMessage {
    /// Too many fields or input requests.
    Crowded,
    /// A duplicate key in an object that the gateway inspects.
    DuplicateKey,
    /// A key that could be mistaken for the given protocol key.
    MistakableKey(&'static str),
    /// Valid JSON, but not exactly one kind of JSON-RPC message.
    NotAMessage,
    /// Not a JSON object.
    NotAnObject,
}

impl RpcResponse {
    /// Whether this is the response to the request with this id.
    pub fn is_for(&self, id: &Id) -> bool {
        self.id.as_ref() == Some(id)
    }
}

/// Classifies one message from an upstream server: a JSON body, or the data of an event.
pub fn inspect(message: &[u8]) -> ServerMessage {
    read(message).unwrap_or_else(ServerMessage::Invalid)
}

/// A fast path of [`inspect`] for a strictly parsed message. Returns `None` unless the message is a
/// result with only the common fields, which carry no handles and no requests.
pub fn classify_simple_response(message: Value<'_>) -> Option<RpcResponse> {
    let mut id = None;
    let mut result = None;
    for (key, value) in message.entries() {
        match key.as_plain_str()? {
            "id" => id = Some(value),
            "jsonrpc" if value.raw() == r#""2.0""# => {}
            "result" => result = Some(value),
            _ => return None,
        }
    }
    let mut class = ResponseClass::Ok;
    for (key, value) in result?.entries() {
        match key.as_plain_str()? {
            "isError" if value.as_bool() == Some(true) => class = ResponseClass::ToolError,
            "resultType" if value.is_str("complete") => {}
            "_meta" | "content" | "isError" | "structuredContent" => {}
            _ => return None,
        }
    }
    Some(RpcResponse {
        id: Some(Id::of_value(id?)?),
        class,
        handed: Vec::new(),
        asks: Vec::new(),
        task: None,
    })
}

/// Classifies a notification that contains a task ([`crate::methods::is_task_notification`]).
pub fn inspect_task_notification(message: &[u8]) -> Result<TaskNotification, InvalidServerMessage> {
    let text = from_utf8(message).map_err(|_| InvalidServerMessage::NotAnObject)?;
    let params = RawFields::read(text, ENVELOPE)?.get("params");
    let told = classify(params.ok_or(InvalidServerMessage::NotAMessage)?, None)?;
    Ok(TaskNotification {
        task: told.task.ok_or(InvalidServerMessage::NotAMessage)?,
        answer: RpcResponse {
            id: None,
            class: told.class,
            handed: told.handed,
            asks: told.asks,
            task: told.state,
        },
    })
}

fn read(message: &[u8]) -> Result<ServerMessage, InvalidServerMessage> {
    let text = from_utf8(message).map_err(|_| InvalidServerMessage::NotAnObject)?;
    let (envelope, of_result) = RawFields::split(text)?;
    let envelope = envelope.checked(ENVELOPE)?;
    if envelope.get("jsonrpc").is_some_and(|version| version != r#""2.0""#) {
        return Err(InvalidServerMessage::NotAMessage);
    }
    let id = envelope.get("id");
    let result = envelope.get("result");
    let error = envelope.get("error");
    if let Some(method) = envelope.get("method") {
        let method = string(method).ok_or(InvalidServerMessage::NotAMessage)?;
        return match (id.map(Id::of_raw), result.or(error)) {
            (None, None) => Ok(ServerMessage::Notification { method }),
            (Some(Some(id)), None) => Ok(ServerMessage::Request { id, method }),
            (_, Some(_)) | (Some(None), None) => Err(InvalidServerMessage::NotAMessage),
        };
    }
    // JSON-RPC 1.0 peers send both fields, one of them null.
    let is_null = |value: &&str| *value == "null";
    let (result, error) = match (result, error) {
        (Some(result), Some(error)) if is_null(&error) => (Some(result), None),
        (Some(result), Some(error)) if is_null(&result) => (None, Some(error)),
        both => both,
    };
    let told = match (result, error) {
        (Some(result), None) => classify(result, of_result)?,
        (None, Some(error)) if is_null(&error) => return Err(InvalidServerMessage::NotAMessage),
        (None, Some(error)) => Classified {
            asks: asked_by_error(error)?,
            state: is_about_work(error).then_some(TaskState::Ended(ResponseClass::RpcError)),
            ..Classified::of(ResponseClass::RpcError)
        },
        (Some(_), Some(_)) | (None, None) => return Err(InvalidServerMessage::NotAMessage),
    };
    let id = match id.filter(|id| !is_null(id)) {
        Some(id) => Some(Id::of_raw(id).ok_or(InvalidServerMessage::NotAMessage)?),
        None if told.class == ResponseClass::RpcError => None,
        None => return Err(InvalidServerMessage::NotAMessage),
    };
    Ok(ServerMessage::Response(RpcResponse {
        id,
        class: told.class,
        handed: told.handed,
        asks: told.asks,
        task: told.state,
    }))
}

/// What the gateway needs to know about a result or an error.
struct Classified {
    class: ResponseClass,
    task: Option<String>,
    state: Option<TaskState>,
    handed: Vec<String>,
    asks: Vec<String>,
}

impl Classified {
    fn of(class: ResponseClass) -> Self {
        Self { class, task: None, state: None, handed: Vec::new(), asks: Vec::new() }
    }
}

/// `members` holds the fields of `result`, if they have already been split.
fn classify(
    result: &str,
    members: Option<RawFields<'_>>,
) -> Result<Classified, InvalidServerMessage> {
    if !result.starts_with('{') {
        return Ok(Classified::of(ResponseClass::Ok));
    }
    let members = match members {
        Some(members) => members.checked(RESULT)?,
        None => RawFields::read(result, RESULT)?,
    };
    // Version 2025-11-25 nests the id in `task`; 2026-07-28 has it at the top level of the result.
    let task = members.get("task").map(|task| RawFields::read(task, &[]));
    let task = task.and_then(Result::ok);
    let status = task.as_ref().unwrap_or(&members).get("status").and_then(string);
    let task = task.as_ref().and_then(|task| task.get("taskId"));
    let task = members.get("taskId").or(task).and_then(handle);
    let state = members.get("requestState").and_then(handle);
    let mut asks = asked_by(&members)?;
    // A task contains its call's result, which a client treats like a direct response.
    let inner = members.get("result").filter(|inner| inner.starts_with('{'));
    let inner = inner.map(|inner| RawFields::read(inner, RESULT)).transpose()?;
    if let Some(inner) = &inner {
        asks.extend(asked_by(inner)?);
    }
    let has_error = members.get("error").is_some_and(|error| error != "null");
    let progress = task
        .as_ref()
        .and(status)
        .and_then(|status| task_state(&status, inner.as_ref().map(class_of), has_error));
    Ok(Classified {
        class: class_of(&members),
        handed: task.iter().cloned().chain(state).collect(),
        task,
        state: progress,
        asks,
    })
}

/// False for the error codes by which servers reject a request or its session.
fn is_about_work(error: &str) -> bool {
    let code = RawFields::read(error, &[]).ok().and_then(|it| it.get("code")?.parse::<i64>().ok());
    code.is_some_and(|code| !matches!(code, -32700 | -32602..=-32600 | -32099..=-32000))
}

/// `result` is the class of the call's result, if the task contains it.
fn task_state(status: &str, result: Option<ResponseClass>, has_error: bool) -> Option<TaskState> {
    Some(match status {
        "working" | "input_required" => TaskState::Open,
        "completed" => result.map_or(TaskState::Open, TaskState::Ended),
        "failed" if has_error => TaskState::Ended(ResponseClass::RpcError),
        "failed" => TaskState::Ended(ResponseClass::ToolError),
        "cancelled" => TaskState::Cancelled,
        _ => return None,
    })
}

fn class_of(members: &RawFields<'_>) -> ResponseClass {
    let kind = members.get("resultType").and_then(string);
    let wants_input = kind.is_some_and(|kind| kind == "input_required");
    let is_error = members.get("isError");
    if wants_input || input_requests(members).is_some() {
        ResponseClass::InputRequired
    } else if is_error.is_some_and(|value| value == "true") {
        ResponseClass::ToolError
    } else {
        ResponseClass::Ok
    }
}

/// Treats `null` as absent, since some servers write it when they have no input requests.
fn input_requests<'m>(result: &RawFields<'m>) -> Option<&'m str> {
    let requests = result.get("inputRequests")?;
    (requests != "null").then_some(requests)
}

/// The methods requested by a result's input requests, or by the error that a task ended with.
fn asked_by(result: &RawFields<'_>) -> Result<Vec<String>, InvalidServerMessage> {
    let requests = input_requests(result).map(input_methods).transpose()?;
    let error = result.get("error").map(asked_by_error).transpose()?;
    Ok(requests.into_iter().chain(error).flatten().collect())
}

/// In 2025-11-25, one error code sends the user to URLs. That counts as an elicitation request.
fn asked_by_error(error: &str) -> Result<Vec<String>, InvalidServerMessage> {
    /// The code of the specification's `URLElicitationRequiredError`.
    const URL_ELICITATION_REQUIRED: f64 = -32_042.0;
    if !error.starts_with('{') {
        return Ok(Vec::new());
    }
    let (members, _) = RawFields::split(error)?;
    if members.0.len() > REPLY_MEMBERS_MAX {
        return Err(InvalidServerMessage::Crowded);
    }
    let is_that = |code: &str| {
        let text = string(code).unwrap_or_else(|| code.to_owned());
        // Clients read `-32042.0` and `"-32042"`, too.
        text.trim().parse() == Ok(URL_ELICITATION_REQUIRED)
    };
    let asks = members.all("code").any(is_that);
    Ok(asks.then(|| ELICIT.to_owned()).into_iter().collect())
}

fn input_methods(requests: &str) -> Result<Vec<String>, InvalidServerMessage> {
    let requests = RawFields::read(requests, &[])?;
    if requests.0.len() > INPUT_REQUESTS_MAX {
        return Err(InvalidServerMessage::Crowded);
    }
    requests
        .0
        .iter()
        .map(|(_, request)| {
            let request = RawFields::read(request, ENVELOPE)?;
            request.get("method").and_then(string).ok_or(InvalidServerMessage::NotAMessage)
        })
        .collect()
}

fn string(value: &str) -> Option<String> {
    serde_json::from_str(value).ok()
}

/// Reads a handle that the client will send back. A non-string value is returned as raw text, as in
/// `Message::handles`.
fn handle(value: &str) -> Option<String> {
    let text = || string(value).unwrap_or_else(|| value.to_owned());
    (value != "null").then(text)
}

/// The fields of one object, with each value as raw text.
#[derive(Debug, Default)]
pub(crate) struct RawFields<'m>(Vec<(Cow<'m, str>, &'m str)>);

impl<'m> RawFields<'m> {
    /// Reads an object with no key twice, and none that could be mistaken for one of `protocol`.
    pub(crate) fn read(
        text: &'m str,
        protocol: &[&'static str],
    ) -> Result<Self, InvalidServerMessage> {
        Self::split(text)?.0.checked(protocol)
    }

    /// The unchecked fields of an object, and those of its `result` if the same pass found them.
    /// Falls back to `serde_json` if skimming gives up on the text.
    fn split(text: &'m str) -> Result<(Self, Option<Self>), InvalidServerMessage> {
        let mut members = Self::default();
        let mut nested = Self::default();
        let mut of_result = None;
        let is_object = InstructionSet::best().skim(text, |field| {
            if field.is_nested {
                return nested.push(field.key.into(), field.value);
            }
            members.push(field.key.into(), field.value);
            if field.key == "result" {
                of_result = Some(mem::take(&mut nested));
            }
            nested.0.clear();
        });
        if is_object {
            return Ok((members, of_result));
        }
        let members = serde_json::from_str(text).map_err(|_| InvalidServerMessage::NotAnObject)?;
        Ok((members, None))
    }

    /// Stores at most one field more than the limit, which is enough to reject the object.
    fn push(&mut self, key: Cow<'m, str>, value: &'m str) {
        if self.0.len() <= REPLY_MEMBERS_MAX {
            self.0.push((key, value));
        }
    }

    fn checked(self, protocol: &[&'static str]) -> Result<Self, InvalidServerMessage> {
        if self.0.len() > REPLY_MEMBERS_MAX {
            return Err(InvalidServerMessage::Crowded);
        }
        let mut keys: Vec<&str> = self.0.iter().map(|(key, _)| &**key).collect();
        if let Some(ours) = keys.iter().find_map(|key| mistaken_for(key, protocol)) {
            return Err(InvalidServerMessage::MistakableKey(ours));
        }
        keys.sort_unstable();
        if keys.array_windows().any(|[one, two]| one == two) {
            return Err(InvalidServerMessage::DuplicateKey);
        }
        Ok(self)
    }

    pub(crate) fn get(&self, key: &str) -> Option<&'m str> {
        self.0.iter().find(|(name, _)| name == key).map(|(_, value)| *value)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(key, _)| &**key)
    }

    pub(crate) fn into_values(self) -> Vec<&'m str> {
        self.0.into_iter().map(|(_, value)| value).collect()
    }

    /// All values whose key is `key` or could be mistaken for it.
    pub(crate) fn all(&self, key: &'static str) -> impl Iterator<Item = &'m str> {
        let members = self.0.iter();
        let alike = move |name: &str| name == key || mistaken_for(name, &[key]).is_some();
        members.filter_map(move |(name, value)| alike(name).then_some(*value))
    }

    /// Serializes the object with only these fields. `None` if that would be all of them.
    pub(crate) fn only(&self, is_kept: impl Fn(&str) -> bool) -> Option<String> {
        let kept = self.0.iter().filter(|(name, _)| is_kept(name));
        let kept = Vec::from_iter(kept.map(|(name, value)| format!("{}:{value}", quoted(name))));
        (kept.len() < self.0.len()).then(|| format!("{{{}}}", kept.join(",")))
    }

    /// Serializes the object with `key` set to `value`, replacing any field of that name.
    pub(crate) fn with(&self, key: &str, value: &str) -> String {
        let others = self.0.iter().filter(|(name, _)| name != key);
        let others = others.map(|(name, value)| (&**name, *value));
        let members = others.chain([(key, value)]);
        let bytes: usize =
            members.clone().map(|(name, value)| name.len() + value.len() + r#","":"#.len()).sum();
        let mut object = String::with_capacity(bytes + 1);
        for (name, value) in members {
            object.push(if object.is_empty() { '{' } else { ',' });
            if name.bytes().any(|byte| matches!(byte, 0..0x20 | b'"' | b'\\')) {
                object.push_str(&quoted(name));
            } else {
                object.extend(["\"", name, "\""]);
            }
            object.extend([":", value]);
        }
        object + "}"
    }
}

impl<'de: 'm, 'm> Deserialize<'de> for RawFields<'m> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = RawFields<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = RawFields::default();
                while let Some((key, value)) = map.next_entry::<String, &RawValue>()? {
                    members.push(key.into(), value.get());
                }
                Ok(members)
            }
        }
        deserializer.deserialize_map(Object)
    }
}
