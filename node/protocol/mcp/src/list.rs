//! Removes hidden tools from a `tools/list` result. The remaining tools keep their exact bytes.
//!
//! It uses the same strict parser as requests: an ambiguous list is rejected, never forwarded
//! unfiltered. An error inside one entry removes only that entry. Entries that cannot be evaluated
//! are removed too: those that are not objects, lack a string `name`, or have a key that could be
//! mistaken for `name`, and all entries with a duplicate name, because a client might pick any of
//! them. Numbers affect no decision and pass unchanged: the bounds in many schemas exceed 64 bits.

use std::collections::HashMap;
use std::ops::Range;

use thiserror::Error;

use tollbook_policy::json::{Json, Kind, ProfileLimits, Value, parse_any_numbers, parse_syntax};

use crate::fold::{ENVELOPE, RESULT, mistaken_for};
use crate::id::Id;
use crate::limits::{LEFT_OUT_NAMED_MAX, LIST_DEPTH, LIST_NODES, LIST_TTL_MS_MAX};
use crate::malformed::Malformed;
use crate::parse::Parser;
use crate::sse::{Event, with_data};
use crate::versions::Era;

/// The filtered response to a `tools/list` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListReply {
    /// A JSON-RPC error, unchanged.
    Error {
        /// To be passed on: a body, or an event's raw bytes.
        bytes: Vec<u8>,
    },
    /// A page of tools.
    Tools(Page),
}

/// A page of tools without the hidden ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// To be passed on: a body, or an event's raw bytes.
    pub bytes: Vec<u8>,
    /// The `tools` array as the upstream wrote it.
    pub offered: String,
    /// The `tools` array that the client gets.
    pub shown: String,
    /// Entries in the upstream server's array, including those that cannot be evaluated.
    pub offered_count: u32,
    /// Entries in the client's array.
    pub shown_count: u32,
    /// The shown names, in order.
    pub shown_names: Vec<String>,
    /// The raw text of every entry that can be evaluated, whether shown or not.
    pub definitions: Vec<String>,
    /// The first few tools that cannot be evaluated, by name or else by index.
    pub left_out: Vec<String>,
    /// Whether there is another page. An empty page with another one after it is legal.
    pub has_next: bool,
}

/// How one tool appears in the client's list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListEntry {
    /// The tool is hidden.
    Absent,
    /// The upstream server's definition, unchanged.
    AsListed,
    /// A replacement definition.
    Instead(String),
}

impl From<bool> for ListEntry {
    fn from(is_shown: bool) -> Self {
        if is_shown { Self::AsListed } else { Self::Absent }
    }
}

/// Why a list is not passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ListError {
    /// The event has no data.
    #[error("an event without data")]
    NoData,
    /// The message is not the response to this request.
    #[error("not the response to this `tools/list`")]
    NotTheAnswer,
    /// The result is not an object, lacks a `tools` array, or has an ambiguous key.
    #[error("a result without a valid `tools` array")]
    NotAList,
    /// Not one JSON document of the strict profile.
    #[error("an ambiguous or malformed `tools/list` result: {0}")]
    Unreadable(Malformed),
}

/// Filters the JSON body that answers the `tools/list` request `id`.
pub fn filter<E: Into<ListEntry>>(
    parser: &mut Parser,
    body: Vec<u8>,
    id: &Id,
    era: Era,
    shows: impl FnMut(&str) -> E,
) -> Result<ListReply, ListError> {
    let Read { json, text, odd } = read(parser, body).map_err(ListError::Unreadable)?;
    let root = json.root();
    refuse_mistakable(root, ENVELOPE, ListError::NotTheAnswer)?;
    if root.get("method").is_some() || !root.get("jsonrpc").is_some_and(|v| v.is_str("2.0")) {
        return Err(ListError::NotTheAnswer);
    }
    let answered = root.get("id").filter(|id| !id.is_null());
    let is_ours = answered.is_some_and(|value| Id::of_value(value).as_ref() == Some(id));
    match (root.get("result"), root.get("error")) {
        (Some(result), None) if is_ours => {
            let written = text.as_deref().unwrap_or_else(|| json.text());
            page(written, result, &odd, era, shows).map(ListReply::Tools)
        }
        (None, Some(_)) if is_ours || answered.is_none() => {
            Ok(ListReply::Error { bytes: json.into_text().into_bytes() })
        }
        (Some(_) | None, Some(_) | None) => Err(ListError::NotTheAnswer),
    }
}

/// Filters the event that answers the `tools/list` request `id`; its other fields stay.
pub fn filter_event<E: Into<ListEntry>>(
    parser: &mut Parser,
    event: &Event,
    id: &Id,
    era: Era,
    shows: impl FnMut(&str) -> E,
) -> Result<ListReply, ListError> {
    let data = event.data.as_deref().ok_or(ListError::NoData)?.to_vec();
    Ok(match filter(parser, data, id, era, shows)? {
        ListReply::Error { .. } => ListReply::Error { bytes: event.raw.to_vec() },
        ListReply::Tools(page) => {
            ListReply::Tools(Page { bytes: with_data(&event.raw, &page.bytes), ..page })
        }
    })
}

/// A parsed list that is valid except possibly inside individual tools.
struct Read {
    json: Json,
    /// The server's text, if the parsed text had to be patched. Both have the same offsets.
    text: Option<String>,
    /// For each tool, whether it violates the strict profile.
    odd: Vec<bool>,
}

fn read(parser: &mut Parser, body: Vec<u8>) -> Result<Read, Malformed> {
    let limits = parser.limits();
    let text = match String::from_utf8(body) {
        Ok(text) => text,
        Err(error) => marked(error.as_bytes()),
    };
    let text = match parser.read(text.into()) {
        Ok(json) => {
            let text = None;
            let odd = Vec::new();
            return Ok(Read { json, text, odd });
        }
        Err(text) => text.into_string(),
    };
    let wide = ProfileLimits {
        depth: limits.depth.saturating_mul(LIST_DEPTH),
        nodes: limits.nodes.saturating_mul(LIST_NODES),
        ..limits
    };
    let json = parse_syntax(whole_characters(&text), &wide)?;
    let tools = tools(json.root().get("result"));
    // Everything outside the tools must meet the strict profile, which rules out a second list.
    let rest = tools.map(|tools| (tools.span(), "[]".to_owned()));
    parse_any_numbers(splice(&text, rest.into_iter().collect()), &limits)?;
    let is_odd = |tool: Value<'_>| {
        let written = text.get(tool.span()).unwrap_or_default();
        parse_any_numbers(written.to_owned(), &limits).is_err()
    };
    let odd = tools.into_iter().flat_map(Value::elements).map(is_odd);
    Ok(Read { odd: odd.collect(), json, text: Some(text) })
}

/// Replaces each escape of a lone surrogate, which the parser rejects, with the escape of a
/// question mark. All offsets stay the same.
fn whole_characters(text: &str) -> String {
    let unit = |at: usize| {
        let digits = text.get(at..)?.strip_prefix("\\u")?.get(..4)?;
        u32::from_str_radix(digits, 16).ok()
    };
    let mut out = String::with_capacity(text.len());
    let mut from = 0;
    while let Some(found) = text.get(from..).and_then(|rest| rest.find('\\')) {
        let at = from + found;
        out.push_str(text.get(from..at).unwrap_or_default());
        // An invalid escape is left in place for the parser to report.
        let (length, is_half) = match unit(at) {
            Some(0xd800..=0xdbff) if matches!(unit(at + 6), Some(0xdc00..=0xdfff)) => (12, false),
            Some(0xd800..=0xdfff) => (6, true),
            Some(_) => (6, false),
            None => (2, false),
        };
        let Some(escape) = text.get(at..at + length) else {
            from = at;
            break;
        };
        out.push_str(if is_half { "\\u003f" } else { escape });
        from = at + length;
    }
    out.push_str(text.get(from..).unwrap_or_default());
    out
}

/// Replaces invalid UTF-8 with the escape of a lone surrogate. Inside a string, that invalidates
/// only the string; anywhere else, it invalidates the document.
fn marked(bytes: &[u8]) -> String {
    let chunks = bytes.utf8_chunks();
    let marked = chunks.map(|chunk| match chunk.invalid() {
        [] => chunk.valid().to_owned(),
        _ => format!("{}\\udfff", chunk.valid()),
    });
    marked.collect()
}

fn tools(result: Option<Value<'_>>) -> Option<Value<'_>> {
    let tools = result?.get("tools")?;
    (tools.kind() == Kind::Array).then_some(tools)
}

fn page<E: Into<ListEntry>>(
    written: &str,
    result: Value<'_>,
    odd: &[bool],
    era: Era,
    mut shows: impl FnMut(&str) -> E,
) -> Result<Page, ListError> {
    refuse_mistakable(result, RESULT, ListError::NotAList)?;
    // A list must not carry input requests, but some clients would act on them anyway.
    if result.get("inputRequests").is_some_and(|asked| !asked.is_null()) {
        return Err(ListError::NotAList);
    }
    let tools = tools(Some(result)).ok_or(ListError::NotAList)?;
    let names: Vec<Option<String>> = tools.elements().map(name).collect();
    let is_odd = |at: usize| odd.get(at) == Some(&true);
    let mut times: HashMap<&str, u32> = HashMap::new();
    for (_, name) in (0..).zip(&names).filter(|(at, _)| !is_odd(*at)) {
        *times.entry(name.as_deref().unwrap_or_default()).or_default() += 1;
    }
    let mut shown = String::from("[");
    let mut definitions = Vec::new();
    let mut shown_names = Vec::new();
    let mut left_out = Vec::new();
    for (at, (tool, name)) in tools.elements().zip(&names).enumerate() {
        let is_one = |name: &&String| times.get(name.as_str()) == Some(&1);
        let evaluated = name.as_ref().filter(|name| !is_odd(at) && is_one(name));
        let Some(name) = evaluated else {
            if left_out.len() < LEFT_OUT_NAMED_MAX {
                left_out.push(name.clone().unwrap_or_else(|| format!("#{at}")));
            }
            continue;
        };
        definitions.push(tool.raw().to_owned());
        let entry = shows(name).into();
        let entry = match &entry {
            ListEntry::Absent => continue,
            ListEntry::AsListed => tool.raw(),
            ListEntry::Instead(other) => other,
        };
        if !shown_names.is_empty() {
            shown.push(',');
        }
        shown.push_str(entry);
        shown_names.push(name.clone());
    }
    shown.push(']');
    let mut edits = caching_edits(result, era);
    edits.push((tools.span(), shown.clone()));
    Ok(Page {
        bytes: splice(written, edits).into_bytes(),
        offered: written.get(tools.span()).unwrap_or_default().to_owned(),
        shown,
        offered_count: u32::try_from(names.len()).unwrap_or(u32::MAX),
        shown_count: u32::try_from(shown_names.len()).unwrap_or(u32::MAX),
        shown_names,
        left_out,
        definitions,
        has_next: result.get("nextCursor").is_some_and(|cursor| !cursor.is_null()),
    })
}

/// The entry's name, if every client would read the same one.
fn name(tool: Value<'_>) -> Option<String> {
    if tool
        .entries()
        .any(|(key, _)| mistaken_for(&key.as_str().unwrap_or_default(), &["name"]).is_some())
    {
        return None;
    }
    tool.get("name")?.as_str().map(|name| name.into_owned())
}

/// Edits the caching hints. A list is filtered for one grant, so no cache may serve it to another,
/// and it must expire soon after a policy change.
fn caching_edits(result: Value<'_>, era: Era) -> Vec<(Range<usize>, String)> {
    let mut edits = Vec::new();
    match (result.get("cacheScope"), era) {
        (Some(scope), Era::Legacy | Era::Modern) => {
            edits.push((scope.span(), r#""private""#.to_owned()));
        }
        (None, Era::Modern) => {
            // The trailing comma is valid, because at least `tools` follows.
            let at = result.offset() + 1;
            edits.push((at..at, r#""cacheScope":"private","#.to_owned()));
        }
        (None, Era::Legacy) => {}
    }
    if let Some(ttl) = result.get("ttlMs") {
        let capped = capped_ttl(ttl);
        if capped != ttl.raw() {
            edits.push((ttl.span(), capped));
        }
    }
    edits
}

/// Caps the TTL. A value that is not a non-negative integer becomes 0, which disables caching.
fn capped_ttl(ttl: Value<'_>) -> String {
    let count = ttl.number_text().and_then(|text| text.parse::<u64>().ok());
    count.unwrap_or(0).min(LIST_TTL_MS_MAX).to_string()
}

/// The text with each span replaced. Spans do not overlap.
pub(crate) fn splice(text: &str, mut edits: Vec<(Range<usize>, String)>) -> String {
    edits.sort_unstable_by_key(|(span, _)| span.start);
    let mut out = String::with_capacity(text.len());
    let mut from = 0;
    for (span, replacement) in edits {
        out.push_str(text.get(from..span.start).unwrap_or_default());
        out.push_str(&replacement);
        from = span.end;
    }
    out.push_str(text.get(from..).unwrap_or_default());
    out
}

fn refuse_mistakable(
    object: Value<'_>,
    protocol: &[&'static str],
    error: ListError,
) -> Result<(), ListError> {
    let mut keys = object.entries().map(|(key, _)| key.as_str().unwrap_or_default());
    if object.kind() != Kind::Object || keys.any(|key| mistaken_for(&key, protocol).is_some()) {
        return Err(error);
    }
    Ok(())
}
