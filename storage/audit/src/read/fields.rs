//! Extracts the record fields that reports show but the verifier does not need.
//!
//! This is not a second parser: it only receives records that `RecordView::parse` has accepted, so
//! it validates nothing.

use std::borrow::Cow;
use std::vec::Vec;

use crate::encode::plain_prefix;
use crate::read::RecordText;

/// Room for the fields of an ordinary intent.
const FIELDS_EXPECTED: usize = 32;

/// The fields of a record or of an object in it: name and value as written.
#[derive(Clone, Debug)]
pub struct Fields<'a>(Vec<(&'a str, &'a str)>);

impl<'a> Fields<'a> {
    pub fn of(record: &'a str) -> Self {
        let mut fields = Vec::with_capacity(FIELDS_EXPECTED);
        let mut rest = inside(record, '{', '}');
        while let Some(field) = rest.strip_prefix('"')
            && let Some((name, after)) = field.split_at_checked(end_of_text(field.as_bytes()))
            && let Some(after) = after.strip_prefix("\":")
            && let Some((value, after)) = after.split_at_checked(end_of_item(after))
        {
            fields.push((name, value));
            rest = after.strip_prefix(',').unwrap_or("");
        }
        Self(fields)
    }

    pub fn text(&self, name: &str) -> Option<RecordText<'a>> {
        self.value(name).and_then(text)
    }

    pub fn integer(&self, name: &str) -> Option<u64> {
        self.value(name)?.trim_matches('"').parse().ok()
    }

    pub fn object(&self, name: &str) -> Option<Self> {
        self.value(name).map(Self::of)
    }

    /// The strings of a list; empty if there is no such list.
    pub fn texts(&self, name: &str) -> impl Iterator<Item = RecordText<'a>> + use<'a> {
        items(inside(self.value(name).unwrap_or(""), '[', ']')).filter_map(text)
    }

    /// One line about the `fields` of an `admin` record; empty if it has none.
    pub fn changes(&self) -> std::string::String {
        let all = items(inside(self.value("fields").unwrap_or(""), '[', ']'));
        let all = all.filter_map(|field| {
            let texts = items(inside(field, '[', ']')).filter_map(text);
            let mut texts = texts.map(RecordText::decode);
            Some((texts.next()?, texts.next()?, texts.next()?))
        });
        crate::record::summarize_fields(&all.collect::<Vec<_>>())
    }

    /// The texts of each item of a list of lists.
    pub fn rows(&self, name: &str) -> impl Iterator<Item = Vec<RecordText<'a>>> + use<'a> {
        let rows = items(inside(self.value(name).unwrap_or(""), '[', ']'));
        rows.map(|row| items(inside(row, '[', ']')).filter_map(text).collect())
    }

    /// The values that are set for one of the `fields` of a change or a baseline, the older first.
    pub fn values(&self, name: &str) -> impl Iterator<Item = Cow<'a, str>> + use<'a> {
        let mut rows = self.rows("fields");
        let row = rows.find(|row| row.first().is_some_and(|first| first.raw() == name));
        let values = row.into_iter().flatten().skip(1).map(RecordText::decode);
        values.filter(|value| !value.is_empty())
    }

    fn value(&self, name: &str) -> Option<&'a str> {
        let field = self.0.iter().find(|(found, _)| *found == name);
        field.map(|(_, value)| *value)
    }
}

fn text(value: &str) -> Option<RecordText<'_>> {
    Some(RecordText(value.strip_prefix('"')?.strip_suffix('"')?))
}

fn inside(value: &str, open: char, close: char) -> &str {
    let inside = value.strip_prefix(open);
    inside.and_then(|rest| rest.strip_suffix(close)).unwrap_or("")
}

/// Splits the contents of an object or a list at its top-level commas.
fn items(mut rest: &str) -> impl Iterator<Item = &str> {
    core::iter::from_fn(move || {
        let end = end_of_item(rest);
        let (item, after) = rest.split_at_checked(end)?;
        rest = after.strip_prefix(',').unwrap_or("");
        (!item.is_empty()).then_some(item)
    })
}

fn end_of_item(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut depth = 0_u32;
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'"' => at += 1 + end_of_text(bytes.get(at + 1..).unwrap_or_default()),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            b',' if depth == 0 => return at,
            _ => {}
        }
        at += 1;
    }
    text.len()
}

/// The offset of the closing quote, in the bytes after an opening one.
#[inline]
fn end_of_text(bytes: &[u8]) -> usize {
    let mut at = 0;
    loop {
        at += plain_prefix(bytes.get(at..).unwrap_or_default());
        match bytes.get(at) {
            None => return bytes.len(),
            Some(b'"') => return at,
            Some(b'\\') => at += 2,
            Some(_) => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    #[test]
    fn field_lookup_ignores_lookalikes_in_strings_and_nested_objects() {
        let record = concat!(
            r#"{"v":1,"a":"\",\"b\":\"no","o":{"b":"inner","n":7},"#,
            r#""l":["x,","]"],"b":"yes","big":"9007199254740993"}"#
        );
        let fields = Fields::of(record);
        assert_eq!(fields.text("b").unwrap().raw(), "yes");
        assert_eq!(fields.text("a").unwrap().decode(), "\",\"b\":\"no");
        assert_eq!(fields.object("o").unwrap().integer("n"), Some(7));
        assert_eq!(fields.integer("big"), Some(9_007_199_254_740_993));
        let list: Vec<&str> = fields.texts("l").map(RecordText::raw).collect();
        assert_eq!(list, ["x,", "]"]);
        assert!(fields.text("n").is_none());
        assert_eq!(fields.texts("none").count(), 0);
    }
}
