//! `auto_lock`, and the proof that a change only takes access away.

use serde_json::{Value, json};

use tollbook_policy::{check, only_restricts};

use crate::common::document;

fn with(key: &str, value: &Value) -> String {
    json!({"version": "1", "default": "allow", key: value}).to_string()
}

#[test]
fn a_rule_needs_one_trigger_a_target_and_an_end() {
    let valid = json!({"denials": 5, "within": "10m", "lock": "grant", "for": "1h"});
    let codes = |rules: &Value| {
        Vec::from_iter(check(&with("auto_lock", rules)).unwrap_err().iter().map(|it| it.code))
    };
    let is_refused = |rules: &Value| tollbook_policy::load(&with("auto_lock", rules)).is_err();
    assert!(!is_refused(&json!([valid, {"tools": ["a"], "lock": "user", "for": "7d"}])));
    for (key, value) in [
        ("denials", json!(0)),
        ("denials", json!(101)),
        ("denials", json!(1.5)),
        ("within", json!("10s")),
        ("for", json!("8d")),
        ("for", json!("forever")),
        ("lock", json!("server")),
        ("tools", json!(["a"])),
    ] {
        let mut rule = valid.clone();
        rule[key] = value;
        assert!(codes(&json!([rule])).contains(&"TB-POL-086"), "{rule}");
    }
    for key in ["denials", "within", "lock", "for"] {
        let mut rule = valid.clone();
        rule.as_object_mut().unwrap().remove(key);
        assert!(is_refused(&json!([rule])), "{rule}");
    }
    for tools in [json!([]), json!(["*"]), json!([1]), json!("a")] {
        assert!(is_refused(&json!([{"tools": tools, "lock": "user", "for": "1h"}])), "{tools}");
    }
    assert!(is_refused(&json!(vec![valid; 17])));
}

#[test]
fn adding_a_rule_restricts_and_changing_or_dropping_one_does_not() {
    let rule =
        |time: &str| with("auto_lock", &json!([{"tools": ["a"], "lock": "user", "for": time}]));
    let restricts =
        |old: &str, new: &str| only_restricts(document(old).root(), document(new).root());
    let none = with("description", &json!(""));
    assert_eq!(restricts(&none, &rule("1h")), Some(Vec::new()));
    assert_eq!(restricts(&rule("1h"), &none), None);
    assert_eq!(restricts(&rule("1h"), &rule("1m")), None);
    assert_eq!(restricts(&none, &none), None);
    let long = json!({"denials": 3, "within": "1m", "lock": "user", "for": "7d"});
    let short = json!({"denials": 1, "within": "1m", "lock": "grant", "for": "1m"});
    assert_eq!(
        restricts(&with("auto_lock", &json!([long])), &with("auto_lock", &json!([long, short]))),
        None
    );
}

#[test]
fn a_denied_tool_that_becomes_visible_is_no_restriction() {
    let restricts = |old: Value, new: Value| {
        only_restricts(document(&old.to_string()).root(), document(&new.to_string()).root())
            .is_some()
    };
    let policy = |default: &str, hide: &[&str], tools: Value| {
        let mut policy = json!({"version": "1", "default": default, "hide": hide});
        policy["tools"] = tools;
        policy
    };
    let both = || json!({"a": {"deny": "No."}, "b": {"deny": "No."}});
    assert!(restricts(policy("deny", &[], json!({"a": {}, "b": {}})), policy("deny", &[], both())));
    assert!(!restricts(policy("deny", &[], json!({"a": {}})), policy("deny", &[], both())));
    assert!(!restricts(policy("allow", &["b"], json!({})), policy("allow", &[], both())));
}
