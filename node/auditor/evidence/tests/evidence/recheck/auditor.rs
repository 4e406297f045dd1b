//! An auditor's own policy, and the reconciliation with a ledger.

use tempfile::TempDir;

use tollbook_audit::dir::VerifyOptions;
use tollbook_evidence::package::read_identities;
use tollbook_evidence::recheck::{AuditorPolicy, PayloadAccess, Population, recheck_against};
use tollbook_evidence::reconcile::{LedgerRows, ReconcileOptions, decode, reconcile};
use tollbook_report::WorkingPaper;

use super::signed_log::TestCall;
use super::{CARL, Scenario, call, quarter};

/// The totals that are not zero.
fn totals(paper: &WorkingPaper) -> String {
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
        let (log, test) = ((&*export, &VerifyOptions::default()), (&rules, &Population::default()));
        let paper = recheck_against(log, PayloadAccess::Export(Some(&key)), test, &mut |_| {});
        assert_eq!(totals(&paper.unwrap()), expected, "{tools} {facts}");
    }
}

/// Reconciles each file with the calls of a scenario. Returns the totals, or the error.
fn reconciler(mut s: Scenario, key: &str, amount: &str) -> impl Fn(&[u8]) -> String + use<> {
    let export = s.export(None);
    let options = ReconcileOptions {
        keys: Vec::from_iter(key.parse()),
        compared: Vec::from_iter(amount.parse()),
        ..ReconcileOptions::default()
    };
    move |file| {
        let key = read_identities(&s.folder.path().join("key")).unwrap();
        let rows = decode(file, None).and_then(|text| LedgerRows::read(text, &options));
        rows.map_or_else(
            |error| error,
            |rows| {
                let (log, all) = ((&*export, &VerifyOptions::default()), &Population::default());
                let access = PayloadAccess::Export(Some(&key));
                totals(&reconcile(log, access, (rows, all), &mut |_| {}).unwrap())
            },
        )
    }
}

#[test]
fn a_file_gives_the_same_result_however_it_was_saved_or_an_error_that_says_why() {
    let mut s = Scenario::new();
    s.run(call("pay", r#"{"id":"007","cents":123450}"#));
    s.run(call("pay", r#"{"id":8,"cents":"100000"}"#));
    let read = reconciler(s, "id=args.id", "amount=args.cents/100");
    for file in [
        "id,amount\n007,1234.50\n8,1000",
        "\u{feff}ID,Amount\r\n7,\"1,234.50\"\r\n\r\n,\r\n0008,\"1,000\"\r\n",
        "sep=;\rRefunds; Q1\r\rId;Amount;Note\r\
         =\"007\";1.234,50 €;\"a\rb\"\r'8;1.000;\rTotal;2.234,5",
        "note\tid\tamount\n\t7.0\tCHF 1'234.50\t\nnote\tid\tamount\n\t8\tUS$1000.00\t\n",
        "id|amount\n7 | 1\u{202f}234,5\n8 | +1 000\n",
        "{\"id\":\"007\",\"amount\":1234.500}\n\n{\"amount\":\"1,000\",\"id\":8}\n",
    ] {
        let little = Vec::from_iter(file.encode_utf16().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(file.encode_utf16().flat_map(u16::to_be_bytes));
        for bytes in [file.as_bytes(), &little, &big] {
            assert_eq!(read(bytes), "matched 2", "{file}");
        }
    }
    for (file, expected) in [
        (&b"id,amount\n7,1234.51\n8,(1000)"[..], "difference 2"),
        (b"id,amount\n7,1234.5 CR\n8,1E+3", "undetermined 2"),
        (b"to,id,amount\nTotal,9,1\nTotal,,1", "call_without_row 2, row_without_call 1"),
        (b"id;amount\n8;1.000", "--decimal"),
        (b"id;amount\n7;1234,5\n8;1000.0", "--decimal"),
        (b"id,amount\n7,1234.5\n\n8,1,000", "line 4 has more cells"),
        (b"id,amount\n7,\"1234.5\n8,1000\n", "line 2: a quote is not closed"),
        (b"id,amount\n1.23457E+15,5", "--exact-keys"),
        (b"id;amount\n7;1234,5 \x80", "--encoding"),
        (b"id,amount,ID\n7,1,8", "several columns"),
        (b"ref,amount\n7,1", "the widest has `ref`, `amount`"),
        (b"{\"Id\":7,\"amount\":1}", "no line has the field `id`"),
        (b"PK\x03\x04", "workbook"),
    ] {
        assert!(read(file).contains(expected), "{expected}: {}", read(file));
    }
}

#[test]
fn rows_settle_unknown_outcomes_and_the_elements_of_a_batch() {
    let mut s = Scenario::new();
    s.run(call("pay", r#"{"all":[{"id":"a","n":1},{"id":"b","n":2}]}"#));
    s.end(call("pay", r#"{"all":[{"id":"c","n":3},{"id":"d","n":4}]}"#), "timeout", &[]);
    s.end(call("pay", r#"{"all":[{"id":"e","n":5},{"id":"f","n":6}]}"#), "tool_error", &[]);
    s.run(call("pay", r#"{"all":[{"id":"f","n":6}]}"#));
    s.log.intent(TestCall { is_denied: true, ..call("pay", r#"{"all":[{"id":"g","n":7}]}"#) });
    assert_eq!(
        reconciler(s, "id=args.all[*].id", "n=args.all[*].n")(
            b"id,n\na,1\nb,2\nc,3\ne,5\nf,6\ng,7"
        ),
        "matched 3, unknown_with_row 1, unknown_without_row 1, difference 1, row_without_call 1"
    );
}

#[test]
fn an_erased_call_explains_one_row_but_not_two() {
    let mut s = Scenario::new();
    s.log.is_erased = true;
    s.run(call("pay", r#"{"id":"a"}"#));
    let read = reconciler(s, "id=args.id", "");
    assert_eq!(read(b"id\na"), "undetermined 1, unreadable_call 1");
    assert_eq!(read(b"id\na\nb"), "surplus_rows 1, undetermined 2, unreadable_call 1");
}
