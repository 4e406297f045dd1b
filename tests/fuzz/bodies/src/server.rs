//! Fuzzes the parsing of upstream responses: SSE streams and newline-delimited messages.

use std::str::from_utf8;

use serde_json::Value;

use tollbook_mcp::inspect::{RpcResponse, ServerMessage, classify_simple_response, inspect};
use tollbook_mcp::sse::{Event, Splitter, escape_extra_line_breaks, frame};
use tollbook_policy::parse_result;

use crate::skim::skims_alike;

const EVENT_BYTES_MAX: usize = 1000;

/// The first byte selects the framing and the chunk size. An SSE stream must parse as the standard
/// specifies, however it is chunked. A forwarded event must mean the same to clients that split
/// lines differently. Each message must be classified as any JSON parser would read it, or as
/// invalid.
///
/// # Panics
/// If that does not hold.
pub fn server(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first() else {
        return;
    };
    if kind % 4 == 0 {
        for line in bytes.split(|byte| *byte == b'\n') {
            message(line.trim_ascii_end());
        }
        return;
    }
    let whole = events(bytes, usize::MAX);
    let cut = events(bytes, 1 + usize::from(kind / 4));
    match (whole, cut) {
        (Ok(whole), Ok(cut)) => {
            assert_eq!(told(&whole), told(&cut));
            assert_eq!(raw(&whole), raw(&cut));
            // A leading byte order mark is stripped.
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
            assert!(bytes.starts_with(&raw(&whole)) || raw(&whole).is_empty());
            assert_eq!(told(&whole), naive(&raw(&whole)));
            whole.into_iter().for_each(passes);
        }
        // The two may fail at different points, but both must fail.
        (whole, cut) => assert_eq!(whole.is_ok(), cut.is_ok()),
    }
}

fn events(bytes: &[u8], chunk: usize) -> Result<Vec<Event>, ()> {
    let mut splitter = Splitter::new(EVENT_BYTES_MAX);
    let mut events = Vec::new();
    for chunk in bytes.chunks(chunk) {
        events.extend(splitter.push(chunk).map_err(drop)?);
    }
    Ok(events)
}

fn told(events: &[Event]) -> Vec<Vec<u8>> {
    events.iter().filter_map(|event| event.data.as_deref().map(<[u8]>::to_vec)).collect()
}

fn raw(events: &[Event]) -> Vec<u8> {
    events.iter().flat_map(|event| event.raw.clone()).collect()
}

/// The data of each event, as the SSE standard specifies: a line ends at CR LF, LF or CR, and an
/// event ends at an empty line.
fn naive(stream: &[u8]) -> Vec<Vec<u8>> {
    let mut events = Vec::new();
    let mut data: Option<Vec<u8>> = None;
    let mut line = Vec::new();
    let mut bytes = stream.iter().peekable();
    while let Some(&byte) = bytes.next() {
        if byte != b'\n' && byte != b'\r' {
            line.push(byte);
            continue;
        }
        if byte == b'\r' && bytes.peek() == Some(&&b'\n') {
            bytes.next();
        }
        let ended = std::mem::take(&mut line);
        if ended.is_empty() {
            events.extend(data.take());
            continue;
        }
        let value = match ended.strip_prefix(b"data") {
            Some([]) => Some(Vec::new()),
            Some([b':', b' ', value @ ..] | [b':', value @ ..]) => Some(value.to_vec()),
            Some(_) | None => None,
        };
        if let Some(value) = value {
            data = Some(match data.take() {
                Some(before) => [before, value].join(&b'\n'),
                None => value,
            });
        }
    }
    events
}

/// Checks that an event keeps its meaning, both when forwarded and when its message is reframed.
fn passes(event: Event) {
    let Some(data) = event.data else { return };
    message(&data);
    let passed = escape_extra_line_breaks(event.raw);
    assert_eq!(escape_extra_line_breaks(passed.clone()), passed);
    let again = events(&passed, usize::MAX).map(|events| told(&events));
    let ours = events(&frame(&data), usize::MAX).map(|events| told(&events));
    let Ok(json) = serde_json::from_slice::<Value>(&data) else {
        return;
    };
    for told in [again, ours] {
        // Escaping makes the event longer, so it may now exceed the limit.
        let Ok([only]) = told.as_deref() else {
            continue;
        };
        assert_eq!(serde_json::from_slice::<Value>(only).ok().as_ref(), Some(&json));
        assert_eq!(inspect(only), inspect(&data));
    }
}

fn message(bytes: &[u8]) {
    let seen = inspect(bytes);
    if let Ok(text) = from_utf8(bytes) {
        skims_alike(text);
    }
    if let Some(usual) = parse_result(bytes).and_then(|json| classify_simple_response(json.root()))
    {
        assert_eq!(ServerMessage::Response(usual), seen);
    }
    if let ServerMessage::Invalid(_) = seen {
        return;
    }
    let text = from_utf8(bytes).expect("a message is text");
    // The gateway leaves nested numbers and surrogates to the client; `serde_json` may reject them.
    let Ok(json) = serde_json::from_str::<Value>(text) else {
        return;
    };
    let has = |key: &str| json.get(key).is_some_and(|value| !value.is_null());
    let method = json.get("method").and_then(Value::as_str);
    match seen {
        ServerMessage::Notification { method: ours } => {
            assert_eq!(method, Some(&*ours));
            assert!(json.get("id").is_none());
        }
        ServerMessage::Request { id, method: ours } => {
            assert_eq!(method, Some(&*ours));
            assert_eq!(serde_json::from_str::<Value>(id.token()).ok().as_ref(), json.get("id"));
        }
        ServerMessage::Response(RpcResponse { id, .. }) => {
            assert!(method.is_none());
            assert_eq!(id.is_some(), has("id"));
            assert!(json.get("result").is_some() || has("error"));
        }
        ServerMessage::Invalid(_) => {}
    }
}
