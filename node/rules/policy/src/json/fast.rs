//! The single-pass parser of the strict JSON profile, used for calls and for response filtering.
//!
//! It checks grammar, escapes, numbers, keys and limits while it builds the tape, and scans strings
//! with vector instructions. It rejects an invalid document without a reason: [`super::parse`]
//! reports the error and its position, and tests compare the two parsers.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;
use core::{iter, mem};

use fearless_simd::{Simd, dispatch};

use super::profile::number_fault;
use super::strings::StringContent;
use super::tokens::TextCursor;
use super::unescape::Unescaped;
use super::{InstructionSet, Json, JsonText, Kind, ProfileLimits, TapeNode};

/// Up to this many keys of an object are checked for duplicates as they are read. With more, all
/// keys are sorted when the object ends.
const COMPARED_KEYS_MAX: u32 = 16;
/// The key that JavaScript treats as an object's prototype.
const PROTO: &str = "__proto__";
/// The closing byte of the virtual container around the root.
const NOTHING_CLOSES: u8 = 0;
/// As an object's key filter, makes the reader sort the keys when the object ends.
const SORT_KEYS: u64 = u64::MAX;

/// Buffers of recycled documents, for the next parse.
#[derive(Default)]
pub struct TapeBuffers {
    nodes: Vec<TapeNode>,
    open: Vec<OpenContainer>,
}

impl core::fmt::Debug for TapeBuffers {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Spare({} nodes)", self.nodes.capacity())
    }
}

impl TapeBuffers {
    /// Takes over a document's buffer, and returns its text.
    pub fn recycle(&mut self, json: Json) -> JsonText {
        if self.nodes.capacity() < json.nodes.capacity() {
            self.nodes = json.nodes;
        }
        json.text
    }

    /// The size of the retained buffers.
    pub fn size_bytes(&self) -> usize {
        self.nodes.capacity() * size_of::<TapeNode>()
            + self.open.capacity() * size_of::<OpenContainer>()
    }
}

/// Room for a small call, so that a new tape does not grow step by step.
const USUAL_NODES: usize = 48;

/// Parses one document and enforces the strict profile. A rejected text is returned as the error.
pub fn read(text: String, limits: &ProfileLimits, spare: &mut TapeBuffers) -> Result<Json, String> {
    let read = InstructionSet::best().read(text.into(), limits, spare);
    read.map_err(JsonText::into_string)
}

impl InstructionSet {
    /// [`read`] with these instructions.
    pub fn read(
        self,
        text: JsonText,
        limits: &ProfileLimits,
        spare: &mut TapeBuffers,
    ) -> Result<Json, JsonText> {
        if text.len() > limits.document_bytes {
            return Err(text);
        }
        let mut tape = Tape {
            text: &text,
            limits: *limits,
            // Up to 18 characters without an exponent fit every type of number.
            unchecked_number_bytes: limits.number_bytes.min(18),
            nodes: mem::take(&mut spare.nodes),
            open: mem::take(&mut spare.open),
            here: OpenContainer::new(NOTHING_CLOSES, 0),
            depth: 0,
        };
        tape.nodes.clear();
        tape.nodes.reserve(USUAL_NODES);
        tape.open.clear();
        let read = dispatch!(self.0, simd => document(simd, &mut tape));
        let Tape { nodes, open, depth, .. } = tape;
        spare.open = open;
        if read.is_none() {
            spare.nodes = nodes;
            return Err(text);
        }
        Ok(Json { text, nodes, depth })
    }
}

/// An array or object that is not closed yet, or the virtual container around the root.
#[derive(Clone, Copy)]
struct OpenContainer {
    /// The closing byte.
    close: u8,
    node: u32,
    /// Elements or fields so far.
    count: u32,
    /// A Bloom filter of the keys so far, with one bit per key; or [`SORT_KEYS`].
    keys: u64,
}

impl OpenContainer {
    #[inline(always)]
    fn new(close: u8, node: u32) -> Self {
        Self { close, node, count: 0, keys: 0 }
    }
}

/// Parses the whole text. Here and below, `None` means that the text is rejected.
#[inline(always)]
fn document<S: Simd>(simd: S, tape: &mut Tape<'_>) -> Option<()> {
    let mut cursor = TextCursor::new(simd, tape.text)?;
    loop {
        // A field, an element or the root begins here.
        if tape.here.close == b'}' {
            cursor.at = match cursor.short_key() {
                Some(quoted) if tape.admits_at_once(quoted) => {
                    let end = cursor.at.wrapping_add(narrow(quoted.len()));
                    tape.string(StringContent::Plain, cursor.at, end);
                    end.wrapping_add(1)
                }
                Some(_) | None => tape.any_key(cursor)?,
            };
        } else if tape.here.close == NOTHING_CLOSES && tape.here.count > 0 {
            // A comma followed the root.
            return None;
        }
        if tape.nodes.len() >= tape.limits.nodes {
            return None;
        }
        let first = cursor.peek()?;
        let start = cursor.at;
        if first == b'"' {
            if cursor.short_string() {
                tape.string(StringContent::Plain, start, cursor.at);
            } else {
                let content = cursor.rest_of_string()?;
                tape.string(content, start, cursor.at);
            }
        } else if first <= b'9' {
            let has_exponent = cursor.number()?;
            tape.number(has_exponent, start, cursor.at)?;
        } else if first == b'{' || first == b'[' {
            let (kind, close) = match first {
                b'{' => (Kind::Object, b'}'),
                _ => (Kind::Array, b']'),
            };
            tape.enter(kind, close, start)?;
            cursor.step();
            if cursor.peek()? != close {
                continue;
            }
            cursor.step();
            tape.leave(cursor.at)?;
        } else {
            let kind = cursor.word()?;
            tape.push(TapeNode::new(kind, start, cursor.at));
        }
        // A value ended here. Close every container of which it is the last value.
        tape.here.count = tape.here.count.wrapping_add(1);
        while !cursor.take(b',') {
            if tape.here.close == NOTHING_CLOSES {
                return cursor.peek().is_none().then_some(());
            }
            if !cursor.take_adjacent(tape.here.close) {
                return None;
            }
            tape.leave(cursor.at)?;
            tape.here.count = tape.here.count.wrapping_add(1);
        }
    }
}

/// Narrows a position in the text or on the tape to 32 bits.
#[inline(always)]
#[expect(
    clippy::cast_possible_truncation,
    reason = "a longer text is rejected first, and each node has a byte of its own"
)]
fn narrow(position: usize) -> u32 {
    position as u32
}

/// The bit of a key, given with its quotes, in an object's filter. Keys that were chosen to collide
/// cost no more than comparing [`COMPARED_KEYS_MAX`] keys with each other.
#[inline(always)]
fn key_bit(quoted: &[u8]) -> u64 {
    let ([_, first, ..], [.., last, _]) = (quoted, quoted) else {
        return SORT_KEYS;
    };
    1 << ((usize::from(*first) * 5 + usize::from(*last) + quoted.len()) % 64)
}

/// The nodes so far, and the stack of open containers.
struct Tape<'t> {
    text: &'t str,
    limits: ProfileLimits,
    /// A number up to this length without an exponent needs no check.
    unchecked_number_bytes: usize,
    nodes: Vec<TapeNode>,
    /// The innermost array or object.
    here: OpenContainer,
    /// The enclosing containers.
    open: Vec<OpenContainer>,
    depth: u32,
}

impl Tape<'_> {
    #[inline(always)]
    fn push(&mut self, node: TapeNode) {
        let next = narrow(self.nodes.len() + 1);
        self.nodes.push(TapeNode { next, ..node });
    }

    #[inline(always)]
    fn string(&mut self, content: StringContent, start: u32, end: u32) {
        self.push(TapeNode {
            escaped: content == StringContent::Escaped,
            simple: content == StringContent::Plain,
            ..TapeNode::new(Kind::String, start, end)
        });
    }

    /// Fast path: adds a plain key to the filter and returns true, unless it needs further checks.
    #[inline(always)]
    fn admits_at_once(&mut self, quoted: &[u8]) -> bool {
        let len = quoted.len() - 2;
        let bit = key_bit(quoted);
        if len > self.limits.key_bytes || self.may_have(bit) {
            return false;
        }
        if len == PROTO.len() && quoted.get(1..=len) == Some(PROTO.as_bytes()) {
            return false;
        }
        self.here.keys |= bit;
        true
    }

    /// Whether a key with this bit must be compared with the earlier keys now.
    #[inline(always)]
    fn may_have(&self, bit: u64) -> bool {
        self.here.keys & bit != 0 && self.here.count < COMPARED_KEYS_MAX
    }

    /// Slow path: reads and checks the next key, and returns the position after its colon.
    #[cold]
    #[inline(never)]
    fn any_key<S: Simd>(&mut self, mut cursor: TextCursor<'_, S>) -> Option<u32> {
        if cursor.peek()? != b'"' {
            return None;
        }
        let start = cursor.at;
        let content = cursor.simd.vectorize(
            #[inline(always)]
            || cursor.string(),
        )?;
        let quoted = self.text.get(start as usize..cursor.at as usize)?;
        let inner = quoted.get(1..quoted.len() - 1)?;
        if !is_allowed_key(inner, content, self.limits.key_bytes) {
            return None;
        }
        let bit = key_bit(quoted.as_bytes());
        if content == StringContent::Escaped {
            self.here.keys = SORT_KEYS;
        } else if self.may_have(bit) && !is_new_key(self.text, &self.nodes, self.here.node, quoted)
        {
            return None;
        }
        self.here.keys |= bit;
        self.string(content, start, cursor.at);
        cursor.take(b':').then_some(cursor.at)
    }

    #[inline(always)]
    fn number(&mut self, has_exponent: bool, start: u32, end: u32) -> Option<()> {
        let len = end.wrapping_sub(start) as usize;
        if has_exponent || len > self.unchecked_number_bytes {
            let number = self.text.get(start as usize..end as usize)?;
            if !is_allowed_number(number, self.limits.number_bytes) {
                return None;
            }
        }
        self.push(TapeNode::new(Kind::Number, start, end));
        Some(())
    }

    #[inline(always)]
    fn enter(&mut self, kind: Kind, close: u8, start: u32) -> Option<()> {
        let entered = OpenContainer::new(close, narrow(self.nodes.len()));
        self.push(TapeNode::new(kind, start, start));
        self.open.push(mem::replace(&mut self.here, entered));
        let depth = narrow(self.open.len());
        if depth > self.depth {
            self.depth = depth;
            return (depth <= self.limits.depth).then_some(());
        }
        Some(())
    }

    /// Leaves the container that ends before `end`.
    #[inline(always)]
    fn leave(&mut self, end: u32) -> Option<()> {
        let left = mem::replace(&mut self.here, self.open.pop()?);
        if left.close == b'}' {
            if left.count as usize > self.limits.object_keys {
                return None;
            }
            if (left.count > COMPARED_KEYS_MAX || left.keys == SORT_KEYS)
                && !has_each_key_once(self.text, &self.nodes, left.node)
            {
                return None;
            }
        }
        let next = narrow(self.nodes.len());
        let node = self.nodes.get_mut(left.node as usize)?;
        (node.end, node.next, node.count) = (end, next, left.count);
        Some(())
    }
}

fn is_allowed_key(inner: &str, content: StringContent, bytes_max: usize) -> bool {
    if content == StringContent::Plain {
        return inner.len() <= bytes_max && inner != PROTO;
    }
    inner.len() <= bytes_max
        && !Unescaped::new(inner).any(char::is_control)
        && !Unescaped::new(inner).eq(PROTO.chars())
}

#[cold]
fn is_allowed_number(text: &str, bytes_max: usize) -> bool {
    text.len() <= bytes_max && number_fault(text).is_none()
}

/// The keys of the innermost open object. Each of them has its whole value on the tape.
fn keys(nodes: &[TapeNode], object: u32) -> impl Iterator<Item = &TapeNode> {
    let mut at = object as usize + 1;
    iter::from_fn(move || {
        let [key, value] = nodes.get(at..)?.first_chunk()?;
        at = value.next as usize;
        Some(key)
    })
}

/// Whether no earlier key of the object has the same raw text as `quoted`.
fn is_new_key(text: &str, nodes: &[TapeNode], object: u32, quoted: &str) -> bool {
    let written = |key: &TapeNode| text.as_bytes().get(key.start as usize..key.end as usize);
    keys(nodes, object).all(|key| written(key).is_some_and(|other| other != quoted.as_bytes()))
}

/// Whether no key occurs twice once escapes are resolved.
#[cold]
fn has_each_key_once(text: &str, nodes: &[TapeNode], object: u32) -> bool {
    // Unescape each key once, however often it is compared.
    let mut names: Vec<_> = keys(nodes, object).map(|key| meaning(text, key)).collect();
    names.sort_unstable();
    names.array_windows().all(|[one, two]| one != two)
}

/// The unescaped contents of a string.
fn meaning<'t>(text: &'t str, node: &TapeNode) -> Cow<'t, str> {
    let inner = node.start as usize + 1..node.end as usize - 1;
    let written = text.get(inner).unwrap_or_default();
    if node.escaped {
        Cow::Owned(Unescaped::new(written).collect())
    } else {
        Cow::Borrowed(written)
    }
}
