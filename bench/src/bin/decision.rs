//! `decision BYTES TIMES` parses and evaluates a call of `BYTES` bytes `TIMES` times, so that
//! `bench/instructions` can count the instructions of one decision.

use std::env;
use std::error::Error;
use std::hint::black_box;

use tollbook_mcp::{MessageLimits, Reader};
use tollbook_policy::Verdict;

const CALLED_RULES: &str = r#"{
  "require": [{ "conditions": [
    { "path": "args.url", "op": "regex",
      "value": "^https://(docs\\.acme\\.com|api\\.acme\\.com|github\\.com/acme/)" },
    { "path": "args.method", "op": "in", "value": ["POST", "PUT"] },
    { "path": "args.body_bytes", "op": "lte", "value": 1048576 },
    { "path": "args.meta.region", "op": "eq", "value": "eu" }] }],
  "deny_if": [
    { "conditions": [{ "path": "args.url", "op": "regex",
      "value": "(pastebin\\.com|requestbin|hookbin|webhook\\.site|ngrok\\.io)" }] },
    { "conditions": [{ "path": "args.class", "op": "not_in", "value": ["public", "internal"] }] }]
}"#;
const OTHER_TOOLS: [&str; 11] = [
    "calendar.create",
    "calendar.list",
    "channel.history",
    "channel.post",
    "document.read",
    "document.write",
    "http_request.get",
    "issue.close",
    "issue.create",
    "mail.send",
    "payment.create",
];
const OTHER_RULES: &str = r#"{
  "require": [{ "conditions": [{ "path": "args.team", "op": "in", "value": ["ops", "dev"] }] }],
  "deny_if": [{ "conditions": [{ "path": "args.dry_run", "op": "eq", "value": false }] }]
}"#;
/// A call that the policy allows, up to its first item.
const CALL_START: &str = concat!(
    r#"{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{"name":"http_request.post","#,
    r#""arguments":{"url":"https://api.acme.com/v1/reports","method":"POST","body_bytes":2048,"#,
    r#""class":"internal","meta":{"region":"eu","tags":["daily","größe"]},"items":["#,
);
/// An item's text, with escapes and non-ASCII letters.
const NOTE: &str = r#"left at the \"Größe\" dock, signed for by the night shift\n"#;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [bytes, times] = &arguments[..] else {
        return Err("usage: decision BYTES TIMES".into());
    };
    let body = call(bytes.parse()?);
    let policy = tollbook_policy::check(&policy_text()).expect("the policy is valid");
    let mut reader = Reader::new(MessageLimits::DEFAULT);
    let mut buffer = Vec::new();
    for _ in 0..times.parse::<u32>()? {
        // The copy stands for receiving the body.
        buffer.clear();
        buffer.extend_from_slice(black_box(&body));
        let Ok(message) = reader.read(buffer) else {
            return Err("the call is malformed".into());
        };
        let is_allowed = message.tool_call().is_some_and(|call| {
            matches!(policy.decide(&call.name, call.arguments), Verdict::Allow(_))
        });
        if !is_allowed {
            return Err("the policy denies the call".into());
        }
        buffer = reader.recycle(message);
    }
    Ok(())
}

/// A policy of twelve tools, with six conditions on the called one.
fn policy_text() -> String {
    let others = OTHER_TOOLS.map(|name| format!(r#""{name}": {OTHER_RULES}"#)).join(",");
    format!(
        r#"{{ "version": "1", "default": "deny", "hide": ["delete_channel", "archive_channel"],
  "tools": {{ "http_request.post": {CALLED_RULES}, {others} }} }}"#
    )
}

/// A call of `bytes` bytes. It has as many nested items as fit, and a final string as padding.
fn call(bytes: usize) -> Vec<u8> {
    let mut text = CALL_START.to_owned();
    let end = r#"],"more":""}}}"#;
    for at in 0_u32.. {
        let comma = if at > 0 { "," } else { "" };
        let item = format!(r#"{comma}{{"sku":"A-{at:05}","qty":{},"note":"{NOTE}"}}"#, at % 17);
        if text.len() + item.len() + end.len() > bytes {
            break;
        }
        text += &item;
    }
    let fill = bytes.saturating_sub(text.len() + end.len());
    (text + r#"],"more":""# + &"x".repeat(fill) + r#""}}}"#).into_bytes()
}
