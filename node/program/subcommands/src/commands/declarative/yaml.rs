//! Reads and writes the YAML of configuration files.

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IgnoredAny, IntoDeserializer as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{
    Error, MessageFormatter as _, NonFiniteFloatPolicy, Options, SerializeError,
    UserMessageFormatter, from_str_multiple_with_options,
};

use tollbook_api::Configuration;

use super::outline::YamlOutline;

/// Values that aliases may add to all files together.
const NODES_MAX: usize = 1_000_000;
/// Bytes of those values.
const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// The files themselves may have one value for this many bytes. An export needs more than five.
const BYTES_PER_NODE: usize = 4;
/// Documents in one file.
const DOCUMENTS_MAX: usize = 50_000;
/// The maximum nesting depth of mappings and lists.
const DEPTH_MAX: usize = 64;

/// An error's line, or 0, and its message.
type YamlError = (u64, String);

/// Reads files under one limit for all of them.
#[derive(Default)]
pub(super) struct YamlReader {
    /// The values and bytes that the files have expanded to, including the files with errors.
    used: Rc<Cell<(usize, usize)>>,
    /// The size of the files as they are written.
    text_bytes: usize,
}

impl YamlReader {
    /// Parses the documents of a file, and an outline of each for locating errors.
    pub(super) fn read(
        &mut self,
        text: &str,
    ) -> Result<(Vec<Configuration>, Vec<YamlOutline>), YamlError> {
        let placed = |error: Error| (error.location().map_or(0, |at| at.line()), explain(&error));
        let used = Rc::clone(&self.used);
        let (nodes, bytes) = self.used.get();
        self.text_bytes += text.len();
        let nodes_left = self.nodes_max().saturating_sub(nodes);
        let bytes_left = self.bytes_max().saturating_sub(bytes);
        let counting = options(nodes_left, bytes_left).with_budget_report(move |report| {
            used.set((nodes + report.nodes, bytes + report.total_scalar_bytes));
        });
        let documents: Vec<YamlDocument> =
            from_str_multiple_with_options(text, counting).map_err(placed)?;
        let mut untyped = options(nodes_left, bytes_left);
        // A name or a hash can look like a huge number, as `12e999` does.
        untyped.non_finite_float_policy = NonFiniteFloatPolicy::AsString;
        let outlines = from_str_multiple_with_options(text, untyped).map_err(placed)?;
        Ok((documents.into_iter().map(|it| it.0).collect(), outlines))
    }

    pub(super) fn is_over_limit(&self) -> bool {
        let (nodes, bytes) = self.used.get();
        nodes > self.nodes_max() || bytes > self.bytes_max()
    }

    const fn nodes_max(&self) -> usize {
        NODES_MAX + self.text_bytes / BYTES_PER_NODE
    }

    const fn bytes_max(&self) -> usize {
        EXPANDED_BYTES_MAX + self.text_bytes
    }
}

fn options(nodes: usize, bytes: usize) -> Options {
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_nodes: nodes,
            max_total_scalar_bytes: bytes,
            max_documents: DOCUMENTS_MAX,
            max_depth: DEPTH_MAX,
            max_events: 2 * (nodes + NODES_MAX),
            max_aliases: NODES_MAX,
            max_anchors: NODES_MAX,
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

fn explain(error: &Error) -> String {
    let error = error.original_error();
    let is_too_much = matches!(
        error,
        Error::AliasReplayLimitExceeded { .. } | Error::AliasExpansionLimitExceeded { .. }
    );
    let breach = error.budget_breach();
    if let Some(BudgetBreach::Documents { .. }) = breach {
        return format!("the file has more than {DOCUMENTS_MAX} documents; split it");
    } else if let Some(BudgetBreach::Depth { .. }) = breach {
        return format!("values are nested more than {DEPTH_MAX} levels deep; use fewer levels");
    } else if is_too_much || breach.is_some() {
        return format!(
            "the files expand by more than {NODES_MAX} values or {} MiB together; use fewer \
             aliases, or apply the files in parts",
            EXPANDED_BYTES_MAX >> 20
        );
    }
    if let Error::UnknownAnchor { .. } = error {
        return "no anchor has this name; put quotes around text that begins with `*`, such as \
                `\"*.example.com\"`"
            .into();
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
            "sequence start" => {
                return "expected a list, such as `[a, b]`; write a command as \
                        `[npx, -y, some-server]`, and remove a field that has no items"
                    .into();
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

/// Whether a top-level key only holds anchors, as in Compose files.
pub(super) fn is_extension(key: &str) -> bool {
    key.starts_with("x-")
}

/// A configuration that is read without its extension keys.
#[derive(Default)]
struct YamlDocument(Configuration);

impl<'de> Deserialize<'de> for YamlDocument {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for YamlDocument {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a configuration")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Self, A::Error> {
        Configuration::deserialize(MapAccessDeserializer::new(WithoutExtensions(fields))).map(Self)
    }
}

struct WithoutExtensions<A>(A);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WithoutExtensions<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.0.next_key::<String>()? {
            if !is_extension(&key) {
                return seed.deserialize(key.into_deserializer()).map(Some);
            }
            self.0.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_needs_none_of_the_allowance_for_aliases() {
        let servers = r#"{"s1":{"policy":"p"},"s2":{"policy":"p"}}"#;
        let json = format!(r#"{{"grants":{{"g":{{"owner":"ann","servers":{servers}}}}}}}"#);
        let yaml = write(&serde_json::from_str(&json).unwrap()).unwrap();
        for text in [json, yaml] {
            let used = Rc::new(Cell::new((NODES_MAX, EXPANDED_BYTES_MAX)));
            let mut reader = YamlReader { used, text_bytes: 0 };
            assert_eq!(reader.read(&text).err(), None);
            assert!(!reader.is_over_limit());
        }
    }
}
