//! Which strings of a message are its text.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::ops::Range;

use crate::fold::folds_to;
use crate::json::Value;

/// The longest `type` or `resultType` that is taken for a word of the protocol.
const WORD_BYTES_MAX: usize = 16;

/// The strings and keys of a message, without their escapes, in its order.
pub(super) struct Texts<'d> {
    /// Each with its place in the message.
    pub(super) strings: Vec<(Range<usize>, Cow<'d, str>)>,
    /// Each with whether it stands below `structuredContent`.
    pub(super) keys: Vec<(Cow<'d, str>, bool)>,
    with_keys: bool,
}

/// What a value is to the protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Within {
    Content,
    Messages,
    Other,
    Result,
    Structured,
}

impl<'d> Texts<'d> {
    pub(super) fn of(message: Value<'d>, with_keys: bool) -> Self {
        let mut texts = Self {
            strings: Vec::new(),
            keys: Vec::new(),
            with_keys,
        };
        for (key, value) in message.entries() {
            if !["jsonrpc", "id", "method"]
                .iter()
                .any(|name| key.is_str(name))
            {
                texts.add(value, Within::Result);
            }
        }
        texts
    }

    /// The depth of a message bounds the recursion.
    fn add(&mut self, value: Value<'d>, within: Within) {
        self.strings
            .extend(value.as_str().map(|text| (value.span(), text)));
        for element in value.elements() {
            self.add(element, within);
        }
        for (key, member) in value.entries() {
            let name = key.as_str().unwrap_or_default();
            let inner = match (within, &*name) {
                (Within::Result, "resultType") | (Within::Content, "type") if is_word(member) => {
                    continue;
                }
                (Within::Structured, _) => Within::Structured,
                // A task holds the result of its call.
                (Within::Result, "result") => Within::Result,
                (Within::Result, "messages") => Within::Messages,
                (Within::Result | Within::Messages, "content") => Within::Content,
                _ if folds_to(key, "structuredcontent") => Within::Structured,
                _ => Within::Other,
            };
            if self.with_keys {
                self.keys.push((name, within == Within::Structured));
            }
            self.add(member, inner);
        }
    }
}

fn is_word(value: Value<'_>) -> bool {
    value.as_str().is_some_and(|text| {
        text.len() <= WORD_BYTES_MAX && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_')
    })
}
