//! Read access to the values of a parsed JSON document.

use alloc::borrow::Cow;
use core::ops::Range;

use super::{TapeNode, Unescaped};

/// The type of a JSON value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Null,
    Bool,
    /// A number, whose text [`Value::number_text`] gives.
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    /// The type's name for messages, with its article.
    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool => "a boolean",
            Self::Number => "a number",
            Self::String => "a string",
            Self::Array => "an array",
            Self::Object => "an object",
        }
    }
}

/// Where a value is in its document. Unlike a [`Value`], it can be stored beside the document.
#[derive(Clone, Copy, Debug)]
pub struct ValuePlace(pub(super) u32);

/// A borrowed view of a value in a document, cheap to copy.
#[derive(Clone, Copy)]
pub struct Value<'d> {
    text: &'d str,
    nodes: &'d [TapeNode],
    node: &'d TapeNode,
    index: u32,
}

impl core::fmt::Debug for Value<'_> {
    /// Only the kind and location, because a value's content must not reach a log.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{:?}@{}..{}", self.node.kind, self.node.start, self.node.end)
    }
}

impl<'d> Value<'d> {
    #[inline]
    pub(super) fn at(text: &'d str, nodes: &'d [TapeNode], index: u32) -> Self {
        let node = nodes.get(index as usize).expect("a finished tape links only to its own nodes");
        Self { text, nodes, node, index }
    }

    #[inline]
    pub fn kind(self) -> Kind {
        self.node.kind
    }

    /// The byte range in the text. A string's range includes its quotes.
    #[inline]
    pub fn span(self) -> Range<usize> {
        self.node.start as usize..self.node.end as usize
    }

    /// Byte offset of its first character.
    #[inline]
    pub fn offset(self) -> usize {
        self.node.start as usize
    }

    /// The exact source slice; a string with its quotes and escapes.
    #[inline]
    pub fn raw(self) -> &'d str {
        self.slice()
    }

    #[inline]
    fn slice(self) -> &'d str {
        self.text.get(self.span()).expect("a finished tape's spans lie on character boundaries")
    }

    #[inline]
    pub fn is_null(self) -> bool {
        self.node.kind == Kind::Null
    }

    /// The boolean, if it is one.
    #[inline]
    pub fn as_bool(self) -> Option<bool> {
        (self.node.kind == Kind::Bool).then(|| self.raw() == "true")
    }

    /// The unescaped string, if this is a string. Borrowed if it has no escapes.
    #[inline]
    pub fn as_str(self) -> Option<Cow<'d, str>> {
        let inner = self.string_text()?;
        Some(if self.node.escaped {
            Cow::Owned(Unescaped::new(inner).into_text())
        } else {
            Cow::Borrowed(inner)
        })
    }

    /// The string, if it is one and has no escapes.
    #[inline]
    pub fn as_plain_str(self) -> Option<&'d str> {
        if self.node.escaped { None } else { self.string_text() }
    }

    /// The characters of the string without its escapes, if it is one.
    #[inline]
    pub fn chars(self) -> Option<Unescaped<'d>> {
        self.string_text().map(Unescaped::new)
    }

    /// Whether it is the string `wanted`, once its escapes are resolved.
    #[inline]
    pub fn is_str(self, wanted: &str) -> bool {
        if self.node.escaped {
            return is_written_as(wanted, self.text, self.node);
        }
        // Compare lengths first, then bytes: this runs for every key of a call.
        self.node.kind == Kind::String
            && self.span().len() == wanted.len() + 2
            && self.text.as_bytes().get(self.node.start as usize + 1..self.node.end as usize - 1)
                == Some(wanted.as_bytes())
    }

    /// A string of printable ASCII without escapes.
    #[inline]
    pub(crate) fn is_simple(self) -> bool {
        self.node.simple
    }

    /// The raw text between the quotes of a string.
    #[inline]
    pub(crate) fn string_text(self) -> Option<&'d str> {
        if self.node.kind != Kind::String {
            return None;
        }
        self.text.get(self.node.start as usize + 1..self.node.end as usize - 1)
    }

    /// Whether this is a string with escapes.
    #[inline]
    pub(crate) fn is_escaped(self) -> bool {
        self.node.escaped
    }

    /// The number as it is written, if it is one.
    #[inline]
    pub fn number_text(self) -> Option<&'d str> {
        (self.node.kind == Kind::Number).then(|| self.raw())
    }

    /// The number of elements of an array or fields of an object; 0 for other kinds.
    #[inline]
    pub fn len(self) -> usize {
        self.node.count as usize
    }

    /// Whether [`Self::len`] is 0.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.node.count == 0
    }

    /// The elements of an array, in order. Empty for other kinds.
    #[inline]
    pub fn elements(self) -> Elements<'d> {
        let left = if self.node.kind == Kind::Array { self.node.count } else { 0 };
        Elements { text: self.text, nodes: self.nodes, at: self.index + 1, left }
    }

    /// The keys and values of an object, in order. Empty for other kinds.
    #[inline]
    pub fn entries(self) -> Entries<'d> {
        let left = if self.node.kind == Kind::Object { self.node.count } else { 0 };
        Entries { text: self.text, nodes: self.nodes, at: self.index + 1, left }
    }

    /// Like [`Self::entries`], but skips simple keys that have neither of the two lengths.
    #[inline]
    pub(crate) fn entries_of_length(
        self,
        [one, two]: [usize; 2],
    ) -> impl Iterator<Item = (Self, Self)> {
        let mut entries = self.entries();
        // Add the quotes.
        let one = one.saturating_add(2);
        let two = two.saturating_add(2);
        core::iter::from_fn(move || {
            while entries.left > 0 {
                // A key is one node, and what follows it is its value.
                let at = entries.at as usize;
                let [key, value] = entries.nodes.get(at..)?.first_chunk()?;
                let length = (key.end - key.start) as usize;
                if !key.simple || length == one || length == two {
                    return entries.next();
                }
                entries.left -= 1;
                entries.at = value.next;
            }
            None
        })
    }

    /// The value of the field whose unescaped key is exactly `key`, if this is an object. Returns
    /// the first match; the strict profile rules out duplicates.
    #[inline]
    pub fn get(self, key: &str) -> Option<Self> {
        self.entries().find(|(name, _)| name.is_str(key)).map(|(_, value)| value)
    }

    /// The text of every number in this value, at any depth.
    #[inline]
    pub fn numbers(self) -> impl Iterator<Item = &'d str> {
        let nodes = self.nodes.get(self.index as usize..self.node.next as usize);
        let numbers = nodes.unwrap_or_default().iter().filter(|node| node.kind == Kind::Number);
        numbers.filter_map(move |node| self.text.get(node.start as usize..node.end as usize))
    }

    /// Every string and key in this value, at any depth.
    pub fn strings(self) -> impl Iterator<Item = Cow<'d, str>> {
        (self.index..self.node.next)
            .filter_map(move |index| Self::at(self.text, self.nodes, index).as_str())
    }

    #[inline]
    pub fn place(self) -> ValuePlace {
        ValuePlace(self.index)
    }

    /// The value's index on the document's tape.
    pub(crate) fn index(self) -> u32 {
        self.index
    }

    /// Resolves a JSON pointer (RFC 6901) relative to this value.
    pub fn pointed(self, pointer: &str) -> Option<Self> {
        pointer.split('/').skip(1).try_fold(self, |value, token| {
            let token = token.replace("~1", "/").replace("~0", "~");
            match value.kind() {
                Kind::Array => value.element(token.parse().ok()?),
                Kind::Object => value.get(&token),
                Kind::Null | Kind::Bool | Kind::Number | Kind::String => None,
            }
        })
    }

    /// The element at `index`, if it is an array that long.
    #[inline]
    pub fn element(self, index: usize) -> Option<Self> {
        self.elements().nth(index)
    }
}

/// Whether an escaped string equals `wanted`. Separate, so that [`Value::is_str`] is inlined.
#[cold]
fn is_written_as(wanted: &str, text: &str, string: &TapeNode) -> bool {
    let inner = text.get(string.start as usize + 1..string.end as usize - 1);
    inner.is_some_and(|inner| Unescaped::new(inner).eq(wanted.chars()))
}

/// See [`Value::elements`].
#[derive(Clone)]
pub struct Elements<'d> {
    text: &'d str,
    nodes: &'d [TapeNode],
    at: u32,
    left: u32,
}

impl core::fmt::Debug for Elements<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Elements({} left)", self.left)
    }
}

impl<'d> Iterator for Elements<'d> {
    type Item = Value<'d>;

    #[inline]
    fn next(&mut self) -> Option<Value<'d>> {
        self.left = self.left.checked_sub(1)?;
        let value = Value::at(self.text, self.nodes, self.at);
        self.at = value.node.next;
        Some(value)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left as usize, Some(self.left as usize))
    }
}

/// See [`Value::entries`].
#[derive(Clone)]
pub struct Entries<'d> {
    text: &'d str,
    nodes: &'d [TapeNode],
    at: u32,
    left: u32,
}

impl core::fmt::Debug for Entries<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Entries({} left)", self.left)
    }
}

impl<'d> Iterator for Entries<'d> {
    type Item = (Value<'d>, Value<'d>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let key = Value::at(self.text, self.nodes, self.at);
        let value = Value::at(self.text, self.nodes, key.node.next);
        self.at = value.node.next;
        Some((key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left as usize, Some(self.left as usize))
    }
}
