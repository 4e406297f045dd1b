//! Known values, `each`, and limits that ask or that count decimals or bytes.

use proptest::prelude::*;
use serde_json::{Value, json};

use tollbook_policy::ValueKind::{Account, Email, Host, Id};
use tollbook_policy::{Direction, Pin, Policy, diff, layout};

use crate::common::{document, load};
use crate::counters::Counters;

fn text(tool: &Value) -> String {
    let sets = json!({"own": {"kind": "email"}, "all": {"kind": "email", "shared": true}});
    json!({"version": "1", "sets": sets, "tools": {"a": tool}}).to_string()
}

fn when(path: &str, op: &str, value: impl Into<Value>) -> Value {
    json!({"path": path, "op": op, "value": value.into()})
}

fn asking(conditions: &[Value]) -> Value {
    json!({"deny_if": [{"conditions": conditions, "ask": "1h"}]})
}

fn knowing(policy: &Policy) -> Counters {
    let mut counters = Counters::new();
    for set in policy.sets() {
        assert!(counters.add_known(set, &format!("{}@x.example", set.name)));
    }
    counters
}

/// `allow`, or the denial's reason. The trace must agree.
fn decide(policy: &Policy, counters: &mut Counters, arguments: &str) -> &'static str {
    let json = document(arguments);
    let steps = policy.trace("a", Some(json.root()), counters).steps;
    let denied = counters.admit(policy, "a", Some(json.root()), Pin::Free(None)).err();
    assert_eq!(steps.iter().any(|step| step.denies), denied.is_some(), "{arguments}");
    assert_eq!(steps.iter().any(|step| step.decides), denied.is_some(), "{arguments}");
    denied.map_or("allow", |denied| denied.reason.unwrap_or("deny"))
}

fn expect(tool: &Value, calls: &[(&str, &str)]) {
    let policy = load(&text(tool));
    assert_eq!(load(&layout(&text(tool)).unwrap()).digest(), policy.digest());
    let mut counters = knowing(&policy);
    for (arguments, expected) in calls {
        assert_eq!(decide(&policy, &mut counters, arguments), *expected, "{arguments}");
    }
}

#[test]
fn spellings_of_one_value_are_equal() {
    for (kind, written, normal) in [
        (Email, "Ben.O'Neil+x@Example.COM", "ben.o'neil+x@example.com"),
        (Host, "HTTPS://Docs.Example.com/a/@b?c#d", "docs.example.com"),
        (Host, "www.example.com/a", "www.example.com"),
        (Host, "http://example.com:8080", "example.com:8080"),
        (Account, "de89 3704 0044 0532 0130 00", "DE89370400440532013000"),
        (Id, "Zoë Smith", "Zoë Smith"),
    ] {
        assert_eq!(kind.normalize(written).as_deref(), Some(normal));
        assert_eq!(kind.normalize(normal).as_deref(), Some(normal));
    }
}

#[test]
fn look_alike_padded_and_split_values_equal_no_known_value() {
    for (kind, known) in
        [(Email, "kai@a.example"), (Host, "kai.example"), (Account, "KA1234"), (Id, "kai")]
    {
        let (first, rest) = known.split_at(1);
        for sign in [" ", "\t", "\n", "\0", "\u{a0}", "\u{200b}", "\u{202e}", ",", ";", ".", "%20"]
        {
            for changed in
                [[sign, known].concat(), [known, sign].concat(), [first, sign, rest].concat()]
            {
                assert_ne!(kind.normalize(&changed).as_deref(), Some(known), "{changed:?}");
            }
        }
        for look_alike in ["\u{212a}", "\u{43a}", "\u{ff4b}"] {
            assert_ne!(kind.normalize(&[look_alike, rest].concat()).as_deref(), Some(known));
        }
    }
    for url in [
        "https://a.example@b.example/",
        "a.example:1@b.example",
        "https://a.example\\@b.example",
        "https://a.example#@b.example",
        "https://a.example/,https://b.example",
        "a.example/ b.example",
        "//a.example",
        "file://a.example/",
        "a.example:+1",
    ] {
        assert_eq!(Host.normalize(url), None, "{url}");
    }
}

#[test]
fn every_element_must_be_in_one_of_the_sets() {
    let many = |count| json!({"to": vec!["own@x.example"; count]}).to_string();
    expect(
        &asking(&[when("args.to", "not_known", ["own", "all"])]),
        &[
            (r#"{"to":"OWN@x.example"}"#, "allow"),
            (r#"{"to":["own@x.example","all@x.example"]}"#, "allow"),
            (r#"{"to":[]}"#, "allow"),
            (r#"{"to":""}"#, "allow"),
            ("{}", "allow"),
            (&many(256), "allow"),
            (&many(257), "ask"),
            (r#"{"to":["own@x.example","eve@x.example"]}"#, "ask"),
            (r#"{"to":"own@x.example, eve@x.example"}"#, "ask"),
            (r#"{"to":[["own@x.example"]]}"#, "ask"),
            (r#"{"to":{"own@x.example":1}}"#, "ask"),
            (r#"{"to":"own@x.example","To":"eve@x.example"}"#, "indeterminate"),
        ],
    );
    let hidden = r#"{"to":[{"at":"own@x.example"},{"AT":"eve@x.example"}]}"#;
    expect(&asking(&[when("args.to[*].at", "not_known", "own")]), &[(hidden, "ask")]);
}

proptest! {
    #[test]
    fn each_matches_if_one_element_alone_would(
        items in prop::collection::vec((0..5_usize, 0..4_usize), 0..5),
    ) {
        let names = json!(["own@x.example", "eve@x.example", "a@home.example", 1, null]);
        let sizes = [json!(1), json!(9), json!("9"), json!(null)];
        let conditions = |row: &str| [
            when(&format!("{row}.at"), "not_regex", r"@home\.example$"),
            when(&format!("{row}.at"), "not_known", "own"),
            when(&format!("{row}.size"), "gt", 5),
        ];
        let mut each = asking(&conditions("args.all[*]"));
        each["deny_if"][0]["each"] = "args.all[*]".into();
        let passes = |tool: &Value, arguments: &Value| {
            let policy = load(&text(tool));
            decide(&policy, &mut knowing(&policy), &arguments.to_string()) == "allow"
        };
        let item = |(at, size): &(usize, usize)| json!({"at": names[*at], "size": sizes[*size]});
        let items = Vec::from_iter(items.iter().map(item));
        let alone = items.iter().all(|item| passes(&asking(&conditions("args")), item));
        prop_assert_eq!(passes(&each, &json!({"all": items})), alone);
    }
}

#[test]
fn a_rule_asks_always_or_unless_a_place_is_allowed() {
    expect(&json!({"deny_if": [{"ask": "1h"}]}), &[("{}", "ask"), ("null", "ask")]);
    expect(
        &asking(&[when("args.at", "not_url_in", ["https://a.example/"])]),
        &[
            (r#"{"at":"https://a.example/b"}"#, "allow"),
            (r#"{"at":"https://a.example@b.example/"}"#, "ask"),
        ],
    );
    expect(
        &asking(&[when("args.at", "not_path_in", ["/srv"])]),
        &[(r#"{"at":"/srv/a"}"#, "allow"), (r#"{"at":"/srv/../etc"}"#, "ask")],
    );
}

fn limited(mut limit: Value) -> Value {
    for (name, value) in [("counter", "c"), ("window", "day"), ("scope", "owner")] {
        limit[name] = value.into();
    }
    json!({"limits": [limit]})
}

#[test]
fn limits_count_decimals_and_bytes_exactly() {
    let money = json!({"increment_from": "args.n", "decimals": 2, "max": 0.3, "ask": "1h"});
    expect(
        &limited(money),
        &[
            (r#"{"n":0.1}"#, "allow"),
            (r#"{"n":0.001}"#, "amount"),
            (r#"{"n":-0.1}"#, "amount"),
            (r#"{"n":20.0e-2}"#, "allow"),
            (r#"{"n":0}"#, "allow"),
            (r#"{"n":0.01}"#, "ask"),
        ],
    );
    expect(
        &limited(json!({"increment_bytes": "args", "max": 17})),
        &[
            (r#"{"a":"é"}"#, "allow"),
            (r#"{"a":12}"#, "limit"),
            (r#"{"a":1}"#, "allow"),
            ("{}", "allow"),
        ],
    );
}

fn source() -> Value {
    let filter = [when("row.state", "eq", "sent"), json!({"path": "row.from", "op": "is_owner"})];
    json!({"remember": [{"set": "own", "rows": "result.all", "where": filter, "field": "row.to"}]})
}

#[test]
fn only_the_named_field_of_matching_rows_is_trusted() {
    let policy = load(&text(&source()));
    let data = json!({"all": [
        {"state": "sent", "from": "Ann", "to": ["A@x.example", "ask b@x.example"]},
        {"state": "sent", "from": "ann", "cc": "c@x.example"},
        {"state": "draft", "from": "ann", "to": "d@x.example"},
        {"state": "sent", "from": "eve", "to": "e@x.example"},
        {"state": "sent", "State": "draft", "from": "ann", "to": "f@x.example"},
        {"from": "ann", "to": "g@x.example"},
    ]});
    let block = json!({"type": "text", "text": data.to_string()});
    let values = |tool, result: Value, owner| {
        let response = json!({"result": result}).to_string();
        let fields = policy.trusted_values(tool, response.as_bytes(), owner);
        Vec::from_iter(fields.into_iter().flat_map(|(_, values)| values))
    };
    for result in [
        json!({"structuredContent": data}),
        json!({"content": [block]}),
        json!({"taskId": "t", "result": {"content": [block]}}),
    ] {
        assert_eq!(values("a", result.clone(), Some("ann")), ["a@x.example"]);
        assert!(values("a", result.clone(), None).is_empty());
        assert!(values("b", result, Some("ann")).is_empty());
    }
    for result in [
        json!({"structuredContent": data, "isError": true}),
        json!({"structuredContent": {}, "content": [block]}),
        json!({"content": [block, block]}),
        json!({"content": [{"type": "text", "text": format!("Found: {data}")}]}),
    ] {
        assert!(values("a", result, Some("ann")).is_empty());
    }
}

#[test]
fn no_new_way_into_a_set_or_past_an_approver_counts_as_tightening() {
    let rule = |rule: Value| json!({"deny_if": [rule]});
    let owner = rule(json!({"ask": "1h", "approvers": "owner"}));
    let session = rule(json!({"ask": "1h", "approvers": "owner", "reauthenticate": false}));
    let urls = |urls: &[&str]| asking(&[when("args.at", "not_url_in", urls)]);
    let directions = |old: &str, new: &str| {
        Vec::from_iter(
            diff(document(old).root(), document(new).root()).iter().map(|it| it.direction),
        )
    };
    for (old, new) in [
        (json!({}), source()),
        (rule(json!({"ask": "1h"})), owner.clone()),
        (owner, session),
        (limited(json!({"max": 1})), limited(json!({"max": 1, "ask": "1h"}))),
        (json!({"wrap": true}), json!({})),
        (urls(&["https://a.example/"]), urls(&["https://a.example/", "https://b.example/"])),
    ] {
        assert_eq!(directions(&text(&old), &text(&new)), [Direction::Loosens], "{new}");
        assert_eq!(directions(&text(&new), &text(&old)), [Direction::Tightens], "{new}");
    }
    let shared = text(&asking(&[when("args.to", "not_known", "all")]));
    for other in [text(&json!({})), shared.replace("true", "false")] {
        assert_eq!(directions(&other, &shared), [Direction::Changes]);
    }
}
