//! A learned policy allows every call that it was learned from, and little else.

use proptest::prelude::*;
use serde_json::json;

use tollbook_authoring::learn::{KnownArguments, LearnedPolicy, Learner, ObservedCall};
use tollbook_policy::check;
use tollbook_policy::json::{ProfileLimits, parse};

use crate::counters::Counters;
use crate::{decision, described};

fn learn(calls: &[String], margin: u32) -> LearnedPolicy {
    learn_with(Learner::default(), calls, margin)
}

fn learn_with(mut learner: Learner, calls: &[String], margin: u32) -> LearnedPolicy {
    for call in calls {
        let json = parse(call.clone(), &ProfileLimits::CALL).unwrap();
        let arguments = KnownArguments::Values(Some(json.root()));
        learner.call(ObservedCall { tool: "t", made: None, arguments });
    }
    learner.finish(margin).unwrap()
}

/// Values that are hard to put into a condition, as JSON.
const HARD: &str = r#"null true false 0 -0 1 1.0 1e2 -7 0.1 0.30000000000000004 0.30000000000000001
    1e-320 -1e-320 2.2250738585072014e-308 9007199254740991 -9007199254740991 9007199254740992
    123456.789 99999.99999 4503599627370497.5 0.123456789012345678 1e300
    "" "a" "A" "\u0061" "*.env" "\u0000" "a,b"
    "https://a.example/x" "https://a.example" "https://A.example/" "https://a.example/%2e%2e/x"
    "https://a.example?b" "https://a.example:443/" "http://127.0.0.1:8/" "https://u@a.example/"
    "https://a.example/\n" "https://a..example/" "https://0x7f.1/" [] {}"#;

fn value() -> impl Strategy<Value = String> {
    let hard = Vec::from_iter(HARD.split_whitespace().map(str::to_owned));
    prop::sample::select(hard).prop_recursive(6, 12, 3, |inner| {
        let list = prop::collection::vec(inner.clone(), 0..3);
        prop_oneof![list.prop_map(|all| format!("[{}]", all.join(","))), object(inner)]
    })
}

fn object(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    let keys = prop::sample::select(&["a", "A", "b", "a.b", "", "*", "é", "x\\\"y"][..]);
    prop::collection::btree_map(keys, value, 0..3).prop_map(|all| {
        let fields = all.iter().map(|(key, value)| format!("\"{key}\":{value}"));
        format!("{{{}}}", Vec::from_iter(fields).join(","))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn every_learned_call_is_allowed(
        calls in prop::collection::vec(object(value()), 1..5),
        alike in prop::collection::vec(value(), 0..3),
        repeats in prop::sample::select(&[1_usize, 12][..]),
        margin in prop::sample::select(&[0_u32, 20, 300][..]),
    ) {
        let alike = Vec::from_iter(alike.iter().map(|value| format!("{{\"b\":{value}}}")));
        for calls in [calls, alike] {
            let all = Vec::from_iter(calls.iter().cycle().take(calls.len() * repeats).cloned());
            let learned = learn(&all, margin);
            let policy = check(&learned.policy).unwrap();
            for call in &calls {
                let decided = decision(&policy, &mut Counters::new(), "t", call);
                prop_assert_eq!(decided, "allow", "{} under {}", call, learned.policy);
            }
        }
    }
}

#[test]
fn a_call_that_differs_in_one_learned_respect_is_denied() {
    let call = |at: usize| {
        let mut call = json!({
            "amount": 10 + at % 91, "currency": (["eur", "usd"][at % 2]),
                "note": format!("note {at}"),
            "url": format!("https://shop.example/orders/{at}"), "order_id": at,
            "items": [{"sku": (["A1", "B2"][at % 2])}], "api_key": "hunter2-hunter2",
        });
        if at.is_multiple_of(3) {
            call["callback"] = "https://hooks.example/done".into();
        }
        call
    };
    let learned = learn(&Vec::from_iter((0..200).map(|at| call(at).to_string())), 20);
    let policy = check(&learned.policy).unwrap();
    assert_eq!(policy.warnings(), []);
    assert!(!learned.policy.contains("hunter2"));
    let open = learned.tools[0].arguments.iter().filter(|argument| argument.open);
    let open = Vec::from_iter(open.map(|argument| &*argument.path));
    assert_eq!(open, ["args.api_key", "args.items[*]", "args.note", "args.order_id"]);
    for (key, value, wanted) in [
        ("amount", json!(120), "allow"),
        ("amount", json!(8), "allow"),
        ("note", json!("anything"), "allow"),
        ("order_id", json!(99_999), "allow"),
        ("url", json!("https://shop.example/other"), "allow"),
        ("amount", json!(121), "deny"),
        ("amount", json!(7), "deny"),
        ("amount", json!("50"), "deny"),
        ("amount", json!(null), "deny"),
        ("currency", json!("gbp"), "deny"),
        ("url", json!("https://shop.example.evil.example/"), "deny"),
        ("callback", json!("https://hooks.example@evil.example/"), "deny"),
        ("items", json!([{"sku": "A1"}, {"sku": "C3"}]), "deny"),
        ("other", json!(1), "deny"),
    ] {
        let mut changed = call(1);
        changed[key] = value;
        let decided = decision(&policy, &mut Counters::new(), "t", &changed.to_string());
        assert_eq!(decided, wanted, "{changed}");
    }
}

#[test]
fn repeated_dates_and_ids_stay_open_and_repeated_recipients_do_not() {
    for (key, first, later, wanted) in [
        ("due", json!("2030-01-01T10:00:00Z"), json!("2030-02-01T10:00:00Z"), "allow"),
        ("arrival", json!("1 March 2030"), json!("2 March 2030"), "allow"),
        ("on", json!("31.01.2030"), json!("01.02.2030"), "allow"),
        ("start", json!(1_900_000_000), json!(1_900_086_400), "allow"),
        ("ticketId", json!(7), json!(800), "allow"),
        ("order_id", json!("o_1"), json!("o_2"), "allow"),
        ("project_id", json!("staging"), json!("prod"), "deny"),
        ("recipient_id", json!(7), json!(8), "deny"),
        ("max_per_day", json!(7), json!(800), "deny"),
        ("address", json!("10.0.0.1"), json!("10.0.0.2"), "deny"),
    ] {
        let policy = check(&learn(&vec![json!({key: first}).to_string(); 6], 20).policy).unwrap();
        let call = json!({key: later}).to_string();
        assert_eq!(decision(&policy, &mut Counters::new(), "t", &call), wanted, "{key}");
    }
}

#[test]
fn unseen_tools_arguments_and_values_can_need_approval() {
    let mut learner = Learner::default();
    learner.ask_for_unseen();
    let used = json!({"name": "t", "inputSchema": {"properties": {"memo": {}}}});
    learner.describe_server(
        None,
        described(&[used, json!({"name": "u"}), json!({"name": "run_shell"})]),
    );
    let calls = ["a", "b"].map(|payee| json!({"amount": 10, "payee": payee}).to_string());
    let policy = check(&learn_with(learner, &calls, 20).policy).unwrap();
    assert_eq!(policy.warnings(), []);
    let mut counters = Counters::new();
    assert!(counters.add_known(&policy.sets()[0], "a"));
    for (tool, call, wanted) in [
        ("t", r#"{"amount":11,"payee":"a"}"#, "allow"),
        ("t", r#"{"amount":11,"payee":"c"}"#, "ask"),
        ("t", r#"{"amount":99,"payee":"a"}"#, "ask"),
        ("t", r#"{"payee":"a"}"#, "ask"),
        ("t", r#"{"amount":11,"memo":"a"}"#, "ask"),
        ("t", r#"{"amount":11,"undeclared":"a"}"#, "deny"),
        ("u", "{}", "ask"),
        ("run_shell", "{}", "deny"),
    ] {
        assert_eq!(decision(&policy, &mut counters, tool, call), wanted, "{tool} {call}");
    }
}

#[test]
fn rates_are_the_peaks_of_one_grant_with_the_margin() {
    let mut learner = Learner::default();
    let names = ["q".to_owned()];
    for (minute, grant, calls) in [(0, "a", 10), (0, "b", 7), (1, "a", 5), (24 * 60, "a", 9)] {
        for _ in 0..calls {
            let (made, arguments) =
                (Some((grant, minute * 60_000_000)), KnownArguments::Names(&names));
            learner.call(ObservedCall { tool: "t", made, arguments });
        }
    }
    let learned = learner.finish(20).unwrap();
    assert_eq!(learned.tools[0].limits, Some([Some(12), Some(18)]));
    let (policy, mut counters) = (check(&learned.policy).unwrap(), Counters::new());
    let allowed =
        (0..20).filter(|_| decision(&policy, &mut counters, "t", r#"{"q":1}"#) == "allow");
    assert_eq!(allowed.count(), 12);
}

#[test]
fn a_learned_policy_labels_the_results_that_other_policies_test() {
    let mut learner = Learner::default();
    let arguments = KnownArguments::Values(None);
    learner.call(ObservedCall { tool: "read_email", made: None, arguments });
    let policy = check(&learner.finish(0).unwrap().policy).unwrap();
    assert_eq!(Vec::from_iter(policy.labels()), ["private", "untrusted"]);
}

#[test]
fn a_limit_comes_only_from_calls_that_span_its_window() {
    for (seconds, limits) in [(5, [None; 2]), (3_600, [Some(1), None]), (86_400, [Some(1); 2])] {
        let mut learner = Learner::default();
        for time in [0, seconds * 1_000_000] {
            let made = Some(("a", time));
            learner.call(ObservedCall { tool: "t", made, arguments: KnownArguments::Names(&[]) });
        }
        let learned = learner.finish(0).unwrap();
        assert_eq!(learned.tools[0].limits, Some(limits));
        assert_eq!(check(&learned.policy).unwrap().limits().len(), limits.iter().flatten().count());
    }
}

#[test]
fn a_policy_that_keeps_the_active_rules_only_narrows_it() {
    let mut learner = Learner::default();
    let large = json!({"path": "args.amount", "op": "gt", "value": 100});
    learner.keep_rules_of(json!({"version": "1", "hide": ["drop"], "tools": {
        "pay": {"deny_if": [{"ask": "1h", "conditions": [large]}]}, "unused": {}
    }}));
    for (tool, amount) in [("pay", 50), ("pay", 200), ("removed", 1)] {
        let arguments = parse(json!({"amount": amount}).to_string(), &ProfileLimits::CALL).unwrap();
        let arguments = KnownArguments::Values(Some(arguments.root()));
        learner.call(ObservedCall { tool, made: None, arguments });
    }
    let policy = check(&learner.finish(0).unwrap().policy).unwrap();
    for (tool, call, wanted) in [
        ("pay", r#"{"amount":50}"#, "allow"),
        ("pay", r#"{"amount":200}"#, "ask"),
        ("pay", r#"{"amount":50,"to":"eve"}"#, "deny"),
        ("unused", "{}", "deny"),
        ("removed", r#"{"amount":1}"#, "deny"),
    ] {
        assert_eq!(decision(&policy, &mut Counters::new(), tool, call), wanted, "{tool} {call}");
    }
    assert!(policy.names_tool("drop"));
}
