//! Measures a server's message in bytes, for `size` rules and label counters.
//!
//! A text counts its bytes, without the protocol's fields around it. Everything else counts as
//! compact JSON, so data has the same size as a map, as a list, or written into a text.

use super::texts::MessageText;
use crate::json::{Kind, Unescaped, Value};

/// The fields in which the protocol carries content. Their names do not count.
const CONTENT_FIELDS: [&str; 12] = [
    "blob", "content", "contents", "data", "level", "message", "messages", "mimeType", "resource",
    "role", "text", "uri",
];
/// The values of `type` and `resultType` that the protocol defines.
const WORDS: [&str; 10] = [
    "audio",
    "complete",
    "image",
    "input_required",
    "resource",
    "resource_link",
    "task",
    "text",
    "tool_result",
    "tool_use",
];
/// The protocol nests content at most four deep: result, message, block, resource.
const CONTENT_DEPTH: u8 = 4;
/// How many bytes of the `id` and `method` of a server-initiated message are not counted.
const ENVELOPE_BYTES: usize = 64;

/// Protocol control fields. They carry no content if they hold a number, a boolean or one short
/// word.
const SIGNAL_FIELDS: [&str; 11] = [
    "cacheScope",
    "hasMore",
    "id",
    "io.modelcontextprotocol/subscriptionId",
    "jsonrpc",
    "method",
    "progress",
    "progressToken",
    "resultType",
    "total",
    "ttlMs",
];
const SIGNAL_BYTES_MAX: usize = 64;
/// A longer message is never a signal, however it is nested.
const SIGNAL_MESSAGE_BYTES_MAX: usize = 512;
/// Fields that clients do not pass on: a server's name, and the echo of a subscription.
const ECHO_FIELDS: [&str; 2] = ["io.modelcontextprotocol/serverInfo", "notifications"];
/// The size limit for each of `ECHO_FIELDS`, and for a "method not found" error.
const ECHO_BYTES_MAX: usize = 160;
/// Fields that carry no content if they hold only signals or an empty list.
const CONTAINER_FIELDS: [&str; 9] = [
    "_meta",
    "completion",
    "params",
    "prompts",
    "resourceTemplates",
    "resources",
    "result",
    "tasks",
    "values",
];

/// Whether a message has no content, such as a progress report, a notice or an empty list. Clients
/// get these merely by connecting, which must not give their user a label.
fn is_signal(value: Value<'_>) -> bool {
    let is_field = |(key, value): (Value<'_>, Value<'_>)| match key.as_plain_str() {
        Some("error") => {
            let code = value.get("code").and_then(Value::number_text);
            code == Some("-32601") && value.span().len() <= ECHO_BYTES_MAX
        }
        Some(name) if SIGNAL_FIELDS.contains(&name) => match value.kind() {
            Kind::Bool | Kind::Null | Kind::Number => true,
            Kind::String => value
                .as_plain_str()
                .is_some_and(|word| word.len() <= SIGNAL_BYTES_MAX && !word.contains(' ')),
            Kind::Array | Kind::Object => false,
        },
        Some(name) if ECHO_FIELDS.contains(&name) => value.span().len() <= ECHO_BYTES_MAX,
        Some(name) => CONTAINER_FIELDS.contains(&name) && is_signal(value),
        None => false,
    };
    match value.kind() {
        Kind::Object => value.entries().all(is_field),
        Kind::Array => value.is_empty(),
        Kind::String | Kind::Null | Kind::Bool | Kind::Number => false,
    }
}

/// Measures the values of one message.
#[derive(Clone, Copy)]
struct MessageScale<'t> {
    /// The strings that are unescaped already, in document order.
    texts: &'t [MessageText<'t>],
}

pub(super) fn of_message(message: Value<'_>, texts: &[MessageText<'_>]) -> usize {
    if message.span().len() <= SIGNAL_MESSAGE_BYTES_MAX && is_signal(message) {
        return 0;
    }
    let scale = MessageScale { texts };
    let field = |(key, value): (Value<'_>, Value<'_>)| match key.as_str().as_deref() {
        Some("result" | "error" | "params") => scale.of_content(value, CONTENT_DEPTH),
        // The client chose the id of a response.
        Some("id") if message.get("method").is_none() => 0,
        Some("id" | "jsonrpc" | "method") => scale.of_data(value).saturating_sub(ENVELOPE_BYTES),
        _ => scale.of_field(key, value),
    };
    message.entries().map(field).sum()
}

impl MessageScale<'_> {
    /// The size of protocol content. An empty value counts as 1, so that many of them add up.
    fn of_content(self, value: Value<'_>, depth: u8) -> usize {
        let block = |block: Value<'_>| match block.kind() {
            Kind::Object => self.of_content(block, depth).max(1),
            Kind::Array | Kind::Bool | Kind::Null | Kind::Number | Kind::String => {
                self.of_data(block)
            }
        };
        let field = |(key, value): (Value<'_>, Value<'_>)| match key.as_str().as_deref() {
            Some("type" | "resultType") if WORDS.iter().any(|word| value.is_str(word)) => 0,
            Some("isError") if value.kind() == Kind::Bool => 0,
            Some("structuredContent") => self.of_data(value),
            Some("data") if value.kind() != Kind::String => self.of_data(value),
            Some(name) if CONTENT_FIELDS.contains(&name) => {
                self.of_content(value, depth - 1).max(1)
            }
            _ => self.of_field(key, value),
        };
        match value.kind() {
            Kind::String => self.of_string(value),
            Kind::Array if depth > 0 => value.elements().map(block).sum(),
            Kind::Object if depth > 0 => value.entries().map(field).sum(),
            Kind::Array | Kind::Object | Kind::Null | Kind::Bool | Kind::Number => {
                self.of_data(value)
            }
        }
    }

    /// The depth of a message bounds the recursion.
    fn of_data(self, value: Value<'_>) -> usize {
        // Each part is followed by a comma or by the closing bracket.
        let parts: usize = match value.kind() {
            Kind::String => return self.of_string(value) + 2,
            Kind::Null | Kind::Bool | Kind::Number => return value.span().len(),
            Kind::Array => value.elements().map(|one| self.of_data(one) + 1).sum(),
            Kind::Object => value.entries().map(|(key, one)| self.of_field(key, one)).sum(),
        };
        1 + parts.max(1)
    }

    /// The size of a field, including its colon and comma.
    fn of_field(self, key: Value<'_>, value: Value<'_>) -> usize {
        self.of_data(key) + self.of_data(value) + 2
    }

    /// The size of a string, unescaped and without its quotes.
    fn of_string(self, value: Value<'_>) -> usize {
        if !value.is_escaped() {
            return value.span().len() - 2;
        }
        let at = self.texts.binary_search_by_key(&value.offset(), |text| text.span.start);
        match at.ok().and_then(|at| self.texts.get(at)) {
            Some(decoded) => decoded.text.len(),
            None => value.chars().map_or(0, Unescaped::utf8_bytes),
        }
    }
}
