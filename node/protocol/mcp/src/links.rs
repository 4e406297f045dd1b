//! Finds the URIs that a client may read next: in results, and the pages of MCP Apps.
//!
//! A URI that is missed here could be read from another server. So a key counts however often and
//! in whichever letter case it appears. The results are JSON strings, as slices of the input.

use std::fmt;
use std::sync::LazyLock;

use memchr::memmem::Finder;
use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

use tollbook_policy::json::Value;
use tollbook_policy::scan;

use crate::edit::elements;

/// The keys, besides those of URIs, of messages that can name a server's tools, IDs or prompts.
const OBJECT_KEYS: [&str; 3] = ["error", "inputRequests", "method"];

/// The fields of an object, with their keys as written. Any other value has none.
struct LenientObject<'t>(Vec<(&'t RawValue, &'t RawValue)>);

impl<'t> Visitor<'t> for LenientObject<'t> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

impl<'t> LenientObject<'t> {
    fn read(text: &'t str) -> Self {
        let read = serde_json::Deserializer::from_str(text).deserialize_map(Self(Vec::new()));
        read.unwrap_or(Self(Vec::new()))
    }

    /// The values at a path of keys, in which `*` stands for each element of an array.
    fn at(&self, key: &str, rest: &[&str]) -> Vec<&'t str> {
        let is_key = |raw: &RawValue| {
            serde_json::from_str::<String>(raw.get()).is_ok_and(|it| it.eq_ignore_ascii_case(key))
        };
        let values = self.0.iter().filter(|(key, _)| is_key(key));
        values.flat_map(|(_, value)| at(value.get(), rest)).collect()
    }

    fn pages(&self) -> Vec<&'t str> {
        let metas = self.at("_meta", &[]).into_iter().map(Self::read);
        let pages = metas.flat_map(|meta| {
            [
                meta.at("ui", &["resourceUri"]),
                meta.at("ui/resourceUri", &[]),
                meta.at("openai/outputTemplate", &[]),
            ]
        });
        pages.flatten().filter(is_string).collect()
    }
}

fn at<'t>(text: &'t str, path: &[&str]) -> Vec<&'t str> {
    match path {
        [] => vec![text],
        ["*", rest @ ..] => {
            elements(text).into_iter().flatten().flat_map(|element| at(element, rest)).collect()
        }
        [key, rest @ ..] => LenientObject::read(text).at(key, rest),
    }
}

fn is_string(json: &&str) -> bool {
    json.starts_with('"')
}

/// The URIs in one result.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ResultLinks<'t> {
    /// Resource links and embedded resources, of a tool's result or of a prompt.
    pub links: Vec<&'t str>,
    /// The pages that its `_meta` names.
    pub pages: Vec<&'t str>,
    /// The resources that a `resources/read` has returned.
    pub contents: Vec<&'t str>,
}

/// A quick test: false if the message certainly has none of these URIs.
pub fn may_have_any(message: &[u8]) -> bool {
    may_have_any_or(message, &[])
}

/// Like [`may_have_any`], but also true if the message may be an error, a request or a
/// notification, or may ask for input.
pub fn text_may_name_objects(message: &[u8]) -> bool {
    may_have_any_or(message, &OBJECT_KEYS)
}

/// The same for a parsed message, of which only the keys are read. Its depth bounds the recursion.
pub fn may_name_objects(value: Value<'_>) -> bool {
    let is_wanted = |key: &str| is_key_of_uri(key.as_bytes()) || OBJECT_KEYS.contains(&key);
    value.elements().any(may_name_objects)
        || value
            .entries()
            .any(|(key, value)| key.as_plain_str().is_none_or(is_wanted) || may_name_objects(value))
}

fn is_key_of_uri(key: &[u8]) -> bool {
    let ends =
        |end: &[u8]| key.split_at(key.len().saturating_sub(end.len())).1.eq_ignore_ascii_case(end);
    ends(b"uri") || ends(b"template")
}

fn may_have_any_or(message: &[u8], names: &[&str]) -> bool {
    // A key can also be written with an escape.
    static ESCAPE: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(r"\u00"));
    let ends_wanted = |quote: usize| {
        let text = message.split_at(quote).0;
        let rest = message.split_at(quote + 1).1;
        let is_named = |name: &&str| {
            text.strip_suffix(name.as_bytes()).is_some_and(|before| before.ends_with(b"\""))
        };
        (is_key_of_uri(text) && rest.trim_ascii_start().starts_with(b":"))
            || names.iter().any(is_named)
    };
    scan::quotes_without_backslash(message).any(ends_wanted)
        || ESCAPE.find_iter(message).any(|at| matches!(message.get(at + 4), Some(b'4'..=b'7')))
}

/// The URIs in a result, and in the result of the task that it describes.
pub fn in_result(result: &str) -> ResultLinks<'_> {
    let outer = LenientObject::read(result);
    let inner = outer.at("result", &[]).into_iter().map(LenientObject::read);
    let mut found = ResultLinks::default();
    for result in Vec::from_iter(inner).iter().chain([&outer]) {
        let blocks = [result.at("content", &["*"]), result.at("messages", &["*", "content"])];
        for block in blocks.into_iter().flatten().map(LenientObject::read) {
            let uris = [block.at("uri", &[]), block.at("resource", &["uri"])];
            found.links.extend(uris.into_iter().flatten().filter(is_string));
        }
        found.pages.extend(result.pages());
        found.contents.extend(result.at("contents", &["*", "uri"]).into_iter().filter(is_string));
    }
    found
}

/// The pages that a tool's definition names.
pub fn pages_of(definition: &str) -> Vec<&str> {
    if !may_have_any(definition.as_bytes()) {
        return Vec::new();
    }
    LenientObject::read(definition).pages()
}

/// Whether a tool may be called by `caller`, which is `model` or `app`. Both may by default.
pub fn is_visible_to(definition: &str, caller: &str) -> bool {
    let tool = LenientObject::read(definition);
    let names = |list: &&str| {
        serde_json::from_str::<Vec<String>>(list).is_ok_and(|all| all.iter().any(|it| it == caller))
    };
    let is_private =
        caller == "model" && tool.at("_meta", &["openai/visibility"]).contains(&r#""private""#);
    !is_private
        && tool.at("_meta", &["ui", "visibility"]).iter().filter(|list| **list != "null").all(names)
}
