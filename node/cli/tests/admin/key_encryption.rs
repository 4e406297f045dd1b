//! The key-encryption key: lost, wrong, leaked, restored, and stored outside the node.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_kit::mock::{self, MockAction, MockUpstream, RESULT};
use tollbook_kit::{Node, assert_refused, http, output_with, tollbook};

use crate::backups::on_backup;

const ALLOW: &str = r#"{ "version": "1", "default": "allow" }"#;

fn server() -> MockUpstream {
    MockUpstream::spawn(|_| MockAction::SayAndClose(mock::response(200, "", RESULT).into()))
}

fn set(node: &Node, arguments: &[&str], value: &str) -> Output {
    let mut command = tollbook();
    command.args(["credential", "set"]).args(arguments);
    command.args(["--from", "-", "--dir"]).arg(&node.dir);
    output_with(&mut command, value.as_bytes())
}

/// Whether the grant's call reaches its server, which needs the credential.
fn call(grant: &Value, node: &Node) -> bool {
    let path = grant["endpoint"].as_str().unwrap().split_once("/mcp/");
    let server = node.json(&["server", "show", "s"]);
    let endpoint = server["endpoint"].as_str().unwrap().strip_prefix("http://");
    let (host, _) = endpoint.unwrap().split_once('/').unwrap();
    let body = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x"}}"#;
    let url = format!("http://{host}/mcp/{}", path.unwrap().1);
    let headers = http::mcp_headers(grant["token"].as_str().unwrap());
    let headers = headers + "MCP-Protocol-Version: 2025-11-25\r\n";
    let answer = http::read_to_end(http::begin("POST", &url, &headers, body));
    let (reached, refused) = (answer.contains(RESULT), answer.contains("is missing a credential"));
    assert_ne!(reached, refused, "{answer}");
    reached
}

/// Adds a server that needs a credential, and returns a grant for it.
fn furnish(node: &Node, server: &MockUpstream) -> Value {
    let file = node.dir.with_file_name("allow.json");
    fs::write(&file, ALLOW).unwrap();
    node.json(&["policy", "apply", "p", file.to_str().unwrap()]);
    let url = format!("http://{}/", server.address);
    let header = "Authorization: Bearer {stored:key}";
    node.json(&["server", "add", "s", "--url", &url, "--header", header]);
    node.json(&["grant", "create", "g", "--server", "s", "--policy", "p"])
}

fn private(path: PathBuf, bytes: &[u8]) -> PathBuf {
    fs::write(&path, bytes).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path
}

fn restore(backup: &Path, to: &Path, rest: &[&str]) -> Output {
    let any = ["--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
    let to = ["--grants", "keep", "--output", "json", "--dir", to.to_str().unwrap()];
    on_backup("restore", backup, &[&to[..], &any, rest].concat())
}

#[test]
fn credentials_are_restored_by_either_key_and_named_without_one() {
    let (node, server) = (Node::start(), server());
    let grant = furnish(&node, &server);
    assert!(set(&node, &["key"], "the-one-that-works").status.success());
    assert!(set(&node, &["key", "--user", "ann"], "anns").status.success());
    let space = TempDir::new().unwrap();
    let at = |name: &str| space.path().join(name);
    let recovery = node.run(&["seal", "recovery-key"]).stdout;
    // Save both keys as PowerShell's `>` would.
    let windows = |bytes: &[u8]| -> Vec<u8> {
        let text = format!("\u{feff}{}", String::from_utf8_lossy(bytes).replace('\n', " \r\n"));
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    let recovery = private(at("recovery"), &windows(&recovery));
    let seal = private(at("seal"), &windows(&fs::read(node.dir.join("keys/seal.key")).unwrap()));
    let backup = at("backup");
    node.json(&["backup", "create", backup.to_str().unwrap()]);
    drop(node);

    let other = private(at("other"), &fs::read(Node::start().dir.join("keys/seal.key")).unwrap());
    let wrong = restore(&backup, &at("wrong"), &["--seal-key", other.to_str().unwrap()]);
    assert_refused(&wrong, 6, "TB-BACKUP");

    assert_refused(&restore(&backup, &at("bare"), &[]), 2, "TB-RESTORE-LOSS");
    let bare = restore(&backup, &at("bare"), &["--accept-loss"]);
    let made: Value = serde_json::from_slice(&bare.stdout).unwrap();
    assert_eq!(made["lost_credentials"], json!(["ann/key", "key"]), "{made}");
    let bare = Node::serve_restored(&at("bare"));
    assert!(!call(&grant, &bare));

    for (flag, file) in [("--seal-key", &seal), ("--recovery-key", &recovery)] {
        let made = restore(&backup, &at(flag), &[flag, file.to_str().unwrap()]);
        assert!(made.status.success(), "{made:?}");
        let node = Node::serve_restored(&at(flag));
        let before = server.heard().len();
        assert!(call(&grant, &node));
        let heard = server.heard().into_iter().skip(before);
        let heard: String = heard.map(|request| request.head).collect();
        assert!(heard.contains("Bearer the-one-that-works"), "{heard}");
        let owner = node.json(&["user", "show", "ann"]);
        assert_eq!(owner["credentials"][0]["name"], "key");
    }
}

#[test]
fn each_administrator_who_gets_the_recovery_key_is_on_record_without_confirming_it() {
    let node = Node::start();
    assert!(set(&node, &["key"], "a-value").status.success());
    let token = node.run(&["role", "add", "alice", "--role", "administrator"]);
    let token = String::from_utf8(token.stdout).unwrap();
    for _ in 0..2 {
        let (status, _, body) = node.send(format!(
            "POST /api/v1/seal/recovery-key HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\
             authorization: Bearer {}\r\ncontent-length: 0\r\n\r\n",
            token.trim()
        ));
        assert!(status == 200 && body.contains("tbr_"), "{status}");
    }
    let records = node.json(&["audit", "search", "--kind", "access"]);
    let records = records.as_array().unwrap().iter();
    let hers = records.filter(|record| record["actor"] == "alice");
    let hers: Vec<Value> = hers.map(|one| json!([one["action"], one["query"]])).collect();
    assert_eq!(hers, vec![json!(["disclose", "recovery_key"]); 2]);
}

/// The body of `/readyz`, which says why the node is not ready.
fn reasons(node: &Node) -> String {
    let (_, _, said) =
        node.send("GET /readyz HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n");
    said
}

fn until(what: &str, holds: impl Fn() -> bool) {
    for _ in 0..300 {
        if holds() {
            return;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("{what} did not come");
}

#[test]
fn without_its_sealing_key_a_node_serves_what_needs_none() {
    let (mut node, server) = (Node::start(), server());
    let grant = furnish(&node, &server);
    assert!(set(&node, &["key"], "v").status.success());
    let file = node.dir.join("keys/seal.key");
    let right = fs::read(&file).unwrap();
    let other = fs::read(Node::start().dir.join("keys/seal.key")).unwrap();
    let wrong: [(&[u8], u32); 3] = [(&right, 0o644), (&other, 0o600), (b"tbs_no", 0o600)];
    // Keep the stopped nodes, because dropping the first one deletes the data directory.
    let mut stopped = Vec::new();
    for (bytes, mode) in wrong {
        stopped.push(node.stop());
        fs::write(&file, bytes).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
        node = Node::serve(file.parent().and_then(Path::parent).unwrap());
        until("`sealed`", || reasons(&node).contains("sealed"));
        assert!(!call(&grant, &node));
        assert_eq!(node.json(&["seal", "status"])["opens"], false);
        assert!(!set(&node, &["key"], "w").status.success());
        // The right key can be restored without a restart.
        private(file.clone(), &right);
        until("the key", || !reasons(&node).contains("sealed"));
        assert!(call(&grant, &node));
    }
    assert_eq!(stopped.len(), 3);
}

#[test]
fn after_a_leak_no_former_key_opens_anything() {
    let (node, server) = (Node::start(), server());
    let grant = furnish(&node, &server);
    assert!(set(&node, &["key"], "v").status.success());
    let file = node.dir.join("keys/seal.key");
    let leaked = fs::read_to_string(&file).unwrap();
    let recovery = node.run(&["seal", "recovery-key"]).stdout;
    assert!(node.run(&["seal", "rotate", "--leaked"]).status.success());
    until("one data key", || node.json(&["seal", "status"])["keys"] == json!([2]));
    until("one sealing key", || fs::read_to_string(&file).unwrap().lines().count() == 1);
    assert_ne!(fs::read_to_string(&file).unwrap(), leaked);
    assert!(call(&grant, &node));
    let next = node.run(&["seal", "recovery-key"]);
    assert!(next.status.success() && next.stdout != recovery, "{next:?}");
    let backup = node.dir.with_file_name("backup");
    node.json(&["backup", "create", backup.to_str().unwrap()]);
    let old = [("--seal-key", leaked.as_bytes()), ("--recovery-key", &recovery)];
    for (flag, bytes) in old {
        let key = private(node.dir.with_file_name("old"), bytes);
        let made =
            restore(&backup, &node.dir.with_file_name("new"), &[flag, key.to_str().unwrap()]);
        assert_refused(&made, 6, "TB-BACKUP");
    }
}

/// A mock key wrapper that stores each key in a file next to itself and returns the file's name.
const BOX: &str = r#"#!/bin/sh
folder=${0%/*}
case $1 in
wrap) file=$(mktemp "$folder/kept.XXXXXX"); cat >"$file"; printf %s "${file##*/}" ;;
unwrap) cat "$folder/$(cat)" ;;
esac
"#;

#[test]
fn an_external_command_can_wrap_the_key() {
    let space = TempDir::new().unwrap();
    let executable = space.path().join("seal");
    fs::write(&executable, BOX).unwrap();
    let runs = |mode| fs::set_permissions(&executable, fs::Permissions::from_mode(mode)).unwrap();
    runs(0o700);
    let configuration = format!("\n[seal]\nprogram = \"{}\"\n", executable.display());
    let (node, server) = (Node::with(&configuration), server());
    let grant = furnish(&node, &server);
    fs::remove_file(node.dir.join("keys/seal.key")).unwrap();
    assert!(set(&node, &["key"], "v").status.success());
    assert!(call(&grant, &node));
    let stopped = node.stop();
    runs(0o600);
    let node = Node::serve(&stopped.dir);
    until("`sealed`", || reasons(&node).contains("sealed"));
    assert!(!call(&grant, &node));
    runs(0o700);
    until("the program", || !reasons(&node).contains("sealed"));
    assert!(call(&grant, &node));
    assert!(!node.dir.join("keys/seal.key").exists());
    // A node is ready only once a slow plugin has answered, so its first call works.
    let admin = node.admin();
    let mut node = node.stop();
    let slow = BOX.replace("unwrap)", r#"unwrap) sleep 2; touch "$folder/answered";"#);
    fs::write(&executable, slow).unwrap();
    node.spawn(node.serve_command().env("TOLLBOOK_LISTEN_ADMIN", &admin));
    let is_ready = || {
        let response = http::try_begin("GET", &format!("http://{admin}/readyz"), "", "");
        response.is_ok_and(|stream| http::read_to_end(stream).starts_with("HTTP/1.1 200"))
    };
    until("readiness", is_ready);
    assert!(space.path().join("answered").exists());
    node.next_log_line("ready data=http");
    assert!(call(&grant, &node));
}
