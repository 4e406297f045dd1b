//! Searching for calls, in logs of many small blocks and segments.

mod log;
mod summaries;

use serde_json::json;

use tollbook_evidence::calls::{ArgumentFilter, CallFilter, CallQuery, CallsError, payloads};

use self::log::{HOUR, PlainField, START, TestLog, call_id, query, run};

const ALLOW: &str = r#""allow","grant_revision":1,"server_revision":1"#;
const PAYLOAD: &str = r#""payload":{"file":0,"at":0,"bytes":0,"hash":""}"#;
const DENY: &str =
    r#""deny","rule":"/default","message":"No.","grant_revision":1,"server_revision":1"#;

fn filter(fields: serde_json::Value) -> CallFilter {
    serde_json::from_value(fields).unwrap()
}

/// 90 calls of three users in several segments, with each call's ID, user, tool and outcome.
fn busy_log() -> (TestLog, Vec<[String; 4]>) {
    let (mut log, mut calls) = (TestLog::new(), Vec::new());
    for number in 0..90 {
        let (user, tool) = (["ann", "ben", "cem"][number % 3], ["get", "pay"][number % 2]);
        let status = ["ok", "ok", "timeout", "", "ok"][number % 5];
        let call = log.intent(user, tool, if status.is_empty() { DENY } else { ALLOW });
        log.wait(HOUR / 20);
        if !status.is_empty() {
            log.outcome(&call, status, "");
        }
        calls.push([call, user.into(), tool.into(), status.into()]);
    }
    (log, calls)
}

#[test]
fn newest_first_is_the_reverse_order_across_segments() {
    let (log, calls) = busy_log();
    for limit in [1, 7, 90] {
        let query = CallQuery { newest_first: true, limit: Some(limit), ..CallQuery::default() };
        let (rows, _) = run(log.open(), &query).unwrap();
        let expected = calls.iter().rev().take(limit.try_into().unwrap());
        assert_eq!(
            Vec::from_iter(rows.iter().map(|row| &row.call)),
            Vec::from_iter(expected.map(|call| &call[0]))
        );
    }
}

#[test]
fn each_filter_selects_exactly_its_calls_in_order() {
    type Expected = fn(&[String; 4]) -> bool;
    let (log, calls) = busy_log();
    assert!(TestLog::files(log.dir().join("seg")).len() > 3);
    let cases: [(_, Expected); 10] = [
        (json!({}), |_| true),
        (json!({"user": "BEN@example.com"}), |c| c[1] == "ben"),
        (json!({"grants": ["ann-bot", "id-cem"]}), |c| c[1] != "ben"),
        (json!({"server": "shop", "tool": "pay"}), |c| c[2] == "pay"),
        (json!({"server": "sid"}), |_| true),
        (json!({"decision": "deny"}), |c| c[3].is_empty()),
        (json!({"rule": "/default"}), |c| c[3].is_empty()),
        (json!({"outcome": "timeout"}), |c| c[3] == "timeout"),
        (json!({"outcome": "open"}), |_| false),
        (json!({"outcome": "ok", "grants": ["id-ann"]}), |c| c[1] == "ann" && c[3] == "ok"),
    ];
    for (fields, is_expected) in cases {
        let expected = calls.iter().filter(|call| is_expected(call));
        let expected: Vec<_> = expected.map(|call| call[0].clone()).collect();
        assert_eq!(log.ids(filter(fields.clone())), expected, "{fields}");
    }
}

#[test]
fn a_range_includes_its_start_and_excludes_its_end() {
    let (log, _) = busy_log();
    let (all, _) = run(log.open(), &CallQuery::default()).unwrap();
    for from in 0..70 {
        let (first, after) = (&all[from], &all[from + 20]);
        let expected: Vec<_> = all[from..from + 20].iter().map(|row| &*row.call).collect();
        let by_time = json!({"since": first.t, "until": after.t});
        assert_eq!(log.ids(filter(by_time)), expected);
        let by_index = json!({"from_index": first.index, "until_index": after.index});
        assert_eq!(log.ids(filter(by_index)), expected);
    }
}

#[test]
fn outcomes_are_joined_across_segments_and_a_late_one_replaces_unknown() {
    let mut log = TestLog::new();
    let [slow, late, soon, lost, _open] = [(); 5].map(|()| log.intent("ann", "get", ALLOW));
    for call in [&soon, &late, &lost] {
        log.outcome(call, "unknown", "");
    }
    log.outcome(&soon, "tool_error", r#","late":true"#);
    for _ in 0..3 {
        log.wait(2 * HOUR);
        log.intent("ben", "get", DENY);
    }
    log.outcome(&slow, "ok", "");
    log.outcome(&late, "ok", r#","late":true"#);
    let first_hour = filter(json!({"until": START + HOUR}));
    let (rows, _) = run(log.open(), &query(first_hour)).unwrap();
    let found = rows.iter().map(|row| (row.outcome.as_deref(), row.late));
    let expected = [
        (Some("ok"), false),
        (Some("ok"), true),
        (Some("tool_error"), true),
        (Some("unknown"), false),
        (Some("open"), false),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
    assert_eq!(log.ids(filter(json!({"outcome": "unknown"}))), [lost]);
    assert_eq!(log.ids(filter(json!({"outcome": "ok"}))), [slow, late]);
}

#[test]
fn a_call_is_found_by_its_id_or_a_prefix_even_if_the_clock_was_wrong() {
    let (mut log, calls) = busy_log();
    let wrong = [START - 999 * HOUR, START + HOUR, START + 999 * HOUR].map(|t| call_id(t, 0xabc));
    for call in &wrong {
        log.intent_as(call, "ann", "get", DENY);
        log.wait(2 * HOUR);
    }
    for call in calls.iter().map(|call| &call[0]).chain(&wrong) {
        assert_eq!(log.ids(filter(json!({"call": call}))), [&**call]);
    }
    let prefix = calls[7][0].get(..13).unwrap().to_uppercase();
    assert_eq!(log.ids(filter(json!({"call": prefix}))), [&*calls[7][0]]);
    assert!(log.ids(filter(json!({"call": call_id(START, 0xfff)}))).is_empty());
    for call in ["019", "not-an-id", ""] {
        let error = run(log.open(), &query(filter(json!({"call": call}))));
        assert!(matches!(error, Err(CallsError::Query(_))), "{call}");
    }
}

#[test]
fn a_call_has_the_approvals_of_its_own_request() {
    let mut log = TestLog::new();
    let first = log.intent("ann", "pay", &format!(r#"{DENY},"request":"r1""#));
    for (grant, user) in [("id-ann", "ben"), ("id-cem", "eve"), ("id-ann", "cem")] {
        log.wait(2 * HOUR);
        let fields =
            format!(r#""grant":"{grant}","request":"r1","person":"{user}","decision":"approve""#);
        log.record("approval", &first, &fields);
    }
    let second = log.intent("ann", "pay", &format!(r#"{ALLOW},"request":"r1""#));
    for (call, used_by) in [(&first, Some(&second)), (&second, None)] {
        let mut query = query(filter(json!({"call": call})));
        query.approvals = true;
        let (rows, _) = run(log.open(), &query).unwrap();
        let users = rows[0].approvals.iter().flatten().map(|one| &*one.user);
        assert_eq!(users.collect::<Vec<_>>(), ["ben", "cem"]);
        assert_eq!(rows[0].approved_call.as_ref(), used_by);
    }
}

#[test]
fn an_argument_filter_counts_the_calls_that_it_cannot_compare() {
    let mut log = TestLog::new();
    let stored = |plain: &str| format!(r#"{ALLOW},{PAYLOAD},"plain":{}"#, json!(plain));
    let large = log.intent("ann", "pay", &stored("{⏎\"amount\": 12000}"));
    log.outcome(&large, "ok", &format!(r#",{PAYLOAD},"plain":"not json""#));
    log.intent("ann", "pay", &stored(r#"{"amount":5}"#));
    log.intent("ann", "pay", &format!("{ALLOW},{PAYLOAD}"));
    log.intent("ann", "pay", &format!(r#"{ALLOW},"payload_missing":"too_large""#));
    log.intent("ann", "pay", &format!(r#"{ALLOW},"argument_keys":["amount"]"#));
    log.intent("ann", "pay", ALLOW);
    let mut query = CallQuery { arguments: true, results: true, ..CallQuery::default() };
    let (rows, _) = run(log.open(), &query).unwrap();
    let statuses: Vec<_> = rows.iter().map(|row| &*row.arguments_status).collect();
    let expected = "stored stored erased too_large not_captured none";
    assert_eq!(statuses.join(" "), expected);
    let texts = [&rows[0].arguments, &rows[0].result].map(|text| text.as_ref().unwrap().get());
    assert_eq!(texts, [r#"{ "amount": 12000}"#, r#""not json""#]);

    let (path, value) = ("amount".to_owned(), "12000".to_owned());
    (query.args, query.arguments) = (vec![ArgumentFilter { path, value }], false);
    let (rows, end) = run(log.open(), &query).unwrap();
    assert_eq!((rows.len(), &rows[0].call, end.not_compared), (1, &large, 3));
    assert!(rows[0].arguments.is_none());
    assert!(!format!("{query:?} {:?}", query.terms()).contains("12000"));

    let (mut indexes, all) = (Vec::new(), CallFilter::default());
    let read = payloads(&mut log.open(), &all, &mut PlainField, &mut |line| {
        indexes.extend(line.map(|line| line.index));
        Ok(())
    });
    assert_eq!((read.is_ok(), indexes), (true, vec![1, 2, 3, 4]));
}

#[test]
fn an_empty_result_names_the_values_that_no_call_has() {
    let (log, _) = busy_log();
    let fields = json!({"user": "ben", "server": "shop", "tool": "zzz", "grants": ["ann-bto"]});
    let (_, end) = run(log.open(), &query(filter(fields))).unwrap();
    let unknown = end.unknown.iter();
    let unknown = unknown.map(|one| (&*one.filter, one.similar.as_deref()));
    let expected = [("user", Some("ben@example.com")), ("grant", Some("ann-bot")), ("tool", None)];
    assert_eq!(unknown.collect::<Vec<_>>(), expected);
    let both_known = json!({"user": "ben@example.com", "grants": ["ann-bot"]});
    let (rows, end) = run(log.open(), &query(filter(both_known))).unwrap();
    assert!(rows.is_empty() && end.unknown.is_empty());
}
