//! A naive interpreter for conditions on the caller, compared on random rules and callers.

use serde_json::{Value, json};

use tollbook_fuzz::SeededRng;
use tollbook_policy::{Cause, Pin, Verdict};

use crate::common::{document, load};

const WORDS: [&str; 5] = ["a", "b", "c", "d", "A"];

fn words(dice: &mut SeededRng, least: usize, from: &[&str]) -> Vec<String> {
    let count = least + dice.below(4);
    (0..count).map(|_| dice.pick(from).to_owned()).collect()
}

fn condition(dice: &mut SeededRng) -> Value {
    let (word, list) = (dice.pick(&WORDS[..4]), words(dice, 1, &WORDS[..4]));
    let (equal, among) = (dice.pick(&["eq", "neq"]), dice.pick(&["in", "not_in"]));
    let contains = dice.pick(&["contains", "not_contains"]);
    let single = dice.pick(&["user.name", "user.claims.x"]);
    match dice.below(6) {
        0 => json!({"path": single, "op": equal, "value": word}),
        1 => json!({"path": "user.groups", "op": contains, "value": word}),
        2 => json!({"path": "user.groups[*]", "op": among, "value": list}),
        3 => json!({"path": "args.x", "op": equal, "value_from": single}),
        4 => json!({"path": "args.x", "op": among, "value_from": "user.groups"}),
        _ => json!({"path": "args.l[*]", "op": among, "value_from": "user.groups"}),
    }
}

/// The strings of a string or an array; `None` for anything else.
fn texts(value: &Value) -> Option<Vec<String>> {
    let list = serde_json::from_value(value.clone()).ok();
    list.or_else(|| Some(vec![value.as_str()?.to_owned()]))
}

/// The condition's result for each value at its path. `None` is indeterminate.
fn truths(condition: &Value, call: &Value) -> Vec<Option<bool>> {
    let at = |path: &str| {
        let keys = path.trim_end_matches("[*]").split('.');
        texts(keys.fold(call, |value, key| &value[key]))
    };
    let path = condition["path"].as_str().unwrap();
    let is_negated = condition["op"].as_str().unwrap().starts_with('n');
    let Some(mut values) = at(path) else {
        return vec![None];
    };
    if let Some(from) = condition["value_from"].as_str() {
        let compare = |value: &String| {
            let own = at(from)?;
            let is_lowered = from == "user.name" && own[0].to_lowercase() == *value;
            let is_equal = own.contains(value) || is_lowered;
            let is_alike = own.iter().any(|own| own.eq_ignore_ascii_case(value));
            (is_equal || !is_alike).then_some(is_equal != is_negated)
        };
        return values.iter().map(compare).collect();
    }
    let listed = texts(&condition["value"]).unwrap();
    if path == "user.groups" {
        return vec![Some(values.contains(&listed[0]) != is_negated)];
    }
    if path == "user.name" {
        values[0].make_ascii_lowercase();
    }
    let compare = |value| Some(listed.contains(value) != is_negated);
    values.iter().map(compare).collect()
}

/// `None` if the call is allowed, and otherwise whether its denial is indeterminate.
fn naive(step: &str, conditions: &[Value], call: &Value) -> Option<bool> {
    let all = Vec::from_iter(conditions.iter().map(|one| truths(one, call)));
    if step == "require" {
        let is_met = |ends: &Vec<_>| !ends.is_empty() && ends.iter().all(|it| *it == Some(true));
        return (!all.iter().all(is_met)).then_some(false);
    }
    let is_false = |ends: &Vec<_>| ends.iter().all(|it| *it == Some(false));
    (!all.iter().any(is_false)).then(|| all.iter().any(|ends| !ends.contains(&Some(true))))
}

#[test]
fn all_groups_and_the_relevant_groups_decide_as_the_naive_interpreter_does() {
    let mut outcomes = std::collections::BTreeSet::new();
    for seed in 0..4_000 {
        let dice = &mut SeededRng::new(seed);
        let conditions = Vec::from_iter((0..=dice.below(3)).map(|_| condition(dice)));
        let step = dice.pick(&["require", "deny_if"]);
        let text = json!({"version": "1", "tools": {"t": {step: [{"conditions": conditions}]}}});
        let policy = load(&text.to_string());
        let mut user = json!({
            "name": dice.pick(&WORDS), "groups": words(dice, 0, &WORDS),
            "claims": {"x": dice.pick(&WORDS)},
        });
        user.as_object_mut().unwrap().retain(|_, _| dice.percent(85));
        let call =
            json!({"user": user, "args": {"x": dice.pick(&WORDS), "l": words(dice, 0, &WORDS)}});
        let json = document(&call.to_string());
        let arguments = json.root().get("args");
        let all = policy.given_inputs(json.root()).unwrap();
        let mut relevant = all.clone();
        let groups = all.groups.as_deref();
        relevant.groups = groups.map(|groups| policy.relevant_groups("t", arguments, groups));
        let expected = naive(step, &conditions, &call);
        for inputs in [all, relevant] {
            let ours = match policy.decide_with("t", arguments, Pin::Free(None), &inputs) {
                Verdict::Allow(_) => None,
                Verdict::Deny(Cause::Rule { indeterminate, .. }) => Some(indeterminate),
                Verdict::Deny(cause) => panic!("{cause:?}"),
            };
            assert_eq!(ours, expected, "{text} {call} {inputs:?}");
        }
        outcomes.insert(expected);
    }
    assert_eq!(outcomes.len(), 3);
}
