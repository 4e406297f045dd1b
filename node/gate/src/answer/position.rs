//! Reports a call's position in the audit log to its client (`[http] record_in_answers`). A client
//! that saves the position can later prove that the log was rewritten.

use std::sync::Arc;

use uuid::Uuid;

use tollbook_audit::hex;
use tollbook_mcp::sse::{Event, one_reading, with_data};
use tollbook_mcp::with_meta;
use tollbook_state::command::CallId;

/// The member of a result's `_meta`.
const KEY: &str = "tollbook/record";

/// Of the record of a call's verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The book's origin.
    pub(crate) log: Arc<str>,
    /// The call.
    pub(crate) call: CallId,
    /// Index of the record.
    pub(crate) index: u64,
    /// Hash of its frame, and so of all that was in the book before it.
    pub(crate) frame: [u8; 32],
}

impl Position {
    /// The response with this in its result; none where it has no result.
    pub(crate) fn tell(&self, response: &[u8]) -> Option<Vec<u8>> {
        let value = serde_json::json!({
            "call": Uuid::from_bytes(self.call.0).to_string(),
            "log": &*self.log,
            "index": self.index,
            "frame": hex(&self.frame),
        });
        with_meta(response, KEY, &value.to_string())
    }

    /// The same for an event whose data is the response.
    pub(crate) fn tell_in(&self, mut event: Event) -> Event {
        let told = event.data.as_deref().and_then(|data| self.tell(data));
        if let Some(response) = told {
            event.raw = one_reading(with_data(&event, &response));
            event.data = Some(response);
        }
        event
    }
}
