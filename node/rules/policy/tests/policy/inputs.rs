//! Errors, diffs, traces and the selection of inputs for rules on the caller and the time. Their
//! decisions are in `corpus/inputs.jsonl`.

use tollbook_policy::{CallerClaims, Direction, IndeterminateReason, LocalTime, Pin, check, diff};

use crate::common::{document, load};
use crate::counters::Counters;

fn denying(conditions: &str) -> String {
    format!(
        r#"{{"version": "1", "time_zone": "Europe/Berlin",
            "tools": {{"t": {{"deny_if": [{{"conditions": [{conditions}]}}]}}}}}}"#
    )
}

fn condition(path: &str, op: &str, operand: &str) -> String {
    format!(r#"{{"path": "{path}", "op": "{op}", {operand}}}"#)
}

#[test]
fn mistakes_are_errors_that_name_the_remedy() {
    for (path, op, operand, says) in [
        ("user.group", "eq", r#""value": "a""#, "`user.groups`"),
        ("user.claims", "eq", r#""value": "a""#, "not a path"),
        ("user.groups", "in", r#""value": ["a"]"#, "`contains`"),
        ("user.name", "eq", r#""value": "Eve""#, "lower case"),
        ("user.name", "eq", r#""value": 1"#, "strings"),
        ("time.weekday", "in", r#""value": ["Sunday"]"#, "`sun`"),
        ("time.of_day", "lt", r#""value": "9:00""#, "`HH:MM`"),
        ("args.a", "gt", r#""value_from": "user.name""#, "only with"),
        ("args.a", "eq", r#""value_from": "user.groups""#, "a list"),
        ("user.name", "eq", r#""value_from": "user.name""#, "`args`"),
        ("args.a", "eq", r#""value": 1, "value_from": "user.name""#, "not both"),
    ] {
        let findings = check(&denying(&condition(path, op, operand))).unwrap_err();
        let text = format!("{findings:?}");
        assert_eq!(findings.len(), 1, "{text}");
        assert!(text.contains("TB-POL-090") && text.contains(says), "{text}");
    }
}

#[test]
fn a_zone_that_this_build_lacks_is_refused_when_new_and_unknown_when_stored() {
    let text = denying(&condition("time.weekday", "eq", r#""value": "sun""#));
    assert!(check(&text.replace(r#""time_zone": "Europe/Berlin","#, "")).is_err());
    let text = text.replace("Berlin", "Atlantis");
    assert!(check(&text).is_err());
    let stored = tollbook_policy::load(&text).unwrap();
    assert_eq!(stored.local_time(1_779_926_400_000_000), None);
    let trace = stored.trace("t", None, &Counters::new());
    let rule = trace.steps.iter().flat_map(|step| &step.rules).next();
    let why = rule.unwrap().conditions[0].why;
    assert_eq!(why, Some(IndeterminateReason::UnknownInput));
}

#[test]
fn a_local_time_is_read_back_with_its_offset() {
    let text = denying(&condition("time.weekday", "eq", r#""value": "sun""#));
    let time = load(&text).local_time(1_779_926_400_999_999).unwrap();
    assert_eq!(time.to_string(), "2026-05-28T02:00:00+02:00");
    assert_eq!(LocalTime::parse(&time.to_string()), Some(time));
}

#[test]
fn an_approval_rule_asks_only_if_its_input_is_known() {
    let text = denying(&condition("user.groups", "contains", r#""value": "interns""#));
    let policy = load(&text.replace(r#""conditions""#, r#""ask": "1h", "conditions""#));
    assert_eq!(policy.warnings().len(), 0);
    for (groups, reason) in [(Some(vec!["interns".into()]), "ask"), (None, "indeterminate")] {
        let mut counters = Counters::new();
        counters.inputs.groups = groups;
        let denied = counters.admit(&policy, "t", None, Pin::Free(None));
        assert_eq!(denied.unwrap_err().reason, Some(reason));
    }
}

#[test]
fn only_the_named_claims_that_fit_are_selected() {
    let value_of = |name: &str| match name {
        "large" => Some(format!("\"{}\"", "x".repeat(750))),
        "absent" => None,
        _ => Some("1".to_owned()),
    };
    let claims = CallerClaims::select(&["a", "absent", "large", "z"].into(), &value_of);
    assert_eq!(claims.text(), r#"{"a":1,"z":1}"#);
}

#[test]
fn a_diff_never_calls_a_widening_change_a_restriction() {
    let from = r#"{"path": "args.a", "op": "neq", "value_from": "user.name"}"#;
    let old =
        denying(&format!(r#"{from}, {{"path": "time.of_day", "op": "gte", "value": "17:00"}}"#));
    for (before, after, direction) in [
        ("17:00", "18:00", Direction::Loosens),
        ("17:00", "09:30", Direction::Tightens),
        ("Berlin", "London", Direction::Changes),
        ("user.name", "user.claims.email", Direction::Changes),
    ] {
        let new = old.replace(before, after);
        let changes = diff(document(&old).root(), document(&new).root());
        assert_eq!((changes.len(), changes[0].direction), (1, direction));
        assert!(changes[0].text.contains(after), "{changes:?}");
    }
}
