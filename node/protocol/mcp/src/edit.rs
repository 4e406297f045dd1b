//! Changes single values of a JSON text, and keeps every other byte.

use std::borrow::Cow;
use std::ops::Range;

use serde_json::value::RawValue;

use tollbook_policy::json::{Kind, Value};

use crate::inspect::RawFields;
use crate::list::splice;
use crate::message::Message;
use crate::parse::Parser;
pub use crate::quote::quoted;

/// The raw text of the value at a path of keys. `None` if it is absent, or if an object along the
/// path has a duplicate key or one that could be mistaken for the wanted key.
pub fn field<'t>(text: &'t str, path: &[&'static str]) -> Option<&'t str> {
    let step = |object, key: &&'static str| RawFields::read(object, &[key]).ok()?.get(key);
    path.iter().try_fold(text, step)
}

/// The string at a path of keys.
pub fn string(text: &str, path: &[&'static str]) -> Option<String> {
    serde_json::from_str(field(text, path)?).ok()
}

/// The raw text of each element of an array.
pub fn elements(array: &str) -> Option<Vec<&str>> {
    let all: Vec<&RawValue> = serde_json::from_str(array).ok()?;
    Some(all.into_iter().map(RawValue::get).collect())
}

/// The raw text of each value of an object.
pub fn values(object: &str) -> Vec<&str> {
    RawFields::read(object, &[]).map_or_else(|_| Vec::new(), RawFields::into_values)
}

/// Replacements in one text. Each names a slice of that text, and none may overlap another.
#[derive(Debug)]
pub struct JsonEdits<'t> {
    text: &'t str,
    edits: Vec<(Range<usize>, String)>,
}

impl<'t> JsonEdits<'t> {
    /// Starts with no edits.
    pub fn of(text: &'t str) -> Self {
        let edits = Vec::new();
        Self { text, edits }
    }

    fn span(&self, slice: &'t str) -> Range<usize> {
        let start = slice.as_ptr().addr().wrapping_sub(self.text.as_ptr().addr());
        start..start.wrapping_add(slice.len())
    }

    /// Replaces `value` with `json`.
    pub fn set(&mut self, value: &'t str, json: impl Into<String>) {
        self.edits.push((self.span(value), json.into()));
    }

    /// Changes the value at a path, if it is there.
    pub fn change(&mut self, path: &[&'static str], json: impl FnOnce(&str) -> String) {
        if let Some(value) = field(self.text, path) {
            self.set(value, json(value));
        }
    }

    /// Adds the fields that an object does not have yet.
    pub fn add_missing(&mut self, object: &'t str, members: &[(&'static str, &str)]) {
        let Ok(present) = RawFields::read(object, &[]) else {
            return;
        };
        let missing = members.iter().filter(|(key, _)| present.get(key).is_none());
        let mut text: String = missing.map(|(key, json)| format!("\"{key}\":{json},")).collect();
        if present.into_values().is_empty() {
            text.pop();
        }
        let inside = self.span(object).start + 1;
        self.edits.push((inside..inside, text));
    }

    /// Removes fields from an object of the strictly parsed text.
    pub fn remove(&mut self, object: Value<'t>, is_removed: impl Fn(&str) -> bool) {
        let kept =
            object.entries().filter(|(key, _)| !key.as_str().is_some_and(|it| is_removed(&it)));
        let kept = kept.filter_map(|(key, value)| self.text.get(key.offset()..value.span().end));
        let kept: Vec<&str> = kept.collect();
        self.edits.push((object.span(), format!("{{{}}}", kept.join(","))));
    }

    /// Whether nothing was changed.
    pub fn is_empty(&self) -> bool {
        self.edits.is_empty()
    }

    /// The text with all changes.
    pub fn finish(self) -> String {
        splice(self.text, self.edits)
    }
}

/// The tool call wrapped in a `tools_call` request to the search endpoint.
#[derive(Debug)]
pub struct WrappedCall<'m> {
    /// The tool's name as shown to the client.
    pub name: Cow<'m, str>,
    /// One strict JSON object.
    pub arguments: Option<Cow<'m, str>>,
}

impl<'m> WrappedCall<'m> {
    /// Reads the arguments of `tools_call`. The error is for the model.
    pub fn read(parser: &mut Parser, wrapper: Option<Value<'m>>) -> Result<Self, &'static str> {
        let mut members = wrapper.into_iter().flat_map(Value::entries);
        if members.any(|(key, _)| !key.is_str("name") && !key.is_str("arguments")) {
            return Err("`tools_call` takes only `name` and `arguments`; put the tool's own \
                        arguments inside `arguments`");
        }
        let name = wrapper.and_then(|all| all.get("name")?.as_str());
        let name = name.ok_or("`name` must be a tool's name from `tools_find`")?;
        let not_an_object = "`arguments` must be one JSON object";
        let arguments = match wrapper.and_then(|all| all.get("arguments")) {
            None => None,
            Some(value) if matches!(value.kind(), Kind::Object | Kind::Null) => {
                Some(value.raw().into())
            }
            // Models often send the object as a string. It is parsed alone, so that it cannot add
            // anything to the message around it.
            Some(value) => {
                let text = value.as_str().ok_or(not_an_object)?;
                let json = parser.parse(text.as_bytes().to_vec()).map_err(|_| not_an_object)?;
                if json.root().kind() != Kind::Object {
                    return Err(not_an_object);
                }
                Some(json.root().raw().to_owned().into())
            }
        };
        Ok(Self { name, arguments })
    }

    /// Rewrites the message as a direct call to `tool`, which is the server's own name for the
    /// tool.
    pub fn unwrapped(&self, message: &Message, tool: &str) -> Option<String> {
        let text = message.json().text();
        let params = message.params()?;
        let mut edits = JsonEdits::of(text);
        let name = params.get("name")?;
        let wrapper = params.get("arguments")?;
        edits.set(name.raw(), quoted(tool));
        if let Some(arguments) = &self.arguments {
            edits.set(wrapper.raw(), &**arguments);
            return Some(edits.finish());
        }
        // Remove the field and one adjacent comma. There always is one, since `name` is present.
        let members: Vec<_> = params.entries().collect();
        let at = members.iter().position(|(key, _)| key.is_str("arguments"))?;
        let span = match at.checked_sub(1) {
            Some(before) => members.get(before)?.1.span().end..wrapper.span().end,
            None => members.first()?.0.offset()..members.get(1)?.0.offset(),
        };
        edits.set(text.get(span)?, "");
        Some(edits.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MessageLimits, Reader};

    fn unwrap(params: &str) -> Result<String, &'static str> {
        let head = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":"#;
        let limits = MessageLimits::DEFAULT;
        let message = Reader::new(limits).read(format!("{head}{params}}}").into()).unwrap();
        let wrapper = message.tool_call().unwrap().arguments;
        let call = WrappedCall::read(&mut Parser::new(limits.json), wrapper)?;
        let text = call.unwrapped(&message, "t").unwrap();
        Ok(text.get(head.len()..text.len() - 1).unwrap().to_owned())
    }

    #[test]
    fn a_wrapped_call_becomes_the_direct_one_byte_for_byte() {
        for (wrapped, direct) in [
            (r#"{"name":"s_t","arguments":{ "a" : 1.0 }}"#, r#","arguments":{ "a" : 1.0 }"#),
            (r#"{"name":"s_t","arguments":" {\"a\":1}"}"#, r#","arguments":{"a":1}"#),
            (r#"{"name":"s_t"}"#, ""),
        ] {
            let found = unwrap(&format!(r#"{{"name":"tools_call","arguments":{wrapped}}}"#));
            assert_eq!(found.unwrap(), format!(r#"{{"name":"t"{direct}}}"#));
        }
        let first = unwrap(r#"{"arguments":{"name":"s_t"} , "name":"tools_call"}"#);
        assert_eq!(first.unwrap(), r#"{"name":"t"}"#);
    }

    #[test]
    fn arguments_in_a_string_cannot_reach_outside_their_object() {
        for text in [r#"{},"_meta":{}"#, r#"{"a":1,"a":2}"#, "[]", ""] {
            let wrapped = format!(r#"{{"name":"s_t","arguments":{}}}"#, quoted(text));
            assert!(unwrap(&format!(r#"{{"name":"tools_call","arguments":{wrapped}}}"#)).is_err());
        }
    }

    #[test]
    fn fields_are_added_only_if_they_are_missing() {
        for (text, wanted) in [
            ("{ }", r#"{"a":1 }"#),
            (r#"{"b":2}"#, r#"{"a":1,"b":2}"#),
            (r#"{"a":0}"#, r#"{"a":0}"#),
        ] {
            let mut edits = JsonEdits::of(text);
            edits.add_missing(text, &[("a", "1")]);
            assert_eq!(edits.finish(), wanted);
        }
    }
}
