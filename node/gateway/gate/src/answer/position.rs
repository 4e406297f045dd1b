//! Reports a call's position in the audit log to its client (`[http] record_in_answers`). A client
//! that saves the position can later prove that the log was rewritten.

use std::sync::Arc;

use uuid::Uuid;

use tollbook_audit::hex;
use tollbook_mcp::sse::Event;
use tollbook_mcp::with_meta;
use tollbook_state::command::CallId;

/// The key in a result's `_meta`.
const KEY: &str = "tollbook/record";

/// The position in the audit log of the record that has a call's decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The log ID.
    pub(crate) log: Arc<str>,
    pub(crate) call: CallId,
    /// The record's index.
    pub(crate) index: u64,
    /// The hash of the record's frame, which also covers the whole audit log before it.
    pub(crate) frame: [u8; 32],
}

impl Position {
    /// Adds this position to a response's result. Returns `None` if the response has no result.
    pub(crate) fn add_to_result(&self, response: &[u8]) -> Option<Vec<u8>> {
        let value = serde_json::json!({
            "call": Uuid::from_bytes(self.call.0).to_string(),
            "log": &*self.log,
            "index": self.index,
            "frame": hex(&self.frame),
        });
        with_meta(response, KEY, &value.to_string())
    }

    /// Like `tell`, for an event whose data is the response.
    pub(crate) fn tell_in(&self, event: Event) -> Event {
        match event.data.as_deref().and_then(|data| self.add_to_result(data)) {
            Some(response) => event.with_data(response.into()),
            None => event,
        }
    }
}
