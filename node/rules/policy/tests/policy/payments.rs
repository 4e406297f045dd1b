//! Amounts, marks, external checks, and the detectors of card numbers and IBANs.

use proptest::prelude::*;
use serde_json::{Value, json};

use tollbook_policy::{Counters, Delivery, Detector, Direction, Pin, Verdict, check, diff};

use crate::common::{document, load, rows, text};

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
