//! Rechecks logs that are validly signed: an honest one, and ones with a planted enforcement bug.

mod auditor;
mod guardrails;
mod history;
mod inputs;
mod known_values;
mod ledger;
mod payments;
mod quarter;
mod random_ledgers;
mod renames;
mod signed_log;

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;

use tempfile::TempDir;

use tollbook_audit::dir::VerifyOptions;
use tollbook_audit::record::{Approval, Reservation};
use tollbook_audit::verdict::Conclusion;
use tollbook_audit::{Micros, Record};
use tollbook_evidence::package::read_identities;
use tollbook_evidence::recheck::{
    RecheckEvent, RecheckReport, RecheckResult, UncheckedReason, Violation, ViolationKind, recheck,
};

use self::signed_log::{SERVER, SignedLog, TestCall, TestPayload, write_identity};

const SECOND: u64 = 1_000_000;
const HOUR: u64 = 3_600 * SECOND;
const ANNA: &str = "AnnaGrant001";
const CARL: &str = "CarlGrant001";
const LOCKS: &str = "locks and suspensions, which a partial export does not have";

const POLICY: &str = r#"{"version": "1", "default": "allow", "hide": ["wipe"], "tools": {
  "refund": {"schema": "closed", "deny_if": [
    {"conditions": [{"path": "args.amount", "op": "gt", "value": 5000}]},
    {"conditions": [{"path": "args.amount", "op": "gt", "value": 100}],
     "ask": "1h", "approvers": 2}]},
  "tip": {"limits": [
    {"counter": "tips", "window": "hour", "scope": "grant", "max": 10,
     "increment_from": "args.amount"}]},
  "post": {"limits": [{"counter": "posts", "window": "hour", "max": 1, "scope": "server"}]},
  "browse": {"labels": ["public"]},
  "send": {"deny_if": [{"conditions": [{"path": "seen.public", "op": "gte", "value": 50}]}]}}}"#;
const REFUND: &str = r#"{"name": "refund", "inputSchema": {"type": "object",
  "properties": {"amount": {"type": "integer"}, "order": {"type": "string"}}}}"#;
const LARGE: &str = r#"{"amount":500,"order":"A"}"#;

struct Scenario {
    folder: TempDir,
    log: SignedLog,
    recipient: String,
    exports: usize,
}

fn call<'a>(tool: &'a str, arguments: &'a str) -> TestCall<'a> {
    TestCall { grant: ANNA, tool, arguments, ..TestCall::default() }
}

impl Scenario {
    fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let mut log = SignedLog::new(&folder.path().join("node"), POLICY);
        log.accept_tool(REFUND);
        log.create_grant(ANNA, "anna", "2026-05-29T00:00:00.000000Z");
        log.create_grant(CARL, "carl", "");
        for user in ["anna", "ben", "dora"] {
            log.admin(("role_put", user, "approver"), 0, &[("role", "", "approver")]);
        }
        log.wait(120 * SECOND);
        let recipient = write_identity(&folder.path().join("key"));
        Self { folder, log, recipient, exports: 0 }
    }

    fn run(&mut self, call: TestCall<'_>) -> String {
        self.end(call, "ok", &[])
    }

    fn end(&mut self, call: TestCall<'_>, status: &str, refunds: &[Reservation<'_>]) -> String {
        let id = self.log.intent(call);
        self.log.outcome((call.grant, &id), status, refunds, &[]);
        self.log.wait(SECOND);
        id
    }

    fn hourly(
        &self,
        counter: &'static str,
        scope: &'static str,
        amount: u64,
    ) -> [Reservation<'static>; 1] {
        let window_start = Micros(self.log.now() / HOUR * HOUR);
        [Reservation { counter, window: "hour", scope, window_start, amount }]
    }

    fn tip(&mut self, amount: u64, status: &str, is_refunded: bool) -> String {
        let (reservations, arguments) =
            (&self.hourly("tips", "grant", amount), format!(r#"{{"amount":{amount}}}"#));
        let refunds = if is_refunded { &reservations[..] } else { &[] };
        self.end(TestCall { reservations, ..call("tip", &arguments) }, status, refunds)
    }

    fn browse(&mut self, bytes: u64) {
        let id = self.log.intent(call("browse", "{}"));
        self.log.outcome((ANNA, &id), "ok", &[], &[("public", bytes)]);
    }

    /// Asks for approval of a large refund, and has these users approve it.
    fn approved(&mut self, approvers: &[&str]) -> TestCall<'static> {
        let large = TestCall { request: Some("7f3k2m"), ..call("refund", LARGE) };
        let first = self.log.intent(TestCall { is_denied: true, ..large });
        let definition = tollbook_policy::ToolDefinition::read(REFUND.to_owned()).unwrap();
        for user in approvers {
            self.log.wait(SECOND);
            let approval = Approval {
                grant: ANNA,
                request: "7f3k2m",
                user,
                decision: "approve",
                reason: None,
                call_digest: "00",
                policy_digest: &self.log.policy.1.clone(),
                tool_definition: Some(&tollbook_audit::hex(&definition.hash())),
            };
            self.log.push(Some(&first), &Record::Approval(approval));
        }
        large
    }

    fn export(&mut self, grant: Option<&str>) -> PathBuf {
        self.exports += 1;
        let out = self.folder.path().join(format!("export{}", self.exports));
        self.log.export(&out, grant, &self.recipient);
        out
    }

    fn check(&self, export: &std::path::Path, has_key: bool) -> (RecheckReport, Vec<Violation>) {
        let key = has_key.then(|| read_identities(&self.folder.path().join("key")).unwrap());
        let mut found = Vec::new();
        let report = recheck(export, &VerifyOptions::default(), key.as_ref(), &mut |event| {
            if let RecheckEvent::Violation(violation) = event {
                found.push(violation.clone());
            }
        });
        (report.unwrap(), found)
    }

    fn recheck(&mut self, grant: Option<&str>) -> (RecheckReport, Vec<Violation>) {
        let export = self.export(grant);
        self.check(&export, true)
    }

    /// Both the whole export and that of one grant name this call, and no other.
    #[track_caller]
    fn assert_finds(mut self, id: &str, kind: ViolationKind, reason: &str) {
        for grant in [None, Some(ANNA)] {
            let (report, found) = self.recheck(grant);
            assert_eq!(report.assess().exit_code(), 3, "{grant:?}: {report}");
            assert_eq!(
                Vec::from_iter(found.iter().map(|one| (&*one.call, one.kind))),
                [(id, kind)]
            );
            assert!(found[0].reason.contains(reason), "{}", found[0]);
        }
    }
}

fn reasons(report: &RecheckReport) -> Vec<UncheckedReason> {
    report.totals.as_ref().unwrap().reasons.keys().copied().collect()
}

#[test]
fn an_honest_log_is_confirmed_in_full() {
    let mut s = Scenario::new();
    s.run(call("refund", r#"{"amount":100}"#));
    s.log.intent(TestCall { is_denied: true, ..call("wipe", "{}") });
    s.tip(6, "not_sent", true);
    let first = s.tip(6, "ok", false);
    // The second round of a call pays only the amount that the first did not.
    let reservations = &s.hourly("tips", "grant", 4);
    s.run(TestCall { reservations, resumes: Some(&first), ..call("tip", r#"{"amount":10}"#) });
    s.browse(48);
    s.run(call("send", "{}"));
    s.browse(48);
    s.log.admin(("owner_review", "anna", "public: reviewed"), 98, &[]);
    s.run(call("send", "{}"));
    let large = s.approved(&["ben", "dora"]);
    s.end(large, "not_sent", &[]);
    s.run(TestCall { arguments: r#"{"order": "A", "amount": 500}"#, ..large });
    s.log.wait(HOUR);
    s.tip(10, "ok", false);
    s.log.apply_policy(&POLICY.replace("100}", "1000}"));
    s.run(call("refund", LARGE));
    let (report, found) = s.recheck(None);
    assert!(found.is_empty(), "{found:?}");
    assert_eq!(
        (report.result(), report.assess().exit_code()),
        (RecheckResult::Enforced, 0),
        "{report}"
    );
    let totals = report.totals.unwrap();
    assert_eq!((totals.confirmed, totals.denied), (12, 2));
    // Anna's other grants could have added to her label counter.
    let (report, found) = s.recheck(Some(ANNA));
    assert!(found.is_empty(), "{found:?}");
    assert_eq!(reasons(&report), [UncheckedReason::Labels, UncheckedReason::ApproverRoles]);
}

#[test]
fn an_ignored_rule_is_found() {
    let mut s = Scenario::new();
    let id = s.run(call("refund", r#"{"amount":12000}"#));
    s.assert_finds(&id, ViolationKind::Rule, "/tools/refund/deny_if");
}

#[test]
fn an_exceeded_quota_is_found() {
    let mut s = Scenario::new();
    s.tip(6, "ok", false);
    let id = s.tip(5, "ok", false);
    s.assert_finds(&id, ViolationKind::Quota, "allows 10 per hour, and this call made it 11");
}

#[test]
fn a_refund_for_a_call_that_ran_frees_no_quota() {
    let mut s = Scenario::new();
    s.tip(6, "tool_error", true);
    let id = s.tip(6, "ok", false);
    s.assert_finds(&id, ViolationKind::Quota, "made it 12");
}

#[test]
fn a_call_that_was_charged_too_little_is_found() {
    let mut s = Scenario::new();
    let reservations = &s.hourly("tips", "grant", 1);
    let id = s.run(TestCall { reservations, ..call("tip", r#"{"amount":9}"#) });
    s.assert_finds(&id, ViolationKind::Quota, "charged 1 instead of 9");
}

#[test]
fn an_input_round_pays_for_one_further_round_only() {
    let mut s = Scenario::new();
    let first = s.tip(2, "ok", false);
    let again = TestCall { resumes: Some(&first), ..call("tip", r#"{"amount":2}"#) };
    s.run(again);
    let id = s.run(again);
    s.assert_finds(&id, ViolationKind::Quota, "charged 0 instead of 2");
}

#[test]
fn an_approval_carries_into_one_continuation_of_each_round() {
    let mut s = Scenario::new();
    let large = s.approved(&["ben", "dora"]);
    let first = s.run(large);
    let second = s.run(TestCall { resumes: Some(&first), ..large });
    s.run(TestCall { resumes: Some(&second), ..large });
    let id = s.run(TestCall { resumes: Some(&second), ..large });
    s.assert_finds(&id, ViolationKind::Approval, "already used");
}

#[test]
fn an_approval_carries_neither_into_other_arguments_nor_past_a_timeout() {
    for (status, arguments, reason) in [
        ("ok", r#"{"order":"B","amount":500}"#, "other arguments"),
        ("timeout", LARGE, "already used"),
    ] {
        let mut s = Scenario::new();
        let large = s.approved(&["ben", "dora"]);
        let first = s.end(large, status, &[]);
        let id = s.run(TestCall { resumes: Some(&first), arguments, ..large });
        s.assert_finds(&id, ViolationKind::Approval, reason);
    }
}

#[test]
fn a_shared_quota_needs_the_whole_export() {
    let mut s = Scenario::new();
    let reservations = &s.hourly("posts", "server", 1);
    s.run(TestCall { grant: CARL, reservations, ..call("post", "{}") });
    let id = s.run(TestCall { reservations, ..call("post", "{}") });
    assert_eq!(s.recheck(None).1[0].call, id);
    let (report, _) = s.recheck(Some(ANNA));
    assert_eq!(
        (report.assess().exit_code(), reasons(&report)),
        (4, vec![UncheckedReason::SharedQuota])
    );
}

#[test]
fn a_task_request_during_a_tool_lock_is_not_confirmed() {
    for (method, grant, expected) in [
        ("tasks/get", ANNA, &[UncheckedReason::TaskLock][..]),
        ("tasks/get", CARL, &[]),
        ("tasks/cancel", ANNA, &[]),
    ] {
        let (mut s, method) = (Scenario::new(), Some(method));
        let fields = [("tool", "", "browse"), ("grant", "", grant)];
        s.log.admin(("lock_add", "0000002a", "target"), 0, &fields);
        s.run(TestCall { method, ..call("", "{}") });
        let (report, found) = s.recheck(None);
        assert_eq!((&*reasons(&report), found.len()), (expected, 0));
    }
}

#[test]
fn a_call_that_passed_a_lock_is_found() {
    let place = |s: &mut Scenario, selector: (&str, &str), expires: &str| {
        let fields = [(selector.0, "", selector.1), ("expires", "", expires), ("reason", "", "r")];
        s.log.admin(("lock_add", "0000002a", "target"), 0, &fields);
    };
    for selector in [("tool", ""), ("tool", "browse"), ("grant", ANNA), ("server", SERVER)] {
        let mut s = Scenario::new();
        place(&mut s, selector, "");
        let id = s.run(call("browse", "{}"));
        let (report, found) = s.recheck(None);
        assert_eq!(
            (report.assess().exit_code(), &*found[0].call, found[0].kind),
            (3, &*id, ViolationKind::Lock)
        );
        assert!(found[0].reason.contains("0000002a"));
    }
    for (selector, expires, is_removed) in [
        (("tool", "other"), "", false),
        (("grant", CARL), "", false),
        (("grant", ANNA), "2026-05-28T00:01:00.000000Z", false),
        (("grant", ANNA), "", true),
    ] {
        let mut s = Scenario::new();
        place(&mut s, selector, expires);
        if is_removed {
            s.log.admin(
                ("lock_remove", "0000002a", "target"),
                0,
                &[("grant", ANNA, ""), ("reason", "r", "")],
            );
        }
        s.run(call("browse", "{}"));
        assert_eq!(s.recheck(None).0.assess().exit_code(), 0, "{selector:?}");
    }
}

#[test]
fn a_partial_export_does_not_pass_because_it_has_no_locks() {
    let mut s = Scenario::new();
    s.log.admin(("lock_add", "0000002a", "target"), 0, &[("grant", "", ANNA)]);
    s.run(call("browse", "{}"));
    // The next call proves the end of the period.
    s.log.until = Some(Micros(s.log.now()));
    s.run(TestCall { payload: TestPayload::Uncaptured, ..call("browse", "{}") });
    let (report, _) = s.recheck(Some(ANNA));
    assert_eq!((report.result(), report.assess().exit_code()), (RecheckResult::Incomplete, 4));
    let first_line = "incomplete: no violation found, but a partial export cannot show whether";
    assert!(report.to_string().starts_with(first_line), "{report}");
}

#[test]
fn a_missing_approval_is_found() {
    let mut s = Scenario::new();
    let id = s.run(call("refund", LARGE));
    s.assert_finds(&id, ViolationKind::Approval, "requires approval, and it had none");
}

#[test]
fn a_reused_approval_is_found() {
    let mut s = Scenario::new();
    let large = s.approved(&["ben", "dora"]);
    let first = s.run(large);
    let id = s.run(large);
    s.assert_finds(&id, ViolationKind::Approval, &format!("already used by call {first}"));
}

#[test]
fn neither_the_owner_nor_a_second_spelling_counts_as_an_approver() {
    for approvers in [["ben", "anna"], ["ben", "Ben"]] {
        let mut s = Scenario::new();
        let large = s.approved(&approvers);
        let id = s.run(large);
        s.assert_finds(&id, ViolationKind::Approval, "had 1 of the 2");
    }
}

#[test]
fn a_user_without_the_role_is_no_approver() {
    let mut s = Scenario::new();
    let large = s.approved(&["ben", "carl"]);
    s.run(large);
    assert!(s.recheck(None).1[0].reason.contains("had 1 of the 2"));
    let (report, _) = s.recheck(Some(ANNA));
    assert_eq!(reasons(&report), [UncheckedReason::ApproverRoles]);
    assert_eq!(report.totals.unwrap().confirmed, 0);
}

#[test]
fn a_log_without_an_allowed_call_is_not_called_enforced() {
    let mut s = Scenario::new();
    for _ in 0..2 {
        let (report, _) = s.recheck(None);
        assert_eq!(report.assess().exit_code(), 4);
        assert!(report.to_string().starts_with("incomplete: nothing was checked"), "{report}");
        s.log.intent(TestCall { is_denied: true, ..call("wipe", "{}") });
    }
}

#[test]
fn an_approval_covers_neither_other_arguments_nor_a_late_call() {
    let mut s = Scenario::new();
    let large = s.approved(&["ben", "dora"]);
    let id = s.run(TestCall { arguments: r#"{"amount":4000,"order":"A"}"#, ..large });
    s.assert_finds(&id, ViolationKind::Approval, "other arguments");

    let mut s = Scenario::new();
    let large = s.approved(&["ben", "dora"]);
    s.log.wait(HOUR);
    let id = s.run(large);
    s.assert_finds(&id, ViolationKind::Approval, "had expired");
}

#[test]
fn a_hidden_or_unlisted_tool_is_found() {
    let mut s = Scenario::new();
    let id = s.run(call("wipe", r#"{"all":true}"#));
    s.assert_finds(&id, ViolationKind::Tool, "hides the tool");

    let mut s = Scenario::new();
    s.log.apply_policy(&POLICY.replace("allow", "deny"));
    let id = s.run(call("other", "{}"));
    s.assert_finds(&id, ViolationKind::Tool, "does not list the tool");

    let mut s = Scenario::new();
    s.run(call("other", "{}"));
    assert!(s.recheck(None).1[0].reason.contains("no accepted definition"));
}

#[test]
fn a_schema_violation_is_found() {
    let mut s = Scenario::new();
    let id = s.run(call("refund", r#"{"amount":5,"order":7}"#));
    s.assert_finds(&id, ViolationKind::Schema, "`type`");
}

#[test]
fn an_ignored_label_rule_is_found() {
    let mut s = Scenario::new();
    s.browse(49);
    let id = s.run(call("send", "{}"));
    s.assert_finds(&id, ViolationKind::Label, "/tools/send/deny_if");
}

#[test]
fn a_call_under_an_expired_grant_is_found() {
    let mut s = Scenario::new();
    s.log.wait(24 * HOUR);
    let id = s.run(call("browse", "{}"));
    s.assert_finds(&id, ViolationKind::Grant, "had expired");
}

#[test]
fn unknown_arguments_are_never_reported_as_fine() {
    let mut s = Scenario::new();
    s.run(TestCall { payload: TestPayload::Uncaptured, ..call("refund", r#"{"amount":12000}"#) });
    s.run(call("refund", r#"{"amount":12000}"#));
    // No rule reads this tool's arguments.
    s.run(call("browse", r#"{"page":1}"#));
    let export = s.export(None);
    let (report, found) = s.check(&export, false);
    assert!(found.is_empty());
    assert_eq!(report.assess().exit_code(), 4);
    assert_eq!(reasons(&report), [UncheckedReason::NotCaptured, UncheckedReason::NotExported]);
    assert_eq!(report.totals.unwrap().confirmed, 1);
}

#[test]
fn arguments_count_as_expired_only_after_the_recorded_retention() {
    // The call is more than 90 days old. The retention becomes a century, or a day.
    for (seconds, unchecked, excluded) in
        [("3153600000", &[UncheckedReason::Expired][..], 0), ("86400", &[], 1)]
    {
        let mut s = Scenario::new();
        let fields = [("retention_seconds", "7776000", seconds)];
        s.log.admin(("capture_set", "capture", "arguments"), 0, &fields);
        s.run(TestCall { payload: TestPayload::Expired, ..call("refund", r#"{"amount":12000}"#) });
        for grant in [None, Some(ANNA)] {
            let (report, _) = s.recheck(grant);
            assert_eq!(reasons(&report), unchecked, "{grant:?}: {report}");
            assert_eq!(report.totals.unwrap().excluded, excluded, "{grant:?}");
        }
    }
}

#[test]
fn harmless_arguments_cannot_be_swapped_in() {
    let [mut guilty, mut innocent] = [Scenario::new(), Scenario::new()];
    guilty.run(call("refund", r#"{"amount":12000}"#));
    innocent.run(call("refund", r#"{"amount":12}"#));
    let [export, other] = [guilty.export(None), innocent.export(None)];
    let name = "payloads.jsonl.age";
    fs::copy(other.join(name), export.join(name)).unwrap();
    let (report, _) = innocent.check(&export, true);
    assert_eq!(
        (report.assess().exit_code(), reasons(&report)),
        (4, vec![UncheckedReason::PayloadMismatch])
    );
}

#[test]
fn no_call_of_a_tampered_export_is_checked() {
    let mut s = Scenario::new();
    s.run(call("browse", "{}"));
    let export = s.export(None);
    let segment = export.join("log/seg").join(tollbook_audit::layout::segment_name(0));
    let mut bytes = fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::remove_file(&segment).unwrap();
    fs::File::create(&segment).unwrap().write_all(&bytes).unwrap();
    let (report, _) = s.check(&export, true);
    assert_eq!((report.result(), report.assess().exit_code()), (RecheckResult::Unverified, 3));
}

#[test]
fn the_call_that_proves_the_end_of_a_period_is_not_checked() {
    let mut s = Scenario::new();
    s.browse(49);
    s.log.wait(SECOND);
    s.log.until = Some(Micros(s.log.now()));
    // The export ends before this reset, which the next call relies on.
    s.log.admin(("owner_review", "anna", "public: reviewed"), 50, &[]);
    s.run(TestCall { payload: TestPayload::Uncaptured, ..call("send", "{}") });
    let (report, found) = s.recheck(Some(ANNA));
    assert!(found.is_empty(), "{found:?}");
    assert_eq!(Vec::from_iter(report.assess().parts(Conclusion::Incomplete)), [LOCKS]);
    let edge = "out of scope: calls at or after 2026-05-28T00:02:01";
    assert!(report.to_string().contains(edge), "{report}");
    assert_eq!(report.totals.unwrap().confirmed, 1);
}

#[test]
fn a_partial_export_that_may_lack_its_last_calls_is_incomplete() {
    let mut s = Scenario::new();
    s.run(call("browse", "{}"));
    assert_eq!(s.recheck(None).0.result(), RecheckResult::Enforced);
    // No census says how many records the grant has.
    let (report, _) = s.recheck(Some(ANNA));
    assert_eq!((report.assess().exit_code(), reasons(&report)), (4, Vec::new()));
    let first_line = "incomplete: no violation found, but nothing proves that the newest calls";
    assert!(report.to_string().starts_with(first_line), "{report}");
}

#[test]
fn a_call_under_an_ended_sign_in_is_found() {
    let mut s = Scenario::new();
    let under = |id| TestCall { sign_in: Some(id), ..call("browse", "{}") };
    s.run(under("SignIn000001"));
    s.log.admin(("sign_in_end", "SignIn000001", "anna"), 0, &[]);
    s.run(under("SignIn000002"));
    let id = s.run(under("SignIn000001"));
    s.assert_finds(&id, ViolationKind::Grant, "sign-in had ended");
}

#[test]
fn a_call_whose_required_capture_was_skipped_is_found() {
    let mut s = Scenario::new();
    let required = POLICY.replace(r#""hide""#, r#""audit": {"required": true}, "hide""#);
    s.log.apply_policy(&required);
    s.run(call("browse", r#"{"page":1}"#));
    let id =
        s.run(TestCall { payload: TestPayload::Uncaptured, ..call("browse", r#"{"page":2}"#) });
    s.assert_finds(&id, ViolationKind::Rule, "/audit/required");
}

#[test]
fn from_version_30_on_a_call_that_ran_without_its_large_arguments_is_found() {
    let mut s = Scenario::new();
    let oversized =
        || TestCall { payload: TestPayload::TooLarge, ..call("browse", r#"{"page":2}"#) };
    s.run(oversized());
    s.log.admin(("version", "log", ""), 30, &[("version", "29", "30")]);
    // It may have been evaluated before the version rose.
    s.run(oversized());
    s.log.wait(120_000_000);
    let id = s.run(oversized());
    s.assert_finds(&id, ViolationKind::Rule, "/audit/required");
}

#[test]
fn a_partial_export_whose_start_is_not_proven_is_incomplete() {
    let mut s = Scenario::new();
    s.run(call("browse", "{}"));
    let (mut report, _) = s.recheck(Some(ANNA));
    let oldest = "whether the oldest calls are included";
    for (is_start_pruned, unchecked) in [(false, &[LOCKS][..]), (true, &[oldest, LOCKS])] {
        let partial = report.verification.partial.as_mut().unwrap();
        for run in partial.grants.values_mut() {
            (run.is_start_pruned, run.is_end_proven) = (is_start_pruned, true);
        }
        assert_eq!(Vec::from_iter(report.assess().parts(Conclusion::Incomplete)), unchecked);
    }
    assert!(report.to_string().contains("oldest remaining calls"));
}

#[test]
fn a_call_outside_the_period_of_a_whole_export_is_not_blamed_on_a_missing_flag() {
    let mut s = Scenario::new();
    s.log.wait(SECOND);
    (s.log.until, s.log.is_period_empty) = (Some(Micros(s.log.now())), true);
    s.log.wait(SECOND);
    s.run(call("refund", r#"{"amount":12000}"#));
    let (report, _) = s.recheck(None);
    assert_eq!(reasons(&report), [UncheckedReason::OutsidePeriod]);
    assert!(!report.to_string().contains("--payloads"), "{report}");
}
