//! The audit log API: counts, pagination and file downloads.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::{eventually, http};

use crate::tools::fixture::{ClusterFixture, tool};

fn get(office: &ClusterFixture, route: &str) -> Value {
    serde_json::from_str(
        &office
            .api(0, &office.token(), &format!("GET {route}"), "")
            .body,
    )
    .unwrap()
}

fn busy() -> ClusterFixture {
    let office = ClusterFixture::of(1, "");
    office.server("s", &[json!([tool("a", ""), tool("b", "")])]);
    let agent = office.agent("s", &json!({"b": {"deny": "No."}}));
    for tool in ["a", "b", "a", "a", "b"] {
        agent.call(tool, &json!({}));
    }
    office
}

#[test]
fn counts_are_rebuilt_from_a_damaged_file_and_reading_them_is_not_recorded() {
    let mut office = busy();
    for _ in 0..2 {
        let counts = eventually(|| {
            Some(get(&office, "counts?by=rule,outcome")).filter(|counts| counts["behind"] == 0)
        });
        let rows = counts["rows"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| json!([row["outcome"], row["rule"], row["count"]]));
        assert_eq!(
            Value::from_iter(rows),
            json!([["ok", "", 3], ["denied", "/tools/b/deny", 2]])
        );
        office.nodes[0].kill();
        fs::write(office.nodes[0].dir.join("counts-1.json"), "{").unwrap();
        office.nodes[0].restart();
    }
    assert!(office.records("access").is_empty());
    for wrong in ["by=colour", "step=0s", "since=soon", "other=1"] {
        assert_eq!(
            get(&office, &format!("counts?{wrong}"))["code"],
            "TB-ADMIN-QUERY"
        );
    }
}

#[test]
fn pages_have_each_record_once_and_the_newest_first() {
    let (office, mut before, mut tools) = (busy(), json!(u64::MAX), String::new());
    while !before.is_null() {
        let page = get(
            &office,
            &format!("audit/pages?kind=intent&limit=2&before={before}"),
        );
        tools.extend(
            page["records"]
                .as_array()
                .unwrap()
                .iter()
                .filter_map(|one| one["tool"].as_str()),
        );
        before = page["before"].clone();
    }
    assert_eq!((&*tools, office.records("access").len()), ("baaba", 3));
}

#[test]
fn only_audit_log_files_are_served() {
    let office = ClusterFixture::of(1, "");
    let status = |path: &str, range: &str| {
        let headers = format!(
            "Authorization: Bearer {}\r\nRange: bytes={range}\r\n",
            office.token()
        );
        http::send(
            "GET",
            &(office.nodes[0].address("admin") + "/api/v1/audit/log/" + path),
            &headers,
            "",
        )
        .status()
    };
    for path in [
        "..%2Fadmin.token",
        "seg%2F..%2F..%2Fadmin.token",
        "%2Fcheckpoint",
        "seg",
    ] {
        assert_eq!(status(path, "0-9"), 404, "{path}");
    }
    assert_eq!(
        ["0-9", "9-0", "0-99999999", "9999-9999"].map(|range| status("checkpoint", range)),
        [206, 416, 416, 416]
    );
    assert_eq!(office.records("access").len(), 1);
}
