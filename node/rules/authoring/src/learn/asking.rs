//! The approval rules for tools, arguments and recipients that the calls did not show.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use tollbook_policy::{folded, path_parts};

use super::{LearnedTool, NAME_BYTES_MAX, NAMES_MAX};
use crate::classify::{ToolClass, classify};
use crate::document::{argument_name, condition, field_path, name_fault, push};
use crate::library::rule::ASK_WITHIN;
use crate::sets::GeneratedSets;
use crate::tools::DescribedTool;

/// Tests each open recipient against a set, which approvers fill.
pub(super) fn new_recipients(entry: &mut Value, tool: &mut LearnedTool, sets: &mut GeneratedSets) {
    // An object is never known, so only its fields are tested.
    let parents = tool.arguments.iter().filter_map(|it| it.path.rsplit_once('.'));
    let parents = BTreeSet::from_iter(parents.map(|(parent, _)| parent.to_owned()));
    for argument in tool.arguments.iter_mut().filter(|it| it.open && it.recipient) {
        let path = &argument.path;
        if !parents.contains(path)
            && path_parts(path).is_some()
            && let Some(set) = sets.of_argument(&tool.name, path.trim_start_matches("args."), "id")
        {
            let conditions = [condition(path, "not_known", set)];
            let message = format!("A new value of `{}` needs approval.", argument_name(path));
            let rule = json!({"conditions": conditions, "ask": ASK_WITHIN, "on_deny": message});
            push(entry, "deny_if", rule);
            (argument.open, argument.text) =
                (false, "a value that an approver remembered".to_owned());
        }
    }
}

/// Asks for the arguments that the tool declares and no call had. `only` still denies all others.
pub(super) fn unseen_arguments(entry: &mut Value, tool: Option<&DescribedTool>) {
    let Some(only) = entry.get("only").and_then(Value::as_array) else {
        return;
    };
    let mut listed = BTreeSet::from_iter(only.iter().filter_map(Value::as_str).map(folded));
    let declared = tool.and_then(|it| it.schema().get("properties")?.as_object());
    for name in declared.into_iter().flat_map(Map::keys).take(NAMES_MAX) {
        if (1..=NAME_BYTES_MAX).contains(&name.len()) && listed.insert(folded(name)) {
            let conditions = [condition(&field_path("args", name), "exists", true)];
            let message = format!("No earlier call had `{}`.", argument_name(name));
            let rule = json!({"conditions": conditions, "ask": ASK_WITHIN, "on_deny": message});
            push(entry, "only", name.as_str().into());
            push(entry, "deny_if", rule);
        }
    }
}

/// Adds an entry that always asks for each tool that has none, unless the tool runs code. Returns
/// the names of these tools.
pub(super) fn unseen_tools<'t>(
    entries: &mut Map<String, Value>,
    tools: impl Iterator<Item = &'t DescribedTool>,
) -> Vec<String> {
    let unseen = tools
        .filter(|it| !entries.contains_key(it.name()) && name_fault(it.name()).is_none())
        .map(classify)
        .filter(|it| !it.is(ToolClass::Execute));
    let unseen = Vec::from_iter(unseen);
    let rule = json!({"ask": ASK_WITHIN, "on_deny": "This tool was not used before."});
    for tool in &unseen {
        let mut entry = json!({"deny_if": [rule]});
        for label in tool.labels() {
            push(&mut entry, "labels", label.into());
        }
        entries.insert(tool.name.clone(), entry);
    }
    unseen.into_iter().map(|tool| tool.name).collect()
}
