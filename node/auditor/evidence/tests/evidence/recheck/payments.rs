//! Rechecks marks, and the decisions of external checks.

use tollbook_audit::commitment::{MARK, value_hash, value_key_id};
use tollbook_audit::hex;
use tollbook_audit::record::{RecordedChecks, RecordedContext};
use tollbook_evidence::recheck::ViolationKind;

use super::signed_log::TestCall;
use super::{HOUR, Scenario, call};

const KEY: [u8; 32] = [9; 32];
const POLICY: &str = r#"{"version": "1", "marks": {"paid": {"kinds": ["text"], "expires": "1h"}},
    "tools": {
    "pay": {"mark": [{"name": "paid", "values": ["args.id"]}],
        "deny_if": [{"marked": {"name": "paid", "values": ["args.id"], "by": "anyone"}}]},
    "send": {"deny_if": [{"refused_by": {"check": "pdp", "send": []}}]},
    "read": {"results": [{"find": "check", "value": "pdp", "do": "withhold"}]}}}"#;

fn scenario() -> Scenario {
    let mut s = Scenario::new();
    s.log.apply_policy(POLICY);
    s.log.value_keys.push(hex(&KEY));
    s
}

/// Pays the invoice 1, and leaves the mark of the invoice `marked`.
fn pay(s: &mut Scenario, marked: &str, status: &str) -> String {
    let hash = hex(&value_hash(&KEY, MARK, &format!(r#"paid:"{marked}""#)));
    let (key, marks) = (hex(&value_key_id(&KEY)), [(&*hash, s.log.now() + HOUR + HOUR / 60)]);
    let context = RecordedContext { mark_key: Some(&key), marks: &marks, ..Default::default() };
    s.end(TestCall { context: Some(&context), ..call("pay", r#"{"id":"1"}"#) }, status, &[])
}

fn send(s: &mut Scenario, decisions: &[(&str, &str)]) -> String {
    let checks = RecordedChecks { decisions, reason: None };
    let context = RecordedContext { checks, ..Default::default() };
    s.run(TestCall { context: Some(&context), ..call("send", "{}") })
}

#[test]
fn a_repeat_is_found_unless_the_mark_has_ended() {
    let mut s = scenario();
    pay(&mut s, "1", "not_sent");
    pay(&mut s, "1", "ok");
    s.log.wait(2 * HOUR);
    pay(&mut s, "1", "unknown");
    let id = pay(&mut s, "1", "ok");
    s.assert_finds(&id, ViolationKind::Rule, "marked-paid");
}

#[test]
fn a_call_that_left_another_mark_is_found() {
    let mut s = scenario();
    let id = pay(&mut s, "2", "ok");
    s.assert_finds(&id, ViolationKind::Mark, "did not leave its mark `paid`");
}

#[test]
fn a_call_needs_a_decision_that_lets_it_pass() {
    for (decisions, kind, reason) in [
        (&[][..], ViolationKind::Check, "has no decision"),
        (&[("other", "allow")], ViolationKind::Check, "has no decision"),
        (&[("pdp", "failed")], ViolationKind::Check, "had failed"),
        (&[("pdp", "deny")], ViolationKind::Rule, "refused_by-pdp"),
    ] {
        let mut s = scenario();
        s.log.admin(("check_put", "pdp", "pdp"), 0, &[("mode", "", "record_only")]);
        send(&mut s, &[("pdp", "would_deny")]);
        s.log.admin(("check_put", "pdp", "pdp"), 0, &[("mode", "record_only", "enforce")]);
        send(&mut s, &[("pdp", "allow")]);
        let id = send(&mut s, decisions);
        s.assert_finds(&id, kind, reason);
    }
}

#[test]
fn only_a_whole_log_proves_that_a_check_was_enforced() {
    let mut s = scenario();
    s.log.admin(("check_put", "pdp", "pdp"), 0, &[("mode", "", "enforce")]);
    send(&mut s, &[("pdp", "would_deny")]);
    assert!(s.recheck(None).1[0].reason.contains("was enforced"));
    assert_eq!(s.recheck(Some(super::ANNA)).0.assess().exit_code(), 4);
}

#[test]
fn a_result_that_was_delivered_without_its_decision_is_found() {
    let mut s = scenario();
    let id = s.run(call("read", "{}"));
    s.assert_finds(&id, ViolationKind::Check, "its result was delivered");
}
