//! Reads each type of field that `record::declaration` describes. Limits on strings are for the
//! encoder: a verifier accepts any length that fits a record.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::ops::Deref;

use super::cursor::RecordCursor;
use super::newer::UnknownFieldState;
use super::{RecordError, RecordKind, RecordText};
use crate::record::{Micros, ParsedDenial, ParsedReservation, PayloadRef};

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

/// The `verdict` of an intent.
#[derive(Clone, Debug)]
pub enum ParsedDecision<'a> {
    Allow,
    Deny(ParsedDenial<'a>),
}

/// A ciphertext in hex, and the commitment to its plaintext.
#[derive(Clone, Copy, Debug)]
pub struct ParsedSealed<'a> {
    pub commitment: Option<RecordText<'a>>,
    pub ciphertext: Option<RecordText<'a>>,
}

/// Where a payload is, or why it was not stored. It has neither if capture was off.
#[derive(Clone, Debug)]
pub struct ParsedPayload<'a> {
    pub stored: Option<PayloadRef>,
    pub missing: Option<RecordString<'a>>,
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
        cursor.newer = Some(UnknownFieldState::of(RecordKind::Newer));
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

impl<'a> ReadItem<'a> for ParsedReservation<'a> {
    fn read_item(cursor: &mut RecordCursor<'a>) -> Option<Self> {
        cursor.declared_object()
    }
}

type Key = &'static str;
type Parsed<T> = Result<T, RecordError>;

/// These methods are inlined, so that keys are compared as constants.
impl<'a> RecordCursor<'a> {
    #[inline(always)]
    pub(crate) fn text(&mut self, key: Key, _limit: usize) -> Parsed<RecordString<'a>> {
        self.field(key, RecordString::read_item)
    }

    #[inline(always)]
    pub(crate) fn optional_text(
        &mut self,
        key: Key,
        _limit: usize,
    ) -> Parsed<Option<RecordString<'a>>> {
        self.optional(key, RecordString::read_item)
    }

    #[inline(always)]
    pub(crate) fn group_text(
        &mut self,
        key: Key,
        limit: usize,
    ) -> Parsed<Option<RecordString<'a>>> {
        self.optional_text(key, limit)
    }

    #[inline(always)]
    pub(crate) fn integer(&mut self, key: Key) -> Parsed<u64> {
        self.field(key, Self::value_integer)
    }

    #[inline(always)]
    pub(crate) fn small(&mut self, key: Key) -> Parsed<u32> {
        self.field(key, u32::read_item)
    }

    #[inline(always)]
    pub(crate) fn time(&mut self, key: Key) -> Parsed<Micros> {
        self.integer(key).map(Micros)
    }

    pub(crate) fn port(&mut self, key: Key) -> Parsed<Option<u32>> {
        self.optional(key, u32::read_item)
    }

    #[inline(always)]
    pub(crate) fn count(&mut self, key: Key) -> Parsed<u64> {
        let count = self.optional(key, |cursor| cursor.value_integer().filter(|it| *it > 0))?;
        Ok(count.unwrap_or(0))
    }

    pub(crate) fn boolean(&mut self, key: Key) -> Parsed<bool> {
        self.field(key, |cursor| {
            let value = cursor.literal("true");
            (value || cursor.literal("false")).then_some(value)
        })
    }

    #[inline(always)]
    pub(crate) fn flag(&mut self, key: Key) -> Parsed<bool> {
        Ok(self.optional(key, |cursor| cursor.token("true"))?.is_some())
    }

    #[inline(always)]
    pub(crate) fn list<T: ReadItem<'a>, const N: usize>(
        &mut self,
        key: Key,
        limit: usize,
        _text_limits: [usize; N],
    ) -> Parsed<RecordList<'a, T>> {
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
    ) -> Parsed<RecordList<'a, T>> {
        let list = self.list(key, limit, text_limits)?;
        self.count(more_key)?;
        Ok(list)
    }

    #[inline(always)]
    pub(crate) fn group<T: ReadFields<'a>>(&mut self, _: Key) -> Parsed<T> {
        T::read(self)
    }

    #[inline(always)]
    pub(crate) fn optional_group<T: ReadFields<'a>>(&mut self, _: Key) -> Parsed<T> {
        T::read(self)
    }

    #[inline(always)]
    pub(crate) fn optional_object<T: ReadFields<'a>>(&mut self, key: Key) -> Parsed<Option<T>> {
        self.optional(key, Self::declared_object)
    }

    #[inline(always)]
    pub(crate) fn sealed(
        &mut self,
        [key, commitment_key]: [Key; 2],
        _limit: usize,
    ) -> Parsed<ParsedSealed<'a>> {
        Ok(ParsedSealed {
            commitment: self.optional(commitment_key, Self::value_text)?,
            ciphertext: self.optional(key, Self::value_text)?,
        })
    }

    #[inline(always)]
    pub(crate) fn decision(&mut self, key: Key) -> Parsed<ParsedDecision<'a>> {
        let at = self.at();
        match self.raw_text(key)?.raw() {
            "allow" => Ok(ParsedDecision::Allow),
            "deny" => {
                self.add_known_fields(ParsedDenial::is_field);
                ParsedDenial::read(self).map(ParsedDecision::Deny)
            }
            _ => Err(RecordError::Field { name: key, at }),
        }
    }

    #[inline(always)]
    pub(crate) fn payload(&mut self, [key, missing_key]: [Key; 2]) -> Parsed<ParsedPayload<'a>> {
        let is_field = |name: &str| matches!(name, "file" | "at" | "bytes" | "hash");
        Ok(ParsedPayload {
            stored: self.optional(key, |it| it.value_object(is_field, Self::payload_reference))?,
            missing: self.optional(missing_key, RecordString::read_item)?,
        })
    }

    fn payload_reference(&mut self) -> Option<PayloadRef> {
        let file = self.integer("file").ok()?;
        let at = self.integer("at").ok()?;
        let bytes = self.small("bytes").ok()?;
        // Verifiers accept any string as a hash. Unless it is 32 hex digits, it matches nothing.
        let mut hash = [0; 16];
        let decoded = base16ct::lower::decode(self.raw_text("hash").ok()?.raw(), &mut hash);
        if decoded.map(<[u8]>::len) != Ok(16) {
            hash = [0; 16];
        }
        Some(PayloadRef { file, at, bytes, hash })
    }

    fn declared_object<T: ReadFields<'a>>(&mut self) -> Option<T> {
        self.value_object(T::is_field, |cursor| T::read(cursor).ok())
    }

    #[inline(always)]
    fn item_after<T: ReadItem<'a>>(&mut self, token: &str) -> Option<T> {
        self.token(token)?;
        T::read_item(self)
    }
}
