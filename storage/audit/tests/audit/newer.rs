//! Records of version 2: fields and kinds from a newer version are skipped and counted, and never
//! reported as tampering.

use tollbook_audit::Record;
use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::read::{RecordError, RecordKind, RecordView};
use tollbook_audit::record::RecordedDecision as Decision;
use tollbook_audit::report::{Report, VerificationResult};
use tollbook_report::{EvidenceQuery, Format};

use crate::audit_log::{AuditLog, assert_tampered, call_id, encode, intent, outcome_of};
use crate::files::Folder;

/// Valid values for an unknown field.
const VALUES: [&str; 9] = [
    "1",
    "\"x\"",
    "null",
    "-0.25e-3",
    "true",
    "[]",
    "{}",
    r#"{"a":[1,{"b":"]}"},[[]]],"c":"\u000a"}"#,
    "[\"a,\",\":\"]",
];

fn golden() -> impl Iterator<Item = &'static str> {
    include_str!("golden/records.jsonl").lines()
}

fn second(record: &str) -> String {
    record.replacen("{\"v\":1,", "{\"v\":2,", 1)
}

/// The offsets in a record at which a field can be inserted: before each top-level comma, and at
/// the end.
fn places(record: &str) -> Vec<usize> {
    let (mut depth, mut in_text, mut escaped, mut found) = (0, false, false, Vec::new());
    for (at, byte) in record.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => in_text = !in_text,
            _ if in_text => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            b',' if depth == 1 && at > 8 => found.push(at),
            _ => {}
        }
    }
    found.push(record.len() - 1);
    found
}

#[test]
fn version_2_reads_version_1_fields_and_skips_unknown_ones() {
    for line in golden() {
        let newer = second(line);
        let first = RecordView::parse(line.as_bytes()).unwrap();
        let mut read = RecordView::parse(newer.as_bytes()).unwrap();
        read.text = line;
        assert_eq!(read, first, "{newer}");
        for at in places(&newer) {
            for value in VALUES {
                let member = format!(",\"a_new_one\":{value}");
                let (before, after) = newer.split_at(at);
                let more = [before, &member, after].concat();
                let view = RecordView::parse(more.as_bytes()).expect(&more);
                assert_eq!(view.newer, 1, "{more}");
                assert_eq!((view.kind, view.gs, view.call), (first.kind, first.gs, first.call));
                assert_eq!((view.late, view.status), (first.late, first.status));
                assert_eq!(view.counted().count(), first.counted().count(), "{more}");
                let policy = view.under.and_then(|under| under.policy);
                assert_eq!(policy, first.under.and_then(|under| under.policy));
                // Version 1 allows no unknown field.
                let old = more.replacen("{\"v\":2,", "{\"v\":1,", 1);
                assert!(RecordView::parse(old.as_bytes()).is_err(), "{old}");
            }
        }
    }
}

#[test]
fn nested_objects_may_have_unknown_fields() {
    let record = golden().find(|line| line.contains("\"counter\"") && line.contains("\"digest\""));
    let newer = second(record.expect("an intent with all"));
    let at_end_of = |name: &str| {
        let (before, object) = newer.split_at(newer.find(name).unwrap());
        before.len() + object.find('}').unwrap()
    };
    for object in ["\"counter\"", "\"policy\""] {
        let at = at_end_of(object);
        let (before, after) = newer.split_at(at);
        let more = [before, ",\"owner\":\"x\"", after].concat();
        assert_eq!(RecordView::parse(more.as_bytes()).expect(&more).newer, 1);
    }
}

#[test]
fn version_2_is_still_strict_about_known_fields_and_syntax() {
    let record = second(golden().find(|line| line.contains("\"k\":\"list\"")).unwrap());
    for (from, to) in [
        (",\"shown\":", ",\"shown\":01,\"shown\":"),
        (",\"server\":", ",\"offered\":1,\"server\":"),
        (",\"gs\":", ",\"new\":01,\"gs\":"),
        (",\"gs\":", ",\"new\":.5,\"gs\":"),
        (",\"gs\":", ",\"new\":\"\\n\",\"gs\":"),
        (",\"gs\":", ",\"new\":[1,],\"gs\":"),
        (",\"gs\":", ",\"new\":{\"a\"},\"gs\":"),
        (",\"gs\":", ",\"new\": 1,\"gs\":"),
        (",\"gs\":", ",\"gs\":1,\"gs\":"),
        (",\"node\":", ",\"new\":1,\"no\":"),
    ] {
        let edited = record.replacen(from, to, 1);
        let error = RecordView::parse(edited.as_bytes()).expect_err(&edited);
        assert!(!error.is_unsupported(), "{edited}");
    }
    let deep = format!("{}1{}", "[".repeat(40), "]".repeat(40));
    let edited = record.replacen(",\"gs\":", &format!(",\"new\":{deep},\"gs\":"), 1);
    assert!(RecordView::parse(edited.as_bytes()).is_err());
}

#[test]
fn unknown_kinds_are_accepted_only_in_version_2() {
    let held = r#"{"v":2,"k":"hold","t":5,"node":1,"gs":4,"grant":"g","until":9}"#;
    let view = RecordView::parse(held.as_bytes()).unwrap();
    assert_eq!((view.kind, view.gs, view.newer), (RecordKind::Newer, Some(4), 1));
    assert_eq!(view.grant.unwrap().raw(), "g");
    for (record, error) in [
        (r#"{"v":1,"k":"hold","t":5,"node":1}"#, RecordError::Kind),
        (r#"{"v":2,"k":"","t":5,"node":1}"#, RecordError::Kind),
        (r#"{"v":2,"k":7,"t":5,"node":1}"#, RecordError::Kind),
        (r#"{"v":3,"k":"list","t":5,"node":1}"#, RecordError::Version),
    ] {
        assert_eq!(RecordView::parse(record.as_bytes()), Err(error), "{record}");
        assert!(error.is_unsupported());
    }
}

/// Appends these records as version 2, each with two more fields, of which `risk` is unknown.
fn newer_entry(audit_log: &mut AuditLog, records: &[(Option<&str>, Record<'_>)]) {
    audit_log.tick();
    let meta = audit_log.meta;
    let newer = |(call, record): &(Option<&str>, Record<'_>)| {
        let text = String::from_utf8(encode(&meta, *call, record)).unwrap();
        let text = second(&text);
        format!("{},\"from\":\"192.0.2.7\",\"risk\":0.5}}", text.strip_suffix('}').unwrap())
            .into_bytes()
    };
    let records: Vec<Vec<u8>> = records.iter().map(newer).collect();
    audit_log.raw_entry(&records);
}

/// A log with a call and a record of an unknown kind, both in the grant's sequence.
fn of_today() -> AuditLog {
    let mut audit_log = AuditLog::new();
    audit_log.publish();
    let call = call_id(1);
    audit_log.gs += 1;
    newer_entry(&mut audit_log, &[(Some(&call), Record::Intent(intent(1, Decision::Allow)))]);
    audit_log.tick();
    audit_log.gs += 1;
    let (t, node) = (audit_log.meta.wall_us.0, audit_log.meta.node);
    let held = format!(
        "{{\"v\":2,\"k\":\"hold\",\"call\":\"{call}\",\"t\":{t},\"node\":{node},\"gs\":2,\
         \"grant\":\"Gr4nt0000001\",\"until\":9}}"
    );
    audit_log.raw_entry(&[held.into_bytes()]);
    audit_log.outcome(&call, "ok", false);
    audit_log.checkpoint();
    audit_log
}

fn says(report: &Report) {
    assert_eq!(outcome_of(report), (VerificationResult::Valid, ""), "{report}");
    assert_eq!((report.newer_members, report.newer_records), (2, 1));
    let said = "not checked: data from a newer version: 2 fields and 1 record of";
    assert!(report.to_string().contains(said), "{report}");
    let json = report.to_json();
    assert!(json.contains("\"newer_members\":2,\"newer_records\":1"), "{json}");
}

#[test]
fn a_log_from_a_newer_version_is_valid_and_reports_skipped_data() {
    let audit_log = of_today();
    says(&audit_log.verify());
    let folder = Folder::of("newer", &audit_log);
    says(&dir::verify(&folder.root, &VerifyOptions::default()));
    let told =
        tollbook_report::report(&folder.root, &EvidenceQuery::default(), &VerifyOptions::default());
    let mut text = Vec::new();
    told.write(Format::Text, &mut text).unwrap();
    let text = String::from_utf8(text).unwrap();
    for part in ["from 192.0.2.7", "`hold`", "1 to 3 without a gap", &call_id(1)] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn skipped_data_is_still_covered_by_the_signed_root() {
    let audit_log = of_today();
    let mut frames = audit_log.raw_frames();
    for (from, to) in [("0.5", "0.4"), ("\"until\":9", "\"until\":8")] {
        let is_it = |frame: &Vec<u8>| String::from_utf8_lossy(frame).contains(from);
        let at = frames.iter().position(is_it).unwrap();
        let kept = frames[at].clone();
        frames[at] = crate::audit_log::with_record(&kept, from, to);
        // A rebuilt chain contradicts the seal. Without rebuilding, the chain itself breaks.
        assert_tampered(&audit_log.rechained(&frames), "seal_header");
        frames[at] = kept;
    }
}

#[test]
fn unknown_fields_are_counted_once_each_and_ignored() {
    let deep = |depth| format!(r#","deep":{}{}"#, "[".repeat(depth), "]".repeat(depth));
    let cases = [
        (r#","gs":7"#.to_owned(), Some(0)),
        (r#","grant":"g""#.to_owned(), Some(0)),
        (r#","a":{"b":1,"c":2},"gs":1,"a":2,"grant":"g""#.to_owned(), Some(2)),
        (r#","epoch":9,"event":"lead","log_key":"k","late":true"#.to_owned(), Some(4)),
        (deep(32), Some(1)),
        (deep(33), None),
        (r#","grant":"g","gs":1"#.to_owned(), None),
        (r#","gs":"1""#.to_owned(), None),
        (r#","a":1e100"#.to_owned(), None),
    ];
    for (members, counted) in cases {
        let mut audit_log = AuditLog::new();
        audit_log.tick();
        let time = audit_log.meta.wall_us.0;
        let record = format!(r#"{{"v":2,"k":"later","t":{time},"node":1{members}}}"#);
        audit_log.raw_entry(&[record.into_bytes()]);
        audit_log.checkpoint();
        let report = audit_log.verify();
        let Some(counted) = counted else {
            assert_tampered(&audit_log, "record");
            continue;
        };
        assert_eq!(outcome_of(&report), (VerificationResult::Valid, ""), "{members}: {report}");
        assert_eq!((report.newer_members, report.newer_records), (counted, 1), "{members}");
    }
}
