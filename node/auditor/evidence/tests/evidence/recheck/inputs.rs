//! Rechecks rules on the caller and the time.

use tollbook_evidence::recheck::{UncheckedReason, ViolationKind};
use tollbook_policy::LocalTime;

use super::signed_log::{SERVER, TestCall};
use super::{ANNA, CARL, Scenario, call, reasons};

const POLICY: &str = r#"{"version": "1", "time_zone": "Europe/Berlin", "tools": {
  "name": {"require": [{"conditions": [{"path": "user.name", "op": "eq", "value": "carl"}]}]},
  "group": {"require": [{"conditions": [
    {"path": "user.groups", "op": "contains", "value": "finance"}]}]},
  "claim": {"deny_if": [{"conditions": [
    {"path": "user.claims.region", "op": "neq", "value": "eu"}]}]},
  "mail": {"require": [{"conditions": [
    {"path": "args.mailbox", "op": "eq", "value_from": "user.name"}]}]},
  "office": {"require": [{"conditions": [
    {"path": "time.weekday", "op": "not_in", "value": ["sat", "sun"]},
    {"path": "time.of_day", "op": "gte", "value": "09:00"},
    {"path": "time.of_day", "op": "lt", "value": "17:00"}]}]}}}"#;

fn with_groups(groups: Option<&str>) -> TestCall<'_> {
    TestCall { groups, ..call("group", "{}") }
}

fn with_claims(claims: Option<&str>) -> TestCall<'_> {
    TestCall { claims, ..call("claim", "{}") }
}

fn at(time: &str) -> TestCall<'_> {
    TestCall { local_time: Some(time), ..call("office", "{}") }
}

impl Scenario {
    fn wait_until(&mut self, time: &str) {
        let time = LocalTime::parse(time).unwrap().micros();
        self.log.wait(time - self.log.now());
    }

    /// Honest calls under every kind of rule. Anna joins a group and leaves it again, and summer
    /// time begins on 28 March 2027.
    fn with_inputs() -> Self {
        let mut s = Self::new();
        s.log.apply_policy(POLICY);
        let unlimited = [
            ("name", ANNA, ANNA),
            ("owner", "anna", "anna"),
            ("server", SERVER, SERVER),
            ("policy", "main", "main"),
            ("expires", "2026-05-29T00:00:00.000000Z", ""),
            ("status", "active", "active"),
        ];
        s.log.admin(("grant_put", ANNA, ANNA), 1, &unlimited);
        s.run(TestCall { grant: CARL, ..call("name", "{}") });
        let outside = TestCall { is_denied: true, ..with_groups(Some("[]")) };
        s.log.intent(outside);
        s.run(with_groups(Some(r#"["finance"]"#)));
        s.log.intent(outside);
        s.run(with_claims(Some(r#"{"region":"eu"}"#)));
        s.run(call("mail", r#"{"mailbox":"anna"}"#));
        // 15:30 UTC is in office hours only before the change, and 07:00 UTC only after it.
        for time in ["2027-03-26T16:30:00+01:00", "2027-03-29T09:00:00+02:00"] {
            s.wait_until(time);
            s.run(at(time));
        }
        s
    }
}

#[test]
fn group_changes_and_the_change_to_summer_time_are_confirmed() {
    let (report, found) = Scenario::with_inputs().recheck(None);
    let totals = report.totals.as_ref().unwrap();
    assert_eq!((totals.confirmed, totals.denied), (6, 2), "{found:?}");
    assert_eq!(report.assess().exit_code(), 0, "{report}");
}

#[test]
fn the_recorded_offset_counts_even_if_the_zone_rules_differ_today() {
    let mut s = Scenario::with_inputs();
    let time = "2027-03-29T16:30:00+01:00";
    s.wait_until(time);
    s.run(at(time));
    assert_eq!(s.recheck(None).0.assess().exit_code(), 0);
}

#[test]
fn a_planted_violation_of_each_kind_of_rule_is_found() {
    for (planted, rule) in [
        (call("name", "{}"), "user.name-eq"),
        (with_groups(Some("[]")), "user.groups-contains"),
        (with_groups(None), "user.groups-contains"),
        (with_claims(Some(r#"{"region":"us"}"#)), "user.claims.region-neq"),
        (with_claims(Some("{}")), "user.claims.region-neq"),
        (call("mail", r#"{"mailbox":"carl"}"#), "args.mailbox-eq"),
        (at("2027-04-03T12:00:00+02:00"), "time.weekday-not_in"),
        (at("2027-03-29T17:30:00+02:00"), "time.of_day-lt"),
        (call("office", "{}"), "time.weekday-not_in"),
    ] {
        let mut s = Scenario::with_inputs();
        if let Some(time) = planted.local_time {
            s.wait_until(time);
        }
        let id = s.run(planted);
        s.assert_finds(&id, ViolationKind::Rule, rule);
    }
}

#[test]
fn a_time_that_is_not_that_of_the_record_is_a_violation() {
    let mut s = Scenario::with_inputs();
    s.wait_until("2027-03-29T17:01:00+02:00");
    let id = s.run(at("2027-03-29T16:59:00+02:00"));
    s.assert_finds(&id, ViolationKind::Rule, "more than a minute");
}

#[test]
fn erased_missing_and_replaced_claims_are_not_confirmed() {
    let replaced = r#"{"opened": {"value": "{\"region\":\"eu\"}", "opening": "00"}}"#;
    let us = Some(r#"{"region":"us"}"#);
    for (claims, exported_claims, reason) in [
        (us, Some(r#"{"missing": "erased"}"#), UncheckedReason::ClaimsErased),
        (None, None, UncheckedReason::ClaimsErased),
        (us, Some("null"), UncheckedReason::ClaimsNotExported),
        (us, Some(replaced), UncheckedReason::ClaimsLost),
    ] {
        let mut s = Scenario::with_inputs();
        s.run(TestCall { exported_claims, ..with_claims(claims) });
        let (report, found) = s.recheck(None);
        assert_eq!((reasons(&report), found.len()), (vec![reason], 0));
        assert_eq!(report.totals.unwrap().confirmed, 6);
    }
}
