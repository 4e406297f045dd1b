//! Checks after a load run that the clients, the audit log and the server agree.

use std::collections::HashSet;
use std::path::Path;
use std::sync::atomic::Ordering;

use serde_json::Value;

use tollbook_audit::dir::Records;

use crate::drive::ResponseCounts;

/// Returns a summary, as an error if they disagree. `arrived` is the number of denied calls that
/// reached the server.
pub(crate) fn check(node: &Path, answers: &ResponseCounts, arrived: u64) -> Result<String, String> {
    let mut open = HashSet::new();
    let mut ended = 0;
    let mut denials = 0;
    for record in Records::open(node, 0).map_err(|error| error.to_string())? {
        let (_, bytes) = record.map_err(|error| error.to_string())?;
        let record: Value = serde_json::from_slice(&bytes).map_err(|error| error.to_string())?;
        let text = |key: &str| record.get(key).and_then(Value::as_str).unwrap_or_default();
        match (text("k"), text("verdict"), text("status")) {
            ("intent", "allow", _) => drop(open.insert(text("call").to_owned())),
            ("intent", ..) => denials += 1,
            ("outcome", _, "ok") => ended += u64::from(open.remove(text("call"))),
            _ => {}
        }
    }
    let allowed = answers.allowed.load(Ordering::Relaxed);
    let denied = answers.denied.load(Ordering::Relaxed);
    let open = open.len();
    let found = format!(
        "{allowed} calls answered, {ended} with intent and outcome, {open} without a result; \
         {denied} denied, {denials} on record, {arrived} at the server"
    );
    if (ended, open, denials, arrived) == (allowed, 0, denied, 0) {
        Ok(found)
    } else {
        Err(format!("callers, book and server differ: {found}"))
    }
}
