//! The arguments that a tool's input schema declares.

use serde_json::Value;

use super::arguments::described;
use super::words::SplitWords;
use crate::tools::DescribedTool;

/// The most arguments, with the fields of objects, that can be given a role.
pub(super) const DECLARED_MAX: usize = 256;

/// An argument, or a field of one such as `amount.value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeclaredArgument {
    pub(crate) name: String,
    pub(super) words: SplitWords,
    pub(super) description: Vec<SplitWords>,
    /// Its one JSON type beside `null`, or empty.
    pub(crate) kind: String,
    pub(crate) is_required: bool,
}

impl DeclaredArgument {
    pub(super) fn last_word(&self) -> &str {
        self.words.iter().next_back().unwrap_or_default()
    }

    pub(super) fn is_number(&self) -> bool {
        matches!(&*self.kind, "integer" | "number")
    }

    pub(super) fn is_field(&self) -> bool {
        self.name.contains('.')
    }
}

fn only_type(schema: &Value) -> String {
    let choices = ["anyOf", "oneOf"].into_iter().filter_map(|key| schema.get(key)?.as_array());
    let choices = Vec::from_iter(choices.flatten());
    let schemas = if choices.is_empty() { vec![schema] } else { choices };
    let named = schemas.into_iter().map(|it| it.get("type").unwrap_or(&Value::Null));
    let names =
        named.flat_map(|it| it.as_array().map_or_else(|| std::slice::from_ref(it), Vec::as_slice));
    match Vec::from_iter(names.filter(|name| *name != "null"))[..] {
        [name] => name.as_str().unwrap_or_default().to_owned(),
        _ => String::new(),
    }
}

/// The properties of an object whose names a path can spell plainly, each with its schema.
pub(super) fn properties(schema: &Value) -> impl Iterator<Item = (DeclaredArgument, &Value)> {
    let required = schema.get("required").and_then(Value::as_array);
    let is_plain = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
    let all = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
    all.take(DECLARED_MAX).filter_map(move |(name, schema)| {
        let words = SplitWords::of(name);
        if !name.chars().all(is_plain) || words.0.is_empty() {
            return None;
        }
        let argument = DeclaredArgument {
            name: name.clone(),
            words,
            description: described(schema),
            kind: only_type(schema),
            is_required: required.is_some_and(|all| all.iter().any(|it| it == name)),
        };
        Some((argument, schema))
    })
}

/// The arguments at the top level.
pub(super) fn arguments(tool: &DescribedTool) -> Vec<DeclaredArgument> {
    properties(tool.schema()).map(|(argument, _)| argument).collect()
}
