//! Tests the errors, warnings and diffs of the tool control fields.

use serde_json::{Value, json};

use tollbook_policy::json::{Json, ProfileLimits, parse};
use tollbook_policy::{Direction, ToolDefinition, call_digest, check, check_among, diff, layout};

pub(crate) fn read(text: &impl ToString) -> Json {
    parse(text.to_string(), &ProfileLimits::CALL).unwrap()
}

/// A policy with the one tool `t`.
pub(crate) fn document(tool: &Value) -> String {
    json!({"version": "1", "tools": {"t": tool}}).to_string()
}

fn rule(path: &str, op: &str, value: impl Into<Value>) -> Value {
    json!({"conditions": [{"path": path, "op": op, "value": value.into()}]})
}

fn asking(over: u32, time: &str, approver_count: u8) -> Value {
    let mut rule = rule("args.n", "gt", over);
    (rule["ask"], rule["people"]) = (time.into(), approver_count.into());
    rule
}

fn result(find: &str, action: &str) -> Value {
    json!({"find": find, "do": action})
}

#[test]
fn an_invalid_tool_control_field_is_rejected_with_its_location() {
    let with = |find, key: &str, value: Value| {
        let rule = json!({"find": find, "do": "redact", key: value});
        json!({"results": [rule]})
    };
    let deny_if = |rule: Value| json!({"deny_if": [rule]});
    for (tool, code, place) in [
        (json!({"schema": "open"}), 80, "/schema"),
        (json!({"labels": []}), 14, "/labels"),
        (json!({"labels": ["Public"]}), 82, "/labels/0"),
        (json!({"labels": Vec::from_iter('a'..='i')}), 85, "/t"),
        (json!({"results": vec![result("urls", "redact"); 17]}), 85, "/t"),
        (json!({"results": [result("phones", "redact")]}), 80, "/find"),
        (json!({"results": [result("regex", "redact")]}), 81, "/find"),
        (with("size", "value", json!(5)), 81, "/do"),
        (with("regex", "value", json!("(?=a)")), 35, "/value"),
        (with("secrets", "value", json!("x")), 81, "/value"),
        (with("hidden", "except", json!(["x"])), 81, "/except"),
        (with("urls", "except", json!(["acme.com"])), 81, "/except/0"),
        (with("emails", "except", json!(["a@b.c"])), 81, "/except/0"),
        (json!({"require": [rule("seen.a", "gt", 1)]}), 83, "/path"),
        (json!({"require": [asking(1, "1h", 1)]}), 84, "/ask"),
        (deny_if(rule("seen.a", "lt", 1)), 83, "/op"),
        (deny_if(rule("seen.a", "gt", 1.5)), 83, "/value"),
        (deny_if(rule("seen.a.b", "gt", 1)), 82, "/path"),
        (deny_if(rule("args", "has", "urls")), 80, "/value"),
        (deny_if(asking(1, "0m", 1)), 84, "/ask"),
        (deny_if(asking(1, "169h", 1)), 84, "/ask"),
        (deny_if(asking(1, "7d", 6)), 84, "/people"),
    ] {
        let found = check(&document(&tool)).unwrap_err();
        assert_eq!(found[0].code, format!("TB-POL-0{code}"), "{tool}");
        assert!(found[0].pointer.ends_with(place), "{found:?}");
    }
}

/// A policy whose one rule requires approval, with the number of approvers in the field `name`.
fn approved_by(name: &str, count: u8) -> String {
    let mut rule = rule("args.n", "gt", 1);
    (rule["ask"], rule[name]) = ("1h".into(), count.into());
    document(&json!({"deny_if": [rule]}))
}

#[test]
fn approvers_and_its_older_name_are_the_same_field() {
    let [new, old] = ["approvers", "people"].map(|name| approved_by(name, 2));
    let digest = |text: &str| check(text).unwrap().digest();
    assert_eq!(digest(&new), digest(&old));
    assert_ne!(digest(&new), digest(&approved_by("approvers", 3)));

    let directions = |old: &str, new: &str| {
        let changes = diff(read(&old).root(), read(&new).root());
        Vec::from_iter(changes.iter().map(|change| change.direction))
    };
    assert_eq!(directions(&old, &new), []);
    let fewer = approved_by("approvers", 1);
    assert_eq!(directions(&old, &fewer), [Direction::Loosens]);
    assert_eq!(directions(&fewer, &new), [Direction::Tightens]);
    for (text, name, other) in [(new, "approvers", "people"), (old, "people", "approvers")] {
        let laid_out = layout(&text).unwrap();
        assert!(laid_out.contains(name) && !laid_out.contains(other));
        let found = check(&approved_by(name, 6)).unwrap_err();
        assert!(found[0].message.starts_with(&format!("`{name}` must be")));
    }
}

#[test]
fn a_rule_with_approvers_and_its_older_name_is_rejected() {
    let mut both = asking(1, "1h", 2);
    both["approvers"] = 2.into();
    let found = check(&document(&json!({"deny_if": [both]}))).unwrap_err();
    assert_eq!((found.len(), found[0].code), (1, "TB-POL-084"));
    assert!(found[0].message.contains("`approvers` and `people`"));
}

#[test]
fn approvers_is_an_alias_only_as_the_field_of_a_rule() {
    let digests = |name: &str| {
        let compared = json!({"deny_if": [rule("args.n", "eq", json!({name: 2}))]});
        let tool = json!({"version": "1", "tools": {name: {}}});
        let call = json!({"arguments": {"deny_if": [{name: 2}]}});
        [
            check(&document(&compared)).unwrap().digest(),
            check(&tool.to_string()).unwrap().digest(),
            call_digest(read(&call).root()),
        ]
    };
    for (new, old) in digests("approvers").into_iter().zip(digests("people")) {
        assert_ne!(new, old);
    }
}

#[test]
fn rules_without_effect_are_warned_of() {
    let (plain, seen) = (rule("args.n", "gt", 100), rule("seen.a", "gt", 0));
    let (redact, withhold) = (result("urls", "redact"), result("urls", "withhold"));
    for (tool, wanted) in [
        (json!({"deny_if": [seen]}), "TB-POL-121"),
        (json!({"deny_if": [seen], "labels": ["a"]}), ""),
        (json!({"deny_if": [asking(100, "1h", 1), plain]}), "TB-POL-122"),
        (json!({"deny_if": [asking(99, "1h", 1), plain]}), ""),
        (json!({"results": [redact, withhold]}), "TB-POL-123"),
        (json!({"results": [result("emails", "redact"), withhold]}), ""),
    ] {
        let policy = check_among(&document(&tool), &|_| false).unwrap();
        let codes = policy.warnings().iter().map(|warning| warning.code);
        let codes: String = codes.filter(|code| *code != "TB-POL-108").collect();
        assert_eq!(codes, wanted, "{tool}");
        assert!(policy.controls_tools());
        let laid_out = layout(&document(&tool)).unwrap();
        assert_eq!(check(&laid_out).unwrap().digest(), policy.digest());
    }
}

#[test]
fn adding_a_tool_control_field_tightens_and_removing_it_loosens() {
    let deny_if = |rule: Value| json!({"deny_if": [rule]});
    for (loose, tight) in [
        (json!({}), json!({"schema": "match"})),
        (json!({"schema": "match"}), json!({"schema": "closed"})),
        (json!({}), json!({"labels": ["a"]})),
        (json!({}), json!({"results": [result("secrets", "redact")]})),
        (deny_if(asking(1, "1h", 1)), deny_if(rule("args.n", "gt", 1))),
        (deny_if(asking(1, "1h", 1)), deny_if(asking(1, "5m", 2))),
        (deny_if(rule("seen.a", "gt", 9)), deny_if(rule("seen.a", "gt", 1))),
    ] {
        let directions = |old, new| {
            let changes = diff(read(&document(old)).root(), read(&document(new)).root());
            Vec::from_iter(changes.iter().map(|change| change.direction))
        };
        assert_eq!(directions(&loose, &tight), [Direction::Tightens], "{tight}");
        assert_eq!(directions(&tight, &loose), [Direction::Loosens], "{tight}");
    }
}

#[test]
fn a_redaction_before_those_of_all_tools_is_no_tightening() {
    let of_all = json!({"results": [result("secrets", "redact")]});
    let [old, new] = [json!({}), json!({"results": [result("urls", "redact")]})]
        .map(|own| read(&json!({"version": "1", "tools": {"*": of_all, "t": own}})));
    assert_eq!(diff(old.root(), new.root())[0].direction, Direction::Changes);
}

#[test]
fn the_shape_digest_ignores_only_titles_and_descriptions() {
    for (member, same) in [
        (r#""_meta":{"a":"X"},"icons":["X"]"#, (true, true)),
        (r#""description":"X","title":"X""#, (false, true)),
        (r#""inputSchema":{"anyOf":[{"title":"X"}]}"#, (false, true)),
        (r#""inputSchema":{"const":{"title":"X"}}"#, (false, false)),
        (r#""inputSchema":{"properties":{"title":{"const":"X"}}}"#, (false, false)),
        (r#""annotations":{"title":"X"}"#, (false, false)),
    ] {
        let [one, two] = ["a", "b"].map(|word| {
            ToolDefinition::read(format!(r#"{{"name":"t",{}}}"#, member.replace('X', word)))
                .unwrap()
        });
        assert_eq!((one.hash() == two.hash(), one.shape() == two.shape()), same, "{member}");
    }
}

#[test]
fn a_call_is_the_same_in_any_order_of_keys_but_not_with_other_parameters() {
    let digest = |text: &str| call_digest(read(&text).root());
    let first = digest(r#"{"arguments":{"a":[1],"b":"x"}}"#);
    assert_eq!(first, digest(r#"{"_meta":{},"arguments":{"b":"\u0078", "a":[1]}}"#));
    for other in [
        r#"{"arguments":{"a":[1.0],"b":"x"}}"#,
        r#"{"arguments":{"a":[1],"b":"x","_meta":1}}"#,
        r#"{"arguments":{"a":[1],"b":"x"},"task":{}}"#,
    ] {
        assert_ne!(first, digest(other));
    }
}
