//! Reads a report that is too large or too deep to parse, in bounded memory. The size of its result
//! must still count towards its tool's labels.

use crate::client::HookClient;
use crate::event::{HookEvent, HookPhase, RESULT_FIELDS};

/// How much of each string is kept.
const TEXT_BYTES: usize = 1 << 10;
/// The largest outline. A longer one is cut off, and so cannot be parsed.
const OUTLINE_BYTES: usize = 64 << 10;
/// The length of `\u0000` without its last digit.
const OPEN_ESCAPE_BYTES: usize = 5;

/// A hook message with `null` in place of its result, and only the beginning of each long string.
#[derive(Debug, Default)]
pub struct ReportOutline {
    kept: Vec<u8>,
    depth: usize,
    /// The string that the next byte is in.
    text: Option<OpenString>,
    is_in_result: bool,
    result_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct OpenString {
    bytes: usize,
    is_escaped: bool,
    is_cut: bool,
}

impl ReportOutline {
    /// Reads the next piece of the message.
    pub fn push(&mut self, piece: &[u8]) {
        for byte in piece.iter().copied() {
            let is_kept = if let Some(text) = self.text {
                self.step_in_string(text, byte)
            } else {
                self.step(byte);
                true
            };
            if self.is_in_result {
                self.result_bytes += 1;
            } else if is_kept && self.kept.len() < OUTLINE_BYTES {
                self.kept.push(byte);
                if byte == b':' && self.depth == 1 && self.ends_with_result_key() {
                    self.kept.extend_from_slice(b"null");
                    self.is_in_result = true;
                }
            }
        }
    }

    /// The report and the size of its result. `None` for any other message, such as one that asks
    /// for a decision.
    pub fn report(&self, client: HookClient) -> Option<(HookEvent, u64)> {
        let event = HookEvent::parse(client, &self.kept).ok()?;
        (event.phase != HookPhase::Before).then_some((event, self.result_bytes))
    }

    fn step(&mut self, byte: u8) {
        if self.depth == 1 && matches!(byte, b',' | b'}') {
            self.is_in_result = false;
        }
        match byte {
            b'"' => self.text = Some(OpenString::default()),
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }

    /// Returns whether the byte is kept.
    fn step_in_string(&mut self, mut text: OpenString, byte: u8) -> bool {
        if byte == b'"' && !text.is_escaped {
            self.text = None;
            return true;
        }
        if !text.is_cut && !text.is_escaped && text.bytes >= TEXT_BYTES {
            // A cut within an escape would make the outline invalid.
            let mut latest = self.kept.iter().rev().take(OPEN_ESCAPE_BYTES);
            text.is_cut = byte == b'\\' || !latest.any(|kept| *kept == b'\\');
        }
        text.bytes += 1;
        text.is_escaped = byte == b'\\' && !text.is_escaped;
        self.text = Some(text);
        !text.is_cut
    }

    fn ends_with_result_key(&self) -> bool {
        let key = self.kept.strip_suffix(b":").map(<[u8]>::trim_ascii_end);
        let key = key.and_then(|key| key.strip_suffix(b"\""));
        let key = key.and_then(|key| key.rsplit(|byte| *byte == b'"').next());
        self.text.is_none() && RESULT_FIELDS.iter().any(|field| key == Some(field.as_bytes()))
    }
}
