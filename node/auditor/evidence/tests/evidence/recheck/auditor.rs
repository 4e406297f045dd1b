//! An auditor's own policy.

use std::path::Path;

use tempfile::TempDir;

use tollbook_evidence::auditor_files::decode_whole;
use tollbook_evidence::package::read_identities;
use tollbook_evidence::recheck::{AuditorPolicy, Population, RecheckError, recheck_against};
use tollbook_report::WorkingPaper;

use super::signed_log::{START, TestCall, to_test};
use super::{ANNA, CARL, HOUR, Scenario, call, quarter};

/// The totals that are not zero.
pub(super) fn totals(paper: &WorkingPaper) -> String {
    let totals = paper.totals.iter().filter(|(_, total)| **total > 0);
    Vec::from_iter(totals.map(|(kind, total)| format!("{} {total}", kind.name))).join(", ")
}

#[test]
fn both_commands_find_exactly_what_was_planted_in_a_quarter() {
    let dir = TempDir::new().unwrap();
    let [of_policy, of_ledger] = quarter::generate(dir.path(), 2_000);
    assert_eq!(quarter::test_policy(dir.path()).1, of_policy);
    assert_eq!(quarter::reconcile_ledger(dir.path()).1, of_ledger);
}

#[test]
fn facts_count_only_where_the_log_or_the_auditor_proves_them() {
    let mut s = Scenario::new();
    s.run(call("pay", r#"{"to":"a"}"#));
    s.end(call("pay", r#"{"to":"b"}"#), "not_sent", &[]);
    s.log.fail(call("pay", r#"{"to":"b"}"#), "upstream_down", "no_session");
    s.log.fail(call("pay", r#"{"to":"b"}"#), "rpc_error", "session_unknown");
    s.browse(5);
    let second = s.run(call("pay", r#"{"to":"b"}"#));
    s.run(TestCall { grant: CARL, ..call("pay", r#"{"to":"A"}"#) });
    let approved = s.approved(&["ben", "dora"]);
    s.run(approved);
    let (export, key) = (s.export(None), read_identities(&s.folder.path().join("key")).unwrap());
    let condition = |text: &str| format!(r#""pay": {{"deny_if": [{{"conditions": [{text}]}}]}}"#);
    let group = condition(r#"{"path": "user.groups", "op": "contains", "value": "interns"}"#);
    let known = condition(r#"{"path": "args.to", "op": "not_known", "value": ["payees"]}"#);
    let seen = condition(r#"{"path": "seen.web", "op": "gt", "value": 0}"#);
    let labelled = format!(r#""browse": {{"labels": ["web"]}}, {seen}"#);
    let marks = r#""pay": {"mark": [{"name": "paid", "values": ["args.to"]}],
        "deny_if": [{"marked": {"name": "paid", "values": ["args.to"], "by": "anyone"}}]}"#;
    let check = r#""pay": {"deny_if": [{"refused_by": {"check": "pdp", "send": []}}]}"#;
    let verdict = format!(r#"{{"checks": {{"pdp": {{"{second}": false}}}}}}"#);
    let approval = r#""refund": {"deny_if": [{"ask": "1h", "approved_by": {"groups": ["cfo"]}}]}"#;
    let no_groups = r#"{"users": {"ben": {"groups": []}, "dora": {"groups": []}}}"#;
    for (tools, facts, expected) in [
        (&*group, "{}", "unchecked 3"),
        (&group, r#"{"users": {"Carl": {"groups": ["interns"]}}}"#, "exception 1, unchecked 2"),
        (&known, "{}", "unchecked 3"),
        (&known, r#"{"sets": {"payees": ["a", "b"]}}"#, "passed 2, exception 1"),
        (&seen, "{}", "unchecked 3"),
        (&labelled, "{}", "passed 2, exception 1"),
        (marks, "{}", "passed 2, exception 1"),
        (check, &verdict, "exception 1, unchecked 2"),
        (approval, "{}", "unchecked 1"),
        (approval, r#"{"users": {"ben": {"groups": ["cfo"]}}}"#, "passed 1"),
        (approval, no_groups, "exception 1"),
    ] {
        let mut rules = AuditorPolicy::new(&format!(
            r#"{{"version": "1", "default": "allow", "sets": {{"payees": {{"kind": "id"}}}},
            "marks": {{"paid": {{"kinds": ["text"], "expires": "1d"}}}}, "tools": {{{tools}}}}}"#
        ))
        .unwrap();
        rules.supply(facts).unwrap();

        let paper =
            recheck_against(to_test(&[&export], &key), &rules, &Population::default(), &mut |_| {});
        assert_eq!(totals(&paper.unwrap()), expected, "{tools} {facts}");
    }
}

/// Tests exports against these entries of `tools`.
fn tested(
    s: &Scenario,
    exports: &[&Path],
    tools: &str,
    population: &Population,
) -> Result<WorkingPaper, RecheckError> {
    let rules = AuditorPolicy::new(&format!(
        r#"{{"version": "1", "default": "allow", "tools": {{{tools}}},
        "marks": {{"changed": {{"kinds": ["text"], "expires": "1d"}}}}}}"#
    ));
    let key = read_identities(&s.folder.path().join("key")).unwrap();
    recheck_against(to_test(exports, &key), &rules.unwrap(), population, &mut |_| {})
}

fn cap(tool: &str, path: &str) -> String {
    let condition = format!(r#"{{"path": "{path}", "op": "gt", "value": 100}}"#);
    format!(r#""{tool}": {{"deny_if": [{{"conditions": [{condition}]}}]}}"#)
}

fn budget(currency: &str) -> String {
    let condition = format!(r#"{{"path": "args.currency", "op": "eq", "value": "{currency}"}}"#);
    let limit = r#""counter": "c", "window": "day", "scope": "owner", "max": 1"#;
    format!(r#""pay": {{"limits": [{{{limit}, "conditions": [{condition}]}}]}}"#)
}

#[test]
fn a_fact_in_another_spelling_than_the_policys_is_an_error() {
    let policy = r#"{"version": "1", "default": "allow", "tools": {"pay": {"deny_if": [
        {"conditions": [{"path": "user.groups", "op": "contains", "value": "Büro"}]}]}}}"#;
    for (user, wanted) in [
        (r#"{"groups": ["Büro", "Sales"], "claims": {"a": ["b c"]}}"#, ""),
        (r#"{"groups": ["büro"]}"#, "spell both alike"),
        (r#"{"groups": ["Bu\u0308ro"]}"#, "spell both alike"),
        (r#"{"claims": {"a": ["b "]}}"#, "has a space at one end"),
    ] {
        let facts = format!(r#"{{"users": {{"anna": {user}}}}}"#);
        let error = AuditorPolicy::new(policy).unwrap().supply(&facts).err().unwrap_or_default();
        assert!(error.contains(wanted) && error.is_empty() == wanted.is_empty(), "{error}");
    }
}

fn duties(changed: &str) -> String {
    format!(
        r#""change": {{"mark": [{{"name": "changed", "values": ["{changed}"]}}]}},
        "pay": {{"deny_if": [
            {{"marked": {{"name": "changed", "values": ["args.to"], "by": "user"}}}}]}}"#
    )
}

#[test]
fn what_no_call_had_is_untested_unless_the_auditor_expects_that() {
    let mut s = Scenario::new();
    s.run(call("change", r#"{"to":"b"}"#));
    s.run(call("pay", r#"{"to":"a","value":50,"currency":"eur"}"#));
    s.run(call("tip", r#"{"value":5}"#));
    s.run(call("tip", "{}"));
    let export = s.export(None);
    for (tools, absent, expected) in [
        (cap("pay", "args.value"), "", "passed"),
        (cap("pay", "args.amount.value"), "", "incomplete"),
        (cap("pay", "args.amount.value"), "args.amount.value", "passed"),
        (cap("*", "args.amount"), "", "incomplete"),
        (cap("tip", "args.value"), "", "incomplete"),
        (cap("tip", "args.value"), "args.value", "passed"),
        ([cap("pay", "args.value"), cap("pai", "args.value")].join(","), "", "incomplete"),
        ([cap("pay", "args.value"), cap("pai", "args.value")].join(","), "pai", "passed"),
        (budget("eur"), "", "passed"),
        (budget("EUR"), "", "passed"),
        (budget("USD"), "", "incomplete"),
        (budget("USD"), "/tools/pay/limits/c", "passed"),
        (duties("args.to"), "", "passed"),
        (duties("args.too"), "args.too", "incomplete"),
    ] {
        let population = Population { absent: vec![absent.to_owned()], ..Population::default() };
        let paper = tested(&s, &[&export], &tools, &population).unwrap();
        assert_eq!(paper.result(), expected, "{tools} {absent}: {paper:?}");
        // The gateway's own policy does not know these tools, which is the only warning.
        let warnings = paper.basis.iter().filter(|(label, _)| *label == "warning");
        assert_eq!(warnings.count(), 1, "{:?}", paper.basis);
    }
    let paper = tested(&s, &[&export], &cap("pay", "args.value"), &Population::default()).unwrap();
    assert_eq!(paper.calls.equation(), "4 = 1 tested + 3 excluded + 0 untested");
    let sums = Vec::from_iter(paper.money().map(|(_, sum)| (sum.plain(), sum.currency)));
    assert_eq!(sums, [("50".to_owned(), "EUR".to_owned())]);
}

#[test]
fn a_chain_of_logs_is_tested_as_one_and_its_gap_is_reported() {
    let mut s = Scenario::new();
    s.run(call("change", r#"{"to":"b"}"#));
    s.run(call("pay", r#"{"to":"a"}"#));
    s.log.wait(HOUR);
    s.run(call("browse", "{}"));
    let earlier = s.export(None);
    s.log = s.log.restored(&s.folder.path().join("restored"), super::POLICY);
    s.log.create_grant(ANNA, "anna", "");
    s.run(call("pay", r#"{"to":"b"}"#));
    let later = s.export(None);
    let result = |exports: &[&Path], since, until| {
        let population = Population { since, until, ..Population::default() };
        let paper = tested(&s, exports, &duties("args.to"), &population).unwrap();
        format!("{}: {}", paper.result(), paper.gaps.join("; "))
    };
    assert_eq!(result(&[&earlier], None, None), "passed: ");
    assert_eq!(result(&[&later, &earlier], Some(START), Some(START + HOUR / 2)), "passed: ");
    assert!(result(&[&earlier], Some(START - 1), None).starts_with("incomplete: the log begins"));
    let cut = result(&[&earlier], None, Some(START + 3 * HOUR));
    assert!(cut.starts_with("incomplete: the last signed record"), "{cut}");
    assert!(result(&[&later], None, None).starts_with("incomplete: the log has no calls before"));
    let both = result(&[&later, &earlier], None, None);
    assert!(both.starts_with("exceptions: a restore lies between"), "{both}");
    let twice = tested(&s, &[&earlier, &earlier], "", &Population::default());
    assert!(matches!(twice, Err(RecheckError::NoChain { .. })));
}

#[test]
fn facts_that_could_be_misread_are_rejected_with_their_line() {
    for (facts, expected) in [
        (&b"{\"users\": {\"a\": {},\n\"a\": {}}}"[..], "line 2"),
        (b"{\"users\": {\"Ann\": {},\n\"ann\": {}}}", "line 2: the user `ann` is listed twice"),
        (b"{\"users\": {\"a\": {\"groups\":\n[\"interns \"]}}}", "line 2: `interns ` has a space"),
        (b"{\"users\":\n{\"M\xfcller\": {}}}", "line 2: it is not UTF-8"),
    ] {
        let mut rules = AuditorPolicy::new(r#"{"version": "1", "default": "allow"}"#).unwrap();
        let error = decode_whole(facts).and_then(|text| rules.supply(&text)).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}
