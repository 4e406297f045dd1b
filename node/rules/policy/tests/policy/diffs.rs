//! Checks that changes classified as loosening only loosen, that tightening ones only tighten, and
//! that unreported differences affect no decision.

use proptest::prelude::{ProptestConfig, Strategy, any, prop, proptest};
use serde_json::Value;

use tollbook_policy::{Change, Direction, Policy, check, diff};

use crate::common::{document, load, rows, run};
use crate::counters::Counters;
use crate::strategies::{call, policy};

/// Collects the JSON pointers of all values in a document except the root.
fn places(value: &Value, at: &str, all: &mut Vec<String>) {
    let mut deeper = |token: &str, value: &Value| {
        let at = format!("{at}/{}", token.replace('~', "~0").replace('/', "~1"));
        all.push(at.clone());
        places(value, &at, all);
    };
    match value {
        Value::Object(members) => members.iter().for_each(|(key, value)| deeper(key, value)),
        Value::Array(elements) => {
            for (index, value) in elements.iter().enumerate() {
                deeper(&index.to_string(), value);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// A policy, and a copy in which values are removed or replaced with those of another policy.
fn edited() -> impl Strategy<Value = (String, String)> {
    let edit = (any::<bool>(), any::<prop::sample::Index>());
    (policy(), policy(), prop::collection::vec(edit, 1..3)).prop_map(|(text, other, edits)| {
        let old: Value = serde_json::from_str(&text).expect("a policy");
        let other: Value = serde_json::from_str(&other).expect("a policy");
        let mut new = old.clone();
        for (is_graft, index) in edits {
            let mut all = Vec::new();
            places(if is_graft { &other } else { &new }, "", &mut all);
            let place = index.get(&all).clone();
            let (parent, name) = place.rsplit_once('/').expect("a place has a parent");
            let graft = other.pointer(&place).filter(|_| is_graft).cloned();
            match (new.pointer_mut(parent), graft) {
                (Some(Value::Object(members)), Some(graft)) => {
                    members.insert(name.replace("~1", "/").replace("~0", "~"), graft);
                }
                (Some(Value::Array(elements)), Some(graft)) => {
                    // An array here may be an object in the other policy.
                    match elements.get_mut(name.parse().unwrap_or(usize::MAX)) {
                        Some(element) => *element = graft,
                        None => elements.push(graft),
                    }
                }
                (Some(Value::Object(members)), None) => {
                    members.remove(&name.replace("~1", "/").replace("~0", "~"));
                }
                (Some(Value::Array(elements)), None) => {
                    elements.remove(name.parse::<usize>().expect("an index"));
                }
                (_, _) => {}
            }
        }
        (old.to_string(), new.to_string())
    })
}

fn changes(old: &str, new: &str) -> Vec<Change> {
    diff(document(old).root(), document(new).root())
}

fn allows(policy: &Policy, tool: &str, args: Option<&str>) -> bool {
    let args = args.map(document);
    let args = args.as_ref().map(|args| args.root());
    run(policy, &mut Counters::new(), tool, args).is_none()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]
    #[test]
    fn directions_hold((old, new) in edited(), calls in prop::collection::vec(call(), 8)) {
        // Most edits leave a valid policy; skip the others.
        let Ok(after) = check(&new) else {
            return Ok(());
        };
        let before = load(&old);
        let found = changes(&old, &new);
        assert_eq!(found.is_empty(), before.digest() == after.digest(), "{old}\n{new}");
        let has = |direction| found.iter().any(|change| change.direction == direction);
        let may_loosen = has(Direction::Loosens) || has(Direction::Changes);
        let may_tighten = has(Direction::Tightens) || has(Direction::Changes);
        for (tool, args) in calls {
            let args = args.as_deref();
            let old_allows = allows(&before, &tool, args);
            let new_allows = allows(&after, &tool, args);
            let what = format!("{tool} {args:?}\n{old}\n{new}\n{found:#?}");
            assert!(may_loosen || old_allows || !new_allows, "loosened: {what}");
            assert!(may_tighten || new_allows || !old_allows, "tightened: {what}");
        }
        // The reverse diff has the opposite directions. Only recording more gets a line of its own.
        let is_mirrored = |one: &&Change| !one.text.starts_with("the audit log now records");
        let back = changes(&new, &old);
        let mut back: Vec<Direction> =
            back.iter().filter(is_mirrored).map(|one| one.direction).collect();
        let there = found.iter().filter(is_mirrored);
        let mut there: Vec<Direction> = there.map(|one| match one.direction {
            Direction::Loosens => Direction::Tightens,
            Direction::Tightens => Direction::Loosens,
            same @ (Direction::Changes | Direction::Neutral) => same,
        }).collect();
        back.sort_unstable();
        there.sort_unstable();
        assert_eq!(there, back, "{old}\n{new}\n{found:#?}");
    }
}

fn shown(old: &str, new: &str) -> Vec<String> {
    load(old);
    load(new);
    let line = |change: Change| {
        let place = |place: Option<String>| place.unwrap_or_else(|| "-".to_owned());
        let places = format!("{} {}", place(change.old), place(change.new));
        format!("{} {places}: {}", change.direction.name(), change.text)
    };
    changes(old, new).into_iter().map(line).collect()
}

/// A policy whose tool `t` has these fields.
fn with(members: &str) -> String {
    format!(r#"{{"version":"1","tools":{{"t":{{{members}}}}}}}"#)
}

fn require(conditions: &str) -> String {
    with(&format!(r#""require":[{{"conditions":[{conditions}]}}]"#))
}

fn deny_if(conditions: &str) -> String {
    with(&format!(r#""deny_if":[{{"conditions":[{conditions}]}}]"#))
}

fn condition(op: &str, value: &str) -> String {
    format!(r#"{{"path":"args.x","op":"{op}","value":{value}}}"#)
}

#[test]
fn a_changed_value_has_a_direction_if_its_effect_is_certain() {
    for (op, old, new, in_require) in [
        ("lte", "1", "2", "loosens"),
        ("lt", "2", "1", "tightens"),
        ("gte", "1", "2", "tightens"),
        ("gt", "-1", "-2.5", "loosens"),
        ("in", r#"["a"]"#, r#"["a","b"]"#, "loosens"),
        ("in", r#"["b","a"]"#, r#"["a"]"#, "tightens"),
        ("in", r#"["b","a"]"#, r#"["a","b"]"#, "neutral"),
        ("in", r#"["a"]"#, r#"["a",1]"#, "changes"),
        ("in", r#"["a"]"#, r#"["b"]"#, "changes"),
        ("not_in", r#"["a"]"#, r#"["a","b"]"#, "tightens"),
        ("url_in", r#"["https://a/"]"#, r#"["https://a/","https://b/"]"#, "loosens"),
        ("path_in", r#"["/a","/b"]"#, r#"["/a"]"#, "tightens"),
        ("regex", r#""^a$""#, r#""^b$""#, "changes"),
        ("eq", "1", "2", "changes"),
        ("exists", "true", "false", "changes"),
    ] {
        let (old, new) = (condition(op, old), condition(op, new));
        let found = changes(&require(&old), &require(&new));
        assert_eq!(found.len(), 1, "{old} {new} {found:?}");
        assert_eq!(found[0].direction.name(), in_require, "{old} {new}");
        let found = changes(&deny_if(&old), &deny_if(&new));
        let in_deny_if = match in_require {
            "loosens" => "tightens",
            "tightens" => "loosens",
            other => other,
        };
        assert_eq!(found[0].direction.name(), in_deny_if, "{old} {new}");
    }
}

#[test]
fn every_kind_of_change_is_named_with_its_places() {
    let mut count = 0;
    for row in rows(include_str!("../corpus/diffs.jsonl")) {
        let row = row.root();
        let side = |name| row.get(name).expect("a policy").raw();
        let wanted = row.get("changes").expect("changes").elements();
        let wanted: Vec<_> = wanted.map(|line| line.as_str().expect("a line")).collect();
        assert_eq!(shown(side("old"), side("new")), wanted, "{}", row.raw());
        count += 1;
    }
    assert!(count > 20, "{count}");
}

#[test]
fn one_rule_fewer_is_one_change() {
    let rule = |n: u8| format!(r#"{{"conditions":[{{"path":"args.x","op":"gt","value":{n}}}]}}"#);
    let old = with(&format!(r#""deny_if":[{},{},{}]"#, rule(1), rule(2), rule(3)));
    let fewer = with(&format!(r#""deny_if":[{},{}]"#, rule(1), rule(3)));
    let wanted = "loosens /tools/t/deny_if/1 -: `deny_if` dropped: `args.x gt 2`";
    assert_eq!(shown(&old, &fewer), [wanted]);
}

#[test]
fn a_change_at_the_end_of_a_long_value_is_named() {
    let policy = |op: &str, value: Value| {
        let condition = serde_json::json!({"path": "args.a", "op": op, "value": value});
        let tools = serde_json::json!({"t": {"require": [{"conditions": [condition]}]}});
        format!("{:#}", serde_json::json!({"version": "1", "tools": tools}))
    };
    let long = "x".repeat(100);
    let list = |last: &str| policy("in", Value::from([&*long, last]));
    let pattern = |end: &str| policy("regex", format!("{long}{end}").into());
    for (old, new, wanted) in [
        (list("a"), list("b"), r#"adds `"b"` and removes `"a"`"#),
        (pattern("a"), pattern("|.*"), r#"x|.*"` and removes"#),
    ] {
        let text = &changes(&old, &new)[0].text;
        assert!(text.contains(wanted), "{text}");
    }
}

#[test]
fn a_condition_that_comes_or_goes_is_shown_in_full() {
    let policy = |conditions: Value| {
        let tools = serde_json::json!({"t": {"deny_if": [{"conditions": conditions}]}});
        format!("{:#}", serde_json::json!({"version": "1", "tools": tools}))
    };
    let kept = serde_json::json!({"path": "args.a", "op": "gt", "value": 1});
    let value = ["x".repeat(100), "last".into()];
    let long = serde_json::json!({"path": "args.b", "op": "in", "value": value});
    let (one, two) = (policy([kept.clone()].into()), policy([kept, long].into()));
    for (old, new) in [(&one, &two), (&two, &one)] {
        let text = &changes(old, new)[0].text;
        assert!(text.contains(r#"x", "last" ]`"#), "{text}");
    }
}

#[test]
fn a_change_names_the_values_that_take_effect() {
    let only = |name: &str| with(&format!(r#""only":["{name}"]"#));
    let limit = |more: &str| {
        let fields = r#""counter":"c","window":"day","scope":"grant","max":50"#;
        with(&format!(r#""limits":[{{{fields},{more}}}]"#))
    };
    let by_path = limit(r#""increment_from":"args.n""#);
    let denies = deny_if(&condition("gt", "1"));
    let asks = denies.replace(r#""conditions""#, r#""ask":"4h","approvers":2,"conditions""#);
    let hidden = only("a").replace(r#""tools""#, r#""hide":["t"],"tools""#);
    let long = "x".repeat(100);
    for (old, new, wanted) in [
        (hidden, only("a"), r#"under `{"only":["a"]}`"#),
        (with(r#""deny":"no","only":["a"]"#), only("a"), r#"under `{"only":["a"]}`"#),
        (only("a"), only(&long), &*long),
        (with(""), by_path.clone(), "at most 50, charged by `args.n`"),
        (by_path, limit(r#""increment":7"#), "charged by 7, not by `args.n`"),
        (with(""), asks.clone(), r#"approvals: 2 within "4h""#),
        (denies, asks, r#"approvals: 2 within "4h""#),
    ] {
        let text = shown(&old, &new).join("\n");
        assert!(text.contains(wanted), "{text}");
    }
}
