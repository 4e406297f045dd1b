//! Rules on the caller and the time, from the identity provider to `audit recheck`.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::issuer::word;
use tollbook_kit::{eventually, tollbook};

use super::fixture::{ALWAYS_ASKS, SsoFixture};

const REGION: &str = "region-of-ann-7f3a";

fn policy() -> Value {
    json!({"version": "1", "time_zone": "Asia/Kolkata", "tools": {"x": {"require": [{"conditions": [
        {"path": "user.name", "op": "eq", "value": "ann"},
        {"path": "user.groups", "op": "contains", "value": "finance"},
        {"path": "user.claims.region", "op": "regex", "value": "^region-of-[a-z0-9-]+$"},
        {"path": "time.of_day", "op": "lt", "value": "24:00"},
    ]}]}}})
}

#[test]
fn a_decision_follows_the_caller_and_is_repeated_offline_until_its_claims_are_erased() {
    let fixture = SsoFixture::start(3, ALWAYS_ASKS);
    fixture.admin(&["policy", "apply", "all", &fixture.file(&policy())]);
    fixture.apply(&json!({"provider": {"claims": ["region"]}}));
    let reports = |groups: &[&str], region: Option<&str>| {
        fixture.provider.state().habits = json!({"claims": {"groups": groups, "region": region}});
    };
    let denial = |tokens: &Value| {
        let answer = fixture.call("shop", tokens);
        assert_eq!(answer.status(), 200, "{answer:?}");
        assert!(!answer.body.contains(REGION));
        answer.body.contains("POLICY DENIED").then_some(answer.body)
    };
    reports(&["staff", "finance", "chess"], Some(REGION));
    let tokens = fixture.sign_in("ann", "shop");
    assert_eq!(denial(&tokens), None);
    assert!(denial(&fixture.sign_in("bob", "shop")).unwrap().contains("user.name-eq"));
    reports(&["staff"], Some(REGION));
    let tokens = fixture.refresh(&tokens);
    assert!(denial(&tokens).unwrap().contains("user.groups-contains"));
    reports(&["staff", "finance"], None);
    let tokens = fixture.refresh(&tokens);
    assert!(denial(&tokens).unwrap().contains("user.claims.region-regex"));
    reports(&["staff", "finance"], Some(REGION));
    assert_eq!(denial(&fixture.refresh(&tokens)), None);

    let intents = eventually(|| Some(fixture.records("intent")).filter(|all| all.len() == 5));
    assert_eq!([&intents[0]["groups"], &intents[2]["groups"]], [r#"["finance"]"#, "[]"]);
    assert!(word(&intents[0]["local_time"]).ends_with("+05:30"));
    assert_eq!(word(&intents[0]["claims_commitment"]).len(), 64);

    let report = fixture.recheck("before");
    assert_eq!(report["calls"]["confirmed"], 2, "{report}");
    fixture.admin(&["audit", "erase", "--user", "ann", "--since", "2020-01-01"]);
    let report = fixture.recheck("after");
    assert_eq!(report["calls"]["confirmed"], 0, "{report}");
    assert_eq!(report["excluded"][0]["reason"], "claims_erased", "{report}");
    fixture.provider.state().secrets.push(REGION.to_owned());
    fixture.finish(&[]);
}

#[test]
fn offline_calls_name_their_user_and_time() {
    let home = tempfile::TempDir::new().unwrap();
    let user = json!({"name": "Ann", "groups": ["finance"], "claims": {"region": REGION}});
    let call = json!({"tool": "x", "user": user, "time": "2026-03-30T09:00:00Z"});
    let cases = json!({"policy": "policy.json", "cases": [
        {"name": "known", "call": call, "expect": "allow"},
        {"name": "unknown time", "call": {"tool": "x", "user": user}, "expect": "deny",
         "rule": "/tools/x/require/time.of_day-lt"},
    ]});
    for (name, content) in [("policy", policy()), ("call", call), ("a.test", cases)] {
        fs::write(home.path().join(format!("{name}.json")), content.to_string()).unwrap();
    }
    for line in ["policy eval --policy policy.json --call call.json", "policy test a.test.json"] {
        let output = tollbook().args(line.split(' ')).current_dir(home.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}
