//! Parses one client message: a request, a notification or a response.

use std::borrow::Cow;

use smol_str::SmolStr;

use tollbook_policy::json::{Json, Kind, Value, ValuePlace};

use crate::fold::{
    ENVELOPE, META, META_CLIENT_INFO, META_PROTOCOL_VERSION, PARAMS, SUBSCRIPTION, mistaken_for,
};
use crate::id::Id;
use crate::limits::{
    ARGUMENT_KEY_BYTES, ARGUMENT_KEYS_MAX, BATCH_MESSAGES_MAX, CLIENT_LABEL_BYTES, MessageLimits,
};
use crate::malformed::{Malformed, MalformedKind, RejectedBody};
use crate::methods::{LISTEN, NOTIFICATIONS_PREFIX, TOOLS_CALL, is_request_name};
use crate::parse::Parser;

/// Parses client messages. Use one reader per thread.
#[derive(Debug)]
pub struct Reader {
    parser: Parser,
    limits: MessageLimits,
}

impl Reader {
    /// Creates a reader that rejects messages that exceed `limits`.
    pub fn new(limits: MessageLimits) -> Self {
        Self { parser: Parser::new(limits.json), limits }
    }

    /// Parses `body` as exactly one message.
    pub fn read(&mut self, body: Vec<u8>) -> Result<Message, RejectedBody> {
        let json = self.parser.parse_request(body)?;
        Message::of_json(json, &self.limits)
    }

    /// Splits a batch into the raw bytes of its elements, without checking that they are messages.
    pub fn split(&mut self, body: Vec<u8>) -> Result<Vec<Vec<u8>>, RejectedBody> {
        let json = self.parser.parse(body)?;
        let root = json.root();
        let messages = root.elements().map(|message| message.raw().into());
        let messages: Vec<Vec<u8>> = messages.take(BATCH_MESSAGES_MAX + 1).collect();
        if root.kind() != Kind::Array || messages.is_empty() || messages.len() > BATCH_MESSAGES_MAX
        {
            return Err(MalformedKind::Batch.at(root.offset()).into());
        }
        Ok(messages)
    }

    /// Returns the exact bytes that were read, and reuses the message's buffers for the next one.
    /// If every message is recycled, a warmed-up reader allocates only for a long id or method.
    pub fn recycle(&mut self, message: Message) -> Vec<u8> {
        self.parser.recycle(message.json).into_bytes()
    }
}

/// The kind of a message, with its id and method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageHead {
    Notification {
        method: SmolStr,
    },
    Request {
        id: Id,
        method: SmolStr,
    },
    /// A response to a request from the server.
    Response {
        id: Id,
    },
}

/// A message that has exactly one interpretation, and its exact bytes.
///
/// It comes from [`Reader::read`], which guarantees that:
/// - `jsonrpc` is `2.0`;
/// - no key of the envelope, of `params` or of `_meta` could be mistaken for a protocol key;
/// - `params` and `_meta` are objects if present (`null` counts as absent);
/// - every known request has an id, and no notification has one;
/// - a `tools/call` has a name, and its arguments, if any, are an object.
///
/// The arguments are only checked against the parser's profile. Names are not normalised, so a
/// look-alike of a listed tool is a different tool.
#[derive(Debug)]
pub struct Message {
    json: Json,
    head: MessageHead,
    places: ParamPlaces,
}

/// Where `params` is, and those of its fields that every step of a call reads. `null` is absent.
#[derive(Clone, Copy, Debug, Default)]
struct ParamPlaces {
    params: Option<ValuePlace>,
    meta: Option<ValuePlace>,
    name: Option<ValuePlace>,
    arguments: Option<ValuePlace>,
}

impl ParamPlaces {
    fn of(root: Value<'_>) -> Self {
        let params = root.get("params").filter(is_there);
        let mut places = Self { params: params.map(Value::place), ..Self::default() };
        for (key, value) in params.into_iter().flat_map(Value::entries) {
            let slot = match &*key.as_str().unwrap_or_default() {
                "_meta" => &mut places.meta,
                "name" => &mut places.name,
                "arguments" => &mut places.arguments,
                _ => continue,
            };
            *slot = is_there(&value).then(|| value.place());
        }
        places
    }
}

/// The parts of a `tools/call` that the policy evaluates.
#[derive(Clone, Debug)]
pub struct ToolCall<'m> {
    /// Unescaped, but not normalised; never empty.
    pub name: Cow<'m, str>,
    /// An object, or absent.
    pub arguments: Option<Value<'m>>,
}

/// Top-level argument keys for the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArgumentKeys {
    /// In the order of the call.
    pub named: Vec<SmolStr>,
    /// How many keys are omitted because there are too many or they are too long.
    pub more: u32,
}

impl Message {
    fn of_json(json: Json, limits: &MessageLimits) -> Result<Self, RejectedBody> {
        let root = json.root();
        match root.kind() {
            Kind::Object => {}
            Kind::Array => return Err(MalformedKind::Batch.at(root.offset()).into()),
            kind @ (Kind::Null | Kind::Bool | Kind::Number | Kind::String) => {
                return Err(MalformedKind::MessageKind(kind).at(root.offset()).into());
            }
        }
        let id = root.get("id").map(|id| read_id(id, limits)).transpose()?;
        let head = match (read_shape(root, id.is_some(), limits), id) {
            (Ok(MessageShape::Response), Some(id)) => MessageHead::Response { id },
            (Ok(MessageShape::Named(method)), Some(id)) => MessageHead::Request { id, method },
            (Ok(MessageShape::Named(method)), None) => MessageHead::Notification { method },
            (Ok(MessageShape::Response), None) => {
                return Err(MalformedKind::MixedMessage.at(root.offset()).into());
            }
            (Err(malformed), _) => {
                return Err(RejectedBody::of(json.text().as_bytes(), malformed));
            }
        };
        let places = ParamPlaces::of(root);
        Ok(Self { json, head, places })
    }

    pub fn head(&self) -> &MessageHead {
        &self.head
    }

    /// The method of a request or notification.
    pub fn method(&self) -> Option<&str> {
        match &self.head {
            MessageHead::Notification { method } | MessageHead::Request { method, .. } => {
                Some(method)
            }
            MessageHead::Response { .. } => None,
        }
    }

    /// The id of a request or response.
    pub fn id(&self) -> Option<&Id> {
        match &self.head {
            MessageHead::Request { id, .. } | MessageHead::Response { id } => Some(id),
            MessageHead::Notification { .. } => None,
        }
    }

    pub fn json(&self) -> &Json {
        &self.json
    }

    /// Bytes of the body.
    pub fn body_len(&self) -> usize {
        self.json.text().len()
    }

    /// The exact bytes that were read.
    pub fn into_body(self) -> Vec<u8> {
        self.json.into_text().into_bytes()
    }

    /// `params`: an object, or absent.
    pub fn params(&self) -> Option<Value<'_>> {
        Some(self.json.value_at(self.places.params?))
    }

    /// `params._meta`: an object, or absent.
    pub fn meta(&self) -> Option<Value<'_>> {
        Some(self.json.value_at(self.places.meta?))
    }

    /// Tool and arguments, if this is a `tools/call`.
    pub fn tool_call(&self) -> Option<ToolCall<'_>> {
        if !matches!(&self.head, MessageHead::Request { method, .. } if method == TOOLS_CALL) {
            return None;
        }
        Some(ToolCall {
            name: self.json.value_at(self.places.name?).as_str()?,
            arguments: self.places.arguments.map(|place| self.json.value_at(place)),
        })
    }

    /// The same `tools/call` for another tool, as if its text had been edited and read again.
    /// `None` for a name that is empty, is longer, or is not plain ASCII.
    pub fn with_tool_name(&self, name: &str) -> Option<Self> {
        // Only a shorter name is certain to be within the limits that this message was read with.
        self.tool_call().filter(|call| (1..=call.name.len()).contains(&name.len()))?;
        let json = self.json.with_string(self.places.name?, name)?;
        Some(Self { json, head: self.head.clone(), places: self.places })
    }

    /// Top-level keys of a tool call's arguments.
    pub fn argument_keys(&self) -> ArgumentKeys {
        let arguments = self.tool_call().and_then(|call| call.arguments);
        let count = arguments.map_or(0, Value::len).min(ARGUMENT_KEYS_MAX);
        let mut keys = ArgumentKeys { named: Vec::with_capacity(count), more: 0 };
        for (key, _) in arguments.into_iter().flat_map(Value::entries) {
            match key.as_str() {
                Some(name)
                    if name.len() <= ARGUMENT_KEY_BYTES && keys.named.len() < ARGUMENT_KEYS_MAX =>
                {
                    keys.named.push(SmolStr::new(name));
                }
                Some(_) | None => keys.more = keys.more.saturating_add(1),
            }
        }
        keys
    }

    /// `_meta`'s protocol version, if it is there and is a string.
    pub fn meta_version(&self) -> Option<Cow<'_, str>> {
        self.meta()?.get(META_PROTOCOL_VERSION)?.as_str()
    }

    /// The version that a legacy `initialize` asks for.
    pub fn initialize_version(&self) -> Option<Cow<'_, str>> {
        if self.method() != Some("initialize") {
            return None;
        }
        self.params()?.get("protocolVersion")?.as_str()
    }

    /// The server-issued handles that the client sends back: task ids, including those it
    /// subscribes to, and `requestState`. A non-string value is returned as raw text, because some
    /// servers would convert it to a string.
    pub fn handles(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let params = self.params();
        let named = ["taskId", "requestState"];
        let named = named.into_iter().filter_map(move |key| params?.get(key));
        let tasks = self.heard_of().and_then(|wanted| wanted.get("taskIds"));
        // Some servers accept a single value in place of an array.
        let one = tasks.filter(|tasks| tasks.kind() != Kind::Array);
        named
            .chain(one)
            .chain(tasks.into_iter().flat_map(Value::elements))
            .filter(|handle| !handle.is_null())
            .map(|handle| handle.as_str().unwrap_or_else(|| handle.raw().into()))
    }

    /// The subscriptions that the client requests, if any.
    fn heard_of(&self) -> Option<Value<'_>> {
        self.params()?.get("notifications")
    }

    /// Whether the client subscribes to `what`, a key of `params.notifications`.
    pub fn subscribes_to(&self, what: &str) -> bool {
        let wanted = self.heard_of().and_then(|wanted| wanted.get(what)?.as_bool());
        wanted == Some(true)
    }

    /// The client's self-reported `name/version`. It is a label for the audit log, and not trusted.
    pub fn client_label(&self) -> Option<String> {
        let of_meta = || self.meta()?.get(META_CLIENT_INFO);
        let of_initialize = || {
            let params = self.params()?;
            if self.method() != Some("initialize") {
                return None;
            }
            params.get("clientInfo")
        };
        let info = of_meta().or_else(of_initialize)?;
        let name = info.get("name")?.as_str()?;
        let label = match info.get("version").and_then(Value::as_str) {
            Some(version) => format!("{name}/{version}"),
            None => name.into_owned(),
        };
        let mut shown = String::new();
        for c in label.chars().map(|c| if c.is_control() { '?' } else { c }) {
            if shown.len() + c.len_utf8() > CLIENT_LABEL_BYTES {
                break;
            }
            shown.push(c);
        }
        Some(shown)
    }

    /// The client's `capabilities`: from `_meta` in the modern era, or from its `initialize`.
    pub fn client_capabilities(&self) -> Option<&str> {
        let declared = if self.method() == Some("initialize") {
            self.params()?.get("capabilities")
        } else {
            self.meta()?.get("io.modelcontextprotocol/clientCapabilities")
        };
        declared.filter(|it| it.kind() == Kind::Object).map(Value::raw)
    }

    /// The IDs of the conversation and of the model's tool call, as the client states them. Text
    /// that does not look like an ID is ignored, because it would stay in the audit log for good.
    pub fn stated_ids(&self) -> [Option<&str>; 2] {
        let is_id = |id: &&str| {
            (1..=CLIENT_LABEL_BYTES).contains(&id.len())
                && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte))
        };
        let mut conversation = None;
        let mut call = None;
        for (key, value) in self.meta().into_iter().flat_map(Value::entries) {
            let id = || value.as_plain_str().filter(is_id);
            match key.as_plain_str().unwrap_or_default() {
                "sessionId" => conversation = id().or(conversation),
                "threadId" | "vscode.conversationId" | "openai/session" => {
                    conversation = conversation.or_else(id);
                }
                "callId" | "claudecode/toolUseId" => call = call.or_else(id),
                _ => {}
            }
        }
        [conversation, call]
    }

    /// The request that a `notifications/cancelled` is about.
    pub fn cancelled(&self) -> Option<Id> {
        if self.method() != Some("notifications/cancelled") {
            return None;
        }
        Id::of_value(self.params()?.get("requestId")?)
    }

    /// The progress token as it is written, if there is one.
    pub fn progress_token(&self) -> Option<&str> {
        let token = self.meta()?.get("progressToken")?;
        matches!(token.kind(), Kind::String | Kind::Number).then(|| token.raw())
    }

    /// W3C trace parent, if `_meta` has one that is well formed.
    pub fn traceparent(&self) -> Option<&str> {
        self.meta()?.get("traceparent")?.as_plain_str().filter(|text| is_traceparent(text))
    }
}

/// Treats `null` as absent. Some clients write `null` for an omitted object, and servers either
/// treat it as absent or reject it.
fn is_there(value: &Value<'_>) -> bool {
    value.kind() != Kind::Null
}

/// Rejects `null`, which counts as neither a valid id nor an absent one.
fn read_id(value: Value<'_>, limits: &MessageLimits) -> Result<Id, Malformed> {
    let limit = limits.id_bytes;
    if value.raw().len() > limit {
        return Err(MalformedKind::IdTooLong { limit }.at(value.offset()));
    }
    Id::of_value(value).ok_or_else(|| MalformedKind::IdKind.at(value.offset()))
}

enum MessageShape {
    /// A request or notification of this method.
    Named(SmolStr),
    Response,
}

fn read_shape(
    root: Value<'_>,
    has_id: bool,
    limits: &MessageLimits,
) -> Result<MessageShape, Malformed> {
    let wanted = ["jsonrpc", "method", "params", "result", "error"];
    let [version, method, params, result, error] = members(root, ENVELOPE, wanted)?;
    if !version.is_some_and(|version| version.is_str("2.0")) {
        let at = version.unwrap_or(root).offset();
        return Err(MalformedKind::JsonRpcVersion.at(at));
    }
    let mixed = MalformedKind::MixedMessage.at(root.offset());
    let Some(method) = method else {
        return match (result, error) {
            (Some(_), None) => Ok(MessageShape::Response),
            (None, Some(error)) if error.kind() == Kind::Object => Ok(MessageShape::Response),
            (None, Some(error)) => Err(MalformedKind::ResponseShape.at(error.offset())),
            (Some(_), Some(_)) | (None, None) => Err(mixed),
        };
    };
    if result.is_some() || error.is_some() {
        return Err(mixed);
    }
    let name = read_method(method, has_id, limits)?;
    let params = params.filter(is_there);
    if name == LISTEN
        && let Some(wanted) = params.and_then(|params| params.get("notifications"))
    {
        let [] = members(wanted, SUBSCRIPTION, [])?;
    }
    let params = params.map(read_params).transpose()?;
    if name == TOOLS_CALL {
        let params = params.ok_or_else(|| MalformedKind::ToolName.at(root.offset()))?;
        check_call(&params, limits)?;
    }
    Ok(MessageShape::Named(name))
}

fn read_method(
    method: Value<'_>,
    has_id: bool,
    limits: &MessageLimits,
) -> Result<SmolStr, Malformed> {
    let refuse = |kind: MalformedKind| Err(kind.at(method.offset()));
    let Some(name) = method.as_str().filter(|name| !name.is_empty()) else {
        return refuse(MalformedKind::MethodKind);
    };
    let limit = limits.method_bytes;
    if name.len() > limit {
        return refuse(MalformedKind::MethodTooLong { limit });
    }
    // A parser that looks only at the method would confuse requests and notifications.
    if !has_id && is_request_name(&name) {
        return refuse(MalformedKind::RequestWithoutId);
    }
    if has_id && name.starts_with(NOTIFICATIONS_PREFIX) {
        return refuse(MalformedKind::NotificationWithId);
    }
    Ok(SmolStr::new(name))
}

/// The fields of `params` that a tool call uses.
struct ToolParams<'m> {
    offset: usize,
    name: Option<Value<'m>>,
    arguments: Option<Value<'m>>,
}

fn read_params(params: Value<'_>) -> Result<ToolParams<'_>, Malformed> {
    if params.kind() != Kind::Object {
        return Err(MalformedKind::ParamsKind(params.kind()).at(params.offset()));
    }
    let [name, arguments, meta] = members(params, PARAMS, ["name", "arguments", "_meta"])?;
    if let Some(meta) = meta.filter(is_there) {
        if meta.kind() != Kind::Object {
            return Err(MalformedKind::MetaKind(meta.kind()).at(meta.offset()));
        }
        let [] = members(meta, META, [])?;
    }
    Ok(ToolParams { offset: params.offset(), name, arguments: arguments.filter(is_there) })
}

fn check_call(params: &ToolParams<'_>, limits: &MessageLimits) -> Result<(), Malformed> {
    let Some(name) = params.name else {
        return Err(MalformedKind::ToolName.at(params.offset));
    };
    let limit = limits.name_bytes;
    match name.as_str().map(|text| text.len()) {
        None | Some(0) => return Err(MalformedKind::ToolName.at(name.offset())),
        Some(len) if len > limit => {
            return Err(MalformedKind::NameTooLong { limit }.at(name.offset()));
        }
        Some(_) => {}
    }
    match params.arguments {
        Some(arguments) if arguments.kind() != Kind::Object => {
            Err(MalformedKind::ArgumentsKind(arguments.kind()).at(arguments.offset()))
        }
        Some(_) | None => Ok(()),
    }
}

/// Finds the `wanted` fields in one pass, and rejects keys that could be mistaken for a protocol
/// key.
fn members<'m, const N: usize>(
    object: Value<'m>,
    protocol: &[&'static str],
    wanted: [&str; N],
) -> Result<[Option<Value<'m>>; N], Malformed> {
    let mut found = [None; N];
    for (key, value) in object.entries() {
        let name = key.as_str().unwrap_or_default();
        let slot = found.iter_mut().zip(wanted).find(|(_, wanted)| *wanted == name);
        if let Some((slot, _)) = slot {
            *slot = Some(value);
        } else if let Some(ours) = mistaken_for(&name, protocol) {
            return Err(MalformedKind::MistakableKey(ours).at(key.offset()));
        }
    }
    Ok(found)
}

/// `version-traceid-parentid-flags` in lower-case hex, the ids not all zero.
#[must_use]
pub fn is_traceparent(text: &str) -> bool {
    let hex = |part: &str, len: usize| {
        part.len() == len && part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
    };
    let nonzero = |part: &str| part.bytes().any(|b| b != b'0');
    let parts: Vec<&str> = text.split('-').take(5).collect();
    let [version, trace, parent, flags] = parts.as_slice() else {
        return false;
    };
    hex(version, 2)
        && *version != "ff"
        && hex(trace, 32)
        && nonzero(trace)
        && hex(parent, 16)
        && nonzero(parent)
        && hex(flags, 2)
}
