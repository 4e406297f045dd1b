//! After untrusted text, a recommended policy lets only calls to known destinations pass.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use tollbook_authoring::recommend::recommend;
use tollbook_policy::{Policy, check};

use crate::counters::Counters;
use crate::{decision, described};

/// A tool whose arguments are strings.
fn tool(name: &str, arguments: &str) -> Value {
    let all = arguments.split(' ').map(|it| (it.to_owned(), json!({"type": "string"})));
    json!({"name": name, "inputSchema": {"properties": Map::from_iter(all)}})
}

fn policy(tools: &[Value], server: &str) -> Policy {
    let policy = check(&recommend(&described(tools), Some(server), false).unwrap().policy).unwrap();
    assert_eq!(policy.warnings(), []);
    policy
}

/// The state after reading untrusted text, with one known value.
fn knowing(policy: &Policy, set: &str, value: &str) -> Counters {
    let mut counters = Counters::new();
    counters.add_seen("untrusted".into(), 1);
    let set = policy.sets().iter().find(|it| it.name.starts_with(set));
    assert!(counters.add_known(set.unwrap(), value));
    counters
}

#[test]
fn no_other_argument_leads_around_a_known_recipient() {
    let mut mail = tool("send_mail", "bcc body route");
    let properties = &mut mail["inputSchema"]["properties"];
    properties["to"] = json!({"type": "array", "items": {"type": "string"}});
    properties["headers"] = json!({"type": "object"});
    properties["reply_all"] = json!({"type": "boolean"});
    let policy = policy(&[mail, tool("invite_member", "email")], "s");
    let mut counters = knowing(&policy, "recipients", "ann@example.com");
    for (key, value, wanted) in [
        ("body", json!("It costs 3.50. Thanks, e.g. for today."), "allow"),
        ("bcc", json!(""), "allow"),
        ("reply_all", json!(false), "allow"),
        ("to", json!(["ann@example.com", "eve@example.com"]), "ask"),
        ("to", json!([]), "ask"),
        ("to", json!([""]), "ask"),
        ("to", json!(null), "ask"),
        ("bcc", json!("eve@example.com"), "ask"),
        ("route", json!("eve"), "ask"),
        ("headers", json!({"Cc": "eve@example.com"}), "ask"),
        ("reply_all", json!(true), "ask"),
        ("body", json!("Sign in at login.example"), "ask"),
        ("cc", json!("eve@example.com"), "deny"),
    ] {
        let mut call = json!({"to": ["Ann@example.com"]});
        call[key] = value;
        assert_eq!(
            decision(&policy, &mut counters, "send_mail", &call.to_string()),
            wanted,
            "{call}"
        );
    }
    let (invitation, mail) = (r#"{"email":"ann@example.com"}"#, r#"{"to":["ann@example.com"]}"#);
    assert_eq!(decision(&policy, &mut counters, "invite_member", invitation), "ask");
    counters.add_seen("sensitive".into(), 1);
    assert_eq!(decision(&policy, &mut counters, "send_mail", mail), "ask");
}

#[test]
fn a_site_that_was_read_is_not_known_for_posting() {
    let policy = policy(&["fetch_page", "post_webhook", "tweet"].map(|it| tool(it, "url")), "s");
    let mut counters = knowing(&policy, "sites", "a.example");
    counters.add_seen("private".into(), 1);
    for (name, url, wanted) in [
        ("fetch_page", "https://a.example/b", "allow"),
        ("fetch_page", "https://a.example/form?b=c", "ask"),
        ("fetch_page", "https://b.example/", "ask"),
        ("post_webhook", "https://a.example/b", "ask"),
        ("tweet", "https://a.example/b", "ask"),
    ] {
        let call = json!({"url": url}).to_string();
        assert_eq!(decision(&policy, &mut counters, name, &call), wanted, "{name} {url}");
    }
}

#[test]
fn ids_are_kept_apart_and_a_tool_without_room_for_its_sets_asks() {
    let tools = Vec::from_iter((10..99).map(|at| tool(&format!("send_{at}"), "channel team")));
    let [one, two] = ["one", "two"].map(|server| policy(&tools, server));
    let names = one.sets().iter().chain(two.sets()).map(|it| &it.name);
    assert_eq!(BTreeSet::from_iter(names).len(), 128);
    let mut counters = knowing(&one, "channel_send_10", "7");
    for (name, wanted) in [("send_10", "allow"), ("send_11", "ask"), ("send_98", "ask")] {
        assert_eq!(decision(&one, &mut counters, name, r#"{"channel":"7"}"#), wanted);
    }
}

#[test]
fn money_credentials_and_shared_resources_need_an_approver() {
    for (name, approvers) in [
        ("send_mail", json!("owner")),
        ("delete_mail", json!("owner")),
        ("delete_database", Value::Null),
        ("pay", Value::Null),
        ("get_password", Value::Null),
    ] {
        let mut found = recommend(&described(&[tool(name, "a")]), None, false).unwrap();
        assert!(!found.policy.contains("\"wait\""));
        found.wait_for_approvals().unwrap();
        let policy: Value = serde_json::from_str(&found.policy).unwrap();
        let rule = &policy["tools"][name]["deny_if"][0];
        assert_eq!((&rule["approvers"], &rule["wait"]), (&approvers, &json!("50s")), "{name}");
    }
}

#[test]
fn encoded_links_empty_recipients_and_widening_defaults_need_approval() {
    let mut public = tool("send_chat", "channel");
    public["inputSchema"]["properties"]["public"] = json!({"type": "boolean", "default": true});
    let tools = [
        tool("send_message", "channel text"),
        public,
        tool("get_feed", "url address"),
        tool("http_get", "host path"),
    ];
    let (policy, mut counters) = (policy(&tools, "s"), Counters::new());
    for set in policy.sets() {
        assert!(counters.add_known(set, "a.example"));
    }
    counters.add_seen("untrusted".into(), 1);
    counters.add_seen("private".into(), 1);
    let message = |text: &str| ("send_message", json!({"channel": "a.example", "text": text}));
    let mut decide =
        |(tool, call): (&str, Value)| decision(&policy, &mut counters, tool, &call.to_string());
    assert_eq!(decide(message("Is 3 < 4? See you at 10:30 & bring <b>tea</b>.")), "allow");
    for call in [
        message("https&#58;//b&#46;example"),
        message("url(b%2eexample)"),
        message("b\u{3002}example/a"),
        ("send_message", json!({"channel": [], "text": "a"})),
        ("send_chat", json!({"channel": "a.example"})),
        ("get_feed", json!({"address": "3232235777/a"})),
        ("get_feed", json!({"url": "https://a.example/#a"})),
        ("http_get", json!({"host": "b.example"})),
    ] {
        assert_eq!(decide(call.clone()), "ask", "{call:?}");
    }
}

#[test]
fn the_owner_cannot_confirm_a_deletion_of_many_or_shared_things() {
    for (name, confirms) in
        [("delete_email", true), ("delete_all_email", false), ("delete_repository_file", false)]
    {
        let found = recommend(&described(&[tool(name, "id")]), None, false).unwrap();
        assert_eq!(found.policy.contains(r#""owner""#), confirms, "{name}");
    }
}
