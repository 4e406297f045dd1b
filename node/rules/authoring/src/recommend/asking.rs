//! Builds rules that ask for approval.

use serde_json::{Value, json};

use crate::document::condition;
use crate::library::rule::ASK_WITHIN;

/// A condition, and the one that tells `policy check` that a missing argument is meant to pass.
pub(super) fn ask_if(path: &str, op: &str, value: Value) -> Vec<Value> {
    let given = (op != "exists").then(|| condition(path, "exists", true));
    [condition(path, op, value)].into_iter().chain(given).collect()
}

pub(super) fn ask(conditions: Vec<Value>, message: &str) -> Value {
    json!({"conditions": Value::from(conditions), "ask": ASK_WITHIN, "on_deny": message})
}

pub(super) fn ask_unless_given(name: &str) -> Value {
    let missing = ask_if(&format!("args.{name}"), "exists", false.into());
    ask(missing, &format!("A call without `{name}` needs approval."))
}
