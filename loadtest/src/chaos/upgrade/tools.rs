//! Tool control in an upgrade: it is refused while a member is old, and its rows outlast a restart.

use serde_json::Value;

use crate::cluster::client::{CallAnswer, Calls, Holder};
use crate::cluster::nodes::{self, Node};
use crate::peers::PeerError;

/// Every call after the first needs a person.
const POLICY: &str = r#"{ "version": "1", "tools": { "count": { "labels": ["public"], "deny_if": [
  { "conditions": [ { "path": "seen.public", "op": "gt", "value": 0 } ], "ask": "1h" } ] } } }"#;

fn apply(node: &Node) -> Result<String, PeerError> {
    let file = node.dir.with_extension("asks.json");
    nodes::scratch(&file, POLICY)?;
    node.command(&["policy", "apply", "asks", &file.to_string_lossy()])
}

/// The refusal names each old member.
pub(super) fn is_refused(new: &Node, old: &[Node]) -> Option<String> {
    let said = apply(new)
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default();
    let unnamed = old.iter().find(|node| !said.contains(&node.name))?;
    Some(format!(
        "new words were not refused because of {}: {said}",
        unnamed.name
    ))
}

/// Leaves a sum, a role and a request that waits.
pub(super) fn write(node: &Node, calls: &Calls) -> Result<Holder, PeerError> {
    apply(node)?;
    let token = node.command(&["admin", "add", "bob", "--role", "approver"])?;
    nodes::scratch(&node.dir.with_file_name("bob.token"), &token)?;
    let holder = node.grant("asks", "asks")?;
    let mut caller = calls.at(&node.data);
    match [caller.call(&holder), caller.call(&holder)] {
        [CallAnswer::Done, CallAnswer::Denied] => Ok(holder),
        other => Err(PeerError::new(format!("calls under new words: {other:?}"))),
    }
}

/// This node has all three.
pub(super) fn are_kept(
    node: &Node,
    calls: &Calls,
    holder: &Holder,
) -> Result<Option<String>, PeerError> {
    let token = node.dir.with_file_name("bob.token");
    let token = format!("--token-file={}", token.display());
    let listed = node.command(&["approval", "list", "--output=json", &token])?;
    let listed: Value = serde_json::from_str(&listed).map_err(PeerError::of)?;
    let id = listed
        .pointer("/0/id")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let has_arguments = node
        .command(&["approval", "show", id, &token])?
        .contains("number");
    let has_sum = calls.at(&node.data).call(holder) == CallAnswer::Denied;
    Ok((!has_arguments || !has_sum).then(|| format!("{} lost a request or a sum", node.name)))
}
