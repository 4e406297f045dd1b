//! Checks that state which is stored after an upgrade survives a restart.

use serde_json::Value;

use crate::cluster::client::{CallAnswer, Calls, GrantAccess};
use crate::cluster::nodes::{self, Node};
use crate::processes::HarnessError;

/// Every call after the first requires approval.
const POLICY: &str = r#"{ "version": "1", "tools": { "count": { "labels": ["public"], "deny_if": [
  { "conditions": [ { "path": "seen.public", "op": "gt", "value": 0 } ], "ask": "1h" } ] } } }"#;

fn apply(node: &Node) -> Result<String, HarnessError> {
    let file = node.dir.with_extension("asks.json");
    nodes::scratch(&file, POLICY)?;
    node.command(&["policy", "apply", "asks", &file.to_string_lossy()])
}

/// Adds a server with a private CA.
fn add_server_with_ca(node: &Node) -> Result<String, HarnessError> {
    // Any CA certificate will do, and only that is read from this file.
    let ca = node.dir.join("keys/ca.pem");
    let ca = format!("--server-ca-file={}", ca.display());
    node.command(&["server", "add", "private", "--url=https://127.0.0.1:9/", &ca])
}

/// Stores a private CA, a label counter, a role and a pending approval. The old build's grant
/// `free` gets a second server, and its first server is re-added as a part.
pub(super) fn write(node: &Node, calls: &Calls) -> Result<GrantAccess, HarnessError> {
    add_server_with_ca(node)?;
    for change in [
        &["add-server", "free", "private"][..],
        &["remove-server", "free", "witness"],
        &["add-server", "free", "witness", "--policy=free"],
    ] {
        node.command(&[&["grant"], change].concat())?;
    }
    apply(node)?;
    let token = node.command(&["role", "add", "bob", "--role", "approver"])?;
    nodes::scratch(&node.dir.with_file_name("bob.token"), &token)?;
    let holder = node.create_grant("asks", &["--server=witness", "--policy=asks", "--user=ann"])?;
    let mut caller = calls.at(&node.data);
    match [caller.call(&holder), caller.call(&holder)] {
        [CallAnswer::Done, CallAnswer::Denied] => Ok(holder),
        other => Err(HarnessError::new(format!("calls under new words: {other:?}"))),
    }
}

/// Checks that this node has everything that `write` stored.
pub(super) fn are_kept(
    node: &Node,
    calls: &Calls,
    holder: &GrantAccess,
) -> Result<Option<String>, HarnessError> {
    let token = node.dir.with_file_name("bob.token");
    let token = format!("--token-file={}", token.display());
    let listed = node.command(&["approval", "list", "--output=json", &token])?;
    let listed: Value = serde_json::from_str(&listed).map_err(HarnessError::of)?;
    let id = listed.pointer("/0/id").and_then(Value::as_str).unwrap_or_default();
    let has_arguments = node.command(&["approval", "show", id, &token])?.contains("number");
    let has_sum = calls.at(&node.data).call(holder) == CallAnswer::Denied;
    let server = node.command(&["server", "show", "private", "--output=json"])?;
    let has_part = node.command(&["grant", "show", "free"])?.contains("private");
    let has_all = has_arguments && has_sum && has_part && server.contains("BEGIN CERTIFICATE");
    Ok((!has_all).then(|| format!("{} lost a request, a sum, a CA or a part", node.name)))
}
