//! The page that an auditor signs: the evidence that it names, its events and its counts.

use sha2::{Digest as _, Sha256};

use tollbook_audit::dir::VerifyOptions;
use tollbook_audit::record::RecordedDenial;
use tollbook_audit::record::{
    AdminRecord, IntentRecord, RecordVersion, RecordedDecision as Decision,
};
use tollbook_audit::{Record, hex};
use tollbook_report::{Evidence, EvidenceQuery, Format, RecheckSummary};

use crate::audit_log::{AuditLog, call_id, intent, key};
use crate::evidence::{column, written};
use crate::files::Folder;

const TOKEN: &str = "zZ5elGa3945L";

type ChangedFields<'a> = &'a [(&'a str, &'a str, &'a str)];

fn log() -> AuditLog {
    let mut log = AuditLog::new();
    log.version = RecordVersion::Two;
    log.call(1);
    log
}

fn act(
    log: &mut AuditLog,
    [actor, action, name]: [&str; 3],
    revision: u64,
    fields: ChangedFields<'_>,
) {
    let record = AdminRecord {
        actor,
        action,
        target: name,
        name,
        revision,
        before: None,
        after: None,
        fields,
    };
    log.entry(&[(None, Record::Admin(record))]);
}

fn raw(log: &mut AuditLog, kind: &str, call: Option<u64>, rest: &str) {
    let call = call.map_or_else(String::new, |call| format!(r#""call":"{}","#, call_id(call)));
    let t = log.meta.wall_us.0;
    let record = format!(r#"{{"v":2,"k":"{kind}",{call}"t":{t},"node":1,{rest}}}"#);
    log.raw_entry(&[record.into_bytes()]);
}

fn report(folder: &Folder, wanted: &EvidenceQuery) -> Evidence {
    let evidence = tollbook_report::report(&folder.root, wanted, &VerifyOptions::default());
    assert_eq!(evidence.verification().finding, None);
    evidence
}

fn signed(name: &str, log: &mut AuditLog) -> Folder {
    log.checkpoint();
    Folder::of(name, log)
}

/// Checks that the text and the HTML page both have these texts above the signature.
fn assert_on_page(evidence: &Evidence, texts: &[&str]) {
    for (format, end) in [(Format::Text, "Signed off"), (Format::Html, "<p>Signature")] {
        let report = written(evidence, format);
        let (page, _) = report.split_once(end).unwrap();
        for text in texts {
            assert!(page.contains(text), "{text}\n{page}");
        }
    }
}

#[test]
fn the_page_names_the_checkpoint_the_trust_file_and_the_verifier() {
    let mut log = log();
    let checkpoint = log.checkpoint();
    let folder = Folder::of("page-bound", &log);
    let trust = std::fs::read(folder.root.join("trust.policy")).unwrap();
    assert_on_page(
        &report(&folder, &EvidenceQuery::default()),
        &[
            key().verifier().name(),
            &format!("{} records", checkpoint.size),
            &hex(&checkpoint.root),
            &hex(&Sha256::digest(trust)),
            concat!("tollbook-audit ", env!("CARGO_PKG_VERSION")),
            "not rechecked",
        ],
    );
    let unsigned = Folder::of("page-unbound", &self::log());
    let all = EvidenceQuery::default();
    let evidence = tollbook_report::report(&unsigned.root, &all, &VerifyOptions::default());
    assert_on_page(&evidence, &["none was verified"]);
}

#[test]
fn a_recheck_is_in_every_format_and_its_violations_are_next_to_the_result() {
    let folder = signed("page-recheck", &mut log());
    let mut evidence = report(&folder, &EvidenceQuery::default());
    evidence.recheck = Some(RecheckSummary {
        excluded: 0,
        verdict: tollbook_audit::verdict::Verdict::after(1, ""),
        left_to_prompt: 0,
        confirmed: 1_200,
        violated: 2,
        not_checkable: 3,
        result: "violated".to_owned(),
    });
    let counts = "Result: violated. Allowed calls: 1,200 confirmed, 2 violated, 3 not checkable.";
    assert_on_page(&evidence, &[counts, "found 2 allowed calls that should not"]);
    let csv = written(&evidence, Format::Csv);
    assert!(csv.contains(counts) && !csv.contains("policy decisions"));
    let json = r#""recheck":{"result":"violated","confirmed":1200,"violated":2,"not_checkable":3}"#;
    assert!(written(&evidence, Format::Json).contains(json));
    assert!(!written(&evidence, Format::Html).contains("verdict good"));
}

#[test]
fn only_what_users_did_counts_as_a_change() {
    let mut log = log();
    for change in [
        ["tollbook", "vault_rotate", ""],
        ["tollbook", "credential_set", "payload:1"],
        ["tollbook", "credential_set", "signing:0"],
        ["tollbook", "tools_accept", "pay"],
        ["anna", "credential_set", "payload:2"],
        ["anna", "credential_set", "oauth:shop"],
        ["scim", "scim_user_put", "ben"],
        ["restore", "role_put", "anna"],
        ["node 1", "version", "log"],
        ["anna", "credential_set", "shop-key"],
        ["anna", "server_put", "new"],
        ["anna", "tools_mode", "new"],
        ["anna", "tools_mode", "new"],
        [TOKEN, "role_put", "ben"],
        ["node 1", "role_put", "carl"],
    ] {
        act(&mut log, change, 1, &[]);
    }
    act(&mut log, ["anna", "vault_rotate", ""], 2, &[]);
    let folder = signed("page-changes", &mut log);
    assert_on_page(
        &report(&folder, &EvidenceQuery::default()),
        &[
            "6 changes: 2 to servers and tools, 2 to users and roles, 1 to credentials, 1 to keys.",
            // The test log begins with four changes by `init`.
            "Not counted: 13 automatic changes",
        ],
    );
}

#[test]
fn the_page_names_each_setting_that_loses_evidence_and_none_that_keeps_more() {
    let retention = |before, after| [("retention_seconds", before, after)];
    for (action, fields, text) in [
        ("capture_set", retention("7776000", "1"), "results to 1 second"),
        ("capture_set", [("level", "all", "none")], "capture level from `all` to `none`"),
        ("capture_set", [("limit_bytes", "65536", "10")], "payloads over 10 bytes"),
        ("retention_set", retention("", "86400"), "retention of records to 1 day"),
        ("retention_override", [("exports", "", "siem")], "had not received: siem"),
        ("hold_remove", [("reason", "audit", "")], "released the legal hold"),
        ("clock_accept", [("clock", "", "2099-01-01")], "jump of the clock to 2099-01-01"),
    ] {
        let mut log = log();
        act(&mut log, ["anna", "capture_set", "all"], 0, &retention("1", "2"));
        act(&mut log, ["anna", "retention_set", ""], 0, &retention("86400", ""));
        act(&mut log, ["anna", action, "x"], 0, &fields);
        let folder = signed("page-losses", &mut log);
        let evidence = report(&folder, &EvidenceQuery::default());
        assert_on_page(&evidence, &[text]);
        assert_eq!(
            written(&evidence, Format::Json).matches(r#""actor_type":"user","detail""#).count(),
            1
        );
    }
}

#[test]
fn the_page_says_when_two_person_approval_was_on_and_what_was_done_alone() {
    let mut log = log();
    act(&mut log, [TOKEN, "policy_put", "a"], 1, &[]);
    act(&mut log, ["anna", "second_person", "everything"], 0, &[("mode", "never", "everything")]);
    act(&mut log, [TOKEN, "change_use", "r1"], 0, &[]);
    act(&mut log, [TOKEN, "vault_rotate", ""], 2, &[]);
    act(&mut log, ["ben", "owner_confirm", "r2"], 0, &[("authentication", "", "fresh")]);
    decide(&mut log, 1, "r2", "ben", "approve");
    let folder = signed("page-control", &mut log);
    let evidence = report(&folder, &EvidenceQuery::default());
    assert_on_page(
        &evidence,
        &[
            "made 1 of them alone.",
            "Two-person approval: off at first; mode ",
            "Users confirmed 1 call of their own",
        ],
    );
    assert!(!written(&evidence, Format::Text).contains("Approvers gave"));
}

fn eventful() -> AuditLog {
    let mut log = log();
    for actor in ["anna", "tollbook archive"] {
        let rest = format!(r#""actor":"{actor}","before":0,"objects":"0""#);
        raw(&mut log, "prune", None, &rest);
    }
    act(&mut log, ["recover", "recover", "fire"], 0, &[]);
    for name in ["a", "b", "c", "d", "e"] {
        act(&mut log, ["anna", "lock_add", name], 1, &[("reason", "", "leak")]);
    }
    act(&mut log, [TOKEN, "vault_rotate", ""], 2, &[("reason", "", "leaked")]);
    act(&mut log, ["anna", "credential_set", "signing:5"], 1, &[]);
    act(&mut log, ["anna", "user_erase", "carl"], 0, &[("keys", "", "2")]);
    for day in 0..3 {
        let day = day * 86_400_000_000_u64;
        let rest = format!(r#""actor":"anna","grant":"Gr4nt0000001","day":{day}"#);
        raw(&mut log, "erase", None, &rest);
    }
    log
}

#[test]
fn the_page_shows_each_kind_of_event_and_says_when_there_are_more() {
    let folder = signed("page-events", &mut eventful());
    let evidence = report(&folder, &EvidenceQuery::default());
    let recovery = "recover: recovered the cluster from one node, without approval: fire";
    assert_on_page(
        &evidence,
        &[
            "Forced recoveries from one node: 1.",
            recovery,
            "anna: locked c (leak)",
            "These are the first 3 of 5 (lock: 5).",
            "admin.token zZ5elGa3945L: replaced the data key with number 2 (leaked)",
            "anna: replaced the signing key",
            "anna: erased 2 day keys of carl",
            "anna: erased the key for the calls of 1970-01-03 by grant Gr4nt0000001",
        ],
    );
    assert!(written(&evidence, Format::Html).contains("anna: locked e (leak); record"));
    let json = written(&evidence, Format::Json);
    let counts = concat!(
        r#""counts":{"recovery":1,"restore":0,"lock":5,"log_key":0,"data_key":1,"#,
        r#""signing_key":1,"admin_token":0,"erasure":2,"prune":1,"retention":0,"#,
        r#""hold_release":0}"#
    );
    assert!(json.contains(counts), "{json}");
    // A recovery can lose any grant's records, but a lock can name another user.
    let of_grant = EvidenceQuery::new(Some("ci-bot"), None, None).unwrap();
    let evidence = report(&folder, &of_grant);
    assert_on_page(&evidence, &[recovery, "Not covered. Only a report on all"]);
    assert!(!written(&evidence, Format::Text).contains("locked"));
}

#[test]
fn a_long_list_of_events_states_its_limit() {
    let mut log = log();
    for _ in 0..205 {
        act(&mut log, ["tollbook", "lock_add", "a"], 1, &[]);
    }
    let folder = signed("page-many", &mut log);
    let evidence = report(&folder, &EvidenceQuery::default());
    assert!(written(&evidence, Format::Text).contains("These are the first 200 of 205."));
    assert!(written(&evidence, Format::Json).contains(r#""not_listed":5"#));
    let details = column(&written(&evidence, Format::Csv), "detail");
    let locks = details.iter().filter(|text| text.starts_with("lock_add"));
    assert_eq!(locks.count(), 205);
}

fn with_request(log: &mut AuditLog, call: u64, request: &str, reason: Option<&str>) {
    let verdict = reason.map_or(Decision::Allow, |reason| {
        Decision::Deny(RecordedDenial {
            rule: "/tools/refund/ask",
            pointer: None,
            reason: Some(reason),
            message: None,
        })
    });
    log.gs += 1;
    let record = IntentRecord { request: Some(request), ..intent(log.gs, verdict) };
    log.entry(&[(Some(&call_id(call)), Record::Intent(record))]);
}

fn decide(log: &mut AuditLog, call: u64, request: &str, approver: &str, decision: &str) {
    let who = format!(r#""request":"{request}","person":"{approver}","decision":"{decision}""#);
    let rest = format!(r#""grant":"Gr4nt0000001",{who},"call_digest":"0","policy_digest":"0""#);
    raw(log, "approval", Some(call), &rest);
}

#[test]
fn a_request_for_approval_is_no_denial_and_its_call_names_the_approvers() {
    let mut log = log();
    with_request(&mut log, 2, "r1", Some("ask"));
    with_request(&mut log, 3, "r2", Some("ask"));
    decide(&mut log, 2, "r1", "anna", "approve");
    decide(&mut log, 2, "r1", "ben", "approve");
    decide(&mut log, 3, "r2", "carl", "refuse");
    log.meta.wall_us.0 += 86_400_000_000;
    with_request(&mut log, 4, "r1", None);
    with_request(&mut log, 5, "r2", Some("refused"));
    with_request(&mut log, 6, "r0", None);
    let folder = signed("page-approvals", &mut log);
    let evidence = report(&folder, &EvidenceQuery::default());
    let text = written(&evidence, Format::Text);
    assert!(text.contains("6 calls: 3 allowed, 1 denied, 2 sent for approval;"));
    assert!(text.contains("denied by rule\n  /tools/refund/ask: 1\n"));
    let json = written(&evidence, Format::Json);
    assert!(json.contains(r#""allowed":3,"denied":1,"sent_for_approval":2"#));
    let csv = written(&evidence, Format::Csv);
    let approvers = ["anna", "ben", "carl", "anna, ben", "unknown"];
    assert_eq!(column(&csv, "approver"), approvers);
    let recorded = column(&csv, "verdict").join(" ");
    assert_eq!(recorded, "allow deny deny allow deny allow");
    // The approvals are older than this period.
    let later = EvidenceQuery::new(None, Some("2026-05-29"), None).unwrap();
    let csv = written(&report(&folder, &later), Format::Csv);
    assert_eq!(column(&csv, "approver"), ["anna, ben", "unknown"]);
}

#[test]
fn an_admin_token_is_told_apart_from_a_user_with_a_similar_name() {
    let mut log = AuditLog::new();
    for change in [
        [TOKEN, "role_put", "JonathanSmit"],
        ["JonathanSmit", "role_put", "a"],
        ["admin.token zZ5elGa3945L", "role_put", "b"],
        ["tollbook", "role_put", "c"],
    ] {
        act(&mut log, change, 1, &[]);
    }
    let folder = signed("page-actors", &mut log);
    let evidence = report(&folder, &EvidenceQuery::default());
    let csv = written(&evidence, Format::Csv);
    let types = ["admin.token", "user", "admin.token", "automatic"];
    assert_eq!(column(&csv, "actor_type"), types);
    assert_eq!(column(&csv, "actor")[0], TOKEN);
    let html = written(&evidence, Format::Html);
    assert_eq!(html.matches("<td>admin.token zZ5elGa3945L<").count(), 2);
}
