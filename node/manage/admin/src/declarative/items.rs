//! Builds the items of a plan, with a line for each field of an object.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;

use tollbook_api::PlanAction::{Add, Change, Remove};
use tollbook_api::{PlanAction, PlanItem};
use tollbook_base::times::time;
use tollbook_state::command::Micros;

/// A field's path, and its position if it is in a list of rules, whose order matters.
type FieldPlace = (String, Option<usize>);

/// Builds an item. Anything but a removal counts as widening, unless the caller overrides that.
pub(crate) fn item(action: PlanAction, kind: &str, name: &str, details: Vec<String>) -> PlanItem {
    PlanItem {
        action,
        kind: kind.to_owned(),
        name: name.to_owned(),
        widens: action != Remove,
        only_weakens: false,
        details,
        documents: BTreeMap::new(),
    }
}

/// A removal that widens access. `details` says what is removed, and `result` the consequence.
pub(crate) fn weakening(
    kind: &str,
    name: &str,
    result: &str,
    mut details: Vec<String>,
) -> PlanItem {
    details.push(result.to_owned());
    PlanItem { widens: true, ..item(Remove, kind, name, details) }
}

/// The same item, for a change that concerns only evidence or monitoring.
pub(crate) fn without_access(item: PlanItem) -> PlanItem {
    PlanItem { only_weakens: item.widens, ..item }
}

/// A change that has no description. It warns the approver not to assume that it is harmless.
pub(crate) fn unknown() -> PlanItem {
    let advice = "this release cannot describe the change; reject it unless you know what it is";
    item(Change, "cluster", "", vec![advice.to_owned()])
}

/// An object that is added or changed. The fields that stay follow those that change, because they
/// decide what the change means: a server's new URL receives its unchanged credentials.
pub(crate) fn compared<T: Serialize>(kind: &str, name: &str, old: Option<&T>, new: &T) -> PlanItem {
    let Some(old) = old else {
        return item(Add, kind, name, field_lines(new));
    };
    let old = fields(old);
    let new = fields(new);
    let mut changed = Vec::new();
    let mut unchanged = Vec::new();
    for place in BTreeSet::from_iter(old.keys().chain(new.keys())) {
        let [before, after] =
            [&old, &new].map(|side| side.get(place).map_or("(none)", String::as_str));
        if old.get(place) == new.get(place) {
            unchanged.push(format!("unchanged {}: {after}", field_name(place)));
        } else {
            changed.push(format!("{}: {before} -> {after}", field_name(place)));
        }
    }
    item(Change, kind, name, [changed, unchanged].concat())
}

pub(crate) fn field_lines(object: &impl Serialize) -> Vec<String> {
    let all = fields(object).into_iter();
    all.map(|(place, value)| format!("{}: {value}", field_name(&place))).collect()
}

fn field_name((path, index): &FieldPlace) -> String {
    index.map_or_else(|| path.clone(), |index| format!("{path}[{index}]"))
}

fn fields(object: &impl Serialize) -> BTreeMap<FieldPlace, String> {
    let mut fields = BTreeMap::new();
    flatten("", &serde_json::to_value(object).unwrap_or_default(), &mut fields);
    fields
}

fn flatten(path: &str, value: &Value, fields: &mut BTreeMap<FieldPlace, String>) {
    match value {
        Value::Null => {}
        Value::Object(all) => {
            for (name, value) in all {
                let dot = if path.is_empty() { "" } else { "." };
                flatten(&format!("{path}{dot}{name}"), value, fields);
            }
        }
        Value::Array(all) if all.iter().any(Value::is_object) => {
            for (at, value) in all.iter().enumerate() {
                fields.insert((path.to_owned(), Some(at)), value.to_string());
            }
        }
        Value::String(text) => drop(fields.insert((path.to_owned(), None), text.clone())),
        Value::Array(_) | Value::Bool(_) | Value::Number(_) => {
            fields.insert((path.to_owned(), None), value.to_string());
        }
    }
}

/// Formats the end of a period that starts only when the change is approved.
pub(crate) fn postponed(end: Micros) -> String {
    format!("{}, plus the time that this request waits", time(end))
}
