//! Starts the data directories that earlier releases left after `kill -9`. Each cluster has three
//! nodes with unapplied entries, and the third lags. `tests/upgrade/killed_cluster.py` makes them.

use std::fs::{self, File};
use std::path::Path;

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use tempfile::TempDir;

use tollbook_kit::mock::{self, MockAction, MockUpstream};
use tollbook_kit::{Node, eventually, http, text, tollbook};
use tollbook_state::command::MAX_CLUSTER_VERSION;

/// The calls that the grant `kept` had made, of which the third node has three.
const ALLOWED_CALLS: usize = 7;

fn unpack(release: &str) -> (TempDir, [Node; 3]) {
    let name = format!("tests/admin/earlier-clusters/{release}.tar.gz");
    let file = File::open(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap();
    let folder = TempDir::new().unwrap();
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    archive.set_preserve_permissions(true);
    archive.unpack(folder.path()).unwrap();
    let nodes = ["n1", "n2", "n3"].map(|name| Node::at(folder.path().join(name)));
    (folder, nodes)
}

fn start(node: &mut Node) {
    // The audit logs are as old as these files.
    node.spawn(node.serve_command().arg("--accept-clock"));
}

/// Checks that every node has all of the earlier release's data, and serves calls on it.
fn check_upgraded(folder: &Path, nodes: &mut [Node; 3]) {
    for node in &mut *nodes {
        node.next_log_line("ready data=http");
    }
    eventually(|| {
        let status = nodes[2].run(&["cluster", "status", "--output", "json"]);
        let status: Value = serde_json::from_slice(&status.stdout).ok()?;
        (status["version"] == MAX_CLUSTER_VERSION).then_some(())
    });
    let result = json!({"jsonrpc": "2.0", "id": 1, "result": {"content": []}}).to_string();
    let server = MockUpstream::spawn(move |_| MockAction::Say(mock::json(&result)));
    nodes[0].json(&["server", "set", "bank", "--url", &server.url()]);
    let tokens: Value =
        serde_json::from_slice(&fs::read(folder.join("tokens.json")).unwrap()).unwrap();
    for node in &*nodes {
        let list =
            ["audit", "search", "--kind", "intent", "--decision", "allow", "--output", "jsonl"];
        let listed = text(&node.run(&list).stdout);
        assert_eq!(listed.lines().count(), ALLOWED_CALLS, "{listed}");
    }
    let pay = |node: &Node, grant: &str| {
        let url = format!("{}/mcp/bank/", node.address("data"));
        let meta = json!({
            "io.modelcontextprotocol/protocolVersion": "2026-07-28",
            "io.modelcontextprotocol/clientCapabilities": {},
        });
        let params = json!({"name": "pay", "_meta": meta});
        let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params});
        let headers = http::call_headers(tokens[grant].as_str().unwrap(), "pay");
        http::send("POST", &url, &headers, &call.to_string())
    };
    for node in &*nodes {
        assert_eq!(pay(node, "revoked").status(), 401);
        assert_eq!(pay(node, "kept").json()["result"]["content"], json!([]));
    }
    for node in nodes {
        node.terminate();
        let verified = tollbook().args(["audit", "verify"]).arg(&node.dir).output().unwrap();
        assert!(verified.status.success(), "{verified:?}");
    }
}

#[test]
fn a_killed_cluster_of_2_0_0_opens_whole() {
    let (folder, mut nodes) = unpack("2.0.0");
    nodes.iter_mut().for_each(start);
    check_upgraded(folder.path(), &mut nodes);
}

#[test]
fn a_killed_cluster_of_0_1_0_opens_whole() {
    let (folder, mut nodes) = unpack("0.1.0");
    nodes.iter_mut().for_each(start);
    check_upgraded(folder.path(), &mut nodes);
}

#[test]
fn a_killed_cluster_of_1_1_0_opens_whole() {
    let (folder, mut nodes) = unpack("1.1.0");
    nodes.iter_mut().for_each(start);
    check_upgraded(folder.path(), &mut nodes);
}

#[test]
fn a_killed_cluster_of_1_2_0_waits_for_its_last_member_and_then_opens_whole() {
    let (folder, mut nodes) = unpack("1.2.0");
    nodes[..2].iter_mut().for_each(start);
    let waiting = nodes[0].next_log_line("too old to serve");
    assert!(waiting.contains("n3"), "{waiting}");
    for change in [&["grant", "revoke", "kept"][..], &["cluster", "rotate-ca"]] {
        let refused = nodes[0].run(change);
        assert!(text(&refused.stderr).contains("TB-ADMIN-TOO-OLD"), "{refused:?}");
    }
    assert!(text(&nodes[0].run(&["cluster", "status"]).stdout).contains("n3"));
    start(&mut nodes[2]);
    check_upgraded(folder.path(), &mut nodes);
}
