//! A JSON document as its own text plus a flat tape of nodes that point into it.
//!
//! The tape never copies from the text: numbers keep every digit, strings keep their escapes, and
//! [`Value::raw`] is the exact slice that would be forwarded.

mod build;
mod byte_classes;
mod fast;
mod parse;
mod profile;
mod repair;
mod skim;
mod strings;
mod text;
mod tokens;
mod unescape;
mod value;

use alloc::vec::Vec;

pub use self::build::{BuildError, BuildErrorKind, Builder};
pub use self::fast::{TapeBuffers, read};
pub use self::parse::{
    Expected, ParseError, ParseErrorKind, parse, parse_any_numbers, parse_syntax,
};
pub use self::profile::{ProfileError, ProfileErrorKind, check_profile};
pub use self::repair::without_lone_surrogates;
pub use self::skim::SkimmedField;
pub use self::text::JsonText;
pub use self::unescape::Unescaped;
pub use self::value::{Elements, Entries, Kind, Value, ValuePlace};
pub use crate::instructions::InstructionSet;

pub(crate) use self::profile::visit_faults;
pub(crate) use self::unescape::push_quoted;

/// Size limits for a document. Exceeding each one gives a distinct error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProfileLimits {
    /// Bytes of the whole text. Never more than `u32::MAX`.
    pub document_bytes: usize,
    /// Nesting depth of arrays and objects; the outermost is 1.
    pub depth: u32,
    /// Values and keys, all together.
    pub nodes: usize,
    /// Keys of one object.
    pub object_keys: usize,
    /// Bytes of one key as it is written, without its quotes.
    pub key_bytes: usize,
    /// Bytes of one number as it is written.
    pub number_bytes: usize,
}

impl ProfileLimits {
    /// The limits for a call, unless the node's configuration overrides them.
    pub const CALL: Self = Self {
        document_bytes: 4 << 20,
        depth: 64,
        nodes: 200_000,
        object_keys: 10_000,
        key_bytes: 4_096,
        number_bytes: 1_024,
    };
}

impl Default for ProfileLimits {
    fn default() -> Self {
        Self::CALL
    }
}

/// One value or key of a document.
#[derive(Clone, Copy, Debug)]
struct TapeNode {
    /// The offset of the first byte; for a string, of its opening quote.
    start: u32,
    /// The offset after the last byte.
    end: u32,
    /// The index of the first node after this one and its descendants.
    next: u32,
    /// The number of elements of an array or fields of an object; otherwise 0.
    count: u32,
    kind: Kind,
    /// A string with at least one escape.
    escaped: bool,
    /// A string of printable ASCII without escapes. Almost every key is one, and needs no further
    /// checks.
    simple: bool,
}

impl TapeNode {
    /// A node with no children, and with `next` not set yet.
    fn new(kind: Kind, start: u32, end: u32) -> Self {
        Self { start, end, next: 0, count: 0, kind, escaped: false, simple: false }
    }
}

/// An owned document: the text and its tape. Made by [`parse`] or a [`Builder`], always complete.
#[derive(Clone)]
pub struct Json {
    text: JsonText,
    /// In document order, with an object's keys and values alternating. Never empty.
    nodes: Vec<TapeNode>,
    /// Deepest nesting of arrays and objects.
    depth: u32,
}

impl core::fmt::Debug for Json {
    /// Only sizes, because a document's content must not reach a log.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Json({} bytes, {} nodes)", self.text.len(), self.nodes.len())
    }
}

impl Json {
    /// The exact text that was read.
    #[inline]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Gives the text back, for forwarding it.
    pub fn into_text(self) -> JsonText {
        self.text
    }

    /// The number of values and keys.
    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The value with this [`Value::index`].
    pub(crate) fn value(&self, index: u32) -> Value<'_> {
        Value::at(&self.text, &self.nodes, index)
    }

    #[inline]
    pub fn root(&self) -> Value<'_> {
        Value::at(&self.text, &self.nodes, 0)
    }

    /// A copy in which a string is replaced, without parsing it again. `None` unless the new string
    /// is printable ASCII that needs no escape, and the copy is no longer than this document.
    pub fn with_string(&self, place: ValuePlace, new: &str) -> Option<Self> {
        let old = self.nodes.get(place.0 as usize).filter(|node| node.kind == Kind::String)?;
        let is_simple = |byte: u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
        let removed = (old.end - old.start - 2).checked_sub(u32::try_from(new.len()).ok()?)?;
        if !new.bytes().all(is_simple) {
            return None;
        }
        let before = self.text.get(..=old.start as usize)?;
        let after = self.text.get(old.end as usize - 1..)?;
        let moved = |offset: u32| if offset >= old.end { offset - removed } else { offset };
        let nodes = self.nodes.iter().map(|node| {
            let is_replaced = node.start == old.start;
            TapeNode {
                start: moved(node.start),
                end: moved(node.end),
                escaped: node.escaped && !is_replaced,
                simple: node.simple || is_replaced,
                ..*node
            }
        });
        let text = [before, new, after].concat().into();
        Some(Self { text, nodes: nodes.collect(), depth: self.depth })
    }

    /// Finds a value again, without a search. `place` must be from this document.
    #[inline]
    pub fn value_at(&self, place: ValuePlace) -> Value<'_> {
        Value::at(&self.text, &self.nodes, place.0)
    }
}

/// Line and column of a byte offset, both from 1; the column counts characters.
pub fn line_and_column(text: &str, offset: usize) -> (u32, u32) {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.bytes().filter(|byte| *byte == b'\n').count();
    let column = before.rsplit('\n').next().unwrap_or(before).chars().count();
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX - 1) + 1;
    (number(line), number(column))
}
