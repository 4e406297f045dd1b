//! Builds the parts of a policy document, and formats the whole.

use serde_json::{Value, json};
use thiserror::Error;

use tollbook_policy::Finding;

/// The generated policy is not valid, usually because it is over a size limit.
#[derive(Debug, Error)]
#[error("the generated policy is not valid: {reason}; use fewer tools or rules at a time")]
pub struct UnwritablePolicy {
    reason: String,
}

/// The policy in the format of `tollbook policy fmt`.
pub(crate) fn formatted(document: &Value) -> Result<String, UnwritablePolicy> {
    tollbook_policy::layout(&document.to_string()).map_err(|findings| UnwritablePolicy {
        reason: findings.first().map(placed).unwrap_or_default(),
    })
}

fn placed(finding: &Finding) -> String {
    match &*finding.pointer {
        "" => finding.message.clone(),
        pointer => format!("{} (at `{pointer}`)", finding.message),
    }
}

/// Why a policy cannot have an entry for a tool of this name.
pub(crate) fn name_fault(name: &str) -> Option<String> {
    if name == "*" {
        return Some("`*` stands for all tools".to_owned());
    }
    let document = json!({"version": "1", "tools": {name: {}}});
    let findings = tollbook_policy::load(&document.to_string()).err()?;
    findings.first().map(|finding| finding.message.clone())
}

pub(crate) fn condition(path: &str, op: &str, value: impl Into<Value>) -> Value {
    json!({"path": path, "op": op, "value": value.into()})
}

/// Appends to the list under `key`, which is created if it is missing.
pub(crate) fn push(object: &mut Value, key: &str, item: Value) {
    let list = object.as_object_mut().map(|all| all.entry(key).or_insert_with(|| json!([])));
    if let Some(Value::Array(list)) = list {
        list.push(item);
    }
}

pub(crate) fn set(object: &mut Value, key: &str, value: impl Into<Value>) {
    if let Some(object) = object.as_object_mut() {
        object.insert(key.to_owned(), value.into());
    }
}

/// An argument's path as a message can have it.
pub(crate) fn argument_name(path: &str) -> String {
    let name = path.strip_prefix("args.").unwrap_or(path).chars();
    name.map(|c| if c.is_alphanumeric() || c.is_ascii_graphic() || c == ' ' { c } else { '?' })
        .collect()
}

/// The path of a field of the object at `parent`.
pub(crate) fn field_path(parent: &str, key: &str) -> String {
    let is_bare = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    if !key.is_empty() && key.chars().all(is_bare) {
        format!("{parent}.{key}")
    } else {
        format!("{parent}[{}]", Value::from(key))
    }
}

/// A pattern that matches exactly this text.
pub(crate) fn literal_pattern(text: &str) -> String {
    let escaped = |c: char| match c {
        _ if r"\.+*?()|[]{}^$".contains(c) => format!("\\{c}"),
        _ if c.is_control() => format!("\\x{{{:x}}}", u32::from(c)),
        _ => c.to_string(),
    };
    text.chars().map(escaped).collect()
}
