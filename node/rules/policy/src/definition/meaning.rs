//! A semantic digest of a tool definition, independent of how a server writes it.
//!
//! It is compared in memory and never stored, so these rules may change without touching any pin.

use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use crate::digest::digest;
use crate::json::{Kind, Value};
use crate::subschemas::{SubschemaForm, holds};

type Digest = [u8; 32];

/// The role of a value within a tool definition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DefinitionPart {
    Tool,
    /// `annotations` or `execution`.
    Hints,
    /// A schema, or a list of them in order.
    Schema,
    SchemasByName,
    /// Schemas in any order.
    SchemaSet,
    /// Values in any order. A single value counts as a one-element set.
    Set,
    SetsByName,
    Default,
    /// Human-readable text, in which the amount of white space is ignored.
    Prose,
    Exact,
}

/// The digest of a tool's definition, with or without its titles and descriptions.
pub(super) fn meaning(tool: Value<'_>, with_prose: bool) -> Digest {
    of(DefinitionPart::Tool, tool, with_prose)
}

/// The depth of the document bounds the recursion.
fn of(part: DefinitionPart, value: Value<'_>, with_prose: bool) -> Digest {
    use DefinitionPart::{Default, Exact, Prose, Schema, SchemaSet, Set};
    let elements = |part| value.elements().map(move |one| of(part, one, with_prose));
    let text = value.as_str().unwrap_or_default();
    match (part, value.kind()) {
        (Schema, Kind::Array) => joined(b'l', elements(Schema)),
        (SchemaSet, Kind::Array) => unordered(b'u', elements(Schema)),
        (Set, Kind::Array) => unordered(b'u', elements(Exact)),
        (Default, Kind::Array) if value.elements().all(is_word_value) => {
            unordered(b'u', elements(Exact))
        }
        (Set, _) => unordered(b'u', [digest(value)].into_iter()),
        (Default, Kind::String) if is_list_of_words(&text) => {
            unordered(b'c', text.split(',').map(|word| hashed(word.trim())))
        }
        (Prose, Kind::String) => joined(b'p', text.split_ascii_whitespace().map(hashed)),
        (Exact | Default | Prose, _) => digest(value),
        (_, Kind::Object) => {
            let members = value.entries().filter_map(|(key, member)| {
                let key = key.as_str()?;
                let inner = part.member(&key, member);
                let counts = !part.is_silent(&key, member) && (with_prose || inner != Prose);
                counts.then(|| joined(b'm', [hashed(&key), of(inner, member, with_prose)]))
            });
            unordered(b'o', members)
        }
        _ => digest(value),
    }
}

impl DefinitionPart {
    fn member(self, key: &str, value: Value<'_>) -> Self {
        match (self, key) {
            (Self::Tool | Self::Schema, "title" | "description") | (Self::Hints, "title") => {
                Self::Prose
            }
            (Self::Tool, "annotations" | "execution") => Self::Hints,
            (Self::SchemasByName, _) if value.kind() == Kind::Array => Self::Set,
            (Self::Tool, "inputSchema" | "outputSchema") | (Self::SchemasByName, _) => Self::Schema,
            (Self::Schema, "required" | "enum" | "type" | "examples") | (Self::SetsByName, _) => {
                Self::Set
            }
            (Self::Schema, "dependentRequired") => Self::SetsByName,
            (Self::Schema, "allOf" | "anyOf" | "oneOf") => Self::SchemaSet,
            (Self::Schema, "default") => Self::Default,
            (Self::Schema, _) => match holds(key) {
                Some(SubschemaForm::Directly) => Self::Schema,
                Some(SubschemaForm::ByName) => Self::SchemasByName,
                None => Self::Exact,
            },
            _ => Self::Exact,
        }
    }

    /// Whether a field is equivalent to its absence.
    fn is_silent(self, key: &str, value: Value<'_>) -> bool {
        let is_empty = |kind| value.kind() == kind && value.is_empty();
        match (self, key) {
            (Self::Tool, "_meta" | "icons") => true,
            (Self::Tool, "annotations" | "execution") => {
                value
                    .entries()
                    .map(|(key, hint)| (key.as_str().unwrap_or_default(), hint))
                    .all(|(key, hint)| Self::Hints.is_silent(&key, hint))
                    && matches!(value.kind(), Kind::Object | Kind::Null)
            }
            (Self::Hints, "taskSupport") => value.is_str("forbidden"),
            (Self::Hints, "readOnlyHint" | "idempotentHint") => {
                value.is_null() || value.as_bool() == Some(false)
            }
            (Self::Hints, "destructiveHint" | "openWorldHint") => {
                value.is_null() || value.as_bool() == Some(true)
            }
            (Self::Tool | Self::Hints, _) => value.is_null(),
            (Self::Schema, "required") => is_empty(Kind::Array),
            (Self::Schema, "properties" | "$defs" | "definitions") => is_empty(Kind::Object),
            _ => false,
        }
    }
}

/// Matches lists such as `summary,status,labels`, which servers generate from an unordered set.
fn is_list_of_words(text: &str) -> bool {
    text.contains(',') && text.split(',').all(|word| is_word(word.trim()))
}

fn is_word_value(value: Value<'_>) -> bool {
    value.as_str().is_some_and(|words| words.split(' ').all(is_word))
}

fn is_word(word: &str) -> bool {
    word.starts_with(|c: char| c.is_alphabetic() || "_*".contains(c))
        && word.chars().all(|c| c.is_alphanumeric() || "_-.:*".contains(c))
}

fn hashed(text: &str) -> Digest {
    Sha256::new_with_prefix(b"w").chain_update(text).finalize().into()
}

fn joined(tag: u8, parts: impl IntoIterator<Item = Digest>) -> Digest {
    let all = Sha256::new_with_prefix([tag]);
    let all = parts.into_iter().fold(all, Sha256::chain_update);
    all.finalize().into()
}

fn unordered(tag: u8, parts: impl Iterator<Item = Digest>) -> Digest {
    let mut parts: Vec<_> = parts.collect();
    parts.sort_unstable();
    joined(tag, parts)
}
