//! Which strings of a message are its text.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::ops::Range;

use crate::fold::folds_to;
use crate::json::{Kind, Unescaped, Value};

/// The longest `type` or `resultType` that is taken for a word of the protocol.
const WORD_BYTES_MAX: usize = 16;

/// The strings and keys of a message, without their escapes, in its order.
pub(super) struct Texts<'d> {
    /// Each with its place in the message.
    pub(super) strings: Vec<(Range<usize>, Cow<'d, str>)>,
    /// Each with whether it stands below `structuredContent`.
    pub(super) keys: Vec<(Cow<'d, str>, bool)>,
}

/// A piece of a message that rules look at.
enum MessageText<'d> {
    /// With whether it stands below `structuredContent`.
    Key(Value<'d>, bool),
    String(Value<'d>),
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
    pub(super) fn of(message: Value<'d>) -> Self {
        let (mut strings, mut keys) = (Vec::new(), Vec::new());
        visit_message(message, &mut |text| match text {
            MessageText::Key(key, is_data) => keys.extend(key.as_str().map(|key| (key, is_data))),
            MessageText::String(value) => {
                strings.extend(value.as_str().map(|text| (value.span(), text)));
            }
        });
        Self { strings, keys }
    }

    /// Bytes of a message's strings, without a copy of any.
    pub(super) fn bytes_of(message: Value<'_>) -> usize {
        let mut bytes = 0;
        visit_message(message, &mut |text| {
            if let MessageText::String(value) = text {
                let unescaped = || value.chars().map_or(0, Unescaped::utf8_bytes);
                bytes += value.as_plain_str().map_or_else(unescaped, str::len);
            }
        });
        bytes
    }
}

fn visit_message<'d>(message: Value<'d>, show: &mut impl FnMut(MessageText<'d>)) {
    for (key, value) in message.entries() {
        if !["jsonrpc", "id", "method"]
            .iter()
            .any(|name| key.is_str(name))
        {
            visit(value, Within::Result, show);
        }
    }
}

/// The depth of a message bounds the recursion.
fn visit<'d>(value: Value<'d>, within: Within, show: &mut impl FnMut(MessageText<'d>)) {
    if value.kind() == Kind::String {
        return show(MessageText::String(value));
    }
    for element in value.elements() {
        visit(element, within, show);
    }
    for (key, member) in value.entries() {
        let inner = match (within, &*key.as_str().unwrap_or_default()) {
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
        show(MessageText::Key(key, within == Within::Structured));
        visit(member, inner, show);
    }
}

fn is_word(value: Value<'_>) -> bool {
    value.as_str().is_some_and(|text| {
        text.len() <= WORD_BYTES_MAX && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_')
    })
}
