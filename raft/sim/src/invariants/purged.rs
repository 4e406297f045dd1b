//! After healing, old entries leave every member's Raft log within a bounded time, however few
//! entries follow. Promised in `docs/how-to/retention.md`.

use tollbook_storage::Disk;

/// Checks that a member's Raft log has no entry up to `index`.
pub(crate) fn check_purged(node: u64, disk: &Disk, index: u64) -> Result<(), String> {
    match disk.first_log_index() {
        Some(first) if first <= index => {
            Err(format!("node {node} still has entries {first} to {index} in its Raft log"))
        }
        Some(_) | None => Ok(()),
    }
}
