//! Requests that read the audit log for a long time: their progress, their limits and their end.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;

use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually, http};

use crate::tools::fixture::{ClusterFixture, tool};

/// Follows the log, and returns once the response has begun. `None` if the node refuses.
fn follow(fixture: &ClusterFixture, token: &str, header: &str) -> Option<BufReader<TcpStream>> {
    let url = fixture.nodes[0].address("admin") + "/api/v1/audit/records?follow=true&last=1";
    let headers = format!("Authorization: Bearer {token}\r\n{header}");
    let mut stream = BufReader::new(http::begin("GET", &url, &headers, ""));
    let mut status = String::new();
    stream.read_line(&mut status).unwrap();
    status.contains(" 200 ").then_some(stream)
}

type RecordTest<'a> = &'a dyn Fn(&Value) -> bool;

#[test]
fn followers_crowd_out_no_other_reader_and_leave_nothing_behind() {
    let fixture = ClusterFixture::of(1, "");
    let (rita, _) = fixture.user("rita", "reader");
    let followers = Vec::from_iter(std::iter::from_fn(|| follow(&fixture, &rita, "")).take(100));
    assert_eq!(followers.len(), 16);
    let backup = fixture.home.path().join("backup");
    fixture.run(&format!("backup create {}", backup.display()), 0);
    fixture.run("audit calls", 0);
    assert_eq!(fixture.api(0, &fixture.token(), "GET doctor", "").status(), 200);
    drop(followers);
    let again = Vec::from_iter((0..16).map(|_| eventually(|| follow(&fixture, &rita, ""))));
    assert_eq!(again.len(), 16);
}

#[test]
fn an_idle_stream_reports_progress_to_a_client_that_asks_for_it() {
    let fixture = ClusterFixture::of(1, "");
    let stream = follow(&fixture, &fixture.token(), "Tollbook-Progress: true\r\n").unwrap();
    let mut lines = stream.lines().map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with(r#"{"progress":"#)));
}

#[test]
fn a_search_by_the_summaries_finds_what_a_scan_of_all_records_finds() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("pay", ""), tool("read", "")])]);
    let denied = json!({"deny_if": [{"conditions": [{"path": "args.no", "op": "exists"}]}]});
    let ann = fixture.agent("s", &json!({ "pay": denied }));
    let ben = fixture.granted("other --server s --policy s --user ben");
    for agent in [&ann, &ben] {
        assert_has(&agent.call("pay", &json!({"no": 1})), "POLICY DENIED");
        assert_has(&agent.call("read", &json!({})), "ran");
    }
    let search = |filter: &str| {
        let found = fixture.json(&format!("audit search {filter}"));
        let found = found.as_array().unwrap().iter().cloned();
        // Each search adds records of these kinds.
        Vec::from_iter(found.filter(|it| it["k"] != "access" && it["k"] != "seal"))
    };
    let all = search("");
    let last = fixture.last("intent");
    let call = format!("--call {}", last["call"].as_str().unwrap());
    let filters: [(&str, RecordTest<'_>); 6] = [
        (&call, &|it| it["call"] == last["call"]),
        ("--kind admin", &|it| it["k"] == "admin"),
        ("--kind outcome --grant other", &|it| {
            it["k"] == "outcome" && it["grant"] == last["grant"]
        }),
        ("--tool pay", &|it| it["tool"] == "pay"),
        ("--decision deny", &|it| it["verdict"] == "deny"),
        ("--user ben", &|it| it["owner"] == "ben"),
    ];
    for (filter, matches) in filters {
        let expected = Vec::from_iter(all.iter().filter(|it| matches(it)).cloned());
        assert!(!expected.is_empty(), "{filter}");
        assert_eq!(search(filter), expected, "{filter}");
    }
}
