//! Amounts, marks, external checks, and the detectors of card numbers and IBANs.

use proptest::prelude::*;
use serde_json::{Value, json};

use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{ConditionEdition, Delivery, Detector, Direction, Pin, Verdict, check, diff};

use crate::common::{document, load, rows, text};
use crate::counters::Counters;

/// Card numbers without their check digit.
const CARD_STARTS: &str = "4[0-9]{14}|4[0-9]{17}|5[1-5][0-9]{13}|2[3-6][0-9]{13}|3[47][0-9]{12}|\
    36[0-9]{11}|6011[0-9]{11}|65[0-9]{13}|35[3-8][0-9]{12}|62[0-9]{13,16}";
/// IBANs without their check digits.
const ACCOUNTS: &str = "DE[0-9]{18}|GB[A-Z]{4}[0-9]{14}|FR[0-9]{10}[A-Z0-9]{11}[0-9]{2}|\
    NL[A-Z]{4}[0-9]{10}|NO[0-9]{11}|CH[0-9]{17}|MT[A-Z]{4}[0-9]{23}|ES[0-9]{20}|IT[A-Z][0-9]{22}";
/// What can stand before and after a number.
const PLACES: [(&str, &str); 7] = [
    ("", ""),
    ("No. ", "."),
    ("x:", ", y"),
    ("\"", "\""),
    ("(", ")"),
    ("a\n", "\nb"),
    ("n=", "&m=1"),
];

#[test]
fn payments_are_decided_as_the_corpus_says() {
    let mut group = None;
    for row in rows(include_str!("../corpus/payments.jsonl")) {
        let row = row.root();
        if let Some(policy) = row.get("policy") {
            group = Some((load(policy.raw()), Counters::new()));
            continue;
        }
        let (policy, counters) = group.as_mut().unwrap();
        counters.inputs = policy.given_inputs(row).unwrap();
        let denied = counters.admit(policy, "t", row.get("args"), Pin::Free(None)).err();
        let came = denied.map(|it| (it.rule, it.reason.map(String::from)));
        assert_eq!(
            came,
            text(row, "deny").map(|rule| (rule, text(row, "reason"))),
            "{}",
            row.raw()
        );
    }
}

fn policy(tool: &Value) -> String {
    let marks = json!({"m": {"kinds": ["text", "text"], "expires": "1d"}});
    json!({"version": "1", "marks": marks, "tools": {"t": tool}}).to_string()
}

fn refused_by(send: &[&str]) -> Value {
    json!({"deny_if": [{"refused_by": {"check": "c", "send": send}}]})
}

#[test]
fn misused_fields_are_errors() {
    let when = |condition: Value| json!({"deny_if": [{"conditions": [condition]}]});
    let mark = |name: &str, values: &[&str]| json!({"mark": [{"name": name, "values": values}]});
    for (tool, code) in [
        (when(json!({"path": "args.a", "op": "gt", "value": 1, "sum": true})), "TB-POL-091"),
        (when(json!({"path": "args.a", "op": "eq", "value": "1", "as": "decimal"})), "TB-POL-091"),
        (when(json!({"path": "user.name", "op": "eq", "value": 1, "as": "decimal"})), "TB-POL-091"),
        (mark("other", &["args.a", "args.b"]), "TB-POL-092"),
        (mark("m", &["args.a"]), "TB-POL-092"),
        (mark("m", &["args.a[*]", "args.b[*]"]), "TB-POL-092"),
        (refused_by(&["args.a[0]"]), "TB-POL-093"),
        (json!({"require": refused_by(&[])["deny_if"]}), "TB-POL-093"),
    ] {
        let found = check(&policy(&tool)).unwrap_err();
        assert!(found.iter().any(|it| it.code == code), "{tool}: {found:?}");
    }
}

#[test]
fn a_check_gets_only_the_listed_arguments_and_adding_one_is_not_only_stricter() {
    let text = policy(&refused_by(&["args.to.iban", "args.amount", "args.absent"]));
    let arguments = document(r#"{"to":{"iban":"x","name":"y"},"amount":1.10,"note":"z"}"#);
    let Verdict::Allow(permit) = load(&text).decide("t", Some(arguments.root())) else { panic!() };
    let question = permit.deferred()[0].check.as_ref().unwrap();
    assert_eq!(question.arguments, r#"{"amount":1.10,"to":{"iban":"x"}}"#);
    let changes = diff(document(&policy(&json!({}))).root(), document(&text).root());
    assert_eq!(changes[0].direction, Direction::Changes);
}

#[test]
fn redaction_can_keep_the_last_digits() {
    let rules =
        ["cards", "ibans"].map(|find| json!({"find": find, "do": "redact", "keep_last": 4}));
    let message = r#"{"result":{"text":"5555-5555-5555-4444 and DE89 3704 0044 0532 0130 00"}}"#;
    let outcome =
        load(&policy(&json!({"results": rules}))).inspection(Some("t")).examine(message.as_bytes());
    let redacted = r#"{"result":{"text":"[redacted]4444 and [redacted]30 00"}}"#;
    assert_eq!(outcome.delivery, Delivery::Redacted(redacted.to_owned()));
}

fn found(detector: Detector, text: &str) -> Vec<&str> {
    let mut all = Vec::new();
    detector.each(text, &mut |range| all.extend(text.get(range)));
    all
}

#[test]
fn numbers_are_found_as_statements_print_them() {
    for (detector, before, number, after) in [
        (Detector::Cards, "05.01.2026 ", "4111 1111 1111 1111", ""),
        (Detector::Cards, "05/01/2026 ", "5555 5555 5555 4444", " 12.00"),
        (Detector::Cards, "%B", "4111111111111111", "^DOE/J^2712"),
        (Detector::Ibans, ":25:", "DE89370400440532013000", "EUR"),
        (Detector::Ibans, "?31", "DE89370400440532013000", "?32Name"),
        (Detector::Ibans, "", "GB82 WEST 123456 98765432", ""),
        (Detector::Ibans, "", "IT60 X 05428 11101 000000123456", ""),
    ] {
        assert_eq!(found(detector, &[before, number, after].concat()), [number]);
    }
}

#[test]
fn the_digits_of_an_iban_are_no_card_from_the_third_edition_on() {
    for iban in ["DE97 6002 0290 2328 1227 77", "AT68 3627 5103 6509 7851"] {
        let mut of_second = 0;
        Detector::Cards.each_by(ConditionEdition::Second, iban, &mut |_| of_second += 1);
        assert_eq!(of_second, 1, "{iban}");
        let text = format!("{iban}, 4111 1111 1111 1111");
        for detector in [Detector::Cards, Detector::CardsV2] {
            assert_eq!(found(detector, &text), ["4111 1111 1111 1111"]);
        }
    }
    assert_eq!(found(Detector::Cards, "AT69 3627 5103 6509 7851"), ["3627 5103 6509 7851"]);
}

#[test]
fn the_plain_names_have_the_further_ranges_and_spellings() {
    let cards = [
        "12200000000012",
        "13540000000012",
        "500000000000123",
        "670300000000123",
        "677100000000123",
    ];
    let cards = cards.map(|start| format!("{start}{}", luhn_digit(start)));
    let ibans = ["DE 89 3704 0044 0532 0130 00", "NL91.ABNA.0417.1643.00", "AT 611904300234573201"];
    let cards = cards.iter().map(|card| (Detector::Cards, Detector::CardsV2, &**card));
    for (first, second, text) in
        cards.chain(ibans.map(|it| (Detector::Ibans, Detector::IbansV2, it)))
    {
        assert_eq!((found(first, text), found(second, text)), (vec![text], vec![text]));
    }
}

#[test]
fn a_batch_with_too_many_marks_is_told_to_split() {
    let mark = json!({"name": "m", "values": ["args.all[*].a", "args.all[*].b"]});
    let policy = load(&policy(&json!({"mark": [mark]})));
    let arguments = json!({"all": vec![json!({"a": "x"}); 101]}).to_string();
    let arguments = parse(arguments, &ProfileLimits::CALL).unwrap();
    let Verdict::Deny(cause) = policy.decide("t", Some(arguments.root())) else {
        panic!("allowed")
    };
    let hint = policy.argument_hint(cause, "t", Some(arguments.root()));
    assert_eq!(hint.unwrap(), "A call can have at most 100 items; split it.");
}

#[test]
fn a_change_of_a_limits_conditions_is_never_only_stricter() {
    let limited = |conditions: &[&str]| {
        let mut limit = json!({"counter": "c", "window": "day", "scope": "grant", "max": 1});
        if !conditions.is_empty() {
            let all = conditions.iter().map(|path| json!({"path": path, "op": "eq", "value": 1}));
            limit["conditions"] = all.collect();
        }
        policy(&json!({"limits": [limit]}))
    };
    let all = [limited(&[]), limited(&["args.a"]), limited(&["args.a", "args.b"])];
    for (old, new) in all.iter().flat_map(|old| all.iter().map(move |new| (old, new))) {
        let changes = diff(document(old).root(), document(new).root());
        let mut directions = Vec::from_iter(changes.iter().map(|change| change.direction));
        directions.retain(|direction| *direction != Direction::Neutral);
        assert_eq!(directions, Vec::from_iter((old != new).then_some(Direction::Changes)));
    }
}

#[test]
fn other_long_numbers_are_no_cards() {
    for text in
        ["1700000000000004", "0.4111111111111111", "id_4111111111111111", "41111111111111110000"]
    {
        assert!(found(Detector::Cards, text).is_empty(), "{text}");
    }
}

fn luhn_digit(digits: &str) -> u32 {
    let doubled = |(at, digit): (usize, u32)| {
        if at % 2 == 0 { digit * 2 / 10 + digit * 2 % 10 } else { digit }
    };
    let sum: u32 =
        digits.chars().rev().filter_map(|c| c.to_digit(10)).enumerate().map(doubled).sum();
    (10 - sum % 10) % 10
}

fn iban_check_digits(country: &str, account: &str) -> u32 {
    let digits = String::from_iter(
        [account, country, "00"].concat().chars().map(|c| c.to_digit(36).unwrap().to_string()),
    );
    98 - digits.chars().fold(0, |rest, c| (rest * 10 + c.to_digit(10).unwrap()) % 97)
}

fn grouped(text: &str, sizes: &[usize], separator: &str) -> String {
    let mut chars = text.chars();
    let groups = sizes.iter().cycle().map(|size| String::from_iter(chars.by_ref().take(*size)));
    Vec::from_iter(groups.take_while(|group| !group.is_empty())).join(separator)
}

fn separators() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&["", " ", "-", "\u{a0}"][..])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn every_valid_card_number_is_found(
        start in CARD_STARTS,
        separator in separators(),
        (before, after) in prop::sample::select(&PLACES[..]),
    ) {
        let sizes: &[usize] = if start.len() < 15 { &[4, 6, 5] } else { &[4] };
        let card = grouped(&format!("{start}{}", luhn_digit(&start)), sizes, separator);
        let text = [before, &card, after].concat();
        prop_assert_eq!(found(Detector::Cards, &text), [&card]);
        let wrong = format!("{start}{}", (luhn_digit(&start) + 1) % 10);
        prop_assert!(found(Detector::Cards, &wrong).is_empty());
    }

    #[test]
    fn every_valid_iban_is_found(
        start in ACCOUNTS,
        separator in separators(),
        is_lower in any::<bool>(),
        (before, after) in prop::sample::select(&PLACES[..]),
    ) {
        let (country, account) = start.split_at(2);
        let check = iban_check_digits(country, account);
        let iban = grouped(&format!("{country}{check:02}{account}"), &[4], separator);
        let iban = if is_lower { iban.to_lowercase() } else { iban };
        let text = [before, &iban, after].concat();
        prop_assert_eq!(found(Detector::Ibans, &text), [&iban]);
        let wrong = format!("{country}{:02}{account}", check + 1);
        prop_assert!(found(Detector::Ibans, &wrong).is_empty());
    }
}
