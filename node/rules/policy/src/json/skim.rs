//! Checks the grammar of a JSON object and reports its fields on the top two levels, in one pass.
//!
//! Skimming builds no tape and copies nothing. It does not enforce the strict profile: duplicate
//! keys and numbers of any size pass.

use fearless_simd::{Simd, dispatch};

use super::InstructionSet;
use super::strings::StringContent;
use super::tokens::TextCursor;

/// A field that [`InstructionSet::skim`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SkimmedField<'t> {
    /// Whether the field is on the second level. Its parent is the next top-level field reported.
    pub is_nested: bool,
    /// The key, without quotes. It has no escapes.
    pub key: &'t str,
    /// The value as it is written.
    pub value: &'t str,
}

type FieldSink<'s, 't> = &'s mut dyn FnMut(SkimmedField<'t>);

impl InstructionSet {
    /// Calls `show` for each field of the object in `text`, and for each field of an object that is
    /// the value of such a field.
    ///
    /// True means that `text` is one RFC 8259 object. After false, discard the reported fields and
    /// use a complete parser: skimming also gives up on an escape in a reported key, on a lone
    /// surrogate, and on more than 64 levels inside a reported value.
    pub fn skim<'t>(self, text: &'t str, mut show: impl FnMut(SkimmedField<'t>)) -> bool {
        skim(self, text, &mut show).is_some()
    }
}

fn skim<'t>(set: InstructionSet, text: &'t str, show: FieldSink<'_, 't>) -> Option<()> {
    dispatch!(set.0, simd => document(TextCursor::new(simd, text)?, text, show))
}

#[inline(always)]
fn document<'t, S: Simd>(
    mut cursor: TextCursor<'t, S>,
    text: &'t str,
    show: FieldSink<'_, 't>,
) -> Option<()> {
    if !cursor.take(b'{') {
        return None;
    }
    // The key of the top-level field whose object is open, and where that object starts.
    let mut parent: Option<(&str, u32)> = None;
    let mut is_closed = cursor.take(b'}');
    loop {
        let (key, start) = if is_closed {
            match parent.take() {
                Some(field) => field,
                None => return cursor.peek().is_none().then_some(()),
            }
        } else {
            if cursor.peek()? != b'"' {
                return None;
            }
            let key_start = cursor.at as usize + 1;
            if cursor.string()? == StringContent::Escaped {
                return None;
            }
            let key = text.get(key_start..cursor.at as usize - 1)?;
            if !cursor.take(b':') {
                return None;
            }
            cursor.peek()?;
            let start = cursor.at;
            if parent.is_none() && cursor.take(b'{') {
                parent = Some((key, start));
                is_closed = cursor.take(b'}');
                continue;
            }
            cursor.at = value_end(cursor)?;
            (key, start)
        };
        show(SkimmedField {
            is_nested: parent.is_some(),
            key,
            value: text.get(start as usize..cursor.at as usize)?,
        });
        is_closed = !cursor.take(b',');
        if is_closed && !cursor.take(b'}') {
            return None;
        }
    }
}

/// Checks the next value and returns the position after it.
#[inline(never)]
fn value_end<S: Simd>(cursor: TextCursor<'_, S>) -> Option<u32> {
    cursor.simd.vectorize(
        #[inline(always)]
        move || skip(cursor),
    )
}

#[inline(always)]
fn skip<S: Simd>(mut cursor: TextCursor<'_, S>) -> Option<u32> {
    // One bit for each open container, set for an object. The innermost is the lowest bit.
    let mut objects = 0_u64;
    let mut depth = 0;
    loop {
        if objects & 1 == 1 {
            if cursor.peek()? != b'"' {
                return None;
            }
            cursor.string()?;
            if !cursor.take(b':') {
                return None;
            }
        }
        match cursor.peek()? {
            b'"' => _ = cursor.string()?,
            b'-' | b'0'..=b'9' => _ = cursor.number()?,
            first @ (b'{' | b'[') => {
                cursor.step();
                let is_object = first == b'{';
                if !cursor.take(if is_object { b'}' } else { b']' }) {
                    if depth >= u64::BITS {
                        return None;
                    }
                    (objects, depth) = (objects << 1 | u64::from(is_object), depth + 1);
                    continue;
                }
            }
            _ => _ = cursor.word()?,
        }
        loop {
            if depth == 0 {
                return Some(cursor.at);
            }
            if cursor.take(b',') {
                break;
            }
            let close = if objects & 1 == 1 { b'}' } else { b']' };
            if !cursor.take(close) {
                return None;
            }
            (objects, depth) = (objects >> 1, depth - 1);
        }
    }
}
