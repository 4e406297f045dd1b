//! Every call that reached the server has readable arguments on every node, equal to the bytes that
//! the server received. Source: the witness, against each node's admin API and its own files.

use std::collections::HashMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use tollbook::client::ClientError;
use tollbook::commands::NodeLocation;
use tollbook_audit::payload::{PayloadFiles, reference_in};

use super::audit_log::{self, AuditRecords};
use super::invariants::shortened;
use super::nodes::{self, Node};
use super::witness::Witness;
use crate::processes::HarnessError;

/// How long a node that caught up by snapshot may take to fetch its payloads.
const REPAIRED_WITHIN: Duration = Duration::from_secs(60);
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Creates an auditor, and returns the file with the token.
pub(super) fn auditor(node: &Node, home: &Path) -> Result<PathBuf, HarnessError> {
    let token = node.command(&["role", "add", "chaos-auditor", "--role", "auditor"])?;
    let file = home.join("auditor.token");
    nodes::scratch(&file, &token)?;
    fs::set_permissions(&file, Permissions::from_mode(0o600))?;
    Ok(file)
}

/// A line for each call whose arguments a running node cannot show as the server received them.
pub(super) fn check(
    nodes: &[Node],
    token_file: &Path,
    witness: &Witness,
) -> Result<Vec<String>, HarnessError> {
    let received = witness.arguments();
    let mut broken = Vec::new();
    for node in nodes {
        // First its own files: through the API, a node also shows payloads that only a peer has.
        let end = Instant::now() + REPAIRED_WITHIN;
        let mut lines = damaged(node)?;
        while !lines.is_empty() && Instant::now() < end {
            std::thread::sleep(CHECK_EVERY);
            lines = damaged(node)?;
        }
        let audit_log = AuditRecords::of(&audit_log::read(&node.dir)?);
        let shown = read(node, token_file)?;
        for (number, sent) in &received {
            let intent = audit_log.intents.get(number);
            let stored = intent.and_then(|intent| shown.get(&intent.index));
            if stored != Some(sent) {
                let name = &node.name;
                lines.push(format!(
                    "call {number} reached the server with {sent}; {name} shows {stored:?}"
                ));
            }
        }
        broken.extend(shortened(lines));
    }
    println!("arguments of {} calls compared on {} nodes", received.len(), nodes.len());
    Ok(broken)
}

/// A line for each payload that is not intact in the node's own directory.
fn damaged(node: &Node) -> Result<Vec<String>, HarnessError> {
    let mut files = PayloadFiles::open(&node.dir);
    let records = audit_log::read(&node.dir)?.into_iter();
    let lines = records.filter_map(|(index, record)| {
        let fault = files.read(index, &reference_in(&record)?).err()?;
        Some(format!("{}: record {index}: {fault}", node.name))
    });
    Ok(lines.collect())
}

/// The plaintext of each payload, or why there is none, by record index.
fn read(node: &Node, token_file: &Path) -> Result<HashMap<u64, String>, HarnessError> {
    let location = NodeLocation {
        dir: Some(node.dir.clone()),
        token_file: Some(token_file.to_owned()),
        ..NodeLocation::default()
    };
    let mut shown = HashMap::new();
    let client = location.client(|_| None);
    let client = client.map_err(|error| HarnessError::new(format!("{}: {error}", node.name)))?;
    let asked = client.post_lines(&["audit", "payloads"], &json!({}), |line: &[u8]| {
        let line: Value = serde_json::from_slice(line).unwrap_or_default();
        let text = line.get("value").or_else(|| line.get("missing"));
        let text = text.and_then(Value::as_str).map(str::to_owned);
        shown.extend(line.get("index").and_then(Value::as_u64).zip(text));
        Ok::<_, ClientError>(())
    });
    asked.map_err(|error| HarnessError::new(format!("{}: {error}", node.name)))?;
    Ok(shown)
}
