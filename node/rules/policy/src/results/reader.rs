//! Parses a server's message.

use alloc::string::String;

use crate::json::{self, Json, TapeBuffers};
use crate::limits::RESULT_PROFILE;

/// `None` unless the message meets the strict profile.
pub fn parse_result(message: &[u8]) -> Option<Json> {
    parse_strictly(message)?.ok()
}

/// Parses a message for inspection. Numbers affect no decision there, so any is accepted.
/// Half an emoji, as JavaScript leaves when it shortens a text, is read as U+FFFD.
pub(crate) fn parse_for_inspection(message: &[u8]) -> Option<Json> {
    let parsed = parse_strictly(message)?.or_else(|text| {
        json::parse_any_numbers(json::without_lone_surrogates(&text), &RESULT_PROFILE)
    });
    parsed.ok()
}

/// Returns `None` for invalid UTF-8, and the text as the error if the strict profile rejects it.
fn parse_strictly(message: &[u8]) -> Option<Result<Json, String>> {
    let text = simdutf8::basic::from_utf8(message).ok()?;
    Some(json::read(text.into(), &RESULT_PROFILE, &mut TapeBuffers::default()))
}
