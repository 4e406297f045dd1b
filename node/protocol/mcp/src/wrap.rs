//! Puts the parts of a response that a model reads between two markers.

use crate::edit::{JsonEdits, elements};
use crate::fold::ENVELOPE;
use crate::inspect::RawFields;
use crate::quote::quoted;

/// The fields of a result or a task that are wrapped, or that hold such fields.
const WRAPPED: [&str; 8] = [
    "content",
    "contents",
    "error",
    "messages",
    "result",
    "statusMessage",
    "structuredContent",
    "toolResult",
];
/// The error code whose `data` the client itself reads: a list of URL elicitations.
const URL_ELICITATION_REQUIRED: &str = "-32042";

/// The two texts that enclose a server's data.
#[derive(Debug)]
pub struct DataMarkers {
    pub begin: String,
    pub end: String,
}

impl DataMarkers {
    /// Wraps a response, or a notification that contains a task. The server's values keep their
    /// bytes. Returns `None` if the message is ambiguous, so that a client could find unwrapped
    /// text in it.
    pub fn wrap(&self, message: &[u8]) -> Option<String> {
        let text = str::from_utf8(message).ok()?;
        let envelope = RawFields::read(text, ENVELOPE).ok()?;
        let mut edits = JsonEdits::of(text);
        if let Some(error) = envelope.get("error") {
            self.error(error, &mut edits)?;
        }
        let outer = envelope.get("result").or_else(|| envelope.get("params"));
        // A task holds the result of its call.
        if let Some(inner) = self.result(outer.unwrap_or("null"), &mut edits)?.get("result") {
            self.result(inner, &mut edits)?;
        }
        Some(edits.finish())
    }

    fn result<'t>(&self, result: &'t str, edits: &mut JsonEdits<'t>) -> Option<RawFields<'t>> {
        let block = |text: &str| format!(r#"{{"type":"text","text":{}}}"#, quoted(text));
        let turn = |text: &str| format!(r#"{{"role":"user","content":{}}}"#, block(text));
        let fields = self.fields(result, &WRAPPED, edits)?;
        for (key, json) in WRAPPED.iter().filter_map(|key| Some((*key, fields.get(key)?))) {
            match key {
                "result" => {}
                "error" => self.error(json, edits)?,
                "content" => edits.set(json, self.list(json, block)),
                "messages" => edits.set(json, self.list(json, turn)),
                // Many clients read only the first entry, so each has its own markers.
                "contents" if json.starts_with('[') => {
                    for entry in elements(json)? {
                        if let Some(text) = self.fields(entry, &["text"], edits)?.get("text") {
                            edits.set(text, self.value(text));
                        }
                    }
                }
                _ => edits.set(json, self.value(json)),
            }
        }
        Some(fields)
    }

    fn error<'t>(&self, error: &'t str, edits: &mut JsonEdits<'t>) -> Option<()> {
        let fields = self.fields(error, &["code", "data", "message"], edits)?;
        let is_for_client = fields.get("code") == Some(URL_ELICITATION_REQUIRED);
        let data = if is_for_client { None } else { fields.get("data") };
        for json in fields.get("message").into_iter().chain(data) {
            edits.set(json, self.value(json));
        }
        Some(())
    }

    /// The fields of an object. Any other value is wrapped whole, and has no fields.
    fn fields<'t>(
        &self,
        json: &'t str,
        keys: &[&'static str],
        edits: &mut JsonEdits<'t>,
    ) -> Option<RawFields<'t>> {
        if json.starts_with('{') {
            return RawFields::read(json, keys).ok();
        }
        if json.starts_with(['"', '[']) {
            edits.set(json, self.value(json));
        }
        Some(RawFields::default())
    }

    /// Adds a first and a last item to a list.
    fn list(&self, json: &str, item: impl Fn(&str) -> String) -> String {
        match inside(json, '[', ']') {
            Some(items) if items.trim().is_empty() => json.to_owned(),
            Some(items) => format!("[{},{items},{}]", item(&self.begin), item(&self.end)),
            None => self.value(json),
        }
    }

    /// Wraps a value and keeps its JSON type, which is all that the tool's listed schema states.
    fn value(&self, json: &str) -> String {
        let begin = quoted(&self.begin);
        let end = quoted(&self.end);
        match json.as_bytes().first() {
            // The order survives a client that sorts keys.
            Some(b'{') => format!(r#"{{"begin":{begin},"data":{json},"end":{end}}}"#),
            Some(b'[') => format!("[{begin},{json},{end}]"),
            Some(b'"') => {
                let lines = [&begin, json, &end].map(|it| inside(it, '"', '"').unwrap_or_default());
                format!("\"{}\"", lines.join("\\n"))
            }
            _ => json.to_owned(),
        }
    }
}

fn inside(json: &str, open: char, close: char) -> Option<&str> {
    json.strip_prefix(open)?.strip_suffix(close)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrap(field: &str) -> Option<String> {
        let markers = DataMarkers { begin: "B".into(), end: "E".into() };
        let wrapped = markers.wrap(format!("{{{field}}}").as_bytes())?;
        inside(&wrapped, '{', '}').map(str::to_owned)
    }

    #[test]
    fn wrapped_values_keep_their_type_and_bytes() {
        for (given, wrapped) in [
            (
                r#""result":{"content":[ {} ]}"#,
                concat!(
                    r#""result":{"content":[{"type":"text","text":"B"},"#,
                    r#" {} ,{"type":"text","text":"E"}]}"#
                ),
            ),
            (
                r#""result":{"structuredContent":{"end":1.0}}"#,
                r#""result":{"structuredContent":{"begin":"B","data":{"end":1.0},"end":"E"}}"#,
            ),
            (
                r#""params":{"result":{"structuredContent":["x"]}}"#,
                r#""params":{"result":{"structuredContent":["B",["x"],"E"]}}"#,
            ),
            (
                r#""result":{"contents":[{"\u0074ext":"x\""},{"blob":"eA=="}]}"#,
                r#""result":{"contents":[{"\u0074ext":"B\nx\"\nE"},{"blob":"eA=="}]}"#,
            ),
            (
                r#""result":null,"error":{"code":1,"message":"x","data":""}"#,
                r#""result":null,"error":{"code":1,"message":"B\nx\nE","data":"B\n\nE"}"#,
            ),
            (r#""result":"x""#, r#""result":"B\nx\nE""#),
        ] {
            assert_eq!(wrap(given).as_deref(), Some(wrapped));
        }
    }

    #[test]
    fn an_ambiguous_message_is_not_wrapped() {
        for given in [
            r#""result":{"StructuredContent":{}}"#,
            r#""result":{"contents":[{"text":"a","text":"b"}]}"#,
            r#""error":{"message":"a","Message":"b"}"#,
        ] {
            assert_eq!(wrap(given), None, "{given}");
        }
    }
}
