//! Admin API types for the audit log: call counts, record pages and files. Times are microseconds
//! since the Unix epoch, as in audit records.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// Calls that were denied or have an outcome.
#[derive(Debug, Serialize, Deserialize)]
pub struct CallCounts {
    /// From when on, to the minute; after a day, to the hour.
    pub since: u64,
    /// The node's time.
    pub now: u64,
    /// Records that are not counted yet.
    pub behind: u64,
    /// The calls of all rows, also of those beyond the first 2,000.
    pub total: u64,
    /// Those with the most calls first.
    pub rows: Vec<CountRow>,
}

/// Calls that agree in what `by` names. An empty name is none, or one that had no room.
#[derive(Debug, Serialize, Deserialize)]
pub struct CountRow {
    /// With `step`: when the step begins.
    pub t: Option<u64>,
    /// The grant's name.
    pub grant: Option<String>,
    /// The server's name.
    pub server: Option<String>,
    /// The tool, or else the method.
    pub tool: Option<String>,
    /// The rule that denied.
    pub rule: Option<String>,
    /// `denied`, or the status of the outcome.
    pub outcome: Option<String>,
    /// How many.
    pub count: u64,
    /// When the first ended.
    pub first: u64,
    /// When the last ended.
    pub last: u64,
    /// The intent of the last.
    pub index: u64,
    /// The cause of its outcome.
    pub cause: Option<String>,
    /// The median time at the server, rounded down by at most a fifth.
    pub p50_us: Option<u64>,
    /// The same for 99 of 100.
    pub p99_us: Option<u64>,
}

/// The calls that have ended since the line before.
#[derive(Debug, Serialize, Deserialize)]
pub struct LiveCalls {
    /// At most 10, the newest first.
    pub calls: Vec<LiveCall>,
    /// How many more there were.
    pub skipped: u64,
    /// Where a new stream at this node goes on.
    pub after: u64,
}

/// A call that has ended.
#[derive(Debug, Serialize, Deserialize)]
pub struct LiveCall {
    /// Of its intent.
    pub index: u64,
    /// When it ended.
    pub t: u64,
    /// The grant's name.
    pub grant: String,
    /// The server's name.
    pub server: String,
    /// The tool, or else the method.
    pub tool: String,
    /// The rule that denied, or nothing.
    pub rule: String,
    /// `denied`, or the status of the outcome.
    pub outcome: String,
}

/// What was found among at most 100,000 records.
#[derive(Debug, Serialize, Deserialize)]
pub struct RecordPage {
    /// The newest first, each with its `index`.
    pub records: Vec<Box<RawValue>>,
    /// Where the next page begins; none after the last.
    pub before: Option<u64>,
}

/// What a verifier needs of a node's book.
#[derive(Debug, Serialize, Deserialize)]
pub struct BookFiles {
    /// The node's copy of the trust file, which proves nothing to a stranger.
    pub trust: String,
    /// The segments, the newest notes, and of a pruned book the tiles.
    pub files: Vec<BookFile>,
}

/// One file of the book.
#[derive(Debug, Serialize, Deserialize)]
pub struct BookFile {
    /// Below `log/`.
    pub path: String,
    /// Its bytes.
    pub size: u64,
    /// All of a note.
    pub text: Option<String>,
}

/// Asks for a signed count of some grants' audit records.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CensusRequest {
    /// Grant IDs.
    pub grants: Vec<String>,
}

/// The response to a [`CensusRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CensusTaken {
    /// The indices of the `census` records. Empty if the cluster knows none of the grants.
    pub records: Vec<u64>,
}
