//! Request bodies for the benchmarks.

use crate::policy::CALLED;

/// The values of the arguments that the policy checks.
#[derive(Clone, Copy, Debug)]
pub struct CheckedArguments {
    /// `args.url`
    pub url: &'static str,
    /// `args.method`
    pub method: &'static str,
    /// `args.body_bytes`
    pub body_bytes: u64,
    /// `args.class`
    pub class: &'static str,
    /// `args.meta.region`
    pub region: &'static str,
}

/// A call that the policy allows.
pub const ALLOWED: CheckedArguments = CheckedArguments {
    url: "https://api.acme.com/v1/reports",
    method: "POST",
    body_bytes: 2048,
    class: "internal",
    region: "eu",
};

/// Calls that each fail one condition.
pub const DENIED: [CheckedArguments; 6] = [
    CheckedArguments { url: "https://evil.example/v1/reports", ..ALLOWED },
    CheckedArguments { url: "https://api.acme.com/?to=pastebin.com", ..ALLOWED },
    CheckedArguments { method: "DELETE", ..ALLOWED },
    CheckedArguments { body_bytes: 1_048_577, ..ALLOWED },
    CheckedArguments { class: "secret", ..ALLOWED },
    CheckedArguments { region: "us", ..ALLOWED },
];

/// A schema for these arguments, as a server would publish it.
pub const SCHEMA: &str = r#"{ "type": "object", "required": ["url", "method"], "properties": {
  "url": { "type": "string", "maxLength": 2000 }, "method": { "enum": ["GET", "POST"] },
  "body_bytes": { "type": "integer", "minimum": 0 }, "class": { "type": "string" },
  "meta": { "type": "object", "properties": { "region": { "type": "string" } } },
  "items": { "type": "array", "items": { "type": "object" } }, "more": { "type": "string" } } }"#;

/// The smallest body that [`call`] makes.
pub const BYTES_MIN: usize = 414;

/// An item's text, with escapes and non-ASCII letters.
const NOTE: &str = r#"left at the \"Größe\" dock, signed for by the night shift\n"#;

/// A `tools/call` of exactly `bytes` bytes, at least [`BYTES_MIN`]. It has nested items with
/// escapes and non-ASCII text, and a final string as padding.
pub fn call(said: &CheckedArguments, bytes: usize) -> Vec<u8> {
    with_notes(said, bytes, NOTE)
}

/// Like [`call`], but the items have almost no text, which more than doubles the token count.
pub fn dense_call(said: &CheckedArguments, bytes: usize) -> Vec<u8> {
    with_notes(said, bytes, r#"a \"b\" ü\n"#)
}

fn with_notes(said: &CheckedArguments, bytes: usize, note: &str) -> Vec<u8> {
    let CheckedArguments { url, method, body_bytes, class, region } = said;
    let mut text = format!(
        r#"{{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{{"name":"{CALLED}",
"arguments":{{"url":"{url}","method":"{method}","body_bytes":{body_bytes},"class":"{class}",
"meta":{{"region":"{region}","tags":["daily","größe"]}},"items":["#
    )
    .replace('\n', "");
    let end = r#"],"more":""}}}"#;
    for at in 0_u32.. {
        let comma = if at > 0 { "," } else { "" };
        let item = format!(r#"{comma}{{"sku":"A-{at:05}","qty":{},"note":"{note}"}}"#, at % 17);
        if text.len() + item.len() + end.len() > bytes {
            break;
        }
        text += &item;
    }
    let fill = bytes.saturating_sub(text.len() + end.len());
    (text + r#"],"more":""# + &"x".repeat(fill) + r#""}}}"#).into_bytes()
}
