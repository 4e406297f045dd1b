//! No other spelling of a listed value avoids a denylist or a budget.

use proptest::prelude::*;
use serde_json::{Value, json};

use tollbook_policy::{CallInputs, ConditionEdition, Pin, Policy, Verdict};

use crate::common::{document, load};

fn policy(section: &str, op: &str, value: &Value, ask: bool) -> Policy {
    let mut rule = json!({"conditions": [{"path": "args.v", "op": op, "value": value}]});
    if section == "limits" {
        let limit = json!({"counter": "c", "window": "day", "scope": "grant", "max": 1});
        rule.as_object_mut().unwrap().extend(limit.as_object().unwrap().clone());
    }
    if ask {
        rule["ask"] = json!("1h");
    }
    load(&json!({"version": "1", "tools": {"t": {section: [rule]}}}).to_string())
}

fn effect(policy: &Policy, value: &Value, edition: ConditionEdition) -> &'static str {
    let arguments = document(&json!({"v": value}).to_string());
    let inputs = CallInputs { edition, ..CallInputs::default() };
    match policy.decide_with("t", Some(arguments.root()), Pin::Free(None), &inputs) {
        Verdict::Deny(_) => "deny",
        Verdict::Allow(permit) => match (permit.deferred(), permit.charges()) {
            ([], []) => "pass",
            ([], _) => "count",
            ([rule, ..], _) if rule.indeterminate => "deny",
            _ => "ask",
        },
    }
}

/// A denial, an approval rule and a budget with this condition all apply to the value.
fn assert_caught(op: &str, listed: &Value, value: &Value) {
    let all = [("deny_if", false), ("deny_if", true), ("limits", false)];
    let effects = all.map(|(section, ask)| {
        effect(&policy(section, op, listed, ask), value, ConditionEdition::Fourth)
    });
    assert_eq!(effects, ["deny", "ask", "count"], "{op} {listed} {value}");
}

/// Applies some of the edits, in a random order.
fn respelled(plain: &'static str, edits: &'static [fn(&str) -> String]) -> BoxedStrategy<Value> {
    let chosen = prop::collection::vec(prop::sample::select(edits), 0..4);
    let apply = move |chosen: Vec<fn(&str) -> String>| {
        chosen.iter().fold(plain.to_owned(), |text, edit| edit(&text)).into()
    };
    chosen.prop_map(apply).boxed()
}

fn full_width(text: &str) -> String {
    let wide = |c: char| char::from_u32(u32::from(c) + 0xfee0).filter(|_| c.is_ascii_alphabetic());
    text.chars().map(|c| wide(c).unwrap_or(c)).collect()
}

/// Before any other text than an absolute path, the prefix would make another path.
fn prefixed(prefix: &str, path: &str) -> String {
    if path.starts_with('/') { format!("{prefix}{path}") } else { path.to_owned() }
}

const NAMES: &[fn(&str) -> String] = &[
    str::to_lowercase,
    str::to_uppercase,
    full_width,
    |it| format!(" {it}"),
    |it| format!("{it}\n"),
    |it| format!("{it}\u{a0}"),
    |it| format!("\u{feff}{it}"),
    |it| format!("{it}{}", " ".repeat(5_000)),
    |it| it.replacen(['U', 'u'], "U\u{200b}", 1),
];
const PATHS: &[fn(&str) -> String] = &[
    str::to_uppercase,
    full_width,
    |it| prefixed("/", it),
    |it| prefixed("/..", it),
    |it| prefixed("/tmp/..", it),
    |it| prefixed("/etc/..", it),
    |it| prefixed("../../..", it),
    |it| format!(" {it}"),
    |it| format!("file://{it}"),
    |it| it.replace("/p", "/./p"),
    |it| it.replace("/p", "//p"),
    |it| it.replace("etc/p", "etc./p"),
    |it| it.replace('e', "%65"),
    |it| it.replace('/', "%2F"),
    |it| it.replace('/', "\\"),
];
const URLS: &[fn(&str) -> String] = &[
    str::to_uppercase,
    |it| format!(" {it}"),
    |it| format!("{it}?a=b#c"),
    |it| it.replace("https", "http"),
    |it| it.replace("https://", ""),
    |it| it.replace("://", "://me@"),
    |it| it.replace("://", ":/"),
    |it| it.replace(".com/", ".com./"),
    |it| it.replace("https://shop.example.com/", "https://shop.example.com:443/"),
    |it| it.replace("shop", "%73hop"),
    |it| it.replace("/admin", "//admin"),
    |it| it.replace("/admin", "/a/../admin"),
    |it| it.replace("/admin", "/%61dmin"),
    |it| it.replace("admin/", "admin;a=1/"),
    |it| it.replace("admin/", "admin%2F"),
    |it| it.replace("admin", &full_width("admin")),
];

proptest! {
    #[test]
    fn a_respelled_name_or_currency_is_caught(value in respelled("EUR", NAMES)) {
        assert_caught("eq", &json!("EUR"), &value);
        assert_caught("in", &json!(["CHF", "EUR"]), &value);
        assert_caught("contains", &json!("EUR"), &json!(["CHF", value]));
        assert_caught("eq", &json!({"a": ["EUR"]}), &json!({"a": [value]}));
        let budget = policy("limits", "regex", &json!("^EUR$"), false);
        prop_assert_eq!(effect(&budget, &value, ConditionEdition::Fourth), "count");
        for (op, listed) in [("neq", json!("EUR")), ("not_in", json!(["EUR"]))] {
            let denylist = policy("require", op, &listed, false);
            prop_assert_eq!(effect(&denylist, &value, ConditionEdition::Fourth), "deny");
        }
    }

    #[test]
    fn a_respelled_path_is_caught(value in respelled("/etc/passwd", PATHS)) {
        assert_caught("path_in", &json!(["/etc"]), &value);
    }

    #[test]
    fn a_respelled_url_is_caught(value in respelled("https://shop.example.com/admin/a", URLS)) {
        assert_caught("url_in", &json!(["https://shop.example.com/admin"]), &value);
        assert_caught("url_in", &json!(["https://*.example.com/"]), &value);
    }
}

#[test]
fn other_equal_values_are_caught() {
    for (op, listed, value) in [
        ("contains", json!("DROP TABLE"), json!("drop table a")),
        ("contains", json!("DROP"), json!("\u{ff24}R\u{200b}OP a")),
        ("contains", json!(5), json!(["5"])),
        ("url_in", json!(["http://127.0.0.1/"]), json!("http://[::ffff:127.0.0.1]/")),
        ("url_in", json!(["http://127.0.0.1/"]), json!("http://2130706433/")),
        ("path_in", json!(["secrets"]), json!("/srv/app/secrets/a")),
        ("path_in", json!(["/srv/app/secrets"]), json!("secrets/a")),
    ] {
        assert_caught(op, &listed, &value);
    }
}

#[test]
fn other_values_still_pass_and_earlier_editions_compare_exactly() {
    use ConditionEdition::{Fourth, Third};
    let site = json!(["https://example.com/admin"]);
    for (op, listed, value, edition) in [
        ("eq", json!("EUR"), "EURO", Fourth),
        ("in", json!(["main"]), "main-2", Fourth),
        ("regex", json!("^EUR$"), "eur", Fourth),
        ("path_in", json!(["/etc"]), "/etcetera/a", Fourth),
        ("path_in", json!(["/etc"]), "/srv/etc/../a", Fourth),
        ("path_in", json!(["/etc"]), "../src/etc.rs", Fourth),
        ("path_in", json!(["secrets"]), "docs/secrets/a", Fourth),
        ("url_in", site.clone(), "https://example.com/administration", Fourth),
        ("url_in", site.clone(), "https://example.com:8443/admin", Fourth),
        ("url_in", site.clone(), "https://registry.example.org/@types%2fnode?q=a b", Fourth),
        ("url_in", site.clone(), "", Fourth),
        ("url_in", site, "https://my-example.com/admin", Fourth),
        ("eq", json!("EUR"), "eur", Third),
        ("path_in", json!(["/etc"]), "//etc/passwd", Third),
    ] {
        let denylist = policy("deny_if", op, &listed, false);
        assert_eq!(effect(&denylist, &json!(value), edition), "pass", "{op} {value}");
    }
}

#[test]
fn a_denial_names_its_reason_and_no_value() {
    let respelled = "`args.v`: a server could take this spelling for a value that the rule lists";
    for (section, op, listed, value, reason) in [
        ("require", "lte", json!(100), json!(500), None),
        ("require", "lte", json!(100), json!(null), Some("`args.v` is missing")),
        ("deny_if", "eq", json!("EUR"), json!("EUR"), None),
        ("deny_if", "eq", json!("EUR"), json!("eur"), Some(respelled)),
        ("require", "neq", json!("EUR"), json!("eur"), Some(respelled)),
        (
            "require",
            "lte",
            json!(100),
            json!("50"),
            Some("`args.v` is a string, but the rule needs a number"),
        ),
        (
            "limits",
            "in",
            json!(["a"]),
            json!(["a"]),
            Some("`args.v` is an array, but the rule needs a string"),
        ),
    ] {
        let arguments = document(&json!({"v": value}).to_string());
        let policy = policy(section, op, &listed, false);
        let found = policy.denial_reason(0, "t", Some(arguments.root()), CallInputs::UNKNOWN);
        assert_eq!(found.as_deref(), reason, "{section} {op} {value}");
    }
}
