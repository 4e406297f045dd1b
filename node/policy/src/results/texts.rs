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
            bytes += match text {
                MessageText::Key(..) => 0,
                MessageText::String(value) if value.is_escaped() => {
                    value.chars().map_or(0, Unescaped::utf8_bytes)
                }
                // Less its quotes.
                MessageText::String(value) => value.span().len() - 2,
            };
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
            visit_any(value, Within::Result, show);
        }
    }
}

/// The depth of a message bounds the recursion.
fn visit_parts<'d>(value: Value<'d>, within: Within, show: &mut impl FnMut(MessageText<'d>)) {
    for element in value.elements() {
        visit_any(element, within, show);
    }
    for (key, member) in value.entries() {
        if let Some(inner) = within.below(key, member) {
            show(MessageText::Key(key, within == Within::Structured));
            visit_any(member, inner, show);
        }
    }
}

#[inline(always)]
fn visit_any<'d>(value: Value<'d>, within: Within, show: &mut impl FnMut(MessageText<'d>)) {
    if value.kind() == Kind::String {
        show(MessageText::String(value));
    } else if !value.is_empty() {
        visit_parts(value, within, show);
    }
}

impl Within {
    /// What a member is to the protocol; none where it is one of the protocol's words.
    #[inline(always)]
    fn below(self, key: Value<'_>, member: Value<'_>) -> Option<Self> {
        Some(match self {
            Self::Result if key.is_str("resultType") && is_word(member) => return None,
            Self::Content if key.is_str("type") && is_word(member) => return None,
            Self::Structured => Self::Structured,
            // A task holds the result of its call.
            Self::Result if key.is_str("result") => Self::Result,
            Self::Result if key.is_str("messages") => Self::Messages,
            Self::Result | Self::Messages if key.is_str("content") => Self::Content,
            _ if folds_to(key, "structuredcontent") => Self::Structured,
            Self::Content | Self::Messages | Self::Other | Self::Result => Self::Other,
        })
    }
}

fn is_word(value: Value<'_>) -> bool {
    value.as_str().is_some_and(|text| {
        text.len() <= WORD_BYTES_MAX && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_')
    })
}
