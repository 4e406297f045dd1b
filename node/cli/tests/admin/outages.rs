//! Failures inside the gateway appear in `status`, `doctor`, the metrics and the audit log.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;

use tollbook_kit::{assert_has, eventually};

use crate::destinations::{Receiver, store};
use crate::tools::fixture::{Agent, ClusterFixture, tool};

/// Connects until the server `s` has an outage, which must then appear everywhere.
fn assert_outage(office: &ClusterFixture, agent: &Agent, reason: &str, cause: &str) {
    let series = format!("tollbook_server_outage{{server=\"s\",reason=\"{reason}\"}} 1");
    eventually(|| {
        agent.ask("initialize", &json!({"protocolVersion": "2025-03-26"}));
        office.metrics().find(&series)
    });
    for command in ["status", "doctor"] {
        let report = office.run(command, 3);
        assert_has(&report, "error[upstream]: calls to server `s` fail on `");
        assert_has(&report, cause);
    }
    assert_eq!(
        eventually(|| office.records("refused").pop())["reason"],
        reason
    );
}

#[test]
fn a_removed_credential_is_an_outage_until_it_is_stored_again() {
    let (office, chat) = (ClusterFixture::of(1, ""), Receiver::new(200, 28_000));
    store(&office, "url", &chat.url);
    office.run("destination add chat --type slack --credential url", 0);
    store(&office, "key", "value");
    office.server("s --header X-Key:stored:key", &[json!([tool("a", "")])]);
    let agent = office.agent("s", &json!({}));
    office.run("credential remove key", 0);
    assert_has(&office.run("status", 3), "degraded");
    agent.call("a", &json!({}));
    assert_eq!(eventually(|| office.records("refused").pop())["count"], 1);
    assert_outage(&office, &agent, "no_credential", "`stored:key` is missing");
    chat.find(|message| message["blocks"][1]["text"]["text"] == "server: s\ncause: no_credential");
    store(&office, "key", "value");
    assert_has(&office.run("status", 0), "healthy");
    assert!(!office.metrics().contains("tollbook_server_outage"));
}

#[test]
fn a_deleted_file_is_an_outage_on_every_node() {
    let office = ClusterFixture::of(3, "");
    let file = office.file("key", &"value");
    fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    office.server(&format!("s --header X-Key:file:{file}"), &[json!([])]);
    let agent = office.agent("s", &json!({}));
    fs::remove_file(file).unwrap();
    assert_outage(&office, &agent, "no_credential", "/key` cannot be read");
    eventually(|| office.run("status", 3).find("`n1`, `n2`: "));
}

#[test]
fn a_stdio_server_that_does_not_start_is_an_outage() {
    let office = ClusterFixture::of(1, "[stdio]\nmode = \"unconfined\"\n");
    let server = json!({"servers": {"s": {"command": ["/bin/false"]}}});
    office.run(&format!("apply {}", office.file("s.json", &server)), 0);
    let agent = office.agent("s", &json!({}));
    assert_outage(&office, &agent, "program", "exited before responding");
}

#[test]
fn a_user_without_a_credential_and_a_server_without_grants_are_no_outage() {
    let office = ClusterFixture::of(1, "");
    office.server("new --header X-Key:stored:later", &[json!([])]);
    office.server("s --header X-Key:own:key", &[json!([tool("a", "")])]);
    let agent = office.agent("s", &json!({}));
    for _ in 0..5 {
        assert_has(&agent.list(), "missing a credential");
    }
    assert_has(&office.run("status", 0), "healthy");
    let refused = eventually(|| office.records("refused").pop());
    assert_eq!(refused["reason"], "no_credential");
}

#[test]
fn each_payload_that_is_not_captured_is_counted_and_reported() {
    let office = ClusterFixture::of(1, "");
    office.server("s", &[json!([tool("a", "")])]);
    let agent = office.agent("s", &json!({}));
    let assert_counts = |reason: &str, count: u32| {
        agent.call("a", &json!({"text": "x".repeat(50)}));
        let series = format!("tollbook_uncaptured_payloads_total{{reason=\"{reason}\"}} {count}\n");
        assert_has(&office.metrics(), &series);
    };
    assert_counts("too_large", 0);
    assert!(!office.run("status", 0).contains("[capture]"));
    office.run("audit capture all --limit 40B", 0);
    assert_counts("too_large", 2);
    assert_has(&office.run("doctor", 3), "(`too_large`), most recently");
    let status = office.api(0, &office.token(), "GET status", "").body;
    let now = status.split_once(r#""now":""#).unwrap().1;
    office.run(&format!("audit erase --grant s --day {now:.10}"), 0);
    assert_counts("no_key", 2);
    assert_has(&office.run("doctor", 3), "(`no_key`), most recently");
}
