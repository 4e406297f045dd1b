//! The `value` of a `sql` condition.

use serde_json::{Value, json};

use tollbook_policy::check;

use crate::common::{document, load};
use crate::counters::Counters;

fn policy(value: &Value) -> String {
    let rule = json!({"conditions": [{"path": "args.sql", "op": "sql", "value": value}]});
    json!({"version": "1", "tools": {"t": {"require": [rule]}}}).to_string()
}

#[test]
fn every_field_affects_the_decision() {
    let policy = load(&policy(&json!({
        "dialect": "sqlite", "statements": ["select", "delete"],
        "tables": ["Orders"], "functions": ["tax"],
    })));
    for (sql, is_allowed) in [
        (json!("SELECT tax(total) FROM [orders]"), true),
        (json!("DELETE FROM orders"), true),
        (json!("UPDATE orders SET total = 0"), false),
        (json!("SELECT * FROM users"), false),
        (json!("SELECT other(1)"), false),
        (json!(["SELECT 1"]), false),
    ] {
        let arguments = document(&json!({"sql": sql}).to_string());
        let trace = policy.trace("t", Some(arguments.root()), &Counters::new());
        assert_eq!(trace.denied.is_none(), is_allowed, "{sql}");
    }
}

#[test]
fn an_invalid_field_is_reported() {
    for (field, given, message) in [
        ("dialect", None, "needs a field `dialect`"),
        ("dialect", Some(json!("oracle")), "not `oracle`"),
        ("statements", None, "needs a field `statements`"),
        ("statements", Some(json!([])), "must not be empty"),
        ("statements", Some(json!(["drop"])), "not `drop`"),
        ("tables", Some(json!([])), "must not be empty"),
        ("tables", Some(json!("a")), "must be an array"),
        ("tables", Some(json!(["a*"])), "not the name of a table"),
        ("functions", Some(json!([1])), "must be a string"),
        ("table", Some(json!(["a"])), "has no field `table`"),
    ] {
        let mut value = json!({"dialect": "mysql", "statements": ["select"]});
        let fields = value.as_object_mut().unwrap();
        fields.remove(field);
        fields.extend(given.map(|given| (field.into(), given)));
        let findings = check(&policy(&value)).unwrap_err();
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert!(findings[0].message.contains(message), "{findings:?}");
    }
}
