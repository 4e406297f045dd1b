//! The digest that identifies a policy revision. `FORMAT.md` specifies the hashed bytes.
//!
//! In the canonical form, every value has a tag byte and, if it has parts, their count. Object
//! fields are sorted by key, strings are unescaped, and numbers are encoded by value. The whole
//! document is hashed, including `description`, and lists keep their order even where it does not
//! matter (`hide`): a change of meaning must always change the digest, even if some digests then
//! differ needlessly. There are two exceptions. Empty lists without effect are omitted, because
//! generated policies contain them and hand-written ones do not. A rule's `approvers` is hashed
//! under its older name, `people`.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use crate::json::{Kind, Value};
use crate::number::NumberReading;
use crate::subschemas::{SubschemaForm, holds};

const DOMAIN: &[u8] = b"tollbook policy canonical form 1\0";

/// The role of a value in its document, which determines how it is canonicalised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DocumentPart {
    Audit,
    Document,
    Methods,
    /// A call's `params`, or a value in them. Numbers are hashed as written.
    Call,
    InCall,
    /// A call's `params` without the input that its server has asked for.
    CallWithoutInput,
    /// A tool's definition.
    Definition,
    /// A definition's `_meta`, of which only the client directives count.
    Directives,
    /// A definition without its human-readable text, a schema in it, and a map of schemas.
    Shape,
    Schema,
    Schemas,
    /// Anything else. Here an empty list is significant.
    Other,
    /// A tool's `deny_if`, and one rule of it.
    Rules,
    Rule,
    Tool,
    Tools,
}

impl DocumentPart {
    /// The list fields for which empty is the same as absent.
    fn silent(self) -> &'static [&'static str] {
        match self {
            Self::Audit => &["clear"],
            Self::Document => &["hide"],
            Self::Methods => &["allow", "deny"],
            Self::Call
            | Self::InCall
            | Self::CallWithoutInput
            | Self::Definition
            | Self::Directives
            | Self::Shape
            | Self::Schema
            | Self::Schemas
            | Self::Other
            | Self::Rules
            | Self::Rule
            | Self::Tools => &[],
            Self::Tool => &["deny_if", "limits", "require", "results"],
        }
    }

    /// Whether a field is excluded from the digest.
    fn omits(self, key: &str) -> bool {
        matches!(
            (self, key),
            (Self::Call, "_meta")
                | (Self::CallWithoutInput, "_meta" | "inputResponses" | "requestState")
                | (Self::Definition | Self::Shape, "_meta" | "icons")
                | (Self::Shape | Self::Schema, "title" | "description")
        ) || (self == Self::Directives && !is_directive(key))
    }

    /// The name under which a field is hashed: an alias must not change the digest.
    fn canonical(self, key: Cow<'_, str>) -> Cow<'_, str> {
        if self == Self::Rule && key == "approvers" { Cow::Borrowed("people") } else { key }
    }

    fn element(self) -> Self {
        if matches!(self, Self::InCall | Self::Schema) {
            self
        } else if self == Self::Rules {
            Self::Rule
        } else {
            Self::Other
        }
    }

    fn member(self, key: &str) -> Self {
        match (self, key) {
            (Self::Document, "audit") => Self::Audit,
            (Self::Document, "methods") => Self::Methods,
            (Self::Document, "tools") => Self::Tools,
            (Self::Tools, _) => Self::Tool,
            (Self::Tool, "deny_if") => Self::Rules,
            (Self::Call | Self::CallWithoutInput | Self::InCall, _) => Self::InCall,
            (Self::Shape, "inputSchema" | "outputSchema") | (Self::Schemas, _) => Self::Schema,
            (Self::Schema, _) => match holds(key) {
                Some(SubschemaForm::Directly) => Self::Schema,
                Some(SubschemaForm::ByName) => Self::Schemas,
                None => Self::Other,
            },
            (_, _) => Self::Other,
        }
    }
}

/// Whether this key of a tool's `_meta` belongs to MCP Apps, or to a maker of clients.
pub(crate) fn is_directive(key: &str) -> bool {
    let owner = key.split('/').next().unwrap_or_default();
    ["ui", "openai", "anthropic"].iter().any(|known| known.eq_ignore_ascii_case(owner))
}

/// Digest of a value, with nothing omitted.
pub(crate) fn digest(value: Value<'_>) -> [u8; 32] {
    digest_of(DocumentPart::Other, value)
}

/// Digest of a call's `params` without `_meta`, independent of key order. Approvals are bound to
/// it.
pub fn call_digest(params: Value<'_>) -> [u8; 32] {
    digest_of(DocumentPart::Call, params)
}

/// The [`call_digest`] that all input rounds of a call have without their input.
pub fn call_digest_without_input(params: Value<'_>) -> [u8; 32] {
    digest_of(DocumentPart::CallWithoutInput, params)
}

/// Digest of a validated document or a part of one. It must have no duplicate keys.
pub(crate) fn digest_of(part: DocumentPart, value: Value<'_>) -> [u8; 32] {
    let mut hasher = Sha256::new();
    hasher.update(DOMAIN);
    add(&mut hasher, part, value);
    hasher.finalize().into()
}

/// The depth of a document bounds the recursion.
fn add(hasher: &mut Sha256, part: DocumentPart, value: Value<'_>) {
    match value.kind() {
        Kind::Null => hasher.update(b"z"),
        Kind::Bool if value.as_bool() == Some(true) => hasher.update(b"t"),
        Kind::Bool => hasher.update(b"f"),
        Kind::Number => {
            let text = value.number_text().unwrap_or_default();
            match NumberReading::of(text).exact() {
                Some(number) if part != DocumentPart::InCall => {
                    let (negative, coefficient, exponent) = number.parts();
                    hasher.update(if negative { b"-" } else { b"+" });
                    hasher.update(coefficient.to_be_bytes());
                    hasher.update(exponent.to_be_bytes());
                }
                _ => add_text(hasher, b'n', text),
            }
        }
        Kind::String => add_text(hasher, b's', &value.as_str().unwrap_or_default()),
        Kind::Array => {
            add_count(hasher, b'a', value.len());
            let elements = value.elements();
            elements.for_each(|element| add(hasher, part.element(), element));
        }
        Kind::Object => {
            let says = |(key, member): &(Cow<'_, str>, Value<'_>)| {
                let is_empty = member.kind() == Kind::Array && member.is_empty();
                !(part.omits(key) || is_empty && part.silent().contains(&&**key))
            };
            let mut members: Vec<(Cow<'_, str>, Value<'_>)> = value
                .entries()
                .map(|(key, member)| (part.canonical(key.as_str().unwrap_or_default()), member))
                .filter(says)
                .collect();
            members.sort_by(|(one, _), (two, _)| one.cmp(two));
            add_count(hasher, b'o', members.len());
            for (key, member) in members {
                add_text(hasher, b's', &key);
                add(hasher, part.member(&key), member);
            }
        }
    }
}

fn add_text(hasher: &mut Sha256, tag: u8, text: &str) {
    add_count(hasher, tag, text.len());
    hasher.update(text.as_bytes());
}

fn add_count(hasher: &mut Sha256, tag: u8, count: usize) {
    hasher.update([tag]);
    hasher.update((count as u64).to_be_bytes());
}
