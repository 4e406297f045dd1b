//! Shows one of the demo's calls as `tollbook audit show` prints it for an auditor.

use std::io;
use std::path::Path;

use tollbook_control::dir::Dir;
use tollbook_control::payload_reader::DecryptingReader;
use tollbook_daemon::offline::restore::RestoreKey;
use tollbook_evidence::calls::{CallFilter, CallLine, CallLog, CallQuery, search};

use crate::call_details::story;
use crate::dev_gateway::DevGateway;

/// The first denied call, with its decrypted arguments.
pub(super) fn first_denied(trial: &DevGateway, dir: &Path) -> io::Result<String> {
    let keys = Dir::seal_keys_at(&dir.join("keys/seal.key")).map_err(io::Error::other)?;
    let cluster = &trial.running.node.cluster;
    let key = RestoreKey::Seal(keys);
    let decryptor = cluster.read(|state| key.decryptor(state));
    let mut payloads = DecryptingReader::new(dir, decryptor.map_err(io::Error::other)?);
    let query = CallQuery {
        filter: CallFilter { decision: Some("deny".to_owned()), ..CallFilter::default() },
        arguments: true,
        limit: Some(1),
        ..CallQuery::default()
    };
    let mut text = String::new();
    let mut log = CallLog::open(dir, None).map_err(io::Error::other)?;
    let searched = search(&mut log, &query, Some(&mut payloads), &mut |line| {
        if let CallLine::Call(row) = line {
            text = format!(
                "Arguments are stored encrypted. An auditor reads a call like this:\n\n  \
                 $ tollbook audit show {}\n",
                row.call
            );
            text.extend(story(&row, None, None).lines().map(|line| format!("  {line}\n")));
        }
        Ok(())
    });
    searched.map_err(io::Error::other)?;
    Ok(text)
}
