//! Known values and their sources, owners' confirmations, and limits that ask.

use tollbook_audit::commitment::{value_hash, value_key_id};
use tollbook_audit::record::{AdminRecord, Approval};
use tollbook_audit::{Record, hex};
use tollbook_evidence::recheck::{UncheckedReason, ViolationKind};

use super::signed_log::{SERVER, TestCall};
use super::{ANNA, CARL, HOUR, Scenario, call, reasons};

const POLICY: &str = r#"{"version": "1", "default": "allow",
  "sets": {"contacts": {"kind": "email", "expires": "1d"},
    "partners": {"kind": "email", "shared": true}},
  "tools": {
    "sent": {"remember": [{"set": "contacts", "rows": "result.mails[*]", "field": "row.to"}]},
    "inbox": {},
    "share": {"deny_if": [
      {"conditions": [{"path": "args.to", "op": "not_known", "value": ["contacts"]}]}]},
    "send": {"deny_if": [
      {"conditions": [{"path": "args.to", "op": "not_known", "value": ["contacts", "partners"]}],
       "ask": "1h", "approvers": "owner"},
      {"conditions": [{"path": "args.file", "op": "exists"}], "ask": "1h"}]},
    "delete": {"deny_if": [{"ask": "1h", "approvers": "owner", "reauthenticate": false}]},
    "pay": {"limits": [{"counter": "money", "window": "hour", "scope": "grant",
      "increment_from": "args.amount", "decimals": 2, "max": 0.3, "ask": "1h"}]},
    "upload": {"limits": [{"counter": "out", "window": "hour", "scope": "grant",
      "increment_bytes": "args", "max": 100}]}}}"#;
const ANNA_ID: &str = "usr_000000000000000a";
const CARL_ID: &str = "usr_000000000000000c";
const CONTACTS: (&str, &str) = (ANNA_ID, "contacts");
const BY_ADMIN: (&str, &str) = ("administrator", "");
const REQUEST: &str = "7f3k2m";
const TO_BOB: &str = r#"{"to":["Bob@example.com"]}"#;

fn key_of(holder: &str) -> [u8; 32] {
    *blake3::hash(holder.as_bytes()).as_bytes()
}

fn hash_of_bob(holder: &str) -> String {
    hex(&value_hash(&key_of(holder), "email", "bob@example.com"))
}

fn scenario() -> Scenario {
    let mut s = Scenario::new();
    s.log.apply_policy(POLICY);
    s.log.value_keys = [ANNA_ID, CARL_ID, "shared"].map(|it| hex(&key_of(it))).into();
    for (grant, owner, id) in [(ANNA, "anna", ANNA_ID), (CARL, "carl", CARL_ID)] {
        let fields = [
            ("owner", owner, owner),
            ("owner_id", id, id),
            ("server", SERVER, SERVER),
            ("policy", "main", "main"),
            ("status", "active", "active"),
        ];
        s.log.admin(("grant_put", grant, grant), 1, &fields);
    }
    s
}

/// Adds Bob's address until the end of the log's first hour.
fn add_bob(s: &mut Scenario, (holder, set): (&str, &str), (source, call): (&str, &str)) {
    let (key, hash) = (hex(&value_key_id(&key_of(holder))), hash_of_bob(holder));
    let fields = [
        ("kind", "", "email"),
        ("source", "", source),
        ("call", "", call),
        ("expires", "", "2026-05-28T01:00:00.000000Z"),
        ("key", "", &key),
        ("values", "", &hash),
    ];
    s.log.admin(("set_add", holder, set), 0, &fields);
}

/// Asks for approval, which `user` gives. Returns the first attempt's ID, and the call to repeat.
fn approve<'a>(
    s: &mut Scenario,
    mut call: TestCall<'a>,
    user: &str,
    authentication: Option<&str>,
) -> (String, TestCall<'a>) {
    call.request = Some(REQUEST);
    let first = s.log.intent(TestCall { is_denied: true, reservations: &[], ..call });
    if let Some(how) = authentication {
        let confirmation = AdminRecord {
            actor: user,
            action: "owner_confirm",
            target: ANNA,
            name: REQUEST,
            revision: 0,
            before: None,
            after: None,
            fields: &[("authentication", "", how)],
        };
        s.log.push(None, &Record::Admin(confirmation));
    }
    let approval = Approval {
        grant: ANNA,
        request: REQUEST,
        user,
        decision: "approve",
        reason: None,
        call_digest: "00",
        policy_digest: &s.log.policy.1.clone(),
        tool_definition: None,
    };
    s.log.push(Some(&first), &Record::Approval(approval));
    (first, call)
}

/// Runs a call. It must be the only violation, of this kind, or else all calls must be confirmed.
#[track_caller]
fn assert_result(s: &mut Scenario, call: TestCall<'_>, kind: Option<ViolationKind>) -> String {
    let id = s.run(call);
    let (report, mut found) = s.recheck(None);
    let all = Vec::from_iter(found.iter().map(|it| (&it.call, it.kind)));
    assert_eq!(all, Vec::from_iter(kind.map(|kind| (&id, kind))), "{report} {found:?}");
    assert_eq!(report.assess().exit_code(), kind.map_or(0, |_| 3), "{report}");
    found.pop().map(|it| it.reason).unwrap_or_default()
}

#[track_caller]
fn assert_known(s: &mut Scenario, call: TestCall<'_>, is_known: bool) -> String {
    assert_result(s, call, (!is_known).then_some(ViolationKind::UnknownValue))
}

#[test]
fn each_value_must_be_in_one_of_the_rules_sets() {
    let two = r#"{"to":["bob@example.com","eve@example.com"]}"#;
    for (set, tool, arguments, is_known) in [
        (CONTACTS, "send", TO_BOB, true),
        (CONTACTS, "send", two, false),
        (CONTACTS, "send", r#"{"to":" bob@example.com"}"#, false),
        (("shared", "partners"), "send", TO_BOB, true),
        (("shared", "partners"), "share", TO_BOB, false),
        (("shared", "contacts"), "send", TO_BOB, false),
        ((ANNA_ID, "partners"), "send", TO_BOB, false),
        ((CARL_ID, "contacts"), "send", TO_BOB, false),
    ] {
        let mut s = scenario();
        add_bob(&mut s, set, BY_ADMIN);
        assert!(!assert_known(&mut s, call(tool, arguments), is_known).contains('@'));
    }
}

#[test]
fn a_value_is_known_only_from_its_addition_to_its_removal_or_expiry() {
    let hash = hash_of_bob(ANNA_ID);
    for end in ["set_remove", "set_clear", "expiry"] {
        let mut s = scenario();
        add_bob(&mut s, CONTACTS, BY_ADMIN);
        s.run(call("send", TO_BOB));
        match end {
            "set_remove" => s.log.admin((end, ANNA_ID, "contacts"), 0, &[("values", &hash, "")]),
            "set_clear" => s.log.admin((end, ANNA_ID, ""), 0, &[("count", "1", "")]),
            _ => s.log.wait(HOUR - s.log.now() % HOUR),
        }
        assert_known(&mut s, call("send", TO_BOB), false);
        add_bob(&mut s, CONTACTS, BY_ADMIN);
        assert_eq!(s.recheck(None).1.len(), 1);
    }
}

#[test]
fn without_the_right_key_or_the_sets_records_no_call_is_confirmed_or_blamed() {
    for (key, grant, has_identity, reason) in [
        (Some(ANNA_ID), None, false, UncheckedReason::NotExported),
        (None, None, true, UncheckedReason::SetKey),
        (Some(CARL_ID), None, true, UncheckedReason::SetKey),
        (Some(ANNA_ID), Some(ANNA), true, UncheckedReason::SetRecords),
    ] {
        let mut s = scenario();
        s.log.value_keys = Vec::from_iter(key.map(|it| hex(&key_of(it))));
        add_bob(&mut s, CONTACTS, BY_ADMIN);
        s.run(call("send", TO_BOB));
        s.run(call("send", r#"{"to":"eve@example.com"}"#));
        let export = s.export(grant);
        let (report, _) = s.check(&export, has_identity);
        assert_eq!((report.assess().exit_code(), reasons(&report)), (4, vec![reason]));
        assert_eq!(report.totals.unwrap().unchecked, 2);
    }
}

#[test]
fn only_the_holders_allowed_call_of_a_trusted_tool_adds_from_a_result() {
    let sent = call("sent", "{}");
    let method = |method| TestCall { method: Some(method), ..sent };
    for (source, is_valid) in [
        (Some(sent), true),
        (Some(method("tasks/result")), true),
        (Some(method("resources/read")), false),
        (Some(call("inbox", "{}")), false),
        (Some(TestCall { grant: CARL, ..sent }), false),
        (Some(TestCall { is_denied: true, ..sent }), false),
        (None, false),
    ] {
        let mut s = scenario();
        let id = source.map(|call| s.log.intent(call));
        add_bob(&mut s, CONTACTS, ("result", id.as_deref().unwrap_or("no call")));
        let reason = assert_known(&mut s, call("send", TO_BOB), is_valid);
        assert_eq!(reason.contains("without a valid source"), !is_valid);
    }
}

#[test]
fn only_a_valid_approval_adds_values_and_only_those_of_its_call() {
    for (arguments, user, authentication, is_valid) in [
        (TO_BOB, "ben", None, true),
        (TO_BOB, "anna", Some("fresh"), true),
        (TO_BOB, "anna", Some("session"), false),
        (TO_BOB, "carl", None, false),
        (r#"{"to":"eve@example.com"}"#, "ben", None, false),
    ] {
        let mut s = scenario();
        let (first, repeat) = approve(&mut s, call("send", arguments), user, authentication);
        add_bob(&mut s, CONTACTS, ("approval", &first));
        if is_valid {
            s.run(repeat);
        }
        assert_known(&mut s, call("send", TO_BOB), is_valid);
    }
}

#[test]
fn an_earlier_approval_adds_no_value() {
    let mut s = scenario();
    let (first, _) = approve(&mut s, call("send", TO_BOB), "ben", None);
    s.log.wait(1);
    add_bob(&mut s, CONTACTS, ("approval", &first));
    assert_known(&mut s, call("send", TO_BOB), false);
}

#[test]
fn a_value_from_a_call_must_expire_as_its_policy_says() {
    let (key, hash) = (hex(&value_key_id(&key_of(ANNA_ID))), hash_of_bob(ANNA_ID));
    for (expires, is_valid) in
        [("2026-05-29T00:02:00Z", true), ("2026-05-29T01:00:00Z", false), ("", false)]
    {
        let mut s = scenario();
        let id = s.run(call("sent", "{}"));
        let fields = [
            ("kind", "", "email"),
            ("source", "", "result"),
            ("call", "", &id),
            ("expires", "", expires),
            ("key", "", &key),
            ("values", "", &hash),
        ];
        s.log.admin(("set_add", ANNA_ID, "contacts"), 0, &fields);
        assert_known(&mut s, call("send", TO_BOB), is_valid);
    }
}

#[test]
fn an_owner_confirms_only_if_every_rule_allows_it_and_with_enough_authentication() {
    let (send, delete) = (call("send", TO_BOB), call("delete", "{}"));
    let with_file = call("send", r#"{"to":"bob@example.com","file":1}"#);
    for (call, user, authentication, is_valid) in [
        (send, "anna", Some("fresh"), true),
        (send, "anna", Some("session"), false),
        (send, "carl", Some("fresh"), false),
        (delete, "anna", Some("session"), true),
        (delete, "anna", None, false),
        (with_file, "anna", Some("fresh"), false),
        (with_file, "ben", None, true),
    ] {
        let mut s = scenario();
        let (_, repeat) = approve(&mut s, call, user, authentication);
        assert_result(&mut s, repeat, (!is_valid).then_some(ViolationKind::Approval));
        if call.tool == "delete" {
            let (partial, _) = s.recheck(Some(ANNA));
            assert_eq!(reasons(&partial), [UncheckedReason::OwnerAuthentication]);
        }
    }
}

#[test]
fn a_limit_that_asks_needs_an_approval_only_above_its_maximum() {
    for (approver, kind) in [
        (Some("ben"), None),
        (Some("carl"), Some(ViolationKind::Approval)),
        (None, Some(ViolationKind::Quota)),
    ] {
        let mut s = scenario();
        let reservations = &s.hourly("money (in 0.01)", "grant", 10);
        let pay = TestCall { reservations, ..call("pay", r#"{"amount":0.1}"#) };
        for _ in 0..3 {
            s.run(pay);
        }
        let fourth = approver.map_or(pay, |user| approve(&mut s, pay, user, None).1);
        let reason = assert_result(&mut s, fourth, kind);
        assert_eq!(reason.contains("30 (in 0.01) per hour without approval"), approver.is_none());
    }
}

#[test]
fn the_bytes_of_arguments_must_be_charged_in_full() {
    for (charged, kind) in [(11, None), (10, Some(ViolationKind::Quota))] {
        let mut s = scenario();
        let reservations = &s.hourly("out", "grant", charged);
        let upload = TestCall { reservations, ..call("upload", r#"{"a": "é"}"#) };
        assert_result(&mut s, upload, kind);
    }
}
