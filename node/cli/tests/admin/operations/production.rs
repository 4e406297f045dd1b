//! `doctor --production` names the items that a node misses. `make suite NAME=production` runs the
//! tutorial, which meets all of them.

use std::fs;

use serde_json::Value;

use tollbook_kit::{assert_has, code, eventually, repository, retry, stderr, stdout};

use super::fixture::PackagedNode;

fn checklist(node: &PackagedNode) -> Vec<Value> {
    let output = node.run("doctor --production --output json");
    let result: Value = serde_json::from_str(&stdout(&output)).unwrap();
    result["checklist"].as_array().unwrap().clone()
}

fn word(item: &Value) -> &str {
    if item["configured_only"] == true { "configured" } else { item["status"].as_str().unwrap() }
}

#[track_caller]
pub(super) fn await_status(node: &PackagedNode, id: &str, wanted: &str) {
    retry(|| {
        let item = checklist(node).into_iter().find(|item| item["id"] == id).unwrap();
        (word(&item) == wanted).then_some(()).ok_or_else(|| format!("not {wanted}: {item}"))
    });
}

#[test]
fn a_healthy_default_node_is_not_ready_for_production() {
    let node = PackagedNode::serving("");
    eventually(|| (code(&node.run("doctor")) == 0).then_some(()));
    let output = node.run("doctor --production");
    assert_eq!(code(&output), 3);
    assert_has(&stdout(&output), "to do: run `tollbook two-person everything`");
    assert_has(&stdout(&output), "not ready for production");

    let items = checklist(&node);
    let ids = |status: &str| -> Vec<&str> {
        let with_status = items.iter().filter(|item| word(item) == status);
        with_status.map(|item| item["id"].as_str().unwrap()).collect()
    };
    let is_root = rustix::process::geteuid().is_root();
    let configured = if is_root { &["stdio"][..] } else { &["service_user", "stdio"] };
    assert_eq!(ids("configured"), configured);
    assert!(ids("met").is_empty());
    let skipping = node.run(&format!("doctor --production --skip {}", ids("unmet").join(",")));
    assert_eq!(code(&skipping), 0, "{skipping:?}");
    assert_has(&stdout(&skipping), "skip        two_person");
    let misspelt = node.run("doctor --production --skip skim");
    assert_eq!(code(&misspelt), 2);
    assert_has(&stderr(&misspelt), "`--skip` cannot be `skim`");
}

#[test]
fn the_manual_has_the_same_checklist() {
    let page = fs::read_to_string(repository("docs/how-to/production-checklist.md")).unwrap();
    let listed = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
    let listed: Vec<&str> = listed.map(|(id, _)| id).collect();
    let items = checklist(&PackagedNode::serving(""));
    assert_eq!(Vec::from_iter(items.iter().map(|item| &item["id"])), listed);
}

#[test]
fn an_item_is_configured_once_its_advice_is_followed() {
    let node = PackagedNode::serving("");
    let secret = node.write("secret", "a-secret-of-a-server");
    fs::set_permissions(&secret, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    assert_eq!(code(&node.run(&format!("credential set shop --from file:{secret}"))), 0);
    assert_eq!(code(&node.run("role add ben --role approver")), 0);
    for (id, command) in [
        ("administrators", "role add anna --role administrator"),
        ("responders", "role add cora --role reader --role responder"),
        ("recovery_key", "seal recovery-key"),
        ("retention", "audit retention 7y --yes"),
        ("two_person", "two-person everything"),
    ] {
        await_status(&node, id, "unmet");
        let output = node.run(command);
        assert_eq!(code(&output), 0, "{output:?}");
        await_status(&node, id, "configured");
    }
}

#[test]
fn risky_settings_are_unmet_and_a_folder_archive_is_left_to_the_operator() {
    let mut node = PackagedNode::new();
    let archive = node.path("archive");
    fs::create_dir(&archive).unwrap();
    node.configure(&format!(
        "[http]\npublic_url = \"https://localhost:1\"\n\
         allow_plain_http_from_other_machines = true\n[stdio]\nmode = \"confined\"\n\
         [archive]\nurl = \"file://{archive}\"\ninterval = \"200ms\"\nlock_period = \"30d\"\n"
    ));
    node.start();
    await_status(&node, "load_balancer", "unmet");
    await_status(&node, "tls", "unmet");
    await_status(&node, "stdio", "unmet");
    for (retention, wanted) in [("7y", "unmet"), ("30d", "configured")] {
        assert_eq!(code(&node.run(&format!("audit retention {retention} --yes"))), 0);
        await_status(&node, "lock_period", wanted);
    }
    await_status(&node, "archive", "manual");
}

#[test]
fn a_token_for_a_plain_http_server_fails_the_item_tls() {
    let node = PackagedNode::serving("[http]\npublic_url = \"https://localhost:1\"\n");
    await_status(&node, "tls", "configured");
    let key = node.write_secret("key", "a-secret-of-a-server");
    // The server is outside its networks, so the node does not connect to it.
    let add = "server add shop --url http://192.0.2.1/mcp --network 127.0.0.0/8 --plain-http";
    assert_eq!(code(&node.run(&format!("{add} --header Authorization:file:{key}"))), 0);
    await_status(&node, "tls", "unmet");
}
