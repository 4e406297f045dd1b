//! `results`: patterns, exceptions, sizes, and which parts of a message are searched.

mod detectors;
mod forms;
mod prefilters;

use proptest::prelude::*;
use proptest::test_runner::Config;
use regex_automata::meta::Regex;
use serde_json::{Value, json};

use tollbook_policy::{Delivery, FilterOutcome, Policy, check, parse_result};

use crate::control::document;

fn policy(rules: &[Value]) -> Policy {
    check(&document(&json!({"results": rules}))).unwrap()
}

fn redact(find: &str) -> Value {
    json!({"find": find, "do": "redact"})
}

fn pattern(value: &str) -> Value {
    json!({"find": "regex", "value": value, "do": "redact"})
}

fn examine(policy: &Policy, result: &impl std::fmt::Display) -> FilterOutcome {
    policy.inspection(Some("t")).examine(format!(r#"{{"id":"1","result":{result}}}"#).as_bytes())
}

/// What a client receives of a result that is one string; `None` if it is blocked.
fn given(policy: &Policy, text: &str) -> Option<String> {
    match examine(policy, &json!(text)).delivery {
        Delivery::Unchanged => Some(text.to_owned()),
        Delivery::Redacted(message) => {
            serde_json::from_str::<Value>(&message).unwrap()["result"].as_str().map(str::to_owned)
        }
        Delivery::Withheld(_) => None,
    }
}

fn reference(pattern: &str) -> Regex {
    Regex::new(&pattern.replace(r"\b", r"(?-u:\b)")).unwrap()
}

fn replaced(regex: &Regex, text: &str, with: impl Fn(&str) -> String) -> String {
    let mut rest = text.to_owned();
    for found in
        Vec::from_iter(regex.find_iter(text)).iter().rev().filter(|found| !found.is_empty())
    {
        rest.replace_range(found.range(), &with(text.get(found.range()).unwrap()));
    }
    rest
}

fn of_cases(cases: u32) -> Config {
    Config { cases, failure_persistence: None, ..Config::default() }
}

proptest! {
    #![proptest_config(of_cases(1_500))]
    #[test]
    fn a_pattern_redacts_what_another_engine_finds(
        value in r"(\\b|\^)?((a|b|é|\.|\(a\|ab\))([*+?]\??)?\|?){1,4}(\\b|\$)?",
        text in "[abé ]{0,12}",
    ) {
        let wanted = replaced(&reference(&value), &text, |_| "[redacted]".to_owned());
        prop_assert_eq!(given(&policy(&[pattern(&value)]), &text), Some(wanted));
    }
}

#[test]
fn exceptions_are_read_as_addresses_and_hosts() {
    let policy = policy(&[
        json!({"find": "urls", "except": ["https://a.com/x/"], "do": "redact"}),
        json!({"find": "emails", "except": ["a.com", "*.B.com"], "do": "redact"}),
    ]);
    for kept in ["(https://a.com/x/1).", "me@A.com", "me@x.b.com"] {
        assert_eq!(given(&policy, kept).unwrap(), kept);
    }
    for gone in ["https://a.com/x/../y", "https://a.com.evil/x/", "me@x.a.com", "me@xb.com"] {
        assert_eq!(given(&policy, gone).unwrap(), "[redacted]");
    }
}

#[test]
fn protocol_keywords_are_ignored_and_a_match_in_a_data_key_blocks() {
    let policy = policy(&[pattern("text|complete")]);
    let plain = examine(
        &policy,
        &r#"{"content":[{"type":"text","text":"\u00e9"}],"resultType":"complete","n":1e999}"#,
    );
    assert_eq!((plain.delivery, plain.text_bytes), (Delivery::Unchanged, 12));
    let data =
        examine(&policy, &json!({"structuredContent": {"content": [{"type": "text text"}]}}));
    assert_eq!((data.finds, data.text_bytes), (vec![("/tools/t/results/0".into(), 2)], 46));
    for result in [r#"{"structuredContent":[{"text":1}]}"#, r#"{"a":{"b":1,"b":2}}"#] {
        assert!(matches!(examine(&policy, &result).delivery, Delivery::Withheld(_)), "{result}");
    }
}

#[test]
fn searches_of_hostile_texts_terminate() {
    let all = policy(&["hidden", "secrets_v2", "urls", "emails"].map(redact));
    for (piece, is_found) in
        [("eyJ-", false), ("eyJ-AKIAAAAAAAAAAAAAAAAA-", true), ("a@", false), ("1://", false)]
    {
        let result = format!("\"{}\"", piece.repeat((4 << 20) / piece.len()));
        assert_eq!(examine(&all, &result).finds.len(), usize::from(is_found));
    }
    let quadratic = policy(&[pattern(".*x|a")]);
    assert_eq!(given(&quadratic, &"a".repeat(100_000)).unwrap(), "[redacted]");
    assert_eq!(given(&quadratic, &"b ".repeat(1 << 20)).unwrap(), "[redacted]");
    assert_eq!(given(&quadratic, &"ax".repeat(1 << 20)).unwrap().len(), 2 << 20);
    let growing = examine(&policy(&vec![pattern("."); 16]), &json!(vec!["a"; 1000]));
    assert!(matches!(growing.delivery, Delivery::Withheld(_)));
}

#[test]
fn labels_are_inserted_only_where_nothing_has_to_be_replaced() {
    let rules = r#"{"version":"1","tools":{"t":{"results":[{"find":"emails","do":"redact"}]}}}"#;
    let policy = check(rules).unwrap();
    let message = |result: &str| format!(r#"{{"id":"1","result":{result}}}"#);
    for (result, expected) in [
        (r#"{"a":1e999 } "#, Some(r#"{"a":1e999 ,"_meta":{"tollbook/labels":["x"]}} "#)),
        (
            r#"{"\u005fmeta":{"ä":1},"b":2}"#,
            Some(r#"{"\u005fmeta":{"ä":1,"tollbook/labels":["x"]},"b":2}"#),
        ),
        (r#"{"_meta":{"tollbook\/labels":["forged"]}}"#, None),
        (r#"{"_meta":{"a":1,"a":2}}"#, None),
        (r#"{"_meta":{}}"#, None),
        (r#"{"_meta":[1]}"#, None),
        (r#"{"_meta":null}"#, None),
        (r#"{"a":"ann@example.com"}"#, None),
        ("{ }", None),
        ("[1]", None),
    ] {
        let place = examine(&policy, &result).labels_place;
        let labelled = place.map(|place| {
            let (at, text) = place.insertion(&["x"]);
            let mut labelled = message(result);
            labelled.insert_str(at, &text);
            labelled.into_bytes()
        });
        assert_eq!(labelled, expected.map(|text| message(text).into_bytes()), "{result}");
    }
}

/// Without rules, sizes are counted without copying the text.
#[test]
fn labels_alone_count_the_text_that_rules_would_see() {
    let labelled = check(&document(&json!({"labels": ["public"]}))).unwrap();
    let ruled = policy(&[redact("emails")]);
    let long = format!(r#""{}""#, r#"\"Gr\u00f6\u00dfe\"\\\n"#.repeat(100));
    for (result, bytes) in [
        (&*long, 1100),
        (r#"{"content":[{"type":"text","text":"\ud83d\ude00ä"}]}"#, 6),
        (r#"{"structuredContent":{"type":"a\\"},"n":1e999}"#, 23),
        (r#"{"resultType":"complete"}"#, 0),
        (&*long, 1100),
    ] {
        let message = format!(r#"{{"id":"1","result":{result}}}"#);
        let inspection = labelled.inspection(Some("t"));
        let counted = inspection.examine(message.as_bytes());
        assert_eq!(counted.text_bytes, bytes, "{result}");
        assert_eq!(counted, examine(&ruled, &result), "{result}");
    }
}

#[test]
fn a_message_that_is_already_parsed_is_filtered_in_the_same_way() {
    let policy = policy(&[redact("emails")]);
    let inspection = policy.inspection(Some("t"));
    let messages: [&[u8]; 6] = [
        br#"{"result":"ann@example.com"}"#,
        br#"{"result":"ann example.com"}"#,
        br#"{"result":["a@b.example",1e999]}"#,
        br#"{"result":"","result":"a@b.example"}"#,
        b"{\"result\":\"\xff\"}",
        b"",
    ];
    for message in messages {
        let parsed = parse_result(message);
        let examined =
            inspection.examine_within(message, parsed.as_ref(), std::time::Duration::MAX);
        assert_eq!(examined, Some(inspection.examine(message)), "{message:?}");
    }
}

#[test]
fn data_counts_as_compact_json_whatever_its_shape() {
    let most = |bytes: usize| policy(&[json!({"find": "size", "value": bytes, "do": "withhold"})]);
    let labelled = check(&document(&json!({"labels": ["public"]}))).unwrap();
    let keys = (0..300).map(|at| (format!("customer-{at}"), json!(1234)));
    for data in [
        Value::Object(keys.collect()),
        json!({"all": Vec::from_iter(0..1000)}),
        json!(vec![json!([true, false, null, "", [], {}]); 100]),
        (0..100).fold(json!(1), |inner, _| json!([inner])),
    ] {
        let bytes = data.to_string().len();
        for result in [json!({"structuredContent": data}), json!({"data": data})] {
            assert_eq!(examine(&labelled, &result).text_bytes, bytes as u64);
            assert_eq!(examine(&most(bytes), &result).delivery, Delivery::Unchanged);
            let over = examine(&most(bytes - 1), &result).delivery;
            assert!(matches!(over, Delivery::Withheld(_)), "{result}");
        }
    }
}

#[test]
fn no_place_in_a_message_is_free_of_the_size_limit() {
    let policy = policy(&[json!({"find": "size", "value": 2000, "do": "withhold"})]);
    let long = "k".repeat(2100);
    let blocks = |block: Value, count| json!({"result": {"content": vec![block; count]}});
    for message in [
        blocks(json!({"type": "text", "text": ""}), 2001),
        blocks(json!({}), 2001),
        blocks(json!({"type": "a_word_of_my_own"}), 100),
        blocks(json!({"type": "text", "text": "a", &long: null}), 1),
        json!({"result": {"_meta": {&long: 1}}}),
        json!({"result": {}, &long: 1}),
        json!({"error": {"code": 1, "message": "", "data": {&long: 1}}}),
        json!({"method": long}),
        json!({"method": "ping", "id": long}),
    ] {
        let inspection = policy.inspection(Some("t"));
        let delivery = inspection.examine(message.to_string().as_bytes()).delivery;
        assert!(matches!(delivery, Delivery::Withheld(_)), "{message}");
    }
    let text = json!({"content": [{"type": "text", "text": "a".repeat(2000)}], "isError": false});
    assert_eq!(examine(&policy, &text).delivery, Delivery::Unchanged);
}

#[test]
fn rules_search_keys_outside_of_structured_content_and_patterns_search_numbers() {
    for rule in [redact("emails"), pattern("ann@")] {
        for place in ["_meta", "data", "rows"] {
            let result = json!({place: {"ann@acme.example": 1}});
            let delivery = examine(&policy(std::slice::from_ref(&rule)), &result).delivery;
            assert!(matches!(delivery, Delivery::Withheld(_)), "{result}");
        }
    }
    let result =
        r#"{"structuredContent":{"card":4111111111111111,"n":7},"ttlMs":1234567890123456}"#;
    assert_eq!(
        examine(&policy(&[pattern(r"\d{16}")]), &result).delivery,
        Delivery::Redacted(format!(
            r#"{{"id":"1","result":{}}}"#,
            result.replace("4111111111111111", r#""[redacted]""#)
        ))
    );
}

#[test]
fn a_chance_match_in_the_base64_of_a_file_is_ignored() {
    let line = format!("{0}/XY123456+{0}", "A".repeat(33));
    let image = |data: &str| json!({"type": "image", "mimeType": "image/png", "data": data});
    for action in ["redact", "withhold"] {
        let policy = policy(&[json!({"find": "regex", "value": "XY[0-9]{6}", "do": action})]);
        for (block, is_unchanged) in [
            (image(&line), true),
            (image(&format!("{line}\r\n{line}\r\nAA==\r\n")), true),
            (json!({"type": "audio", "data": line}), true),
            (json!({"resource": {"uri": "file:///a", "blob": line}}), true),
            (image("XY123456"), false),
            (image(&"XY123456\n".repeat(9)), false),
            (image(&format!("key={line}")), false),
            (json!({"type": "text", "data": line}), false),
            (json!({"type": "image", "text": line}), false),
            (json!({"blob": line}), false),
        ] {
            for place in ["content", "structuredContent"] {
                let delivery = examine(&policy, &json!({place: [block]})).delivery;
                assert_eq!(delivery == Delivery::Unchanged, is_unchanged, "{block}");
            }
        }
    }
}

#[test]
fn half_an_emoji_blocks_no_result_and_hides_no_match() {
    let policy = policy(&[redact("emails")]);
    for half in [r"\ud83d", r"\ude00", r"\ud83d\ud83d"] {
        let plain = examine(&policy, &format!(r#""plan {half}""#)).delivery;
        assert!(!matches!(plain, Delivery::Withheld(_)), "{plain:?}");
        let found = examine(&policy, &format!(r#""{half} ann@example.com""#)).delivery;
        assert!(matches!(&found, Delivery::Redacted(text) if !text.contains("ann@")), "{found:?}");
    }
}
