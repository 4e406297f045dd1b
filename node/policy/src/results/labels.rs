//! Adds labels to a result's `_meta` in the usual case, where nothing has to be replaced.

use alloc::vec::Vec;

use crate::json::Value;

/// The member of a result's `_meta` that names its labels.
pub const LABELS_KEY: &str = "tollbook/labels";

/// The closing brace of a result's `_meta`, or of a result that has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LabelsPlace {
    brace: usize,
    has_meta: bool,
}

impl LabelsPlace {
    /// None where that is no object with members, or where the server wrote labels of its own.
    pub(super) fn of(message: Value<'_>) -> Option<Self> {
        let result = message.get("result")?;
        let meta = result.get("_meta");
        let object = meta.unwrap_or(result);
        let is_usual = object.entries().next().is_some() && object.get(LABELS_KEY).is_none();
        is_usual.then(|| Self {
            brace: object.span().end - 1,
            has_meta: meta.is_some(),
        })
    }

    /// The message that was examined, with `labels`, which is JSON.
    pub fn insert(self, message: &[u8], labels: &str) -> Option<Vec<u8>> {
        let (before, after) = message.split_at_checked(self.brace)?;
        let (open, close) = if self.has_meta {
            (",\"", "")
        } else {
            (",\"_meta\":{\"", "}")
        };
        let [open, key, labels, close] = [open, LABELS_KEY, labels, close].map(str::as_bytes);
        Some([before, open, key, b"\":", labels, close, after].concat())
    }
}
