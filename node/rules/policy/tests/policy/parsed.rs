//! How `sql` and `shell` work with the rest of the language.

use serde_json::{Value, json};

use tollbook_policy::{Direction, Policy, check, diff, limits, only_restricts};

use crate::common::{document, load};
use crate::counters::Counters;

fn sql(path: &str, op: &str) -> Value {
    let value = json!({"dialect": "postgres", "statements": ["select"], "tables": ["orders"]});
    json!({"path": path, "op": op, "value": value})
}

fn shell(path: &str, op: &str) -> Value {
    json!({"path": path, "op": op, "value": {"commands": ["git status"]}})
}

fn text(step: &str, rule: &Value) -> String {
    json!({"version": "1", "tools": {"t": {step: [rule]}}}).to_string()
}

fn with(step: &str, condition: &Value) -> String {
    text(step, &json!({"conditions": [condition]}))
}

/// `allow`, `deny` or the denial's reason, and the objections. Asserts that the trace agrees.
fn decide(policy: &Policy, arguments: &Value) -> (&'static str, String) {
    let json = document(&arguments.to_string());
    let arguments = Some(json.root());
    let trace = policy.trace("t", arguments, &Counters::new());
    assert_eq!(trace.steps.iter().any(|step| step.denies), trace.denied.is_some());
    let objections = policy.objections(
        &policy.decide("t", arguments),
        "t",
        arguments,
        tollbook_policy::CallInputs::UNKNOWN,
    );
    (
        trace.denied.map_or("allow", |it| it.reason.unwrap_or("deny")),
        objections.into_iter().map(|(_, text)| text).collect(),
    )
}

fn codes(text: &str) -> Vec<&'static str> {
    let findings = check(text).map_or_else(|errors| errors, |policy| policy.warnings().to_vec());
    findings.iter().map(|finding| finding.code).collect()
}

#[test]
fn false_and_indeterminate_both_deny_or_ask_and_name_the_part() {
    for (positive, negated, texts) in [
        (
            sql("args.x", "sql"),
            sql("args.x", "not_sql"),
            ["SELECT * FROM orders", "SELECT * FROM other", "SELECT '"],
        ),
        (
            shell("args.x", "shell"),
            shell("args.x", "not_shell"),
            ["git status", "git status | other", "git '"],
        ),
    ] {
        let asking =
            json!({"ask": "1h", "conditions": [{"path": "args.x", "op": "exists"}, negated]});
        for (policy, wanted) in [
            (with("require", &positive), ["allow", "deny", "deny"]),
            (with("deny_if", &negated), ["allow", "deny", "indeterminate"]),
            (text("deny_if", &asking), ["allow", "ask", "ask"]),
        ] {
            let policy = load(&policy);
            let [within, outside, unparsed] = texts.map(|it| decide(&policy, &json!({"x": it})));
            assert_eq!([within.0, outside.0, unparsed.0], wanted);
            assert!(within.1.is_empty() && outside.1.contains("other") && !unparsed.1.is_empty());
            assert!(["deny", "indeterminate"].contains(&decide(&policy, &json!({"x": 1})).0));
        }
    }
}

#[test]
fn a_call_with_two_readings_of_its_fields_cannot_be_approved() {
    let rule = json!({"ask": "1h", "conditions": [shell("args", "not_shell")]});
    let policy = load(&text("deny_if", &rule));
    for (arguments, wanted) in [
        (json!({"command": "$EDITOR", "cwd": "/w"}), "ask"),
        (json!({"command": "git status", "Command": "other"}), "indeterminate"),
        (json!({"command": "git status", "cwd": "/w", "CWD": "/"}), "indeterminate"),
        (json!({}), "indeterminate"),
    ] {
        assert_eq!(decide(&policy, &arguments).0, wanted, "{arguments}");
    }
}

#[test]
fn a_trace_has_the_objection_without_control_characters() {
    let policy = load(&with("require", &sql("args.x[*]", "sql")));
    let call = document(r#"{"x": ["SELECT 1", "SELECT * FROM \"other\u202e\n\""]}"#);
    let trace = policy.trace("t", Some(call.root()), &Counters::new());
    let mut rules = trace.steps.iter().flat_map(|step| &step.rules);
    let objection = rules.next().unwrap().conditions[0].objection.as_ref().unwrap();
    assert!(!objection.contains(['\n', '\u{202e}']), "{objection:?}");
}

#[test]
fn a_condition_on_all_arguments_needs_no_guard_and_is_not_replayed_from_some() {
    let policy = load(&with("deny_if", &shell("args", "not_shell")));
    assert_eq!(policy.warnings(), []);
    assert_eq!(decide(&policy, &json!({"command": "git status"})).0, "allow");
    for arguments in [json!({}), Value::Null] {
        assert_eq!(decide(&policy, &arguments).0, "indeterminate");
    }
    let keys = ["command", "cwd"].map(str::to_owned);
    let clear = [("args.command".to_owned(), r#""git status""#.to_owned())];
    assert_eq!(policy.substitute_arguments("t", Some(&keys), &clear), None);
}

#[test]
fn too_many_texts_in_one_call_are_denied() {
    let negated = sql("args.x[*]", "not_sql");
    let long = format!("SELECT '{}'", "a".repeat(limits::PARSED_BYTES / 32 - 9));
    for policy in [
        with("require", &sql("args.x[*]", "sql")),
        with("deny_if", &negated),
        text("deny_if", &json!({"each": "args.x[*]", "conditions": [negated]})),
    ] {
        let policy = load(&policy);
        for (statement, most) in [("SELECT 1", limits::PARSED_VALUES), (&*long, 32)] {
            let of = |count| decide(&policy, &json!({"x": vec![statement; count]}));
            assert_eq!(of(most).0, "allow");
            let (decision, objection) = of(most + 1);
            assert!(decision != "allow" && objection.contains("at most 64"), "{objection}");
        }
    }
}

#[test]
fn with_each_the_objection_is_that_of_a_matching_element() {
    let live = json!({"path": "args.x[*].live", "op": "eq", "value": true});
    let rule = json!({"each": "args.x[*]", "conditions": [live, sql("args.x[*].sql", "not_sql")]});
    let element = |live, table| json!({"live": live, "sql": format!("SELECT * FROM {table}")});
    let call = json!({"x": [element(false, "drafts"), element(true, "salaries")]});
    assert!(decide(&load(&text("deny_if", &rule)), &call).1.contains("salaries"));
}

#[test]
fn misplaced_conditions_are_reported() {
    assert_eq!(codes(&with("require", &sql("args.x", "not_sql"))), ["TB-POL-031"]);
    assert_eq!(codes(&with("require", &shell("args", "not_shell"))), ["TB-POL-031"]);
    assert_eq!(codes(&with("deny_if", &shell("args", "shell"))), ["TB-POL-125"]);
    let field = json!({"set": "s", "rows": "result.a[*]", "field": "row.b",
        "where": [sql("row.c", "sql")]});
    let policy = json!({"version": "1", "sets": {"s": {"kind": "id"}},
        "tools": {"t": {"remember": [field]}}});
    assert_eq!(codes(&policy.to_string()), ["TB-POL-031"]);
}

#[test]
fn the_conditions_of_one_call_are_limited() {
    let tool = |count| json!({"require": [{"conditions": vec![sql("args.x", "sql"); count]}]});
    let policy = |own| json!({"version": "1", "tools": {"*": tool(1), "t": tool(own)}}).to_string();
    assert!(codes(&policy(limits::PARSED_CONDITIONS - 1)).is_empty());
    assert_eq!(codes(&policy(limits::PARSED_CONDITIONS)), ["TB-POL-072"]);
}

#[test]
fn an_open_pattern_on_a_statement_suggests_the_parser() {
    let pattern = json!({"path": "args.query", "op": "regex", "value": "^SELECT "});
    let policy = load(&with("require", &pattern));
    assert!(policy.warnings()[0].help.as_ref().unwrap().contains("use `sql`"));
}

#[test]
fn a_changed_value_is_never_a_restriction_and_is_shown_by_entry() {
    for (step, op) in [("require", "sql"), ("deny_if", "not_sql")] {
        let mut condition = sql("args.x", op);
        let old = document(&with(step, &condition));
        condition["value"]["tables"] = json!(["orders", "salaries"]);
        let new = document(&with(step, &condition));
        let changes = diff(old.root(), new.root());
        assert_eq!(changes[0].direction, Direction::Changes);
        assert!(changes[0].text.ends_with(r#"adds `"salaries"` in `tables` and removes nothing"#));
        assert_eq!(only_restricts(old.root(), new.root()), None);
        assert_eq!(only_restricts(new.root(), old.root()), None);
    }
}
