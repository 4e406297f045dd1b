//! Classifies a message from an upstream server, as far as the gateway must before forwarding it.
//!
//! Parsing is strict where ambiguity could change behaviour, and lenient elsewhere. The envelope,
//! the top level of a result and its input requests may have no duplicate key, and no key that
//! could be mistaken for a protocol key. Otherwise a server could show the gateway a notification
//! and the client a result or a denied input request. Deeper content affects no decision here:
//! duplicate keys, out-of-range numbers and lone surrogates are left to the client, and the bytes
//! pass unchanged. A rejected message is [`ServerMessage::Rubbish`] and must not be forwarded.
//!
//! Some clients treat the ID `"1"` or `1.0` as `1`. So on a call's response stream, a response that
//! does not have exactly the call's ID must not be forwarded either.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use tollbook_policy::json::Value;

use crate::fold::{ENVELOPE, RESULT, mistaken_for};
use crate::id::Id;
use crate::limits::{INPUT_REQUESTS_MAX, REPLY_MEMBERS_MAX};
use crate::methods::ELICIT;
use crate::reply::quoted;

/// What an upstream's message is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerMessage {
    /// Wants no answer.
    Notification {
        /// Which.
        method: String,
    },
    /// A request to the client, which the policy decides.
    Request {
        /// To which the answer goes, from the client or from us.
        id: Id,
        /// For what.
        method: String,
    },
    /// The answer to a request.
    Response(RpcResponse),
    /// Nothing that can be read in one way.
    Rubbish(Rubbish),
}

/// A response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RpcResponse {
    /// Whom it is for. None: an error whose id is `null` or absent, for a request that the
    /// upstream could not read.
    pub id: Option<Id>,
    /// How it went.
    pub class: ResponseClass,
    /// What the client is to hand back: a task's id, the state of a request that wants input.
    pub handed: Vec<String>,
    /// What it asks of the client, by method: in requests for input (modern), or by the error that
    /// wants an URL opened. Each is for the policy to decide, as a request from the server is.
    pub asks: Vec<String>,
}

/// What a server tells of a task without being asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskNews {
    /// Which task.
    pub task: String,
    /// The same as the answer to a `tasks/get`.
    pub answer: RpcResponse,
}

/// How a request went, by its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseClass {
    /// A result that wants something of the client first (modern).
    InputRequired,
    /// A result.
    Ok,
    /// A JSON-RPC error.
    RpcError,
    /// A tool's result with `isError`.
    ToolError,
}

/// Why a message cannot be read in one way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rubbish {
    /// More members or requests than are looked at.
    Crowded,
    /// A key twice where it matters.
    DuplicateKey,
    /// A key that could be mistaken for this one of the protocol.
    MistakableKey(&'static str),
    /// JSON, but no message, or two at once.
    NotAMessage,
    /// No JSON object.
    NotAnObject,
}

impl RpcResponse {
    /// Whether it is the answer to the request with this id.
    pub fn is_for(&self, id: &Id) -> bool {
        self.id.as_ref() == Some(id)
    }
}

/// Looks at one message of an upstream's: a JSON body, or the data of an event.
pub fn inspect(message: &[u8]) -> ServerMessage {
    read(message).unwrap_or_else(ServerMessage::Rubbish)
}

/// What [`inspect`] says of a message that the strict reader has read, if that is a result with
/// none but the usual members. Those hand nothing over and ask for nothing.
pub fn usual_response(message: Value<'_>) -> Option<RpcResponse> {
    let (mut id, mut result) = (None, None);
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
    })
}

/// Looks at a notification that holds a task ([`crate::methods::is_task_news`]).
pub fn task_news(message: &[u8]) -> Result<TaskNews, Rubbish> {
    let text = std::str::from_utf8(message).map_err(|_| Rubbish::NotAnObject)?;
    let params = RawMembers::read(text, ENVELOPE)?.get("params");
    let told = classify(params.ok_or(Rubbish::NotAMessage)?)?;
    Ok(TaskNews {
        task: told.task.ok_or(Rubbish::NotAMessage)?,
        answer: RpcResponse {
            id: None,
            class: told.class,
            handed: told.handed,
            asks: told.asks,
        },
    })
}

fn read(message: &[u8]) -> Result<ServerMessage, Rubbish> {
    let text = std::str::from_utf8(message).map_err(|_| Rubbish::NotAnObject)?;
    let envelope = RawMembers::read(text, ENVELOPE)?;
    if envelope
        .get("jsonrpc")
        .is_some_and(|version| version.get() != r#""2.0""#)
    {
        return Err(Rubbish::NotAMessage);
    }
    let id = envelope.get("id");
    let (result, error) = (envelope.get("result"), envelope.get("error"));
    if let Some(method) = envelope.get("method") {
        let method = string(method).ok_or(Rubbish::NotAMessage)?;
        return match (id.map(Id::of_raw), result.or(error)) {
            (None, None) => Ok(ServerMessage::Notification { method }),
            (Some(Some(id)), None) => Ok(ServerMessage::Request { id, method }),
            (_, Some(_)) | (Some(None), None) => Err(Rubbish::NotAMessage),
        };
    }
    // Peers of JSON-RPC 1.0 send both members, one of them null.
    let is_null = |value: &&RawValue| value.get() == "null";
    let (result, error) = match (result, error) {
        (Some(result), Some(error)) if is_null(&error) => (Some(result), None),
        (Some(result), Some(error)) if is_null(&result) => (None, Some(error)),
        both => both,
    };
    let told = match (result, error) {
        (Some(result), None) => classify(result)?,
        (None, Some(error)) if is_null(&error) => return Err(Rubbish::NotAMessage),
        (None, Some(error)) => Classified {
            asks: asked_by_error(error)?,
            ..Classified::of(ResponseClass::RpcError)
        },
        (Some(_), Some(_)) | (None, None) => return Err(Rubbish::NotAMessage),
    };
    let id = match id.filter(|id| !is_null(id)) {
        Some(id) => Some(Id::of_raw(id).ok_or(Rubbish::NotAMessage)?),
        None if told.class == ResponseClass::RpcError => None,
        None => return Err(Rubbish::NotAMessage),
    };
    Ok(ServerMessage::Response(RpcResponse {
        id,
        class: told.class,
        handed: told.handed,
        asks: told.asks,
    }))
}

/// What a result or an error tells a gate.
struct Classified {
    class: ResponseClass,
    task: Option<String>,
    handed: Vec<String>,
    asks: Vec<String>,
}

impl Classified {
    fn of(class: ResponseClass) -> Self {
        Self {
            class,
            task: None,
            handed: Vec::new(),
            asks: Vec::new(),
        }
    }
}

fn classify(result: &RawValue) -> Result<Classified, Rubbish> {
    if !result.get().starts_with('{') {
        return Ok(Classified::of(ResponseClass::Ok));
    }
    let members = RawMembers::read(result.get(), RESULT)?;
    // 2025-11-25 has the id inside of a task, 2026-07-28 beside its state.
    let task = members
        .get("task")
        .map(|task| RawMembers::read(task.get(), &[]));
    let task = task.and_then(Result::ok);
    let task = task.as_ref().and_then(|task| task.get("taskId"));
    let task = members.get("taskId").or(task).and_then(handle);
    let state = members.get("requestState").and_then(handle);
    let mut asks = asked_by(&members)?;
    // A task holds what its call came to, and a client goes on with that as with the call's answer.
    if let Some(inner) = members
        .get("result")
        .filter(|inner| inner.get().starts_with('{'))
    {
        asks.extend(asked_by(&RawMembers::read(inner.get(), RESULT)?)?);
    }
    Ok(Classified {
        class: class_of(&members),
        handed: task.iter().cloned().chain(state).collect(),
        task,
        asks,
    })
}

fn class_of(members: &RawMembers<'_>) -> ResponseClass {
    let kind = members.get("resultType").and_then(string);
    let wants_input = kind.is_some_and(|kind| kind == "input_required");
    let is_error = members.get("isError");
    if wants_input || input_requests(members).is_some() {
        ResponseClass::InputRequired
    } else if is_error.is_some_and(|value| value.get() == "true") {
        ResponseClass::ToolError
    } else {
        ResponseClass::Ok
    }
}

/// Some servers write `null` where they have none.
fn input_requests<'m>(result: &RawMembers<'m>) -> Option<&'m RawValue> {
    let requests = result.get("inputRequests")?;
    (requests.get() != "null").then_some(requests)
}

/// The requests of a result, or of the error that a task ended with.
fn asked_by(result: &RawMembers<'_>) -> Result<Vec<String>, Rubbish> {
    let requests = input_requests(result).map(input_methods).transpose()?;
    let error = result.get("error").map(asked_by_error).transpose()?;
    Ok(requests.into_iter().chain(error).flatten().collect())
}

/// One error of 2025-11-25 sends the user to URLs: an elicitation by another way.
fn asked_by_error(error: &RawValue) -> Result<Vec<String>, Rubbish> {
    /// What it is called in the specification: `URLElicitationRequiredError`.
    const URL_ELICITATION_REQUIRED: f64 = -32_042.0;
    if !error.get().starts_with('{') {
        return Ok(Vec::new());
    }
    let members: RawMembers<'_> =
        serde_json::from_str(error.get()).map_err(|_| Rubbish::NotAnObject)?;
    if members.0.len() > REPLY_MEMBERS_MAX {
        return Err(Rubbish::Crowded);
    }
    let is_that = |code: &RawValue| {
        let text = string(code).unwrap_or_else(|| code.get().to_owned());
        // Clients read `-32042.0` and `"-32042"`, too.
        text.trim().parse() == Ok(URL_ELICITATION_REQUIRED)
    };
    let asks = members.all("code").any(is_that);
    Ok(asks.then(|| ELICIT.to_owned()).into_iter().collect())
}

fn input_methods(requests: &RawValue) -> Result<Vec<String>, Rubbish> {
    let requests = RawMembers::read(requests.get(), &[])?;
    if requests.0.len() > INPUT_REQUESTS_MAX {
        return Err(Rubbish::Crowded);
    }
    requests
        .0
        .iter()
        .map(|(_, request)| {
            let request = RawMembers::read(request.get(), ENVELOPE)?;
            request
                .get("method")
                .and_then(string)
                .ok_or(Rubbish::NotAMessage)
        })
        .collect()
}

fn string(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

/// What a client is to hand back; as it is written if it is no string, as `Message::handles` has
/// it.
fn handle(value: &RawValue) -> Option<String> {
    let text = || string(value).unwrap_or_else(|| value.get().to_owned());
    (value.get() != "null").then(text)
}

/// The members of one object, each value as it is written.
#[derive(Default)]
pub(crate) struct RawMembers<'m>(Vec<(String, &'m RawValue)>);

impl<'m> RawMembers<'m> {
    /// Reads an object with no key twice, and none that could be mistaken for one of `protocol`.
    pub(crate) fn read(text: &'m str, protocol: &[&'static str]) -> Result<Self, Rubbish> {
        let members: Self = serde_json::from_str(text).map_err(|_| Rubbish::NotAnObject)?;
        if members.0.len() > REPLY_MEMBERS_MAX {
            return Err(Rubbish::Crowded);
        }
        let mut keys: Vec<&str> = members.0.iter().map(|(key, _)| key.as_str()).collect();
        if let Some(ours) = keys.iter().find_map(|key| mistaken_for(key, protocol)) {
            return Err(Rubbish::MistakableKey(ours));
        }
        keys.sort_unstable();
        if keys.array_windows().any(|[one, two]| one == two) {
            return Err(Rubbish::DuplicateKey);
        }
        Ok(members)
    }

    pub(crate) fn get(&self, key: &str) -> Option<&'m RawValue> {
        self.0
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, value)| *value)
    }

    /// Each value whose key is this one, or could be taken for it.
    fn all(&self, key: &'static str) -> impl Iterator<Item = &'m RawValue> {
        let members = self.0.iter();
        let alike = move |name: &str| name == key || mistaken_for(name, &[key]).is_some();
        members.filter_map(move |(name, value)| alike(name).then_some(*value))
    }

    /// The object with this member, in the place of one of the same name.
    pub(crate) fn with(&self, key: &str, value: &str) -> String {
        let others = self.0.iter().filter(|(name, _)| name != key);
        let others = others.map(|(name, value)| (name.as_str(), value.get()));
        let members = others.chain([(key, value)]);
        let bytes: usize = members
            .clone()
            .map(|(name, value)| name.len() + value.len() + r#","":"#.len())
            .sum();
        let mut object = String::with_capacity(bytes + 1);
        for (name, value) in members {
            object.push(if object.is_empty() { '{' } else { ',' });
            if name
                .bytes()
                .any(|byte| matches!(byte, 0..0x20 | b'"' | b'\\'))
            {
                object.push_str(&quoted(name));
            } else {
                object.extend(["\"", name, "\""]);
            }
            object.extend([":", value]);
        }
        object + "}"
    }
}

impl<'de: 'm, 'm> Deserialize<'de> for RawMembers<'m> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = Vec<(String, &'de RawValue)>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    // One more than is allowed is enough to be refused for.
                    if members.len() <= REPLY_MEMBERS_MAX {
                        members.push(member);
                    }
                }
                Ok(members)
            }
        }
        deserializer.deserialize_map(Object).map(RawMembers)
    }
}
