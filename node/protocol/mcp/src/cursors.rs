//! Decides whether a paginated list has another page.

use std::collections::HashSet;

use serde_json::Value;

use crate::Era;

/// The cursors that have been followed in one list.
#[derive(Debug, Default)]
pub struct FollowedCursors(HashSet<String>);

impl FollowedCursors {
    /// The cursor of the next page, given a page's `nextCursor`. A cursor that repeats ends the
    /// list. An empty one does so before 2026-07-28, where servers write it for the last page.
    pub fn next(&mut self, cursor: Option<Value>, era: Era) -> Option<Value> {
        cursor.filter(|it| {
            !it.is_null() && (it != "" || era == Era::Modern) && self.0.insert(it.to_string())
        })
    }
}
