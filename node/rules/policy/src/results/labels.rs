//! Adds labels to a result's `_meta` in the usual case, where nothing has to be replaced.

use alloc::vec::Vec;

use crate::json::Value;

/// The field of a result's `_meta` that lists its labels.
pub const LABELS_KEY: &str = "tollbook/labels";

/// The closing brace of a result's `_meta`, or of a result that has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LabelsInsertionPoint {
    brace: usize,
    has_meta: bool,
}

impl LabelsInsertionPoint {
    /// Returns `None` unless the target is a non-empty object without labels from the server.
    pub(super) fn of(message: Value<'_>) -> Option<Self> {
        let result = message.get("result")?;
        let meta = result.get("_meta");
        let object = meta.unwrap_or(result);
        let is_usual = object.entries().next().is_some() && object.get(LABELS_KEY).is_none();
        is_usual.then(|| Self { brace: object.span().end - 1, has_meta: meta.is_some() })
    }

    /// Inserts the labels into `message`, which must be the message that was examined.
    pub fn insert(self, message: &[u8], labels: &[impl AsRef<str>]) -> Option<Vec<u8>> {
        let (before, after) = message.split_at_checked(self.brace)?;
        let (open, close) = if self.has_meta { (",\"", "") } else { (",\"_meta\":{\"", "}") };
        // Allocate the exact size, so that sharing the bytes later needs no further allocation.
        let mut bytes = message.len() + open.len() + LABELS_KEY.len() + "\":".len() + close.len();
        write_labels(labels, |piece| bytes += piece.len());
        let mut labelled = Vec::with_capacity(bytes);
        labelled.extend_from_slice(before);
        let mut push = |piece: &str| labelled.extend_from_slice(piece.as_bytes());
        [open, LABELS_KEY, "\":"].into_iter().for_each(&mut push);
        write_labels(labels, &mut push);
        push(close);
        labelled.extend_from_slice(after);
        Some(labelled)
    }
}

/// Writes labels as a JSON array, piece by piece. Labels never need escaping.
pub fn write_labels(labels: &[impl AsRef<str>], mut push: impl FnMut(&str)) {
    push("[");
    for (at, label) in labels.iter().enumerate() {
        push(if at == 0 { "\"" } else { ",\"" });
        push(label.as_ref());
        push("\"");
    }
    push("]");
}
