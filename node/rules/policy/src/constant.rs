//! The constants that conditions compare with, as owned, exact values.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::fold::plain_chars;
use crate::json::{Kind, ProfileLimits, Value, parse};
use crate::limits::NAME_BYTES;
use crate::number::{Decimal, NumberReading};

/// A constant in a policy. It is never `null`, or a number that servers read differently.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Constant {
    Bool(bool),
    Number(Decimal),
    Text(Box<str>),
    Array(Box<[Self]>),
    /// Sorted by key.
    Object(Box<[(Box<str>, Self)]>),
}

impl Constant {
    /// Converts a validated value. Returns `None` if it contains `null` or an ambiguous number.
    pub(crate) fn of(value: Value<'_>) -> Option<Self> {
        Some(match value.kind() {
            Kind::Null => return None,
            Kind::Bool => Self::Bool(value.as_bool()?),
            Kind::Number => Self::Number(NumberReading::of(value.number_text()?).exact()?),
            Kind::String => Self::Text(value.as_str()?.into()),
            Kind::Array => Self::Array(value.elements().map(Self::of).collect::<Option<_>>()?),
            Kind::Object => {
                let mut members = value
                    .entries()
                    .map(|(key, member)| Some((key.as_str()?.into(), Self::of(member)?)))
                    .collect::<Option<Vec<(Box<str>, Self)>>>()?;
                members.sort_by(|(one, _), (two, _)| one.cmp(two));
                Self::Object(members.into())
            }
        })
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Bool(_) => Kind::Bool,
            Self::Number(_) => Kind::Number,
            Self::Text(_) => Kind::String,
            Self::Array(_) => Kind::Array,
            Self::Object(_) => Kind::Object,
        }
    }

    /// Whether `text` is this constant as JSON.
    pub(crate) fn is_spelled(&self, text: &str) -> bool {
        text.len() <= NAME_BYTES
            && parse(text.into(), &ProfileLimits::CALL).is_ok_and(|said| self.equals(said.root()))
    }

    /// Whether a call's value equals this constant. The value must have no duplicate keys.
    pub(crate) fn equals(&self, value: Value<'_>) -> bool {
        match self {
            Self::Bool(own) => value.as_bool() == Some(*own),
            Self::Number(own) => number(value) == Some(*own),
            Self::Text(own) => value.is_str(own),
            Self::Array(own) => {
                value.kind() == Kind::Array
                    && value.len() == own.len()
                    && own.iter().zip(value.elements()).all(|(own, other)| own.equals(other))
            }
            Self::Object(own) => {
                value.kind() == Kind::Object
                    && value.len() == own.len()
                    && value.entries().all(|(key, other)| {
                        let at = own.binary_search_by(|(name, _)| compare_key(name, key));
                        at.ok().and_then(|at| own.get(at)).is_some_and(|(_, own)| own.equals(other))
                    })
            }
        }
    }
}

/// The value as a number, if all servers read it the same way.
pub(crate) fn number(value: Value<'_>) -> Option<Decimal> {
    NumberReading::of(value.number_text()?).exact()
}

impl Value<'_> {
    /// Whether this is a number that all servers read alike, so that conditions can compare it.
    pub fn is_exact_number(self) -> bool {
        number(self).is_some()
    }

    /// Whether unquoted `text` denotes this string, boolean or number; `42.0` denotes 42.
    pub fn equals_unquoted(self, text: &str) -> bool {
        match (self.kind(), number(self)) {
            (Kind::String, _) => self.is_str(text),
            (_, Some(own)) => parse(text.into(), &ProfileLimits::CALL)
                .is_ok_and(|said| number(said.root()) == Some(own)),
            (_, None) => self.raw() == text,
        }
    }
}

/// Compares `name` with a JSON string from the call, in the order of `str`.
fn compare_key(name: &str, key: Value<'_>) -> Ordering {
    match key.as_plain_str() {
        Some(plain) => name.cmp(plain),
        None => match key.chars() {
            // In UTF-8, character order equals byte order.
            Some(chars) => name.chars().cmp(chars),
            None => Ordering::Greater,
        },
    }
}

/// The values of an `in` list: scalars, grouped by type.
#[derive(Debug, Default)]
pub(crate) struct ScalarSet {
    /// Sorted.
    texts: Box<[Box<str>]>,
    /// The texts as [`plain_chars`], sorted.
    plain_texts: Box<[String]>,
    /// Bytes of the longest of those.
    plain_bytes_max: usize,
    /// Sorted.
    numbers: Box<[Decimal]>,
    has_true: bool,
    has_false: bool,
}

impl ScalarSet {
    /// Collects the scalars of a list. Validation has already rejected arrays and objects.
    pub(crate) fn of(list: Value<'_>) -> Self {
        let mut texts: Vec<Box<str>> = Vec::new();
        let mut numbers = Vec::new();
        let mut members = Self::default();
        for member in list.elements() {
            texts.extend(member.as_str().map(Into::into));
            numbers.extend(number(member));
            members.has_true |= member.as_bool() == Some(true);
            members.has_false |= member.as_bool() == Some(false);
        }
        let mut plain_texts =
            Vec::from_iter(texts.iter().map(|it| String::from_iter(plain_chars(it))));
        plain_texts.sort_unstable();
        members.plain_bytes_max = plain_texts.iter().map(String::len).max().unwrap_or(0);
        members.plain_texts = plain_texts.into();
        texts.sort_unstable();
        numbers.sort_unstable();
        members.texts = texts.into();
        members.numbers = numbers.into();
        members
    }

    /// The types of the members.
    pub(crate) fn kinds(&self) -> Vec<Kind> {
        let has = [
            (Kind::String, !self.texts.is_empty()),
            (Kind::Number, !self.numbers.is_empty()),
            (Kind::Bool, self.has_true || self.has_false),
        ];
        has.into_iter().filter(|(_, has)| *has).map(|(kind, _)| kind).collect()
    }

    /// Whether the set has a text that differs from this one at most in case, form or spaces.
    pub(crate) fn has_similar(&self, text: &str) -> bool {
        if text.len() <= NAME_BYTES && text.bytes().all(|byte| byte.is_ascii_graphic()) {
            let lower = text.bytes().map(|byte| byte.to_ascii_lowercase());
            return self.plain_texts.binary_search_by(|own| own.bytes().cmp(lower.clone())).is_ok();
        }
        let plain = String::from_iter(plain_chars(text).take(self.plain_bytes_max + 1));
        self.plain_texts.binary_search(&plain).is_ok()
    }

    /// Whether the set contains `value`. `None` if no element has its type, or if it is an
    /// ambiguous number.
    pub(crate) fn has(&self, value: Value<'_>) -> Option<bool> {
        match value.kind() {
            Kind::String if !self.texts.is_empty() => {
                Some(self.texts.binary_search_by(|text| compare_key(text, value)).is_ok())
            }
            Kind::Number if !self.numbers.is_empty() => {
                let number = number(value)?;
                Some(self.numbers.binary_search(&number).is_ok())
            }
            Kind::Bool if self.has_true || self.has_false => {
                let value = value.as_bool()?;
                Some(if value { self.has_true } else { self.has_false })
            }
            Kind::String | Kind::Number | Kind::Bool => None,
            Kind::Null | Kind::Array | Kind::Object => None,
        }
    }
}

/// Whether all servers read every number in `value` the same way.
pub(crate) fn has_only_exact_numbers(value: Value<'_>) -> bool {
    value.numbers().all(|text| matches!(NumberReading::of(text), NumberReading::Exact(_)))
}
