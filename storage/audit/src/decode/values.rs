//! Reads each type of field that `record::declaration` describes. Limits on strings are for the
//! encoder: a verifier accepts any length that fits a record.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Deref;

use tollbook_text::Micros;

use super::cursor::RecordCursor;
use super::newer::UnknownFieldState;
use super::{RecordError, RecordText};

/// A record or a part of one, as `fields!` declares it.
pub(crate) trait ReadFields<'a>: Sized {
    /// Whether this is one of its keys.
    fn is_field(name: &str) -> bool;

    fn read(cursor: &mut RecordCursor<'a>) -> Result<Self, RecordError>;
}

/// A string of a record. It dereferences to the decoded text, which is a copy only if the string
/// has escapes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordString<'a> {
    /// As written in the record.
    pub raw: RecordText<'a>,
    unescaped: Option<Box<str>>,
}

impl Deref for RecordString<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        self.unescaped.as_deref().unwrap_or(self.raw.0)
    }
}

impl From<RecordString<'_>> for String {
    fn from(text: RecordString<'_>) -> Self {
        text.unescaped.map_or_else(|| text.raw.0.into(), Self::from)
    }
}

pub type ParsedPair<'a> = (RecordString<'a>, RecordString<'a>);
pub type ParsedTriple<'a> = (RecordString<'a>, RecordString<'a>, RecordString<'a>);

/// A ciphertext in hex, and the commitment to its plaintext.
#[derive(Clone, Copy, Debug)]
pub struct ParsedSealed<'a> {
    pub commitment: Option<RecordText<'a>>,
    pub ciphertext: Option<RecordText<'a>>,
}

/// A valid list. Its items are parsed again when they are asked for, so that verifying a record
/// allocates nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordList<'a, T> {
    /// From the first item on.
    items: &'a str,
    len: usize,
    item: PhantomData<T>,
}

impl<T> Default for RecordList<'_, T> {
    fn default() -> Self {
        Self { items: "", len: 0, item: PhantomData }
    }
}

#[expect(private_bounds, reason = "only this crate declares the types of items")]
impl<'a, T: ReadItem<'a>> RecordList<'a, T> {
    pub fn iter(&self) -> impl Iterator<Item = T> + use<'a, T> {
        let mut cursor = RecordCursor::new(self.items);
        // An object in the list may have unknown fields.
        cursor.newer = Some(UnknownFieldState::of(|_| false));
        (0..self.len).map_while(move |_| {
            let item = T::read_item(&mut cursor);
            cursor.literal(",");
            item
        })
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl<'a> RecordList<'a, ParsedPair<'a>> {
    /// Copies the pairs.
    #[must_use]
    pub fn to_vec(&self) -> Vec<(String, String)> {
        self.iter().map(|(first, second)| (first.into(), second.into())).collect()
    }
}

pub(crate) trait ReadItem<'a>: Sized {
    fn read_item(cursor: &mut RecordCursor<'a>) -> Option<Self>;
}

impl<'a> ReadItem<'a> for RecordString<'a> {
    #[inline]
    fn read_item(cursor: &mut RecordCursor<'a>) -> Option<Self> {
        let (raw, is_plain) = cursor.scan_text()?;
        let unescaped = match if is_plain { Cow::Borrowed(raw.0) } else { raw.decode() } {
            Cow::Borrowed(_) => None,
            Cow::Owned(text) => Some(text.into()),
        };
        Some(Self { raw, unescaped })
    }
}

impl ReadItem<'_> for u64 {
    fn read_item(cursor: &mut RecordCursor<'_>) -> Option<Self> {
        cursor.value_integer()
    }
}

impl ReadItem<'_> for u32 {
    fn read_item(cursor: &mut RecordCursor<'_>) -> Option<Self> {
        Self::try_from(cursor.value_integer()?).ok()
    }
}

impl<'a, A: ReadItem<'a>, B: ReadItem<'a>> ReadItem<'a> for (A, B) {
    fn read_item(cursor: &mut RecordCursor<'a>) -> Option<Self> {
        let pair = (cursor.item_after("[")?, cursor.item_after(",")?);
        cursor.token("]")?;
        Some(pair)
    }
}

impl<'a, A: ReadItem<'a>, B: ReadItem<'a>, C: ReadItem<'a>> ReadItem<'a> for (A, B, C) {
    fn read_item(cursor: &mut RecordCursor<'a>) -> Option<Self> {
        let triple = (cursor.item_after("[")?, cursor.item_after(",")?, cursor.item_after(",")?);
        cursor.token("]")?;
        Some(triple)
    }
}

pub(crate) type Key = &'static str;
pub(crate) type FieldResult<T> = Result<T, RecordError>;

/// These methods are inlined, so that keys are compared as constants.
impl<'a> RecordCursor<'a> {
    #[inline(always)]
    pub(crate) fn text(&mut self, key: Key, _limit: usize) -> FieldResult<RecordString<'a>> {
        self.field(key, RecordString::read_item)
    }

    #[inline(always)]
    pub(crate) fn optional_text(
        &mut self,
        key: Key,
        _limit: usize,
    ) -> FieldResult<Option<RecordString<'a>>> {
        self.optional(key, RecordString::read_item)
    }

    #[inline(always)]
    pub(crate) fn group_text(
        &mut self,
        key: Key,
        limit: usize,
    ) -> FieldResult<Option<RecordString<'a>>> {
        self.optional_text(key, limit)
    }

    #[inline(always)]
    pub(crate) fn integer(&mut self, key: Key) -> FieldResult<u64> {
        self.field(key, Self::value_integer)
    }

    #[inline(always)]
    pub(crate) fn small(&mut self, key: Key) -> FieldResult<u32> {
        self.field(key, u32::read_item)
    }

    #[inline(always)]
    pub(crate) fn time(&mut self, key: Key) -> FieldResult<Micros> {
        self.integer(key).map(Micros)
    }

    pub(crate) fn port(&mut self, key: Key) -> FieldResult<Option<u32>> {
        self.optional(key, u32::read_item)
    }

    #[inline(always)]
    pub(crate) fn count(&mut self, key: Key) -> FieldResult<u64> {
        let count = self.optional(key, |cursor| cursor.value_integer().filter(|it| *it > 0))?;
        Ok(count.unwrap_or(0))
    }

    pub(crate) fn boolean(&mut self, key: Key) -> FieldResult<bool> {
        self.field(key, |cursor| {
            let value = cursor.literal("true");
            (value || cursor.literal("false")).then_some(value)
        })
    }

    #[inline(always)]
    pub(crate) fn flag(&mut self, key: Key) -> FieldResult<bool> {
        Ok(self.optional(key, |cursor| cursor.token("true"))?.is_some())
    }

    #[inline(always)]
    pub(crate) fn list<T: ReadItem<'a>, const N: usize>(
        &mut self,
        key: Key,
        limit: usize,
        _text_limits: [usize; N],
    ) -> FieldResult<RecordList<'a, T>> {
        let list = self.optional(key, |cursor| {
            cursor.token("[")?;
            let start = cursor.rest;
            for len in 1..=limit {
                T::read_item(cursor)?;
                if cursor.literal("]") {
                    return Some(RecordList { items: cursor.since(start), len, item: PhantomData });
                }
                cursor.token(",")?;
            }
            None
        })?;
        Ok(list.unwrap_or_default())
    }

    #[inline(always)]
    pub(crate) fn cut_list<T: ReadItem<'a>, const N: usize>(
        &mut self,
        [key, more_key]: [Key; 2],
        limit: usize,
        text_limits: [usize; N],
    ) -> FieldResult<RecordList<'a, T>> {
        let list = self.list(key, limit, text_limits)?;
        self.count(more_key)?;
        Ok(list)
    }

    #[inline(always)]
    pub(crate) fn group<T: ReadFields<'a>>(&mut self, _: Key) -> FieldResult<T> {
        T::read(self)
    }

    #[inline(always)]
    pub(crate) fn optional_group<T: ReadFields<'a>>(&mut self, _: Key) -> FieldResult<T> {
        T::read(self)
    }

    #[inline(always)]
    pub(crate) fn optional_object<T: ReadFields<'a>>(
        &mut self,
        key: Key,
    ) -> FieldResult<Option<T>> {
        self.optional(key, Self::declared_object)
    }

    #[inline(always)]
    pub(crate) fn sealed(
        &mut self,
        [key, commitment_key]: [Key; 2],
        _limit: usize,
    ) -> FieldResult<ParsedSealed<'a>> {
        Ok(ParsedSealed {
            commitment: self.optional(commitment_key, Self::value_text)?,
            ciphertext: self.optional(key, Self::value_text)?,
        })
    }

    pub(crate) fn declared_object<T: ReadFields<'a>>(&mut self) -> Option<T> {
        self.value_object(T::is_field, |cursor| T::read(cursor).ok())
    }

    #[inline(always)]
    fn item_after<T: ReadItem<'a>>(&mut self, token: &str) -> Option<T> {
        self.token(token)?;
        T::read_item(self)
    }
}
