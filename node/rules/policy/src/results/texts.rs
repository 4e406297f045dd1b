//! Selects the parts of a message that `results` rules search.

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Range;

use regex_automata::util::lazy::Lazy;

use crate::detect::fields::{FieldContext, JsonChild, for_each_child};
use crate::fold::folds_to;
use crate::json::{Kind, Value};

/// The longest `type` or `resultType` that is treated as a protocol keyword.
const WORD_BYTES_MAX: usize = 16;
/// Shorter base64 is searched: it is more likely a bare key than a file.
const BINARY_CHARS_MIN: usize = 48;
/// The protocol's field names, which patterns do not search outside of a tool's data.
const PROTOCOL_KEYS: &str = "_meta annotations arguments audience blob cacheScope code content \
    contents costPriority createdAt data default description elicitationId elicitations enum \
    error format hints icons id includeContext input inputRequests inputSchema \
    intelligencePriority isError items lastModified lastUpdatedAt level logger maxLength \
    maxTokens maximum message messages metadata method mimeType minLength minimum mode \
    modelPreferences name nextCursor oneOf params pollInterval pollIntervalMs priority progress \
    progressToken properties reason requestId requestState requestedSchema required resource \
    result resultType role size sizes speedPriority src status statusMessage stopSequences \
    structuredContent systemPrompt task taskId temperature text theme title toolChoice toolUseId \
    tools total ttl ttlMs type uri url version websiteUrl";

/// The unescaped values and keys of a message, in document order.
#[derive(Default)]
pub(super) struct Texts<'d> {
    pub(super) values: Vec<MessageText<'d>>,
    /// The keys, which cannot be redacted, each with whether it is in a tool's data.
    keys: Vec<(Cow<'d, str>, bool)>,
    /// The text of the last content block. The official SDKs send a list as a block per item.
    last_block: Option<Value<'d>>,
}

/// A string, or a number in a tool's data.
pub(super) struct MessageText<'d> {
    pub(super) span: Range<usize>,
    pub(super) text: Cow<'d, str>,
    pub(super) is_number: bool,
    pub(super) format: FieldFormat,
    pub(super) context: FieldContext<'d>,
}

/// The format that clients require of a string. One invalid field makes them reject the result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldFormat {
    Any,
    Uri,
    /// Base64, a timestamp or a protocol keyword, for which there is no valid replacement.
    Fixed,
}

impl FieldFormat {
    fn of(key: Value<'_>, within: Within) -> Self {
        if within == Within::Structured {
            return Self::Any;
        }
        match key.as_str().as_deref() {
            Some("uri" | "src") => Self::Uri,
            Some("blob" | "lastModified" | "role" | "audience") => Self::Fixed,
            Some("data") if within == Within::Content => Self::Fixed,
            Some(_) | None => Self::Any,
        }
    }
}

/// The part of the protocol's message structure that a value is in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Within {
    Content,
    Messages,
    Other,
    Result,
    /// `structuredContent`, or the `data` of an error or a notification.
    Structured,
}

impl<'d> Texts<'d> {
    pub(super) fn of(message: Value<'d>) -> Self {
        let mut texts = Self::default();
        for (key, value) in message.entries() {
            match key.as_str().as_deref() {
                Some("result" | "error" | "params") => {
                    texts.visit(value, Within::Result, FieldFormat::Any, FieldContext::default());
                }
                Some("jsonrpc" | "id" | "method") => {}
                _ => {
                    texts.keys.extend(key.as_str().map(|key| (key, false)));
                    texts.visit(value, Within::Other, FieldFormat::Any, FieldContext::default());
                }
            }
        }
        texts
    }

    /// All keys, or only those that the server chose.
    pub(super) fn keys(&self, with_protocol: bool) -> impl Iterator<Item = &str> {
        let is_wanted =
            move |key: &str, is_data: bool| with_protocol || is_data || !is_protocol_key(key);
        let keys = self.keys.iter();
        keys.filter_map(move |(key, is_data)| is_wanted(key, *is_data).then_some(&**key))
    }

    /// The depth of a message bounds the recursion.
    fn visit(
        &mut self,
        value: Value<'d>,
        within: Within,
        format: FieldFormat,
        context: FieldContext<'d>,
    ) {
        let number = if within == Within::Structured { value.number_text() } else { None };
        if let Some(text) = value.as_str().or_else(|| number.map(Cow::Borrowed)) {
            self.values.push(MessageText {
                span: value.span(),
                text,
                is_number: value.kind() == Kind::Number,
                format,
                context,
            });
            return;
        }
        for_each_child(value, context, |JsonChild { key, value: member, mut context }| {
            let Some(key) = key else {
                return self.visit(member, within, format, context);
            };
            if let Some(inner) = within.below(key, member) {
                let is_data = within == Within::Structured;
                self.keys.extend(key.as_str().map(|key| (key, is_data)));
                if within == Within::Content && key.is_str("text") {
                    context = self.last_block.replace(member).map_or(context, FieldContext::after);
                }
                if !is_binary(value, key, member) {
                    self.visit(member, inner, FieldFormat::of(key, within), context);
                }
            }
        });
    }
}

impl Within {
    /// The context of a field's value; `None` if the value is a protocol keyword.
    #[inline(always)]
    fn below(self, key: Value<'_>, member: Value<'_>) -> Option<Self> {
        Some(match self {
            Self::Result if key.is_str("resultType") && is_word(member) => return None,
            Self::Content if key.is_str("type") && is_word(member) => return None,
            Self::Structured => Self::Structured,
            Self::Result if key.is_str("data") => Self::Structured,
            // A task holds the result of its call.
            Self::Result if key.is_str("result") => Self::Result,
            Self::Result if key.is_str("messages") => Self::Messages,
            Self::Result | Self::Messages if key.is_str("content") => Self::Content,
            _ if folds_to(key, "structuredcontent") => Self::Structured,
            Self::Content | Self::Messages | Self::Other | Self::Result => Self::Other,
        })
    }
}

/// Whether a field is the base64 data of an image, audio or a resource, where any match would be
/// accidental. Such blocks count anywhere, since servers repeat them in `structuredContent`.
#[inline]
fn is_binary(block: Value<'_>, key: Value<'_>, member: Value<'_>) -> bool {
    let is_media = |kind: Value<'_>| kind.is_str("image") || kind.is_str("audio");
    member.span().len() > BINARY_CHARS_MIN
        && ((key.is_str("data") && block.get("type").is_some_and(is_media))
            || (key.is_str("blob") && block.get("uri").is_some()))
        && member.as_str().is_some_and(|text| is_base64(&text))
}

/// The text may be wrapped in long lines, as for MIME.
fn is_base64(text: &str) -> bool {
    let is_digit = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/');
    let mut lines = text.trim_end_matches(['=', '\r', '\n']).lines();
    let width = text.lines().next().map_or(0, str::len);
    width >= BINARY_CHARS_MIN && lines.all(|line| line.bytes().all(is_digit))
}

fn is_word(value: Value<'_>) -> bool {
    value.as_str().is_some_and(|text| {
        text.len() <= WORD_BYTES_MAX && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_')
    })
}

fn is_protocol_key(key: &str) -> bool {
    static KEYS: Lazy<BTreeSet<&str>> = Lazy::new(|| PROTOCOL_KEYS.split(' ').collect());
    let is_name = |name: &str| name.bytes().all(|b| b.is_ascii_alphabetic() || b == b'-');
    Lazy::get(&KEYS).contains(key)
        || key.strip_prefix("io.modelcontextprotocol/").is_some_and(is_name)
}
