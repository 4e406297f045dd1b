//! A detector finds the same in every form in which a server or an agent can send a value.

use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{
    CallInputs, ConditionEdition, Delivery, Pin, Policy, PolicyStack, Verdict, check,
};

use super::detectors::{FIRST_FORMATS, FURTHER_FORMATS, NAMED_VALUES, made_up};
use super::{document, given, pattern, policy, redact};

/// The name of a field, and the format of a value that only this name marks as secret.
const NAMED_FIELDS: [(&str, &str); 15] = [
    ("password", "<A12>7"),
    ("password", r#"Xk2<A4>["\\]<A4>"#),
    ("DB_PASSWORD", "[a-z]{12}"),
    ("user[password]", "<A12>7"),
    ("api_key", "<H32>"),
    ("X-Api-Key", "<A32>"),
    ("client_secret", "<U32>"),
    ("accessToken", "<H40>"),
    ("pass\u{200b}word", "<A12>7"),
    ("SecretAccessKey", "<B40>"),
    ("tokens", "<H40>"),
    ("passwords", "<A12>7"),
    ("api_keys", "<H32>"),
    ("secrets", "<H32>"),
    ("client-key-data", "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t<H40>"),
];
const OTHER_SAMPLES: [(&str, &str); 10] = [
    ("cards", "4111 1111 1111 1111"),
    ("cards", "6799123456789017"),
    ("cards", "3782-822463-10005"),
    ("ibans", "DE89370400440532013000"),
    ("ibans", "DE 89 3704 0044 0532 0130 00"),
    ("emails", "ann.lee@example.com"),
    ("urls", "https://example.com/a?b=1"),
    ("hidden", "\u{e0041}"),
    (
        "secrets",
        "-----BEGIN PRIVATE KEY-----\n\
         MC4CAQAwBQYDK2VwBCIEIGq8Zr8kW3nVq6Tb1xLd9Hs4Mc7pXk29fjq7Lp0aB3dE\n\
         -----END PRIVATE KEY-----",
    ),
    ("secrets", "ghp_aB3dE5gH7jK9mN1pQ3sT5vW7yZ9bC1dE3fG5"),
];
const INVISIBLE: [&str; 8] =
    ["\u{200b}", "\u{200d}", "\u{ad}", "\u{e0041}", "\0", r"\u200b", "&#8203;", "%E2%80%8B"];

struct DetectorRules {
    redacting: Policy,
    withholding: Policy,
    /// `None` if `has` does not know the detector.
    denying: Option<PolicyStack>,
}

fn denying(path: &str, detector: &str) -> Option<PolicyStack> {
    let has = json!({"conditions": [{"path": path, "op": "has", "value": detector}]});
    let policy = check(&document(&json!({"deny_if": [has]}))).ok()?;
    Some(std::sync::Arc::new(policy).into())
}

fn denies(stack: &PolicyStack, arguments: &Value, edition: ConditionEdition) -> bool {
    let arguments = parse(arguments.to_string(), &ProfileLimits::CALL).unwrap();
    let inputs = CallInputs::unknown(edition);
    let (verdict, _) = stack.decide_with("t", Some(arguments.root()), Pin::Free(None), inputs);
    matches!(verdict, Verdict::Deny(_))
}

/// Data as it is, as JSON in a text, and as JSON in a string of that JSON.
fn encodings(data: &Value) -> [Value; 4] {
    let pretty = format!("Found:\n{data:#}\n");
    let nested = json!({"body": data.to_string()}).to_string();
    [data.clone(), data.to_string().into(), pretty.into(), nested.into()]
}

/// The shapes in which data gives a value a name.
fn named_shapes(name: &str, value: &str) -> [Value; 7] {
    [
        json!({name: value}),
        json!({"rows": [{"id": 7, name: [value]}]}),
        json!([{"name": name, "value": value}]),
        json!({"Name": name, "Type": "SecureString", "Value": value}),
        json!({"ParameterKey": name, "ParameterValue": value}),
        // Sorted by key, the value comes first.
        json!({"Value": value, "key": name}),
        json!({name: {"sensitive": true, "value": value}}),
    ]
}

impl DetectorRules {
    fn of(detector: &str) -> Self {
        Self {
            redacting: policy(&[redact(detector)]),
            withholding: policy(&[json!({"find": detector, "do": "withhold"})]),
            denying: denying("args", detector),
        }
    }

    /// `expected` is the data after redaction, which equals `data` if nothing may match.
    #[track_caller]
    fn assert_in_every_form(&self, data: &Value, expected: &Value) {
        let has_match = data != expected;
        for (sent, wanted) in encodings(data).iter().zip(encodings(expected)) {
            let messages = |part: &Value| {
                let text = part.as_str().map_or_else(|| part.to_string(), str::to_owned);
                [
                    json!({"id": 1, "result": {"content": [{"type": "text", "text": text}]}}),
                    json!({"id": 1, "result": {"structuredContent": {"data": part}}}),
                    json!({"id": 1, "error": {"code": 1, "message": "no", "data": part}}),
                ]
            };
            for (message, wanted) in messages(sent).iter().zip(messages(&wanted)) {
                self.assert_filtered(message, &wanted);
            }
            if let Some(stack) = &self.denying {
                let is_denied = denies(stack, &json!({"body": sent}), ConditionEdition::default());
                assert_eq!(is_denied, has_match, "{sent}");
            }
        }
    }

    #[track_caller]
    fn assert_filtered(&self, message: &Value, wanted: &Value) {
        let bytes = message.to_string().into_bytes();
        let rules = self.redacting.inspection(Some("t"));
        let outcome = rules.examine(&bytes);
        let delivered = match &outcome.delivery {
            Delivery::Unchanged => message.clone(),
            Delivery::Redacted(text) => text.parse().unwrap(),
            Delivery::Withheld(why) => panic!("{why}: {message}"),
        };
        assert_eq!(delivered, *wanted, "{message}");
        // Just below the worst case, the prefilters decide what is searched.
        let limit = rules.cost(bytes.len()).mul_f64(0.99);
        let prefiltered = rules.examine_within(&bytes, None, limit);
        assert!(prefiltered.is_none_or(|it| it == outcome), "{message}");
        let withheld = self.withholding.inspection(Some("t")).examine(&bytes).delivery;
        assert_eq!(matches!(withheld, Delivery::Withheld(_)), message != wanted, "{message}");
    }

    #[track_caller]
    fn assert_in_every_shape(&self, name: &str, value: &str, redacted: &str) {
        for (data, expected) in named_shapes(name, value).iter().zip(named_shapes(name, redacted)) {
            self.assert_in_every_form(data, &expected);
        }
    }
}

#[test]
fn every_sample_has_the_same_matches_in_every_form() {
    let runner = &mut TestRunner::deterministic();
    let secrets = DetectorRules::of("secrets");
    for format in FIRST_FORMATS.split_whitespace().chain(FURTHER_FORMATS.split_whitespace()) {
        secrets.assert_in_every_shape("note", &made_up(format, runner), "[redacted]");
    }
    for (before, format, after) in NAMED_VALUES {
        let text = format!("{before}{}{after}", made_up(format, runner));
        let redacted = format!("{before}[redacted]{after}");
        assert_eq!(given(&secrets.redacting, &text).unwrap(), redacted);
        secrets.assert_in_every_shape("note", &text, &redacted);
    }
    for (name, format) in NAMED_FIELDS {
        secrets.assert_in_every_shape(name, &made_up(format, runner), "[redacted]");
    }
    let key = made_up("<H40>", runner);
    secrets.assert_in_every_shape("Authorization", &format!("Basic {key}"), "Basic [redacted]");
    secrets.assert_in_every_shape("Cookie", &format!("a=1; sid={key}"), "a=1; sid=[redacted]");
    secrets.assert_in_every_form(&json!(["--token", key]), &json!(["--token", "[redacted]"]));
    let command = |password: &str| json!(["login", "--password", password, "--quiet"]);
    secrets.assert_in_every_form(&command("Xk29fjq7Lp"), &command("[redacted]"));
    let pair = json!({"id": made_up("AKIA[A-Z]{16}", runner), "key": made_up("<B40>", runner)});
    secrets.assert_in_every_form(&pair, &json!({"id": "[redacted]", "key": "[redacted]"}));
    for (detector, sample) in OTHER_SAMPLES {
        let mark = if detector == "hidden" { "" } else { "[redacted]" };
        let rules = DetectorRules::of(detector);
        rules.assert_in_every_shape(
            "note",
            &format!("see {sample} now"),
            &format!("see {mark} now"),
        );
    }
}

#[test]
fn ids_and_tokens_that_an_agent_passes_on_stay_in_every_form() {
    let runner = &mut TestRunner::deterministic();
    let secrets = DetectorRules::of("secrets");
    for (name, format) in [
        ("nextPageToken", "<A32>"),
        ("starting_token", "<A32>"),
        ("confirm_token", "<H32>"),
        ("session_id", "<H8>-<H4>-<H4>-<H4>-<H12>"),
        ("sessionId", "sess_<A24>"),
        ("token", "0x<H40>"),
        ("token", "2027-01-04T10:00:00Z"),
        ("pwd", "/home/anna/proj1"),
        ("id", "<H40>"),
        ("key", "<A32>"),
        ("idempotency_key", "<H32>"),
        ("password", "Enter your password"),
        ("max_tokens", "128000"),
        ("MAX_TOKENS", "128000"),
        ("tokens", "internationalization"),
        ("page_tokens", "<H32>"),
        ("keys", "<H32>"),
        ("publicKeyData", "<H40>"),
        ("secrets", "database1"),
        ("secrets", "s3-backup-credentials"),
        ("secrets", "default-token-x7k2p"),
        ("secrets", r"sh\.helm\.release\.v1\.myapp\.v12"),
        ("tokens", "Donaudampfschifffahrt"),
        ("tokens", "ORD-2024-000123456"),
        ("design_tokens", "--font-size-16px"),
        ("api_keys", "billing-prod-2024-eu1"),
        ("secrets", "arn:aws:ssm:us-east-1:123456789012:parameter/db"),
    ] {
        let value = made_up(format, runner);
        secrets.assert_in_every_shape(name, &value, &value);
    }
    let id = made_up("<H32>", runner);
    let columns = json!({"required": ["password", "address1"], "type": "token", "id": id});
    secrets.assert_in_every_form(&columns, &columns);
    for name in ["sessionid", "JSESSIONID"] {
        secrets.assert_in_every_shape(name, &made_up("<H32>", runner), "[redacted]");
    }
}

#[test]
fn an_invisible_character_hides_nothing_in_any_order_of_rules() {
    let samples = OTHER_SAMPLES.map(|(detector, sample)| (redact(detector), sample));
    let samples = samples.into_iter().filter(|(rule, _)| rule["find"] != "hidden");
    for (rule, sample) in samples.chain([(pattern("W[0-9]{7}"), "W2378156")]) {
        let mut withholding = rule.clone();
        withholding["do"] = "withhold".into();
        let withholding = policy(&[withholding]);
        let orders = [
            policy(std::slice::from_ref(&rule)),
            policy(&[rule.clone(), redact("hidden")]),
            policy(&[redact("hidden"), rule.clone()]),
        ];
        for (invisible, at) in
            INVISIBLE.iter().flat_map(|it| (1..sample.len()).map(move |at| (it, at)))
        {
            let (head, tail) = sample.split_at(at);
            let text = format!("see {head}{invisible}{tail} now");
            for policy in &orders {
                assert_eq!(given(policy, &text).unwrap(), "see [redacted] now", "{text:?}");
            }
            assert_eq!(given(&withholding, &text), None, "{text:?}");
        }
    }
    // Without the character, the number would be the end of a word.
    let first = policy(&[redact("hidden"), redact("cards")]);
    assert_eq!(given(&first, "no\u{200b}4111111111111111").unwrap(), "no[redacted]");
}

#[test]
fn earlier_editions_decide_as_they_did() {
    for (path, detector, arguments) in [
        ("args", "secrets", json!({"url": "postgres://app:Xk29fjq7Lp@db/shop"})),
        ("args", "secrets_v2", json!({"body": {"password": "Qm7xT2vLp9Zr4k"}})),
        ("args.password", "secrets_v2", json!({"password": "Qm7xT2vLp9Zr4k"})),
        ("args", "secrets_v2", json!({"body": "passwords: Qm7xT2vLp9Zr4k"})),
        ("args", "secrets_v2", json!({"body": "client-key-data: LS0tLS1CRUdJTiBFWS0tLS0t"})),
        ("args", "cards", json!({"card": "6799123456789017"})),
        ("args", "cards_v2", json!({"card": "41111111\u{200b}11111111"})),
        ("args", "ibans", json!({"iban": "DE 89 3704 0044 0532 0130 00"})),
    ] {
        let stack = denying(path, detector).unwrap();
        let decisions = ConditionEdition::ALL.map(|edition| denies(&stack, &arguments, edition));
        assert_eq!(decisions, [false, false, false, true], "{arguments}");
    }
}

#[test]
fn the_mark_of_a_redaction_is_found_anywhere_in_the_arguments() {
    let stack = denying("args", "redactions").unwrap();
    for (arguments, has_mark) in [
        (json!({"edits": [{"new": "key = [redacted]\n"}]}), true),
        (json!({"url": "https://a.example/?sig=%5Bredacted%5D"}), true),
        (json!({"uri": "about:redacted"}), true),
        (json!({"text": "The report was redacted [1]."}), false),
    ] {
        assert_eq!(
            denies(&stack, &arguments, ConditionEdition::default()),
            has_mark,
            "{arguments}"
        );
    }
}

#[test]
fn a_signed_link_loses_its_signature_unless_its_tool_may_return_it() {
    let runner = &mut TestRunner::deterministic();
    let keeping =
        |tool| policy(&[json!({"find": "secrets", "do": "redact", "keep_links_of": [tool]})]);
    let (own, other) = (keeping("t"), keeping("other"));
    for (start, format) in [
        ("X-Amz-Date=20260701T090000Z&X-Amz-Signature=", "<H64>"),
        (
            "X-Goog-Credential=ci%40a.example%2F20260701%2Fauto%2Fgoog4_request&X-Goog-Signature=",
            "<H512>",
        ),
        ("Expires=1790000000&Signature=", "<A80>~<A80>__"),
        ("sv=2024-11-04&amp;sig=", "<A20>%2B<A20>%3D"),
        ("token=", "GHSAT0<A34>"),
    ] {
        let link = format!("https://files.example/a.pdf?{start}{}", made_up(format, runner));
        let broken = format!("https://files.example/a.pdf?{start}[redacted]");
        assert_eq!(given(&other, &link).unwrap(), broken);
        let key = made_up("<H32>", runner);
        let text =
            |key: &str| format!("api_key={key} {link} https://u:{key}@a.example/?api_key={key}");
        assert_eq!(given(&own, &text(&key)).unwrap(), text("[redacted]"));
    }
}

#[test]
fn a_list_that_is_sent_as_one_block_for_each_item_is_still_a_list() {
    let result = |key: &str| {
        let blocks = ["run", "--token", key].map(|text| json!({"type": "text", "text": text}));
        json!({"id": 1, "result": {"content": blocks}})
    };
    let key = made_up("<A32>", &mut TestRunner::deterministic());
    DetectorRules::of("secrets").assert_filtered(&result(&key), &result("[redacted]"));
}
