//! Adds a learned policy to an active one. The result allows a call only if both do.

use serde_json::{Map, Value, json};

use crate::document::{push, set};

/// Both are valid policies.
pub(super) fn narrowed(mut active: Value, mut learned: Value) -> Value {
    let allows_others = active.get("default").is_some_and(|action| action == "allow");
    let mut own = take_object(&mut active, "tools");
    // The entries of tools that were never called go, unless they deny or apply to all tools.
    let is_kept = |name: &str, entry: &Value| name == "*" || entry.get("deny").is_some();
    let kept = own.iter().filter(|(name, entry)| is_kept(name, entry));
    let mut tools = Map::from_iter(kept.map(|(name, entry)| (name.clone(), entry.clone())));
    for (name, rules) in take_object(&mut learned, "tools") {
        let entry = own.remove(&name).or_else(|| allows_others.then(|| json!({})));
        if let Some(mut entry) = entry.filter(|entry| !is_kept(&name, entry)) {
            add_rules(&mut entry, rules);
            tools.insert(name, entry);
        }
    }
    set(&mut active, "tools", tools);
    let mut sets = take_object(&mut learned, "sets");
    sets.extend(take_object(&mut active, "sets"));
    if !sets.is_empty() {
        set(&mut active, "sets", sets);
    }
    // These methods have passed by the default, which now denies.
    if allows_others && let Some(Value::Array(used)) = learned.pointer("/methods/allow") {
        let mut methods = Value::from(take_object(&mut active, "methods"));
        used.iter().for_each(|method| push_new(&mut methods, "allow", method.clone()));
        set(&mut active, "methods", methods);
    }
    for field in ["description", "default"] {
        set(&mut active, field, learned.get(field).cloned());
    }
    active
}

fn add_rules(entry: &mut Value, learned: Value) {
    let Value::Object(learned) = learned else { return };
    for (field, value) in learned {
        match (entry.get_mut(&field), value) {
            (Some(Value::Array(own)), Value::Array(seen)) if field == "only" => {
                own.retain(|name| seen.contains(name));
            }
            (Some(_), Value::Array(rules)) => {
                rules.into_iter().for_each(|rule| push_new(entry, &field, rule));
            }
            (Some(_), _) => {}
            (None, value) => set(entry, &field, value),
        }
    }
}

/// A limit on the same counter and window counts as the same rule.
fn push_new(object: &mut Value, list: &str, new: Value) {
    let is_same = |old: &Value| {
        *old == new
            || list == "limits" && ["counter", "window"].iter().all(|it| old.get(it) == new.get(it))
    };
    if !object.get(list).and_then(Value::as_array).is_some_and(|all| all.iter().any(is_same)) {
        push(object, list, new);
    }
}

fn take_object(document: &mut Value, field: &str) -> Map<String, Value> {
    match document.as_object_mut().and_then(|fields| fields.remove(field)) {
        Some(Value::Object(object)) => object,
        Some(_) | None => Map::new(),
    }
}
