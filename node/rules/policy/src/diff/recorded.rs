//! Compares what the rules of two policies make the audit log record in plain text.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::rules::{conditions_of, limited_calls};
use super::{member, tool_names};
use crate::digest::digest;
use crate::finding::escaped;
use crate::json::Value;

/// What a call's record has under `new` and not under `old`, for each tool.
pub(super) fn newly_recorded(old: Value<'_>, new: Value<'_>) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for tool in tool_names(new) {
        let before = amounts(old, &tool);
        let added = amounts(new, &tool).into_iter().filter(|amount| !before.contains(amount));
        found.extend(added.map(|amount| (tool.clone(), amount)));
    }
    found
}

/// The parts of a call that a tool's limits charge. A reservation records its amount, and shows
/// that the limit's conditions were true.
fn amounts(root: Value<'_>, tool: &str) -> BTreeSet<String> {
    let limits = member(root, tool, Some("limits")).into_iter().flat_map(Value::elements);
    let amount = |limit: Value<'_>| {
        let path = |name| Some(escaped(&limit.get(name)?.as_str()?));
        let decimals = limit.get("decimals").map(|count| format!(" to {} decimals", count.raw()));
        let value = path("increment_from").map(|path| {
            let spelling = limit.get("as").map_or("", |_| " as a string");
            format!("the value of `{path}`{spelling}{}", decimals.unwrap_or_default())
        });
        value.or_else(|| Some(format!("the size of `{}`", path("increment_bytes")?)))
    };
    let choice = |limit| Some(format!("whether {}", limited_calls(limit)?));
    limits.flat_map(|limit| [amount(limit), choice(limit)]).flatten().collect()
}

/// Whether each tool of `new` has the same conditions on the caller's groups and claims as before.
///
/// A record names the groups that its conditions read, and those differ between the steps. Its room
/// for groups and claims is limited too, so one condition fewer can make another one determinate.
pub(super) fn reads_same_of_caller(old: Value<'_>, new: Value<'_>) -> bool {
    tool_names(new).all(|tool| {
        let is_same =
            |step| caller_conditions(old, &tool, step) == caller_conditions(new, &tool, step);
        is_same("require") && is_same("deny_if")
    })
}

fn caller_conditions(root: Value<'_>, tool: &str, step: &str) -> Vec<[u8; 32]> {
    let rules = member(root, tool, Some(step)).into_iter().flat_map(Value::elements);
    let conditions = rules.flat_map(conditions_of);
    let reads_caller = |condition: &Value<'_>| {
        let paths = ["path", "value_from"].map(|name| condition.get(name)?.as_str());
        paths.iter().flatten().any(|path| path.starts_with("user") && path != "user.name")
    };
    conditions.filter(reads_caller).map(digest).collect()
}
