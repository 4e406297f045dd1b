//! The configuration that a history reconstructs at one time, and the gaps that it reports.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_audit::{Micros, hex};
use tollbook_evidence::history::{ChangeFilter, History, RecordedChange, TextError};

const POLICY: &str = r#"{"version": "1", "default": "deny",
  "tools": {"read": {}, "drop": {"deny": "No."}}}"#;

/// Each record is its kind and its fields. Its index is also its time.
fn history(first: u64, records: &[(&str, Value)]) -> History {
    let mut history = History::default();
    for (index, (kind, fields)) in (first..).zip(records) {
        let fields = fields.to_string();
        let record =
            format!(r#"{{"v":2,"k":"{kind}","t":{index},{}"#, fields.strip_prefix('{').unwrap());
        history.add(index, record.as_bytes()).unwrap();
    }
    history
}

fn digest() -> String {
    hex(&tollbook_policy::load(POLICY).unwrap().digest())
}

fn admin(action: &str, target: &str, revision: u64, fields: &Value) -> (&'static str, Value) {
    let record = json!({
        "actor": "a", "action": action, "target": target, "name": target, "revision": revision,
        "fields": fields,
    });
    ("admin", record)
}

fn baseline(object: &str, target: &str, fields: &Value) -> (&'static str, Value) {
    ("baseline", json!({"object": object, "target": target, "revision": 1, "fields": fields}))
}

fn text(digest: &str, part: u32, chunk: &str) -> (&'static str, Value) {
    ("text", json!({"of": "policy", "digest": digest, "part": part, "parts": 2, "chunk": chunk}))
}

fn users(history: &History, t: u64) -> (Vec<String>, String) {
    let table = history.access(Micros(t));
    (table.grants.into_iter().filter_map(|row| row.user).collect(), table.unknown.join("; "))
}

#[test]
fn a_pruned_log_is_explained_by_later_records() {
    let (start, end) = POLICY.split_at(9);
    let revoked = json!([["owner", "carl", "carl"], ["status", "active", "revoked"]]);
    let records = [
        ("seal", json!({"node": 1})),
        admin("grant_revoke", "g2", 2, &revoked),
        baseline("begin", "log", &json!([])),
        baseline("policy", "p", &json!([["digest", digest()]])),
        text(&digest(), 1, start),
        text(&digest(), 2, end),
        baseline("grant", "g1", &json!([["owner", "anna"], ["policy", "p"], ["status", "active"]])),
        baseline("end", "log", &json!([])),
    ];
    let whole = history(100, &records);
    assert_eq!(users(&whole, 100), (vec!["anna".into(), "carl".into()], String::new()));
    assert_eq!(users(&whole, 101), (vec!["anna".into()], String::new()));
    assert_eq!(whole.access(Micros(101)).grants[0].tools.as_ref().unwrap().to_string(), "read");
    assert!(users(&whole, 99).1.contains("earlier access is unknown"));
    assert!(users(&whole, 200).1.contains("later changes are unknown"));
    assert!(users(&history(100, &records[..7]), 101).1.contains("no complete baseline"));
}

#[test]
fn a_grant_from_before_the_upgrade_is_unknown_until_a_record_describes_it() {
    let history = history(
        0,
        &[
            ("genesis", json!({"node": 1})),
            admin("grant_put", "g1", 1, &json!([])),
            admin("grant_put", "g1", 2, &json!([])),
            baseline("grant", "g1", &json!([["owner", "anna"], ["status", "active"]])),
        ],
    );
    assert_eq!(users(&history, 0), (vec![], String::new()));
    assert!(users(&history, 1).1.ends_with("may have been active: g1"));
    assert_eq!(users(&history, 2), (vec!["anna".into()], String::new()));
}

#[test]
fn a_text_is_returned_only_whole_and_under_its_own_digest() {
    let (start, end) = POLICY.split_at(9);
    let parts = |digest: &str| [text(digest, 1, start), text(digest, 2, end)];
    assert_eq!(history(0, &parts(&digest())).text(digest().get(..8).unwrap()).unwrap().1, POLICY);
    let cut = history(0, &parts(&digest())[1..]);
    assert!(matches!(cut.text(&digest()), Err(TextError::NotFound(_))));
    assert!(matches!(history(0, &parts("00")).text("00"), Err(TextError::Mismatch(_))));
}

#[test]
fn a_server_is_named_by_a_baseline_or_by_its_removal() {
    let records = [
        admin("server_remove", "s1", 1, &json!([["name", "old", ""]])),
        baseline("server", "s2", &json!([["name", "shop"]])),
    ];
    let names = history(100, &records).server_names();
    assert_eq!(json!(names), json!({"s1": "old", "s2": "shop"}));
}

#[test]
fn the_roles_of_a_user_are_found_in_any_letter_case() {
    let (_, mut record) = admin("role_put", "Ida", 0, &json!([]));
    record["t"] = json!(1);
    let change = RecordedChange::parse(1, record.to_string().as_bytes()).unwrap();
    let named = |name: &str| ChangeFilter { name: Some(name.into()), ..ChangeFilter::default() };
    assert!(named("ida").matches(&change, None) && !named("ina").matches(&change, None));
}

#[test]
fn the_gateways_own_changes_can_be_left_out() {
    let filter = ChangeFilter { is_without_gateway: true, ..ChangeFilter::default() };
    for (actor, is_listed) in [
        ("tollbook", false),
        ("tollbook archive", false),
        ("user tollbook archive", true),
        ("tollbook@example.com", true),
    ] {
        let (_, mut record) = admin("credential_set", "oauth:provider", 0, &json!([]));
        record["t"] = json!(1);
        record["actor"] = json!(actor);
        let change = RecordedChange::parse(1, record.to_string().as_bytes()).unwrap();
        assert_eq!(filter.matches(&change, None), is_listed, "{actor}");
        assert!(ChangeFilter::default().matches(&change, None));
    }
}

fn sso_rules(revision: u64, grants: &Value) -> [(&'static str, Value); 2] {
    let rules =
        json!({"provider": {"issuer": "i", "owner": "email"}, "grants": grants}).to_string();
    let digest = hex(&Sha256::digest(&rules));
    let text = json!({"of": "sso_rules", "digest": digest, "part": 1, "parts": 1, "chunk": rules});
    [admin("sign_in_rules", "rules", revision, &json!([["digest", "", digest]])), ("text", text)]
}

#[test]
fn the_sso_rules_of_the_time_decide_the_access_of_an_sso_grant() {
    let group = |group, policy| json!({"server": "shop", "policy": policy, "groups": [group]});
    let owner = |owner, policy| json!({"server": "shop", "policy": policy, "owners": [owner]});
    let fields = json!([
        ["name", "", "shop-g1"],
        ["owner", "", "dana"],
        ["server", "", "s1"],
        ["server_name", "", "shop"],
        ["policy", "", "narrow"],
        ["status", "", "active"],
    ]);
    let mut grant = admin("grant_put", "g1", 1, &fields);
    grant.1["actor"] = json!("tollbook");
    let (leads, staff) = (group("leads", "wide"), group("staff", "narrow"));
    for (rules, last, expected) in [
        (json!([]), "sign_in", None),
        (json!([leads, owner("ben", "wide")]), "sign_in", None),
        (json!([owner("Dana", "wide"), staff]), "sign_in", Some(("wide", false))),
        (json!([group("staff", "wide")]), "sign_in", Some(("wide", false))),
        (json!([leads, staff, group("new", "wide")]), "sign_in", Some(("narrow", false))),
        (json!([group("new", "wide"), staff]), "sign_in", Some(("narrow", true))),
        (json!([staff]), "sign_in_closed", Some(("narrow", true))),
    ] {
        let mut records = vec![("genesis", json!({"node": 1}))];
        records.extend(sso_rules(1, &json!([leads, staff])));
        records.push(grant.clone());
        records.extend(sso_rules(2, &rules));
        records.push(admin(last, "dana", 0, &json!([])));
        for (t, expected) in [(3, Some(("narrow", false))), (6, expected)] {
            let table = history(0, &records).access(Micros(t));
            let row = table.grants.first();
            let found = row.map(|row| (row.policy.as_deref().unwrap(), row.unconfirmed));
            assert_eq!(found, expected, "{rules} at {t}");
            let warns = table.unknown.concat().contains("cannot confirm");
            assert_eq!(warns, row.is_some_and(|row| row.unconfirmed));
        }
    }
}
