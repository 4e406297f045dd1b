//! Filters on the value of an argument.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};

use super::error::CallsError;

/// An argument that must have a value.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ArgumentFilter {
    /// Such as `amount`, `payee.iban` or `items[*].sku`.
    pub path: String,
    /// Equals a string with this text, and any value that has this text as JSON.
    pub value: String,
}

impl fmt::Debug for ArgumentFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArgumentFilter").field("path", &self.path).finish_non_exhaustive()
    }
}

enum ArgumentStep {
    Key(String),
    Item(usize),
    AnyItem,
}

/// A parsed [`ArgumentFilter`].
pub(super) struct ArgumentTest {
    steps: Vec<ArgumentStep>,
    text: String,
    json: Option<Value>,
}

impl ArgumentTest {
    pub(super) fn new(filter: &ArgumentFilter) -> Result<Self, CallsError> {
        let steps = steps(&filter.path).ok_or_else(|| {
            CallsError::Query(format!(
                "`{}` is not an argument's path; use one like `amount`, `payee.iban`, `items[0]` \
                 or `items[*].sku`",
                filter.path
            ))
        })?;
        Ok(Self {
            steps,
            text: filter.value.clone(),
            json: serde_json::from_str(&filter.value).ok(),
        })
    }

    pub(super) fn holds(&self, arguments: &Value) -> bool {
        self.holds_below(&self.steps, arguments)
    }

    fn holds_below(&self, steps: &[ArgumentStep], value: &Value) -> bool {
        let Some((step, rest)) = steps.split_first() else {
            return match (value, &self.json) {
                (Value::String(text), _) if *text == self.text => true,
                (Value::Number(found), Some(Value::Number(wanted))) => is_same(found, wanted),
                (_, wanted) => wanted.as_ref() == Some(value),
            };
        };
        let holds = |inner| self.holds_below(rest, inner);
        match step {
            ArgumentStep::Key(key) => value.get(key).is_some_and(holds),
            ArgumentStep::Item(at) => value.get(at).is_some_and(holds),
            ArgumentStep::AnyItem => value.as_array().is_some_and(|all| all.iter().any(holds)),
        }
    }
}

/// `12000` equals `1.2e4`, but two integers are compared exactly.
fn is_same(one: &Number, other: &Number) -> bool {
    match (one.as_i128(), other.as_i128()) {
        (Some(one), Some(other)) => one == other,
        _ => one.as_f64() == other.as_f64(),
    }
}

fn steps(path: &str) -> Option<Vec<ArgumentStep>> {
    let rooted = path.strip_prefix("args");
    let path = match rooted.filter(|rest| rest.starts_with(['.', '['])) {
        Some(rest) => rest.to_owned(),
        None => format!(".{path}"),
    };
    let mut rest = path.as_str();
    let mut steps = Vec::new();
    while !rest.is_empty() {
        let step;
        (step, rest) = if let Some(quoted) = rest.strip_prefix("[\"") {
            let (key, after) = quoted.split_once("\"]")?;
            let key = serde_json::from_str(&format!("\"{key}\"")).ok()?;
            (ArgumentStep::Key(key), after)
        } else if let Some(after) = rest.strip_prefix("[*]") {
            (ArgumentStep::AnyItem, after)
        } else if let Some(inner) = rest.strip_prefix('[') {
            let (number, after) = inner.split_once(']')?;
            (ArgumentStep::Item(number.parse().ok()?), after)
        } else {
            let named = rest.strip_prefix('.')?;
            let (key, after) = named.split_at(named.find(['.', '[']).unwrap_or(named.len()));
            (!key.is_empty()).then_some((ArgumentStep::Key(key.to_owned()), after))?
        };
        steps.push(step);
    }
    Some(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(path: &str, value: &str) -> Result<ArgumentTest, CallsError> {
        let path = path.to_owned();
        let value = value.to_owned();
        ArgumentTest::new(&ArgumentFilter { path, value })
    }

    #[test]
    fn a_value_is_found_by_its_path() {
        let arguments = r#"{"amount":1.2e4,"zip":"01234","id":9007199254740993,"a.b":true,
            "payee":{"iban":"DE02"},"items":[{"sku":"x"},{"sku":"y"}],"args":1}"#;
        let arguments = serde_json::from_str(arguments).unwrap();
        for (path, value, holds) in [
            ("amount", "12000", true),
            ("args.amount", "12001", false),
            ("zip", "01234", true),
            ("zip", "1234", false),
            ("id", "9007199254740993", true),
            ("id", "9007199254740992", false),
            (r#"args["a.b"]"#, "true", true),
            ("payee.iban", "DE02", true),
            ("payee.iban", "\"DE02\"", true),
            ("payee", r#"{"iban": "DE02"}"#, true),
            ("items[1].sku", "y", true),
            ("items[0].sku", "y", false),
            ("items[*].sku", "y", true),
            ("args", "1", true),
            ("absent", "null", false),
        ] {
            let found = parsed(path, value).unwrap().holds(&arguments);
            assert_eq!(found, holds, "{path}={value}");
        }
    }

    #[test]
    fn a_malformed_path_is_rejected_without_the_value() {
        for path in ["", "a..b", "a[", "a[x]", "a[0]b", "args."] {
            let error = parsed(path, "canary").err().unwrap().to_string();
            assert!(!error.contains("canary"), "{error}");
        }
    }
}
