//! Splits a long text over several `text` records.

use alloc::vec::Vec;

use crate::encode::is_escaped;
use crate::limits::CHUNK_BYTES_MAX;

/// Splits a text into one or more chunks, each short enough that the encoder does not truncate it.
#[must_use]
pub fn text_chunks(text: &str) -> Vec<&str> {
    let mut chunks = Vec::new();
    let mut start = 0;
    let mut encoded = 0;
    for (at, c) in text.char_indices() {
        let length = match c {
            '"' | '\\' => 2,
            _ if is_escaped(c) => 6,
            _ => c.len_utf8(),
        };
        if encoded + length > CHUNK_BYTES_MAX {
            chunks.extend(text.get(start..at));
            (start, encoded) = (at, 0);
        }
        encoded += length;
    }
    chunks.extend(text.get(start..));
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode::fits;

    #[test]
    fn chunks_fit_their_records_and_add_up_to_the_text() {
        for unit in ["", "a", "\n", "\"", "é\u{2028}x", "😀"] {
            let text = unit.repeat(40_000);
            let chunks = text_chunks(&text);
            assert!(!chunks.is_empty());
            assert!(chunks.iter().all(|chunk| fits(chunk, CHUNK_BYTES_MAX)));
            assert_eq!(chunks.concat(), text);
        }
    }
}
