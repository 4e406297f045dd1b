//! Reads and writes the YAML of configuration files, and finds the line of a field in one.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::{
    Error, MessageFormatter as _, Options, SerializeError, Spanned, UserMessageFormatter,
};

use tollbook_control::admin::api::Configuration;

/// Values in one file, with all aliases expanded.
const NODES_MAX: usize = 1_000_000;

fn options() -> Options {
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_nodes: NODES_MAX,
            max_events: 2 * NODES_MAX,
            max_aliases: NODES_MAX,
            max_merge_keys: NODES_MAX,
            // Thousands of grants may well share one anchor.
            enforce_alias_anchor_ratio: false,
        },
        // `no` and `007` stay text, as in YAML 1.2.
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        reject_unsupported_tags: true,
        // A snippet could show a secret.
        with_snippet: false,
    }
}

/// The documents of a file. An error has its line, or 0, and its message.
pub(super) fn read(text: &str) -> Result<Vec<Configuration>, (u64, String)> {
    serde_saphyr::from_str_multiple_with_options(text, options()).map_err(|error| {
        let line = error.location().map_or(0, |at| at.line());
        (line, explain(&error))
    })
}

fn explain(error: &Error) -> String {
    let error = error.original_error();
    let is_too_much = matches!(
        error,
        Error::AliasReplayLimitExceeded { .. } | Error::AliasExpansionLimitExceeded { .. }
    );
    if is_too_much || error.budget_breach().is_some() {
        return format!(
            "the file is nested too deeply, or expands to more than {NODES_MAX} values; split it, \
             or use fewer aliases"
        );
    }
    if let Error::Unexpected { expected, .. } = error {
        match *expected {
            "string scalar" => {
                return "expected text; put quotes around a value that begins with `{` or `[`"
                    .into();
            }
            "mapping start" => {
                return "expected fields such as `name: value`; check the line's form, or remove a \
                        section that has none".into();
            }
            _ => {}
        }
    }
    UserMessageFormatter.format_message(error).into_owned()
}

pub(super) fn write(configuration: &Configuration) -> Result<String, SerializeError> {
    // A long value stays on one line, which keeps diffs small.
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX / 2 };
    serde_saphyr::to_string_with_options(configuration, options)
}

/// The line of each key and list item.
#[derive(Debug, Default)]
pub(super) struct FieldLines(BTreeMap<String, (u64, Self)>);

impl FieldLines {
    /// One for each document of a file.
    pub(super) fn of(text: &str) -> Vec<Self> {
        serde_saphyr::from_str_multiple_with_options(text, options()).unwrap_or_default()
    }

    /// How much of the path exists, and the line of its last part that does.
    pub(super) fn find(&self, path: &[String]) -> (usize, u64) {
        let (mut level, mut found) = (self, (0, 0));
        for name in path {
            let Some((line, inner)) = level.0.get(name) else {
                break;
            };
            (level, found) = (inner, (found.0 + 1, *line));
        }
        found
    }
}

impl<'de> Deserialize<'de> for FieldLines {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self::default())
    }
}

macro_rules! skip_scalars {
    ($($visit:ident $kind:ty),*) => {$(
        fn $visit<E>(self, _: $kind) -> Result<Self, E> {
            Ok(self)
        }
    )*};
}

impl<'de> Visitor<'de> for FieldLines {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    skip_scalars!(visit_bool bool, visit_i64 i64, visit_u64 u64, visit_f64 f64, visit_str &str);

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        while let Some((key, inner)) = fields.next_entry::<Spanned<String>, Self>()? {
            self.0.insert(key.value, (key.referenced.line(), inner));
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(item) = items.next_element::<Spanned<Self>>()? {
            let index = self.0.len().to_string();
            self.0.insert(index, (item.referenced.line(), item.value));
        }
        Ok(self)
    }
}
