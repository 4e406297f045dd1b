//! Copies of a log with two records, in the shapes that SIEMs export.

use serde_json::{Value, json};

use super::*;

const RECORD: &str = r#"{"tool":"a,b","rule":""}"#;

fn compare(copy: &str) -> io::Result<(bool, CopyReport)> {
    let hasher = RandomState::new();
    let mut comparison = CopyComparison {
        log: "l".into(),
        hashes: vec![hasher.hash_one(RECORD.as_bytes()); 2],
        hasher,
        wanted: (None, None),
        records: 0..2,
        statuses: vec![CopyStatus::Missing; 2],
        report: CopyReport::default(),
    };
    Ok((comparison.read(copy.as_bytes())?, comparison.finish()))
}

fn event(index: u64, record: &str) -> Value {
    json!({"log": "l", "index": index, "record": record})
}

/// Exports of the one event with index 1.
fn shapes(record: &str) -> Vec<String> {
    let (event, text) = (event(1, record), event(1, record).to_string());
    let cell = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
    let pairs = [("log", "l"), ("index", "1"), ("record", record)]
        .map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}));
    let columns = ["log_s", "index_d", "record_s"].map(|name| json!({"name": name}));
    let documents = [
        json!([event]),
        json!({"hits": {"hits": [{"_source": event}]}}),
        json!({"result": {"_raw": text, "log": "l", "index": "main", "record": record}}),
        json!({"events": [{"message": text}]}),
        json!({"date": 1.5, "log": text}),
        json!({"data": {"result": [{"stream": {}, "values": [["1", text]]}]}}),
        json!([{"jsonPayload": {"log": "l", "index": 1.0, "record": record}}]),
        json!({"data": [{"attributes": {"attributes": event, "message": text}}]}),
        json!({"tables": [{"columns": columns, "rows": [["l", 1, record]]}]}),
        json!({"logRecords": [{"body": {"stringValue": text}}]}),
        json!({"logRecords": [{"body": {"kvlistValue": {"values": pairs}}}]}),
        json!({"MESSAGE": text.as_bytes()}),
    ];
    let mut all = vec![
        format!("Jan 1 n tollbook[7]: {text}\r\n{{\"cut\n"),
        format!("12:00 {{job=\"audit\"}} {text}\r"),
        format!("host=\"a\" msg={}", json!(text)),
        format!("_time,note,_raw\r\n1,\"a\nb\",{}\r\n", cell(&text)),
        format!("1;{}", cell(&json!({"log": text}).to_string())),
        format!("host\tINDEX_D\tp.log\tp.record\n\t1E0\tl\t{}", cell(record)),
    ];
    for document in documents {
        all.extend([document.to_string(), format!("\u{feff}{document:#}")]);
    }
    all
}

#[test]
fn an_event_is_found_once_however_the_siem_exports_it() {
    for (record, wanted) in [(RECORD, (1, 0, 0)), ("{}", (0, 1, 0))] {
        for copy in shapes(record) {
            let (_, report) = compare(&copy).unwrap();
            let found = (report.same, report.changed.count, report.duplicates);
            assert_eq!((found, report.compared), (wanted, Some((1, 1))), "{copy}");
        }
    }
}

#[test]
fn every_event_of_a_line_counts_but_none_inside_a_record() {
    let (a, b, changed) = (event(0, RECORD), event(1, RECORD), event(1, "{}"));
    for (copy, wanted) in [
        (format!("{a}\r{b}\r"), (2, 0, 0)),
        (json!({"all": [a, b, b]}).to_string(), (2, 0, 1)),
        (json!({"a": b, "b": changed}).to_string(), (0, 1, 1)),
        (event(0, &b.to_string()).to_string(), (0, 1, 0)),
    ] {
        let (_, report) = compare(&copy).unwrap();
        let found = (report.same, report.changed.count, report.duplicates);
        assert_eq!(found, wanted, "{copy}");
    }
}

#[test]
fn a_file_that_is_not_understood_is_reported() {
    assert!(compare("\n").unwrap().0);
    assert!(!compare("<event/>").unwrap().0);
    let cut = compare(&format!("[\n{},", event(0, RECORD))).unwrap_err();
    assert!(cut.to_string().contains("JSON is broken"));
}
