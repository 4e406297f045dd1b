//! Failures inside the gateway appear in `status`, `doctor`, the metrics and the audit log.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;

use tollbook_kit::{assert_has, eventually};

use crate::destinations::{Receiver, store};
use crate::tools::fixture::{Agent, ClusterFixture, tool};

/// Connects until the server `s` has an outage, which must then appear everywhere.
fn assert_outage(fixture: &ClusterFixture, agent: &Agent, reason: &str, cause: &str) {
    let series = format!("tollbook_server_outage{{server=\"s\",reason=\"{reason}\"}} 1");
    eventually(|| {
        agent.ask("initialize", &json!({"protocolVersion": "2025-03-26"}));
        fixture.metrics().find(&series)
    });
    for command in ["status", "doctor"] {
        let report = fixture.run(command, 3);
        assert_has(&report, "error[upstream]: calls to server `s` fail on `");
        assert_has(&report, cause);
    }
    assert_eq!(eventually(|| fixture.records("refused").pop())["reason"], reason);
}

#[test]
fn a_removed_credential_is_an_outage_until_it_is_stored_again() {
    let (fixture, chat) = (ClusterFixture::of(1, ""), Receiver::new(200, 28_000));
    store(&fixture, "url", &chat.url);
    fixture.run("destination add chat --type slack --credential url", 0);
    store(&fixture, "key", "value");
    fixture.server("s --header X-Key:stored:key", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    fixture.run("credential remove key", 0);
    assert_has(&fixture.run("status", 3), "degraded");
    agent.call("a", &json!({}));
    assert_eq!(eventually(|| fixture.records("refused").pop())["count"], 1);
    assert_outage(&fixture, &agent, "no_credential", "`stored:key` is missing");
    chat.find(|message| message["blocks"][1]["text"]["text"] == "server: s\ncause: no_credential");
    store(&fixture, "key", "value");
    assert_has(&fixture.run("status", 0), "healthy");
    assert!(!fixture.metrics().contains("tollbook_server_outage"));
}

#[test]
fn a_deleted_file_is_an_outage_on_every_node() {
    let fixture = ClusterFixture::of(3, "");
    let file = fixture.file("key", &"value");
    fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    fixture.server(&format!("s --header X-Key:file:{file}"), &[json!([])]);
    let agent = fixture.agent("s", &json!({}));
    fs::remove_file(file).unwrap();
    assert_outage(&fixture, &agent, "no_credential", "/key` cannot be read");
    eventually(|| fixture.run("status", 3).find("`n1`, `n2`: "));
}

#[test]
fn a_stdio_server_that_does_not_start_is_an_outage() {
    let fixture = ClusterFixture::of(1, "[stdio]\nmode = \"unconfined\"\n");
    let server = json!({"servers": {"s": {"command": ["/bin/false"]}}});
    fixture.run(&format!("apply {}", fixture.file("s.json", &server)), 0);
    let agent = fixture.agent("s", &json!({}));
    assert_outage(&fixture, &agent, "program", "exited before responding");
}

#[test]
fn a_user_without_a_credential_and_a_server_without_grants_are_no_outage() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("new --header X-Key:stored:later", &[json!([])]);
    fixture.server("s --header X-Key:own:key", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    for _ in 0..5 {
        assert_has(&agent.list(), "missing a credential");
    }
    assert!(!fixture.run("status", 0).contains("server `s`"));
    let refused = eventually(|| fixture.records("refused").pop());
    assert_eq!(refused["reason"], "no_credential");
}

#[test]
fn each_payload_that_is_not_captured_is_counted_and_reported() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("s", &[json!([tool("a", "")])]);
    let agent = fixture.agent("s", &json!({}));
    let assert_counts = |reason: &str, count: u32| {
        agent.call("a", &json!({"text": "x".repeat(50)}));
        let series = format!("tollbook_uncaptured_payloads_total{{reason=\"{reason}\"}} {count}\n");
        assert_has(&fixture.metrics(), &series);
    };
    assert_counts("too_large", 0);
    assert!(!fixture.run("status", 0).contains("[capture]"));
    fixture.run("audit capture all --limit 40B", 0);
    assert_counts("too_large", 1);
    assert_has(&fixture.run("doctor", 3), "(`too_large`), most recently");
    let status = fixture.api(0, &fixture.token(), "GET status", "").body;
    let now = status.split_once(r#""now":""#).unwrap().1;
    fixture.run(&format!("audit erase --grant s --day {now:.10}"), 0);
    assert_counts("no_key", 2);
    assert_has(&fixture.run("doctor", 3), "(`no_key`), most recently");
}
