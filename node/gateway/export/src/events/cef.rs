//! The Common Event Format (CEF). The header contains only fixed strings, and all other text is in
//! the extension. A field that has no standard key gets a custom one, so that none is lost.

use std::borrow::Cow;
use std::net::IpAddr;

use super::flat::FlatEvent;
use crate::VERSION;

/// An event's field, its CEF key, and the label of a custom key.
const KEYS: [(&str, &str, Option<&str>); 23] = [
    ("log", "deviceExternalId", None),
    ("user", "suser", None),
    ("actor", "suser", None),
    ("client", "requestClientApplication", None),
    ("method", "requestMethod", None),
    ("server", "destinationServiceName", None),
    ("host", "dhost", None),
    ("port", "dpt", None),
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
/// Like `KEYS`, for fields that only some events have. They reuse the keys of call fields.
const MORE_KEYS: [(&str, &str, Option<&str>); 7] = [
    ("duration_ms", "cfp1", Some("durationMs")),
    ("name", "cs1", Some("name")),
    ("target", "cs2", Some("target")),
    ("query", "cs3", Some("query")),
    ("state", "cs3", Some("state")),
    ("findings", "cs4", Some("findings")),
    ("approval_request", "flexString1", Some("approvalRequest")),
];

pub(super) fn write(event: &FlatEvent<'_>, out: &mut Vec<u8>) {
    let name = event.name;
    let class = match event.text("decision").or_else(|| event.text("action")) {
        Some(word) if word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_') => {
            format!("{name}:{word}")
        }
        Some(_) | None => name.to_owned(),
    };
    let title = class.replace([':', '_'], " ");
    let severity = 2 + 4 * u8::from(event.is_warning());
    let millis = event.time.0 / 1000;
    let index = event.index;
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
    push_fields(&mut line, event);
    out.extend(line.as_bytes());
}

/// Standard keys come first, because some receivers cut long lines.
fn push_fields(line: &mut String, event: &FlatEvent<'_>) {
    let mut written = vec![("client_address", "src")];
    for (field, key, label) in KEYS.into_iter().chain(MORE_KEYS) {
        if let Some(text) = value(event, field)
            && written.iter().all(|(_, taken)| *taken != key)
        {
            written.push((field, key));
            push(line, key, &text);
            label.inspect(|label| push(line, &format!("{key}Label"), label));
        }
    }
    for (field, _) in &event.fields {
        if written.iter().all(|(done, _)| done != field)
            && let Some(text) = value(event, field)
        {
            push(line, &custom_key(field), &text);
        }
    }
}

/// None if the field is missing or empty. A list is escaped once more, so that it stays JSON.
fn value<'e>(event: &'e FlatEvent<'_>, field: &str) -> Option<Cow<'e, str>> {
    let json = event.json(field)?;
    if json.starts_with(['[', '{']) {
        return Some(json.replace('\\', r"\\").into());
    }
    event.text(field).filter(|text| !text.is_empty()).map(Cow::from)
}

/// CEF wants alphanumeric keys that begin with the vendor's name, such as `TollbookServerId`.
fn custom_key(field: &str) -> String {
    let mut key = "Tollbook".to_owned();
    for word in field.split(|letter: char| !letter.is_ascii_alphanumeric()) {
        let mut letters = word.chars();
        key.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        key.extend(letters);
    }
    key
}

/// Appends `key=text`. `text` is JSON-escaped as in a record. Escaped control characters stay
/// visible, as `\\u000a`.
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
