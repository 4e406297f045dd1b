//! Walks JSON, and gives each string the name that can mark it as a secret.
//!
//! Results, errors, arguments and JSON inside a text are all walked here, so that a secret is found
//! in each copy that a server sends.

use super::escapes::{Decoded, Encodings};
use super::names::{NAME_BYTES_MAX, names_secret};
use crate::json::{Kind, Value};

/// The texts before a string that can mark it as a secret, as JSON writes them. Most strings have
/// none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FieldContext<'d> {
    /// The name of a secret: the string's key, or the `name` beside its key `value`.
    pub(super) name: Option<&'d str>,
    /// The string before it, if that is a flag such as `--token`, or the ID of an AWS key.
    pub(super) previous: Option<&'d str>,
}

/// An element of an array, or a field of an object.
pub(crate) struct JsonChild<'d> {
    pub(crate) key: Option<Value<'d>>,
    pub(crate) value: Value<'d>,
    pub(crate) context: FieldContext<'d>,
}

impl<'d> FieldContext<'d> {
    pub(crate) fn of_name(name: &'d str) -> Self {
        Self { name: secret_name(name), previous: None }
    }

    /// The context of a text that follows this string in a list.
    pub(crate) fn after(string: Value<'d>) -> Self {
        let previous = written(string).and_then(|it| aws_key_id(it).or_else(|| secret_name(it)));
        Self { name: None, previous }
    }

    pub(super) fn is_empty(self) -> bool {
        self.name.is_none() && self.previous.is_none()
    }
}

/// Visits each string and key of a value. The depth of a document bounds the recursion.
pub(crate) fn each_string<'d>(
    value: Value<'d>,
    context: FieldContext<'d>,
    visit: &mut dyn FnMut(FieldContext<'d>, Value<'d>),
) {
    if value.kind() == Kind::String {
        return visit(context, value);
    }
    for_each_child(value, context, |child| {
        if let Some(key) = child.key {
            visit(FieldContext::default(), key);
        }
        each_string(child.value, child.context, visit);
    });
}

/// Visits the elements or the fields of a value that has this context.
pub(crate) fn for_each_child<'d>(
    parent: Value<'d>,
    context: FieldContext<'d>,
    mut visit: impl FnMut(JsonChild<'d>),
) {
    // A header can have a list of values, and a command line is a list of words.
    let mut previous = None;
    for value in parent.elements() {
        visit(JsonChild { key: None, value, context: FieldContext { previous, ..context } });
        previous = FieldContext::after(value).previous;
    }
    let mut last = None;
    // Looked up once, however often an object repeats the key `value`.
    let mut name_of_pair = None;
    for (key, value) in parent.entries() {
        let name = match written(key) {
            _ if matches!(value.kind(), Kind::Null | Kind::Bool | Kind::Number) => None,
            Some(key) if ends_with(key, "value") => secret_name(key).or_else(|| {
                *name_of_pair.get_or_insert_with(|| {
                    name_beside(parent).or_else(|| secret_name(last?)).or(context.name)
                })
            }),
            key => key.and_then(secret_name),
        };
        let context = FieldContext { name, previous: last.and_then(aws_key_id) };
        visit(JsonChild { key: Some(key), value, context });
        last = written(value);
    }
}

/// The name of a secret in a field such as `name`, `key` or `ParameterKey` of an object.
fn name_beside(object: Value<'_>) -> Option<&str> {
    object.entries().find_map(|(key, value)| {
        let key = written(key)?;
        let is_name = ends_with(key, "name") || ends_with(key, "key");
        if is_name { secret_name(written(value)?) } else { None }
    })
}

fn ends_with(key: &str, word: &str) -> bool {
    let end = key.as_bytes().get(key.len().saturating_sub(word.len())..);
    end.is_some_and(|end| end.eq_ignore_ascii_case(word.as_bytes()))
}

/// A string's text between its quotes, with its escapes.
pub(super) fn written(value: Value<'_>) -> Option<&str> {
    value.raw().strip_prefix('"')?.strip_suffix('"')
}

/// The end of a name, if it marks a secret. It is cut, because every element of a list gets it.
fn secret_name(name: &str) -> Option<&str> {
    let start = name.floor_char_boundary(name.len().saturating_sub(2 * NAME_BYTES_MAX));
    let name = name.get(start..)?;
    let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'\\' | b'%' | b'&');
    let is_secret = if name.bytes().all(is_plain) {
        names_secret(name.as_bytes())
    } else {
        let visible = Decoded::visible(name);
        names_secret(Decoded::of(&visible.text, Encodings::All).text.as_bytes())
    };
    is_secret.then_some(name)
}

fn aws_key_id(text: &str) -> Option<&str> {
    let is_id = text.len() == 20 && (text.starts_with("AKIA") || text.starts_with("ASIA"));
    is_id.then_some(text)
}
