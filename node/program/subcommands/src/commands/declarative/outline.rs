//! A YAML document as it is written: the line, type and spelling of each value.

use std::fmt;
use std::ops::Range;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

#[derive(Debug)]
pub(super) enum YamlOutline {
    Null,
    Text(String),
    /// A number or a boolean, in its usual spelling.
    Literal(String),
    /// The fields of a mapping, or the items of a list under their indexes. Sorted by name.
    Fields(Box<[YamlField]>),
}

#[derive(Debug)]
pub(super) struct YamlField {
    pub(super) name: String,
    pub(super) line: u64,
    /// Where a scalar is spelled out in the file, in bytes.
    pub(super) source: Range<usize>,
    pub(super) value: YamlOutline,
}

impl YamlOutline {
    pub(super) fn fields(&self) -> &[YamlField] {
        match self {
            Self::Fields(fields) => fields,
            Self::Null | Self::Text(_) | Self::Literal(_) => &[],
        }
    }

    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Null | Self::Literal(_) | Self::Fields(_) => None,
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&YamlField> {
        let fields = self.fields();
        fields.get(fields.binary_search_by_key(&name, |it| &it.name).ok()?)
    }

    /// How many parts of the path exist, and the line of the last one that does.
    pub(super) fn find(&self, path: &[String]) -> (usize, u64) {
        let mut level = self;
        let mut found = (0, 0);
        for name in path {
            let Some(field) = level.get(name) else {
                break;
            };
            (level, found) = (&field.value, (found.0 + 1, field.line));
        }
        found
    }

    fn sorted(mut fields: Vec<YamlField>) -> Self {
        fields.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Self::Fields(fields.into())
    }
}

impl YamlField {
    fn new(name: String, line: u64, value: Spanned<YamlOutline>) -> Self {
        let span = value.defined.span();
        let [start, length] = [span.byte_offset(), span.byte_len()]
            .map(|bytes| bytes.and_then(|it| usize::try_from(it).ok()).unwrap_or(0));
        Self { name, line, source: start..start + length, value: value.value }
    }
}

impl<'de> Deserialize<'de> for YamlOutline {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self::Null)
    }
}

macro_rules! visit_literals {
    ($($visit:ident $kind:ty),*) => {$(
        fn $visit<E>(self, value: $kind) -> Result<Self, E> {
            Ok(Self::Literal(format!("{value:?}")))
        }
    )*};
}

impl<'de> Visitor<'de> for YamlOutline {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    visit_literals!(visit_bool bool, visit_f64 f64, visit_i64 i64, visit_u64 u64);
    visit_literals!(visit_i128 i128, visit_u128 u128);

    fn visit_str<E>(self, text: &str) -> Result<Self, E> {
        Ok(Self::Text(text.to_owned()))
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(Self::Null)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self, A::Error> {
        let mut fields = Vec::new();
        while let Some((key, value)) = entries.next_entry::<Spanned<String>, _>()? {
            fields.push(YamlField::new(key.value, key.referenced.line(), value));
        }
        Ok(Self::sorted(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        let mut fields = Vec::new();
        while let Some(item) = items.next_element::<Spanned<Self>>()? {
            fields.push(YamlField::new(fields.len().to_string(), item.referenced.line(), item));
        }
        Ok(Self::sorted(fields))
    }
}
