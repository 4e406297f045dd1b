//! Parses server messages, reusing memory from one message to the next.

use alloc::string::String;

use crate::json::{self, Json, TapeBuffers, Value};
use crate::limits::RESULT_PROFILE;

/// Keeps the last message that it parsed, so that classifying and inspecting a response share that.
/// Its buffers grow to the size of the longest message.
#[derive(Default)]
pub struct ResultReader {
    last: Option<Json>,
    /// Whether `last` meets the strict profile.
    is_strict: bool,
    tape: TapeBuffers,
}

impl core::fmt::Debug for ResultReader {
    /// Only the size, because a result's content must not reach a log.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let bytes = self.last.as_ref().map_or(0, |last| last.text().len());
        write!(f, "ResultReader({bytes} bytes)")
    }
}

impl ResultReader {
    /// Parses a message. Returns `None` unless it meets the strict profile.
    pub fn read(&mut self, message: &[u8]) -> Option<Value<'_>> {
        if !(self.is_strict && self.holds(message)) {
            self.last = self.strictly(message).and_then(Result::ok);
            self.is_strict = true;
        }
        self.last.as_ref().map(Json::root)
    }

    /// Parses a message for inspection. Numbers affect no decision there, so any is accepted.
    /// Half an emoji, as JavaScript leaves when it shortens a text, is read as U+FFFD.
    pub(crate) fn inspected(&mut self, message: &[u8]) -> Option<&Json> {
        if !self.holds(message) {
            let read = self.strictly(message)?;
            self.is_strict = read.is_ok();
            let read = read.or_else(|text| {
                json::parse_any_numbers(json::without_lone_surrogates(&text), &RESULT_PROFILE)
            });
            self.last = read.ok();
        }
        self.last.as_ref()
    }

    fn holds(&self, message: &[u8]) -> bool {
        self.last.as_ref().is_some_and(|last| last.text().as_bytes() == message)
    }

    /// Returns `None` for invalid UTF-8, and the text as the error if the strict profile rejects
    /// it.
    fn strictly(&mut self, message: &[u8]) -> Option<Result<Json, String>> {
        let message = simdutf8::basic::from_utf8(message).ok()?;
        let last = self.last.take();
        let mut text = last.map_or_else(String::new, |last| self.tape.recycle(last).into_string());
        text.clear();
        text.push_str(message);
        Some(json::read(text, &RESULT_PROFILE, &mut self.tape))
    }
}
