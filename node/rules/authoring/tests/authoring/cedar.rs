//! Translations to and from Cedar. `make cedar` compares random ones with the `cedar-policy` crate.

use proptest::prelude::*;
use serde_json::json;

use tollbook_authoring::cedar::{CedarExport, ExportOptions, ImportOptions, export, import};
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Pin, Verdict, check};

use crate::counters::Counters;
use crate::{decision, stored};

fn permit(tool: &str, clauses: &str) -> String {
    format!(
        "permit(principal is AgentCore::OAuthUser, action == AgentCore::Action::\"Shop___{tool}\", \
         resource == AgentCore::Gateway::\"arn\")\n{clauses};\n"
    )
}

fn exported(policy: &str) -> CedarExport {
    let options = ExportOptions { target: "Shop", gateway: None, tools: None };
    export(policy, options).unwrap()
}

#[test]
fn imported_conditions_decide_as_cedar_does() {
    let forbid =
        |clauses: &str| permit("t", "") + &permit("t", clauses).replace("permit", "forbid");
    let when = |condition: &str| {
        permit("t", &format!("when {{ {condition} }}").replace('$', "context.input"))
    };
    for (cedar, allowed, denied) in [
        (when("$.n < 500"), r#"{"n":499} {"n":-1}"#, r#"{"n":500} {"n":1.5} {"n":"1"} {}"#),
        (when("!($ has n) || $.n <= 5"), r#"{} {"n":5}"#, r#"{"n":6} {"n":true}"#),
        (when(r#"$.s == "a" || $.s == "b""#), r#"{"s":"b"}"#, r#"{"s":"c"} {}"#),
        (when(r#"$.s like "a*\*.c""#), r#"{"s":"ab*.c"}"#, r#"{"s":"abx.c"} {"s":"a*xc"}"#),
        (when(r#"$.l.contains("a")"#), r#"{"l":["b","a"]}"#, r#"{"l":"a"} {"l":[]}"#),
        (when(r#"["a"].containsAll($.l)"#), r#"{"l":["a"]} {"l":[]}"#, r#"{"l":["a","b"]} {}"#),
        (when(r#"$.d.greaterThan(decimal("0.0"))"#), r#"{"d":0.0001}"#, r#"{"d":0.00009}"#),
        (when("$.a > 1 || $.b"), r#"{"a":2} {"a":1,"b":true}"#, r#"{"b":true} {"a":1}"#),
        (forbid("when { context.input.n > 5 }"), r#"{} {"n":5}"#, r#"{"n":6}"#),
        (forbid("unless { context.input has ok }"), r#"{"ok":1}"#, "{}"),
    ] {
        let imported = import(&cedar, ImportOptions::default()).unwrap();
        assert_eq!(imported.notes, [], "{cedar}");
        let policy = check(&imported.policy).unwrap();
        for (calls, wanted) in [(allowed, "allow"), (denied, "deny")] {
            for call in calls.split(' ') {
                let decided = decision(&policy, &mut Counters::new(), "t", call);
                assert_eq!(decided, wanted, "{call} under {cedar}{}", imported.policy);
                assert_eq!(decision(&policy, &mut Counters::new(), "other", call), "deny");
            }
        }
    }
}

#[test]
fn tags_import_as_claims_and_a_missing_tag_allows_nothing() {
    let when = |condition: &str| permit("t", &format!("when {{ {condition} }}"));
    let forbid = |clause: &str| permit("t", "") + &permit("t", clause).replace("permit", "forbid");
    let has_a = r#"principal.hasTag("x") && principal.getTag("x") == "a""#;
    // The values of the claim `x` that are allowed for the arguments `{"y": "a"}`, and the notes.
    for (cedar, allowed, notes) in [
        (when(has_a), r#""a""#, 0),
        (when(r#"principal.hasTag("x")"#), r#""a" "ab" "A" 1 ["a"]"#, 0),
        (when(r#"!principal.hasTag("x")"#), "", 1),
        (when(r#"principal.getTag("x") != "a""#), r#""ab" "A""#, 0),
        (when(r#"principal.getTag("x") like "a*""#), r#""a" "ab""#, 0),
        (when(r#"["A", "ab"].contains(principal.getTag("x"))"#), r#""ab" "A""#, 0),
        (when(r#"context.input.y == principal.getTag("x")"#), r#""a""#, 0),
        (when(r#"principal.getTag("x") != context.input.y"#), r#""ab""#, 0),
        (when(r#"principal.getTag("x") == 1"#), "", 1),
        (forbid(&format!("unless {{ {has_a} }}")), r#""a""#, 0),
        (forbid(&format!("when {{ {has_a} }}")), r#""ab" "A""#, 1),
    ] {
        let imported = import(&cedar, ImportOptions::default()).unwrap();
        let policy = check(&imported.policy).unwrap();
        let is_allowed = |value: &&str| {
            let call =
                format!(r#"{{"args": {{"y": "a"}}, "user": {{"claims": {{"x": {value}}}}}}}"#);
            let call = parse(call, &ProfileLimits::CALL).unwrap();
            let inputs = policy.given_inputs(call.root()).unwrap();
            let verdict =
                policy.decide_with("t", call.root().get("args"), Pin::Free(None), &inputs);
            matches!(verdict, Verdict::Allow(_))
        };
        let values = r#""a" "ab" "A" 1 ["a"] null"#.split(' ');
        let passed = Vec::from_iter(values.filter(is_allowed)).join(" ");
        assert_eq!((&*passed, imported.notes.len()), (allowed, notes), "{cedar}");
    }
}

#[test]
fn export_reports_and_denies_conditions_on_the_caller() {
    for condition in [
        r#"{"path": "user.claims.x", "op": "eq", "value": "a"}"#,
        r#"{"path": "args.y", "op": "eq", "value_from": "user.name"}"#,
    ] {
        let tools = format!(r#"{{"t": {{"deny_if": [{{"conditions": [{condition}]}}]}}}}"#);
        let export = exported(&format!(r#"{{"version": "1", "tools": {tools}}}"#));
        assert!(format!("{export:?}").contains("Cedar cannot express this `eq` on"));
    }
}

#[test]
fn import_reports_and_denies_untranslatable_conditions() {
    let tag = r#"when { principal.name == "admin" }"#;
    let forbids = permit("b", "") + &permit("b", tag).replace("permit", "forbid");
    let imported = import(&(permit("a", tag) + &forbids), ImportOptions::default()).unwrap();
    let places = Vec::from_iter(imported.notes.iter().map(|note| (note.line, note.column)));
    assert_eq!(places, [(2, 8), (6, 8)]);
    assert!(imported.notes[0].message.contains("principal"));
    let policy = check(&imported.policy).unwrap();
    assert!(!policy.shows("a") && !policy.shows("b"));
}

#[test]
fn the_id_of_an_oauth_user_is_the_claim_sub_and_that_of_an_iam_entity_is_unknown() {
    let own = permit("t", "when { context.input.employee == principal.id }");
    let policy = |text: &str| import(text, ImportOptions::default()).unwrap();
    assert_eq!(policy(&own).policy, policy(&own.replace(".id", r#".getTag("sub")"#)).policy);
    assert!(policy(&own).notes.is_empty() && policy(&own).policy.contains("user.claims.sub"));
    assert!(!check(&policy(&own.replace("OAuthUser", "IamEntity")).policy).unwrap().shows("t"));
}

#[test]
fn a_number_beyond_cedars_decimals_is_denied() {
    for (clause, inside, beyond) in
        [("unless", "2", "9007199254740991"), ("when", "1", "-9007199254740991")]
    {
        let test = format!(r#"{clause} {{ context.input.d.lessThan(decimal("1.5")) }}"#);
        let found = import(&permit("t", &test), ImportOptions::default()).unwrap();
        let policy = check(&found.policy).unwrap();
        for (number, wanted) in [(inside, "allow"), (beyond, "deny")] {
            let arguments = format!(r#"{{"d":{number}}}"#);
            assert_eq!(decision(&policy, &mut Counters::new(), "t", &arguments), wanted);
        }
    }
}

#[test]
fn a_name_without_a_target_may_be_a_group_of_any_tools() {
    let group = r#"AgentCore::Action::"Shop""#;
    let all = "permit(principal, action, resource);";
    for (text, wanted) in [
        (format!("{all} forbid(principal, action in {group}, resource);"), ["deny"; 2]),
        (format!("{all} forbid(principal, action in [{group}], resource);"), ["deny"; 2]),
        (format!("{all} forbid(principal, action == {group}, resource);"), ["deny", "allow"]),
        (format!("permit(principal, action in [{group}], resource);"), ["allow", "deny"]),
    ] {
        let found = import(&text, ImportOptions::default()).unwrap();
        let policy = check(&found.policy).unwrap();
        let decided =
            ["Shop", "other"].map(|tool| decision(&policy, &mut Counters::new(), tool, "{}"));
        assert_eq!(decided, wanted, "{text}");
        assert!(!found.notes.is_empty(), "{text}");
    }
}

/// The decisions on refunds of 1,000 and 1,001 under a `forbid`, and the notes.
fn refunds(action: &str, condition: &str, target: Option<&str>) -> (String, String) {
    let text = format!(
        "permit(principal, action, resource);
         forbid(principal, action == {action}, resource) when {{ {condition} }};"
    );
    let found = import(&text, ImportOptions { target, gateway: None }).unwrap();
    let policy = check(&found.policy).unwrap();
    let decided = [r#"{"amount":1000}"#, r#"{"amount":1001}"#]
        .map(|call| decision(&policy, &mut Counters::new(), "refund", call));
    let notes = found.notes.into_iter().map(|note| note.message);
    (decided.join(" "), notes.collect())
}

#[test]
fn plain_actions_are_tools_and_their_context_has_the_arguments() {
    for action in [r#"Action::"refund""#, r#"Shop::Action::"refund""#] {
        for (condition, warnings) in [
            ("context.amount > 1000", 1),
            (r#"context has amount && context["amount"] > 1000"#, 1),
            ("context.input.amount > 1000", 0),
        ] {
            for target in [None, Some("Shop")] {
                let (decided, notes) = refunds(action, condition, target);
                let found = notes.matches("which the caller chooses").count();
                assert_eq!((&*decided, found), ("allow deny", warnings), "{condition}");
                assert_eq!(notes.is_empty(), warnings == 0, "{notes}");
            }
        }
    }
    let alone = r#"forbid(principal, action == Action::"a", resource) when { context.n > 1 };"#;
    let found = import(alone, ImportOptions::default()).unwrap();
    assert!(found.notes[0].message.contains("no `permit`"));
    assert!(found.notes[1].message.contains("write `context.input.n`"));
}

#[test]
fn a_forbid_in_another_gateways_schema_denies_the_calls() {
    for (action, condition) in [
        (r#"Action::"call_tool""#, "true"),
        (r#"Action::"use""#, r#"resource == Tool::"refund""#),
        (r#"Action::"refund""#, "context.arguments.amount > 1000"),
        (r#"Action::"refund""#, "context.input.amount > 1 && context.risky"),
        (r#"AgentCore::Action::"Shop___refund""#, "context.amount > 1000"),
    ] {
        let (decided, notes) = refunds(action, condition, None);
        assert_eq!(decided, "deny deny", "{action} {condition}");
        assert!(notes.contains("cannot express"), "{notes}");
    }
}

#[test]
fn a_misspelled_action_gets_a_note() {
    for (id, target, wanted, note) in [
        ("Shop__refund", None, "deny deny", "two underscores"),
        ("Shop__refund", Some("Shop"), "deny deny", "two underscores"),
        ("Shop_refund", None, "allow allow", "whole action"),
        ("refund", Some("Shop"), "allow allow", "names no tool"),
        ("Shop____refund", None, "allow allow", "literally"),
        ("Shop___ref*", None, "allow allow", "literally"),
    ] {
        let (decided, notes) = refunds(&format!("AgentCore::Action::{id:?}"), "true", target);
        assert_eq!(decided, wanted, "{id}");
        assert!(notes.contains(note), "{id}: {notes}");
    }
}

#[test]
fn invalid_cedar_is_rejected_with_its_position() {
    let deep = |open: &str| permit("t", &format!("when {{ {} true }}", open.repeat(100_000)));
    let two_targets = permit("t", "") + &permit("t", "").replace("Shop", "Bank");
    for (text, wanted) in [
        (permit("t", "when { context.input.n < }"), "line 2, column 26: expected an expression"),
        (permit("t", "when { amount < 1 }"), "line 2, column 8: unknown name `amount`"),
        (permit("t", "when { \"a }"), "line 2, column 8: this string has no closing quote"),
        (permit("t", "").replace(';', ""), "but found the end of the file"),
        (r#"{"version": "1"}"#.to_owned(), "line 1, column 1: expected `permit` or `forbid`"),
        ("// nothing".to_owned(), "no `permit` or `forbid`"),
        (deep("("), "nested more than 64"),
        (deep("!"), "nested more than 64"),
        (deep("["), "nested more than 64"),
        (
            permit("t", &format!("when {{ context{} }}", ".a".repeat(100_000))),
            "nested more than 64",
        ),
        (" ".repeat(2 << 20), "larger than 1 MiB"),
        (two_targets, "`--target`: `Bank`, `Shop`"),
    ] {
        let error = import(&text, ImportOptions::default()).unwrap_err().to_string();
        assert!(error.contains(wanted), "{error}");
    }
}

#[test]
fn export_reports_and_denies_untranslatable_rules() {
    let rule = |op: &str, value: &str| {
        json!([{"conditions": [{"path": "args.a", "op": op,
        "value": value}]}])
    };
    let tools = json!({
        "limited": {"limits": [{"counter": "c", "window": "day", "scope": "grant", "max": 1}]},
        "pattern": {"require": rule("regex", "^[a-z]+$")},
        "plain": {"require": rule("regex", "^(a|b)-")},
    });
    let text = format!("{:#}", json!({"version": "1", "tools": tools}));
    let found = exported(&text);
    assert_eq!(found.permitted, 1);
    assert!(found.policies.contains(r#"context.input.a like "a-*" || context.input.a like "b-*""#));
    let lines =
        found.notes.iter().map(|note| text.lines().nth(note.line as usize - 1).unwrap().trim());
    assert_eq!(Vec::from_iter(lines), [r#""limits": ["#, "{"]);
}

#[test]
fn export_reports_a_denied_text_and_permits_no_call_that_depends_on_it() {
    for (step, path, op, value, wanted) in [
        ("deny_if", "args.a", "eq", json!("prod"), true),
        ("deny_if", "args.a", "in", json!(["prod"]), true),
        ("deny_if", "args.a", "contains", json!("prod"), true),
        ("require", "args.a", "neq", json!("prod"), true),
        ("require", "args.a", "not_in", json!(["prod"]), true),
        ("require", "args.a", "not_contains", json!("prod"), true),
        ("require", "args.a", "eq", json!("prod"), false),
        ("deny_if", "args.a", "neq", json!("prod"), false),
        ("deny_if", "args.a[*]", "not_in", json!(["prod"]), false),
        ("deny_if", "args.a", "contains", json!(".."), false),
        ("deny_if", "args.a", "regex", json!("^prod$"), false),
        ("deny_if", "args.a", "eq", json!(5), false),
    ] {
        let rule = json!({"conditions": [{"path": path, "op": op, "value": value}]});
        let found = exported(&json!({"version": "1", "tools": {"t": {step: [rule]}}}).to_string());
        let is_noted = found.notes.iter().any(|it| it.message.contains("other spellings"));
        assert_eq!((found.permitted, is_noted), (usize::from(!wanted), wanted), "{step} {rule}");
    }
}

#[test]
fn export_permits_the_calls_that_another_condition_clears_of_a_denied_text() {
    let rule = json!({"conditions": [
        {"path": "args.a", "op": "eq", "value": "prod"},
        {"path": "args.n", "op": "gt", "value": 5},
    ]});
    let found = exported(&json!({"version": "1", "tools": {"t": {"deny_if": [rule]}}}).to_string());
    let copy = import(&found.policies, ImportOptions::default()).unwrap();
    let policy = check(&copy.policy).unwrap();
    let decided = [r#"{"a":"PROD","n":5}"#, r#"{"a":"PROD","n":6}"#]
        .map(|call| decision(&policy, &mut Counters::new(), "t", call));
    assert_eq!(decided, ["allow", "deny"]);
    assert!(!found.policies.contains("prod"), "{}", found.policies);
}

#[test]
fn export_reports_known_values_and_permits_no_call_that_depends_on_them() {
    let when = |op: &str, value: &str| json!([{"path": "args.a[*]", "op": op, "value": [value]}]);
    let bytes = json!({"counter": "c", "window": "day", "scope": "grant", "max": 9,
        "increment_bytes": "args", "ask": "1h"});
    let source = json!({"set": "s", "rows": "result.a[*]", "field": "row.b"});
    for (entry, permitted, note) in [
        (json!({"deny_if": [{"conditions": when("not_known", "s")}]}), 0, "`not_known`"),
        (json!({"deny_if": [{"conditions": when("not_path_in", "/a")}]}), 0, "`not_path_in`"),
        (
            json!({"deny_if": [{"conditions": when("not_url_in", "https://a.example/")}]}),
            0,
            "`not_url_in`",
        ),
        (json!({"deny_if": [{"ask": "1h", "approvers": "owner", "wait": "9s"}]}), 0, "approvals"),
        (json!({"limits": [bytes]}), 0, "quotas"),
        (
            json!({"deny_if": [{"each": "args.a[*]", "conditions": when("not_in", "b")}]}),
            1,
            "`each`",
        ),
        (json!({"labels": ["l"], "wrap": true}), 1, "`wrap`"),
        (json!({"remember": [source]}), 1, "`remember`"),
    ] {
        let policy = json!({"version": "1", "sets": {"s": {"kind": "id"}}, "tools": {"t": entry}});
        let found = exported(&policy.to_string());
        assert_eq!(found.permitted, permitted, "{entry}");
        for wanted in [note, "counts as unknown"] {
            assert!(found.notes.iter().any(|it| it.message.contains(wanted)), "{entry}");
        }
    }
}

#[test]
fn a_round_trip_of_the_published_policies_allows_no_call_that_they_deny() {
    let mut allowed = 0;
    for line in stored("../policy/tests/data/calls.jsonl").lines() {
        let call: serde_json::Value = serde_json::from_str(line).unwrap();
        let original =
            stored(&format!("../../../deploy/policies/{}", call["policy"].as_str().unwrap()));
        let Ok(copy) = import(&exported(&original).policies, ImportOptions::default()) else {
            continue;
        };
        let (tool, arguments) = (call["tool"].as_str().unwrap(), call["arguments"].to_string());
        let decide = |text| decision(&check(text).unwrap(), &mut Counters::new(), tool, &arguments);
        if decide(&copy.policy) == "allow" {
            assert_eq!(decide(&original), "allow", "{line}");
            allowed += 1;
        }
    }
    assert!(allowed >= 5, "{allowed}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn any_sequence_of_tokens_gives_a_valid_policy_or_an_error(
        tokens in prop::collection::vec(prop::sample::select(Vec::from_iter(
            r#"context.input.a context.input principal action ( ) [ ] { } , ! - && || == <
            has like is in
               if then else .contains( .isEmpty() decimal( "a*" "\u{1}" "\x" "1.5" 1 true a :: ? é"#
                .split_whitespace(),
        )), 0..9),
    ) {
        let text = permit("t", &format!("when {{ {} }}", tokens.join(" ")));
        if let Ok(imported) = import(&text, ImportOptions::default()) {
            prop_assert!(check(&imported.policy).is_ok());
        }
    }
}

#[test]
fn export_reports_parsed_conditions_and_permits_no_call_that_depends_on_them() {
    let sql = json!({"dialect": "sqlite", "statements": ["select"]});
    let shell = json!({"commands": ["git status"]});
    for (step, path, op, value) in [
        ("require", "args.a", "sql", &sql),
        ("deny_if", "args.a[*]", "not_sql", &sql),
        ("require", "args.a", "shell", &shell),
        ("deny_if", "args", "not_shell", &shell),
    ] {
        let rule = json!({"conditions": [{"path": path, "op": op, "value": value}]});
        let found = exported(&json!({"version": "1", "tools": {"t": {step: [rule]}}}).to_string());
        let wanted = format!("Cedar cannot express this `{op}`");
        assert_eq!(found.permitted, 0);
        assert!(found.notes.iter().any(|it| it.message.contains(&wanted)));
    }
}
