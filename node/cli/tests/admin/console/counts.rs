//! The audit log API: counts, pagination and file downloads.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::{eventually, http};

use crate::tools::fixture::{ClusterFixture, tool};

fn get(fixture: &ClusterFixture, route: &str) -> Value {
    serde_json::from_str(&fixture.api(0, &fixture.token(), &format!("GET {route}"), "").body)
        .unwrap()
}

fn busy() -> ClusterFixture {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", ""), tool("b", "")])]);
    let agent = fixture.agent("s", &json!({"b": {"deny": "No."}}));
    for tool in ["a", "b", "a", "a", "b"] {
        agent.call(tool, &json!({}));
    }
    fixture
}

#[test]
fn counts_are_rebuilt_from_a_damaged_file_and_reading_them_is_not_recorded() {
    let mut fixture = busy();
    for _ in 0..2 {
        let counts = eventually(|| {
            Some(get(&fixture, "counts?by=rule,outcome")).filter(|counts| counts["behind"] == 0)
        });
        let rows = counts["rows"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| json!([row["outcome"], row["rule"], row["count"]]));
        assert_eq!(Value::from_iter(rows), json!([["ok", "", 3], ["denied", "/tools/b/deny", 2]]));
        fixture.nodes[0].kill();
        fs::write(fixture.nodes[0].dir.join("counts-1.json"), "{").unwrap();
        fixture.nodes[0].restart();
    }
    assert!(fixture.records("access").is_empty());
    for wrong in ["by=colour", "step=0s", "since=soon", "other=1"] {
        assert_eq!(get(&fixture, &format!("counts?{wrong}"))["code"], "TB-ADMIN-QUERY");
    }
}

#[test]
fn pages_have_each_record_once_and_the_newest_first() {
    let (fixture, mut before, mut tools) = (busy(), json!(u64::MAX), String::new());
    while !before.is_null() {
        let page = get(&fixture, &format!("audit/pages?kind=intent&limit=2&before={before}"));
        tools.extend(
            page["records"].as_array().unwrap().iter().filter_map(|one| one["tool"].as_str()),
        );
        before = page["before"].clone();
    }
    assert_eq!((&*tools, fixture.records("access").len()), ("baaba", 3));
}

#[test]
fn only_audit_log_files_are_served() {
    let fixture = ClusterFixture::of(1, "");
    let status = |path: &str, range: &str| {
        let headers =
            format!("Authorization: Bearer {}\r\nRange: bytes={range}\r\n", fixture.token());
        http::send(
            "GET",
            &(fixture.nodes[0].address("admin") + "/api/v1/audit/log/" + path),
            &headers,
            "",
        )
        .status()
    };
    for path in ["..%2Fadmin.token", "seg%2F..%2F..%2Fadmin.token", "%2Fcheckpoint", "seg"] {
        assert_eq!(status(path, "0-9"), 404, "{path}");
    }
    assert_eq!(
        ["0-9", "9-0", "0-99999999", "9999-9999"].map(|range| status("checkpoint", range)),
        [206, 416, 416, 416]
    );
    assert_eq!(fixture.records("access").len(), 1);
}
