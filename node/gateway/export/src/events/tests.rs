//! Reads the audit log that has every kind of record, and some calls that overlap.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use tollbook_audit::dir::Records;

use super::*;

const GOLDEN: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../storage/audit/tests/audit/golden");

fn reader(dir: &Path, format: EventFormat, framing: EventFraming) -> ExportReader {
    let (log, node) = ("log".to_owned(), "n1".to_owned());
    let encoding = EventEncoding { format, framing, log, node };
    ExportReader::new(dir, encoding, DeliveryPosition::default())
}

fn golden_logs() -> Vec<PathBuf> {
    let all = std::fs::read_dir(GOLDEN).unwrap().map(|log| log.unwrap().path());
    let has_records = |dir: &PathBuf| {
        Records::open(dir, 0).is_ok_and(|mut it| matches!(it.next(), Some(Ok((0, _)))))
    };
    let logs: Vec<_> = all.filter(has_records).collect();
    assert!(!logs.is_empty());
    logs
}

/// Encodes these records as events.
fn events(format: EventFormat, framing: EventFraming, records: &[Value]) -> String {
    let (mut reader, mut body) = (reader(Path::new(""), format, framing), Vec::new());
    for (index, record) in (0..).zip(records) {
        reader.add(index, record.as_str().unwrap().into(), &mut body).unwrap();
    }
    String::from_utf8(body).unwrap()
}

const CALL: &str = "01a2b19d-c244-7238-a90d-ececb63f20d3";

fn intent(tool: &str, verdict: &str) -> Value {
    json!(format!(
        "{{\"v\":2,\"k\":\"intent\",\"call\":\"{CALL}\",{}{}\"tool\":\"{tool}\",\
         \"verdict\":\"{verdict}\",{}}}",
        r#""t":1000000,"node":1,"gs":1,"grant":"G","label":"bot","owner":"ann","#,
        r#""server_name":"shop","method":"tools/call","#,
        r#""policy":{"name":"p","revision":3,"digest":"0b"},"from":"10.0.0.1""#,
    ))
}

fn outcome(status: &str) -> Value {
    json!(format!(
        r#"{{"v":2,"k":"outcome","call":"{CALL}",{},"status":"{status}",{}}}"#,
        r#""t":2500000,"node":2,"gs":2,"grant":"G""#, r#""bytes":9,"duration_us":7058"#,
    ))
}

#[test]
fn a_call_is_one_event_and_so_is_its_late_outcome() {
    let records = [intent("pay", "allow"), outcome("unknown"), outcome("ok")];
    let lines = events(EventFormat::Flat, EventFraming::Lines, &records);
    let all: Vec<Value> = lines.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
    let expected = |index: u64, outcome: &str, execution: &str| {
        json!({
            "time": "1970-01-01T00:00:02.500000Z", "event": "call", "index": index, "log": "log",
            "call_id": CALL, "node": 1, "grant_id": "G", "grant": "bot", "user": "ann",
            "server": "shop", "method": "tools/call", "tool": "pay", "decision": "allow",
            "policy": "p", "policy_revision": 3, "client_address": "10.0.0.1", "outcome": outcome,
            "response_bytes": 9, "duration_ms": 7.058, "execution": execution,
            "start_time": "1970-01-01T00:00:01.000000Z", "intent_index": 0,
        })
    };
    assert_eq!(all, [expected(1, "unknown", "may_have_run"), expected(2, "ok", "ran")]);
}

#[test]
fn values_from_calls_and_confirmations_are_not_changes() {
    let event = |format, action: &str, fields: &[[&str; 3]]| -> Value {
        let fields = json!(fields);
        let record =
            format!(r#"{{"v":2,"k":"admin","t":1,"action":"{action}","fields":{fields}}}"#);
        events(format, EventFraming::Lines, &[json!(record)]).parse().unwrap()
    };
    let added = [["call", "", CALL], ["key", "", "0a"], ["values", "", "0b 0c"]];
    let (removed, fresh) = ([["values", "0b", ""]], [["authentication", "", "fresh"]]);
    for (action, fields, name, changes) in [
        ("set_add", &added[..], "values_remembered", "values: 2"),
        ("set_add", &added[1..], "change", "values: 2"),
        ("set_remove", &removed, "change", "values: 1"),
        ("owner_confirm", &fresh, "owner_confirmation", "authentication: fresh"),
    ] {
        let flat = event(EventFormat::Flat, action, fields);
        assert_eq!([&flat["event"], &flat["changes"]], [name, changes]);
        assert_eq!(flat["call_id"] == CALL, name == "values_remembered");
        let ocsf = event(EventFormat::Ocsf, action, fields);
        assert_eq!([&ocsf["class_uid"], &ocsf["severity_id"]], [3004, 1]);
    }
}

#[test]
fn a_tools_name_stays_text_in_cef_and_syslog() {
    let name = r#"a\u000a|b=c\\ \"verdict\":\"allow\" é"#;
    let message = events(EventFormat::Cef, EventFraming::Syslog, &[intent(name, "deny")]);
    let (length, message) = message.split_once(' ').unwrap();
    assert_eq!(length.parse(), Ok(message.len()));
    let head = "<108>1 1970-01-01T00:00:01.000000Z n1 tollbook - call - CEF:0|Tollbook|Tollbook|";
    assert!(message.starts_with(head) && message.contains("|call:deny|call deny|6|"), "{message}");
    assert!(
        message.contains(r#" cs2=a\\u000a|b\=c\\ "verdict":"allow" é cs2Label=tool "#),
        "{message}"
    );
}

#[test]
fn a_call_that_may_have_run_is_no_failure_in_ocsf() {
    for (status, id) in
        [("ok", 1), ("tool_error", 2), ("not_sent", 2), ("timeout", 0), ("unknown", 0)]
    {
        let records = [intent("pay", "allow"), outcome(status)];
        let line = events(EventFormat::Ocsf, EventFraming::Splunk, &records);
        let event: Value = serde_json::from_str(&line).unwrap();
        assert_eq!((&event["time"], &event["event"]["status_id"]), (&json!(2.5), &json!(id)));
    }
}

#[test]
fn an_event_says_whether_its_call_ran() {
    for (status, cause, execution, id) in [
        ("rpc_error", "http_502", "may_have_run", 0),
        ("upstream_down", "no_connection", "did_not_run", 2),
    ] {
        let records = [intent("pay", "allow"), outcome(&format!(r#"{status}","cause":"{cause}"#))];
        let line = events(EventFormat::Ocsf, EventFraming::Splunk, &records);
        let event: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(event["event"]["status_id"], id);
        assert_eq!(event["event"]["unmapped"]["execution"], execution);
    }
}

#[test]
fn a_reader_that_resumes_at_any_position_sends_the_same_events() {
    for (dir, format) in golden_logs().iter().flat_map(|dir| EventFormat::ALL.map(|it| (dir, it))) {
        let mut whole = reader(dir, format, EventFraming::Lines);
        let end = Records::open(dir, 0).unwrap().flatten().count() as u64;
        let mut batches = Vec::new();
        while whole.next_record() < end {
            batches.push(whole.batch(end, 1).unwrap());
        }
        for (at, batch) in batches.iter().enumerate().take(200) {
            let encoding = whole.encoding.clone();
            let mut resumed = ExportReader::new(dir, encoding, batch.position);
            let rest = batches[at + 1..].iter().flat_map(|batch| batch.body.clone());
            let [rest, again] = [rest.collect(), resumed.batch(end, usize::MAX).unwrap().body];
            // The intent of a late outcome is not read again.
            let lines = |body: Vec<u8>| {
                let text = String::from_utf8(body).unwrap();
                let is_kept =
                    |line: &&str| format == EventFormat::Raw || !line.contains(r#""late":true"#);
                (text.lines().count(), text.lines().filter(is_kept).collect::<String>())
            };
            let (rest, again) = (lines(rest), lines(again));
            assert_eq!(rest.0, again.0, "{} at {at}", dir.display());
            assert!(format == EventFormat::Cef || rest.1 == again.1, "{} at {at}", dir.display());
        }
    }
}

#[test]
fn a_field_without_a_mapping_is_in_every_format() {
    let with = |record: Value, fields: &str| {
        let start = record.as_str().unwrap().strip_suffix('}').unwrap();
        json!(format!("{start},{fields}}}"))
    };
    let fields = r#""payload_missing":"no_key","new_list":["a\"=b"],"reservations":[7654321]"#;
    let records = [
        with(intent("pay", "allow"), fields),
        with(outcome("ok"), r#""payload_missing":"too_large""#),
    ];
    let [flat, ocsf, cef] = [EventFormat::Flat, EventFormat::Ocsf, EventFormat::Cef]
        .map(|format| events(format, EventFraming::Lines, &records));
    assert!(!format!("{flat}{ocsf}{cef}").contains("7654321"));
    let [flat, ocsf] = [flat, ocsf].map(|line| serde_json::from_str::<Value>(&line).unwrap());
    for event in [&flat, &ocsf["unmapped"]] {
        assert_eq!(event["payload_missing"], "no_key");
        assert_eq!(event["response_payload_missing"], "too_large");
        assert_eq!(event["new_list"], json!(["a\"=b"]));
    }
    let custom = r#" TollbookPayloadMissing=no_key TollbookNewList=["a\\"\=b"] "#;
    assert!(cef.contains(custom), "{cef}");
}

#[test]
fn cef_has_one_key_for_each_field_of_every_kind_of_event() {
    for dir in golden_logs() {
        let end = Records::open(&dir, 0).unwrap().flatten().count() as u64;
        let [flat, cef] = [EventFormat::Flat, EventFormat::Cef].map(|format| {
            let batch = reader(&dir, format, EventFraming::Lines).batch(end, usize::MAX);
            String::from_utf8(batch.unwrap().body).unwrap()
        });
        for (flat, cef) in flat.lines().zip(cef.lines()) {
            let fields: BTreeMap<String, Value> = serde_json::from_str(flat).unwrap();
            let pairs = cef.split(' ').filter_map(|word| word.split_once('='));
            let pairs = pairs.filter(|(key, _)| !key.ends_with('\\') && !key.ends_with("Label"));
            // The event's name is in the header.
            let values = fields.values().filter(|value| *value != "").count() - 1;
            assert_eq!(BTreeMap::from_iter(pairs).len(), values, "{flat}\n{cef}");
        }
    }
}

#[test]
fn a_hook_call_is_one_call_event_and_no_failure_without_its_result() {
    let of = |format, pointers: [&str; 2]| {
        let mut reader = reader(&Path::new(GOLDEN).join("hooks"), format, EventFraming::Lines);
        let body = String::from_utf8(reader.batch(1000, usize::MAX).unwrap().body).unwrap();
        let lines = body.lines().filter(|line| line.contains(r#""reported":"hook""#));
        Vec::from_iter(lines.map(|line| {
            let event: Value = line.parse().unwrap();
            pointers.map(|at| event.pointer(at).unwrap().as_str().unwrap()).join(" ")
        }))
    };
    let flat = of(EventFormat::Flat, ["/event", "/outcome"]);
    assert_eq!(flat[..3], ["call not_reported"; 3]);
    assert_eq!(flat[3..], ["call_result tool_error", "call_result ok"]);
    let ocsf = of(EventFormat::Ocsf, ["/severity", "/status"]);
    assert_eq!(ocsf[..3], ["Informational Unknown"; 3]);
    assert_eq!(ocsf[4], "Informational Success");
}

#[test]
fn connections_and_version_changes_are_events_in_every_format() {
    let event = |format, text: &str| {
        let mut reader = reader(&Path::new(GOLDEN).join("sandbox"), format, EventFraming::Lines);
        let body = String::from_utf8(reader.batch(1000, usize::MAX).unwrap().body).unwrap();
        body.lines().find(|line| line.contains(text)).unwrap().to_owned()
    };
    let values = |line: String, pointers: &str| {
        let event: Value = line.parse().unwrap();
        let values = pointers.split(' ').map(|at| event.pointer(at).unwrap().to_string());
        Vec::from_iter(values).join(" ").replace('"', "")
    };
    assert_eq!(
        values(
            event(EventFormat::Flat, "not_listed"),
            "/event /user /server /host /port /decision"
        ),
        "connection ann files example.com 443 deny"
    );
    assert_eq!(
        values(
            event(EventFormat::Ocsf, "not_listed"),
            "/type_uid /severity /dst_endpoint/name /src_endpoint/owner/name"
        ),
        "400105 Medium example.com ann"
    );
    let cef = event(EventFormat::Cef, "not_listed");
    assert!(cef.contains("|connection:deny|connection deny|6|"), "{cef}");
    assert!(cef.contains(" dhost=example.com dpt=443 "), "{cef}");
    assert_eq!(
        values(
            event(EventFormat::Ocsf, "@acme/files"),
            "/class_uid /entity/type /entity/name /unmapped/package_version"
        ),
        "3004 version_change files 2.0.1"
    );
}
