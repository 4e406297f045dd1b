//! Rechecks calls under a guardrail.

use tollbook_audit::record::Reservation;
use tollbook_evidence::recheck::ViolationKind;

use super::signed_log::TestCall;
use super::{Scenario, call};

const GUARDRAIL: &str = r#"{"version": "1", "default": "allow", "tools": {
  "refund": {"deny_if": [{"conditions": [{"path": "args.amount", "op": "gt", "value": 50}]}]},
  "browse": {"limits": [{"counter": "pages", "window": "hour", "scope": "grant", "max": 1}]}}}"#;
const SMALL: &str = r#"{"amount":5}"#;

/// Returns the guardrail's digest too.
fn guarded() -> (Scenario, String) {
    let mut s = Scenario::new();
    let digest = s.log.store_policy("cap", (0, ""), GUARDRAIL);
    s.log.admin(("guardrails_set", "all", "cap"), 0, &[("policies", "", "cap")]);
    (s, digest)
}

#[test]
fn calls_under_a_guardrail_and_after_its_removal_are_confirmed() {
    let (mut s, digest) = guarded();
    s.run(TestCall { guardrails: &[("cap", &digest)], ..call("refund", SMALL) });
    s.log.admin(("guardrails_set", "all", "cap"), 0, &[("policies", "cap", "")]);
    s.run(call("refund", r#"{"amount":60}"#));
    let (report, found) = s.recheck(None);
    assert_eq!((report.assess().exit_code(), found.len()), (0, 0), "{report}");
    assert_eq!(report.totals.unwrap().confirmed, 2);
}

#[test]
fn a_call_that_skipped_a_guardrail_is_found() {
    let (mut s, _) = guarded();
    let id = s.run(call("refund", SMALL));
    let (report, found) = s.recheck(None);
    assert_eq!((report.assess().exit_code(), &*found[0].call), (3, &*id));
    assert!(found[0].reason.contains("skipped the guardrail `cap`"), "{}", found[0]);
}

#[test]
fn a_call_under_another_text_of_the_guardrail_is_found() {
    let (mut s, _) = guarded();
    let other = s.log.store_policy("open", (0, ""), r#"{"version": "1", "default": "allow"}"#);
    s.run(TestCall { guardrails: &[("cap", &other)], ..call("refund", SMALL) });
    assert!(s.recheck(None).1[0].reason.contains("active text of guardrail `cap`"));
}

#[test]
fn an_ignored_rule_of_a_guardrail_is_found() {
    let (mut s, digest) = guarded();
    let guardrails = &[("cap", &*digest)];
    let id = s.run(TestCall { guardrails, ..call("refund", r#"{"amount":60}"#) });
    s.assert_finds(&id, ViolationKind::Rule, "/guardrails/cap/tools/refund/deny_if");
}

#[test]
fn an_exceeded_limit_of_a_guardrail_is_found() {
    let (mut s, digest) = guarded();
    let reservations: &[Reservation<'_>] = &s.hourly("/guardrails/cap/pages", "grant", 1);
    let browse = TestCall { guardrails: &[("cap", &digest)], reservations, ..call("browse", "{}") };
    s.run(browse);
    let id = s.run(browse);
    s.assert_finds(&id, ViolationKind::Quota, "this call made it 2");
}
