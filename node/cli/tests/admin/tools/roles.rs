//! Every route of the admin API, with every role.

use std::io::Read as _;
use std::time::Duration;

use serde_json::json;

use tollbook_kit::{assert_has, eventually, http};

use super::fixture::{ClusterFixture, always_asks, request_in, tool};
use crate::console::openapi::operations;

/// Each role, and the `x-role` of the routes that it may use.
const ROLES: [(&str, &[&str]); 7] = [
    ("backup", &["backup"]),
    ("monitor", &["monitor"]),
    ("reader", &["monitor", "reader"]),
    ("auditor", &["monitor", "reader", "auditor"]),
    ("approver", &["monitor", "reader", "approver"]),
    ("responder", &["monitor", "reader", "responder"]),
    ("administrator", &["monitor", "reader", "approver", "responder", "administrator", "backup"]),
];
/// The role `backup` also has these, because it must know who it is and copy the audit log.
const ALSO_FOR_BACKUP: [&str; 5] =
    ["me", "me/token", "login", "backup", "backup/segments/{first_index}"];

#[test]
fn each_route_takes_only_the_roles_that_have_its_permission() {
    let fixture = ClusterFixture::of(1, "");
    let name = regex::Regex::new(r"\{\w+\}").unwrap();
    for (role, routes) in ROLES {
        let (mut token, _) = fixture.user(role, role);
        for (method, path, operation) in operations() {
            let Some(needs) = operation["x-role"].as_str() else {
                continue;
            };
            let short = path.trim_start_matches("/api/v1/");
            let is_extra = role == "backup" && ALSO_FOR_BACKUP.contains(&short);
            let is_denied = !routes.contains(&needs) && !is_extra;
            // The state is binary, and the response headers are enough here.
            let method = if path.ends_with("/state") { "HEAD" } else { &method };
            let route = format!("{method} {}", name.replace_all(&path, "x"));
            let answer = fixture.api(0, &token, &route, "");
            if short == "me/token" {
                let rotated: serde_json::Value = answer.body.parse().unwrap();
                rotated["token"].as_str().unwrap().clone_into(&mut token);
            }
            assert_eq!(answer.status() == 403, is_denied, "{role}: {route}: {answer:?}");
            assert!(![401, 405].contains(&answer.status()), "{role}: {route}");
            if is_denied && method != "HEAD" {
                assert_has(&answer.body, &format!("needs the role `{needs}`"));
            }
        }
    }
    assert_eq!(fixture.last("access")["actor"], "administrator");
}

#[test]
fn a_token_ends_at_every_node_at_once_and_so_does_its_stream() {
    let fixture = ClusterFixture::of(3, "");
    for end in ["role remove", "user remove", "role rotate"] {
        let (token, _) = fixture.user("bob", "reader");
        assert_has(&fixture.run("role add Bob --role administrator", 6), "already");
        let statuses =
            || [2, 1, 0].map(|node| fixture.api(node, &token, "GET servers", "").status());
        assert_eq!(statuses(), [200; 3]);
        let url = fixture.nodes[1].address("admin") + "/api/v1/audit/records?follow=true";
        let mut stream =
            http::begin("GET", &url, &format!("Authorization: Bearer {token}\r\n"), "");
        assert_eq!(http::Message::read(&stream).unwrap().status(), 200);
        fixture.run(&format!("{end} bob"), 0);
        assert_eq!(statuses(), [401; 3], "{end}");
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        stream.read_to_end(&mut Vec::new()).unwrap();
        if end == "role remove" {
            fixture.run("user remove bob", 0);
        }
        if end != "role rotate" {
            assert_has(&fixture.run("role add bob --role reader", 6), "TB-ADMIN-OFFBOARDED");
            fixture.run("user allow bob", 0);
        }
    }
    let (token, _) = fixture.user("eve", "monitor --expires 1s");
    eventually(|| fixture.api(0, &token, "GET status", "").body.contains("expired").then_some(()));
}

#[test]
fn a_changed_role_keeps_its_token_and_backup_and_monitor_do_their_jobs() {
    let fixture = ClusterFixture::of(1, "");
    let (_, cron) = fixture.user("cron", "backup");
    let folder = fixture.home.path().join("backup");
    fixture.run(&format!("backup create {} {cron}", folder.display()), 0);
    fixture.run(&format!("cluster status {cron}"), 5);
    fixture.run("role set cron --role monitor", 0);
    fixture.run(&format!("cluster status {cron}"), 0);
    fixture.run(&format!("grant list {cron}"), 5);
}

#[test]
fn an_approver_for_one_server_neither_sees_nor_approves_the_calls_of_another() {
    let fixture = ClusterFixture::of(1, "");
    let [near, far] = ["near", "far"].map(|name| {
        fixture.server(name, &[json!([tool("a", "")])]);
        let agent = fixture.agent(name, &json!({"a": always_asks()}));
        request_in(&agent.call("a", &json!({})))
    });
    let (_, bob) = fixture.user("bob", "approver --server near");
    for command in ["show", "approve", "reject --reason=no"] {
        fixture.run(&format!("approval {command} {far} {bob}"), 5);
    }
    fixture.run(&format!("approval approve {near} --reason=INC-7 {bob}"), 0);
    assert_eq!(fixture.last("approval")["reason"], "INC-7");
}
