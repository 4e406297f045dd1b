//! Says when a period reaches back beyond the oldest record that can be read, so that a short
//! result is not mistaken for the whole history.

use std::path::Path;

use serde::Deserialize;

use tollbook_audit::Micros;
use tollbook_audit::dir::Records;

use crate::history::rfc_3339;

pub(crate) const PRUNED: &str = "older records are not included, because they are pruned or not \
                                 here; ask another node, or read an older backup";
const UNREADABLE: &str = "the oldest record cannot be read, so older records may be missing; run \
                          `tollbook audit verify`";

#[derive(Deserialize)]
struct OldestRecord {
    k: String,
    t: u64,
    /// The checkpoint of the log that this one continues: its ID, size and root, one on each line.
    prior: Option<String>,
}

/// A note if the period from `since` on reaches back beyond `oldest`, the oldest record that can be
/// read. That happens after a restore, after pruning, and on a node that has just joined.
#[must_use]
pub fn before_record(oldest: &[u8], since: Micros) -> Option<String> {
    let Ok(oldest) = serde_json::from_slice::<OldestRecord>(oldest) else {
        return Some(UNREADABLE.to_owned());
    };
    if since.0 > oldest.t {
        return None;
    }
    if oldest.k != "genesis" {
        return Some(PRUNED.to_owned());
    }
    let prior = oldest.prior?;
    let log = prior.lines().next().unwrap_or_default().escape_debug();
    Some(format!(
        "the history before the restore at {} is missing here; it is in the backup or archive of \
         the log `{log}`; give that folder to `tollbook audit calls` or `tollbook audit changes`",
        rfc_3339(oldest.t)
    ))
}

/// As [`before_record`], for the records of the log in `dir` from the index `first` on.
#[must_use]
pub fn in_log(dir: &Path, first: u64, since: Micros) -> Option<String> {
    match Records::open(dir, first).map(|mut records| records.next()) {
        Ok(Some(Ok((_, oldest)))) => before_record(&oldest, since),
        Ok(None) => (first > 0).then(|| PRUNED.to_owned()),
        Ok(Some(Err(_))) | Err(_) => Some(UNREADABLE.to_owned()),
    }
}
