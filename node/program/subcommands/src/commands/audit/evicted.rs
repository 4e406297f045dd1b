//! Proofs of records that a node has evicted from its data directory. The running node builds them.

use std::path::{Path, PathBuf};

use tollbook_audit::dir::{self, ProveError, RecordToProve};
use tollbook_audit::proof::Proof;
use tollbook_control::dir::Dir;
use tollbook_evidence::calls::{CallFilter, CallLine, CallQuery};

use crate::client::{AdminClient, ClientError};
use crate::commands::{Exit, Failure, NodeArgs};

/// The data directory of `log`, if its node has evicted records.
pub(super) fn data_directory(log: &Path) -> Option<PathBuf> {
    let root = if dir::log_dir(log) == *log { log.parent() } else { None };
    let root = Path::new(".").join(root.unwrap_or(log));
    Dir::at(&root).archive_catalog().is_dir().then_some(root)
}

pub(super) fn client_of(root: PathBuf) -> Result<AdminClient, Failure> {
    let node = NodeArgs { dir: Some(root), ..NodeArgs::default() };
    node.client()
}

/// The inner error says why there is no proof.
pub(super) fn prove(
    client: &AdminClient,
    wanted: &RecordToProve,
) -> Result<Result<Proof, ProveError>, Failure> {
    let Some(index) = index_of(client, wanted)? else {
        return Ok(Err(ProveError::Unknown));
    };
    let mut text = Vec::new();
    let fetched = client.bytes::<ClientError>(&["audit", "proofs", &index.to_string()], |piece| {
        text.extend_from_slice(piece);
        Ok(())
    });
    if fetched.as_ref().is_err_and(|it| it.code() == "TB-ADMIN-PROOF") {
        return Ok(Err(ProveError::Unknown));
    }
    fetched?;
    Ok(Proof::parse(&String::from_utf8_lossy(&text)).map_err(|_| ProveError::Root))
}

fn index_of(client: &AdminClient, wanted: &RecordToProve) -> Result<Option<u64>, Failure> {
    let (call, is_reply) = match wanted {
        RecordToProve::Index(index) => return Ok(Some(*index)),
        RecordToProve::Call(call) => (call, false),
        RecordToProve::Reply(call) => (call, true),
    };
    let query = CallQuery {
        filter: CallFilter { call: Some(call.clone()), ..CallFilter::default() },
        limit: Some(1),
        ..CallQuery::default()
    };
    let mut index = None;
    client.post_lines(&["audit", "calls"], &query, |line| {
        match serde_json::from_slice(line) {
            Ok(CallLine::Call(row)) if row.call == *call => {
                index = if is_reply { row.outcome_index } else { Some(row.index) };
            }
            Ok(CallLine::Error(text)) => {
                let exit = Exit::Inconclusive;
                let source = text.into();
                return Err(Failure::Proof { exit, source });
            }
            Ok(_) | Err(_) => {}
        }
        Ok(())
    })?;
    Ok(index)
}
