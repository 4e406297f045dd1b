//! Measures schema validation and response filtering.

#![expect(clippy::print_stdout, reason = "the figures are this program's product")]

use std::borrow::Cow;
use std::error::Error;
use std::hint::black_box;

use regex::Regex;
use serde_json::{Value, json};

use tollbook_bench::body::{ALLOWED, BYTES_MIN, SCHEMA, call};
use tollbook_bench::measure::interleaved;
use tollbook_bench::table::ratio;
use tollbook_mcp::{MessageLimits, Reader};
use tollbook_policy::{Delivery, Schema};

const POLICY: &str = r#"{ "version": "1", "tools": { "*": { "results": [
  { "find": "hidden", "do": "redact" }, { "find": "secrets", "do": "redact" },
  { "find": "urls", "do": "redact" }, { "find": "emails", "do": "redact" } ] } } }"#;
/// Regular expressions equivalent to the filters in `POLICY`, each with its replacement.
const PATTERNS: [(&str, &str); 4] = [
    (
        r"(?x)[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u200b\u202a-\u202e\u2060-\u2064\u2066-\u206f
           \ufeff\x{e0000}-\x{e007f}\x{e0100}-\x{e01ef}]",
        "",
    ),
    (
        r"(?x)-----BEGIN\ [A-Z0-9\ ]{0,40}PRIVATE\ KEY-----(?s:.*?)
           (?:-----END\ [A-Z0-9\ ]{0,40}PRIVATE\ KEY-----|\z)
           |(?-u:\b(?:(?:AKIA|ASIA)[0-9A-Z]{16}\b|gh[pousr]_[0-9A-Za-z]{36,}|github_pat_\w{50,}
           |glpat-[\w-]{20,}|xox[abeoprs]-[0-9A-Za-z-]{10,}|[rs]k_live_[0-9A-Za-z]{16,}
           |sk-[\w-]{20,}|AIza[\w-]{35}|tb[a-z]_[0-9A-Za-z]{12}_[0-9A-Za-z]{38}
           |eyJ[\w-]{8,}\.eyJ[\w-]{8,}\.[\w-]{8,}))",
        REDACTED,
    ),
    (r#"[A-Za-z][0-9A-Za-z+.-]*://[^ \t\r\n<>"')\]]+"#, REDACTED),
    (r"[0-9A-Za-z._%+-]+@[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)+", REDACTED),
];
const REDACTED: &str = "[redacted]";
const PARAGRAPH: &str = "The export stops after the third page when the filter has a date. It \
    worked last week, and the task list says nothing of a change. Steps: open the report, choose \
    \"Größe\" as the column, and press the button twice.\n";
const FINDS: &str = "See https://example.com/a and write to ann@example.com \u{200b}with \
    AKIAIOSFODNN7EXAMPLE as the key.\n";

fn main() -> Result<(), Box<dyn Error>> {
    schema()?;
    results("without a find", PARAGRAPH)?;
    results("with 64 finds", &(PARAGRAPH.repeat(18) + FINDS))
}

fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "missed" }
}

fn schema() -> Result<(), Box<dyn Error>> {
    let schema = Schema::compile(SCHEMA, &mut 0)?;
    let message = Reader::new(MessageLimits::DEFAULT).read(call(&ALLOWED, BYTES_MIN));
    let message = message.map_err(|_| "the call cannot be read")?;
    let arguments =
        message.tool_call().and_then(|call| call.arguments).ok_or("the call has no arguments")?;
    for ns in interleaved(&mut [&mut || assert!(schema.validate(black_box(arguments)).is_ok())]) {
        println!("a schema on {BYTES_MIN} bytes: {ns} ns; 500 ns {}", verdict(ns <= 500));
    }
    Ok(())
}

fn results(what: &str, piece: &str) -> Result<(), Box<dyn Error>> {
    let policy = tollbook_policy::check(POLICY).map_err(|_| "the policy does not load")?;
    let inspection = policy.inspection(None);
    let mut patterns = Vec::new();
    for (pattern, replacement) in PATTERNS {
        patterns.push((Regex::new(pattern)?, replacement));
    }
    let text = piece.repeat((64 << 10) / piece.len());
    let result = json!({ "content": [{ "type": "text", "text": text }] });
    let message = json!({ "jsonrpc": "2.0", "id": 1, "result": result }).to_string();
    let ours = || inspection.examine(black_box(message.as_bytes())).delivery;
    let theirs = || {
        // Both start from raw bytes, as received from a server.
        let mut value: Value =
            serde_json::from_slice(black_box(message.as_bytes())).unwrap_or_default();
        if redact(&mut value, &patterns) {
            Delivery::Redacted(value.to_string())
        } else {
            Delivery::Unchanged
        }
    };
    assert_eq!(ours(), theirs(), "both deliver the same");
    if let [ours, theirs] = *interleaved(&mut [&mut || drop(ours()), &mut || drop(theirs())]) {
        println!(
            "a result of 64 KB {what}: {} µs; 200 µs {}",
            ours / 1000,
            verdict(ours <= 200_000)
        );
        println!(
            "  serde_json with regex: {}; 3x {}",
            ratio(theirs, ours),
            verdict(theirs >= 3 * ours)
        );
    }
    Ok(())
}

/// Whether anything was replaced.
fn redact(value: &mut Value, patterns: &[(Regex, &str)]) -> bool {
    let each = |any: bool, inner: &mut Value| redact(inner, patterns) | any;
    match value {
        Value::Array(elements) => elements.iter_mut().fold(false, each),
        Value::Object(members) => members.values_mut().fold(false, each),
        Value::String(text) => {
            let mut is_changed = false;
            for (pattern, replacement) in patterns {
                if let Cow::Owned(rest) = pattern.replace_all(text, *replacement) {
                    (*text, is_changed) = (rest, true);
                }
            }
            is_changed
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}
