//! The Common Event Format. Its header has only our own words, so all other text is in the
//! extension.

use std::net::IpAddr;

use super::flat::FlatEvent;
use crate::VERSION;

/// An event's field, its CEF key, and the label of a custom key.
const KEYS: [(&str, &str, Option<&str>); 21] = [
    ("log", "deviceExternalId", None),
    ("user", "suser", None),
    ("actor", "suser", None),
    ("client", "requestClientApplication", None),
    ("method", "requestMethod", None),
    ("server", "destinationServiceName", None),
    ("decision", "act", None),
    ("action", "act", None),
    ("outcome", "outcome", None),
    ("reason", "reason", None),
    ("cause", "reason", None),
    ("message", "msg", None),
    ("changes", "msg", None),
    ("count", "cnt", None),
    ("response_bytes", "out", None),
    ("grant", "cs1", Some("grant")),
    ("tool", "cs2", Some("tool")),
    ("rule", "cs3", Some("rule")),
    ("policy", "cs4", Some("policy")),
    ("call_id", "cs5", Some("callId")),
    ("grant_id", "cs6", Some("grantId")),
];
/// The same for fields that only some events have, and that share keys with those of calls.
const MORE_KEYS: [(&str, &str, Option<&str>); 4] = [
    ("duration_ms", "cfp1", Some("durationMs")),
    ("name", "cs1", Some("name")),
    ("target", "cs2", Some("target")),
    ("query", "cs3", Some("query")),
];

pub(super) fn write(event: &FlatEvent<'_>, out: &mut Vec<u8>) {
    let name = event.name;
    let class = match event.text("decision").or_else(|| event.text("action")) {
        Some(word)
            if word
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte == b'_') =>
        {
            format!("{name}:{word}")
        }
        Some(_) | None => name.to_owned(),
    };
    let (title, severity) = (
        class.replace([':', '_'], " "),
        2 + 4 * u8::from(event.is_warning()),
    );
    let (millis, index) = (event.time.0 / 1000, event.index);
    let mut line = format!(
        "CEF:0|Tollbook|Tollbook|{VERSION}|{class}|{title}|{severity}|rt={millis} \
         externalId={index}"
    );
    let address = event.text("client_address");
    match address.map(|text| (text, text.parse())) {
        Some((text, Ok(IpAddr::V4(_)))) => push(&mut line, "src", text),
        Some((text, Ok(IpAddr::V6(_)))) => push(&mut line, "c6a2", text),
        Some((text, Err(_network))) => push(&mut line, "shost", text),
        None => {}
    }
    for (field, key, label) in KEYS.iter().chain(&MORE_KEYS) {
        if let Some(text) = event.text(field).filter(|text| !text.is_empty()) {
            push(&mut line, key, text);
            label.inspect(|label| push(&mut line, &format!("{key}Label"), label));
        }
    }
    out.extend(line.as_bytes());
}

/// `text` has the escapes of a record. Those of control characters stay visible, as `\\u000a`.
fn push(line: &mut String, key: &str, text: &str) {
    line.extend([" ", key, "="]);
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '=' => line.push_str("\\="),
            '\\' => match letters.next() {
                Some('"') => line.push('"'),
                Some('\\') | None => line.push_str("\\\\"),
                Some(other) => line.extend(['\\', '\\', other]),
            },
            other => line.push(other),
        }
    }
}
