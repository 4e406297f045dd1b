//! Adds labels to a result's `_meta` in the usual case, where nothing has to be replaced.

use alloc::string::String;

use crate::json::Value;

/// The field of a result's `_meta` that lists its labels.
pub const LABELS_KEY: &str = "tollbook/labels";
const USUAL_INSERTION_BYTES: usize = 64;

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

    /// The offset in the examined message, and the text that adds the labels there.
    pub fn insertion(self, labels: &[impl AsRef<str>]) -> (usize, String) {
        let (open, close) = if self.has_meta { (",\"", "") } else { (",\"_meta\":{\"", "}") };
        let mut text = String::with_capacity(USUAL_INSERTION_BYTES);
        text.extend([open, LABELS_KEY, "\":"]);
        write_labels(labels, |piece| text.push_str(piece));
        text.push_str(close);
        (self.brace, text)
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
