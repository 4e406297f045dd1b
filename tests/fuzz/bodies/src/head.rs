//! Fuzzes request validation. The input is headers, an empty line and a body.

use tollbook_mcp::{Era, Headers, MessageHead, MessageLimits, Reader, Version, check_method};

/// The headers and the body of an accepted request must agree, so that a proxy or server that only
/// reads the headers sees the same call.
///
/// # Panics
/// If that does not hold.
pub fn head(data: &[u8]) {
    let end = data.windows(2).position(|two| two == b"\n\n");
    let Some((lines, body)) = end.and_then(|end| data.split_at_checked(end)) else {
        return;
    };
    let body = body.get(2..).unwrap_or_default();
    let pairs: Vec<(&str, &[u8])> = lines
        .split(|byte| *byte == b'\n')
        .filter_map(|line| {
            let colon = line.iter().position(|byte| *byte == b':')?;
            let (name, value) = line.split_at(colon);
            let name = std::str::from_utf8(name).ok()?;
            Some((name, value.get(1..)?.trim_ascii()))
        })
        .collect();
    let headers = Headers::collect(pairs.iter().copied());
    let Ok(message) = Reader::new(MessageLimits::DEFAULT).read(body.to_vec()) else {
        return;
    };
    let Ok(wire) = headers.check(&message) else {
        return;
    };
    let all = |name: &str| -> Vec<&[u8]> {
        let named = pairs.iter().filter(|(key, _)| key.eq_ignore_ascii_case(name));
        named.map(|(_, value)| *value).collect()
    };
    for name in ["MCP-Protocol-Version", "Mcp-Method", "Mcp-Name", "Mcp-Session-Id"] {
        assert!(all(name).len() <= 1, "{name}");
    }
    let version = wire.version.map(Version::name);
    assert_eq!(all("MCP-Protocol-Version").first().copied(), version.map(str::as_bytes));
    if wire.era == Era::Legacy {
        assert_eq!(message.meta_version(), None);
        return;
    }
    assert_eq!(version, Some("2026-07-28"));
    let MessageHead::Request { method, .. } = message.head() else {
        return;
    };
    assert_eq!(message.meta_version().as_deref(), version);
    assert_eq!(all("Mcp-Method"), [method.as_bytes()]);
    if check_method(wire, &message).is_ok()
        && let Some(call) = message.tool_call()
        && let [name] = all("Mcp-Name")[..]
        && !name.starts_with(b"=?base64?")
    {
        assert_eq!(name, call.name.as_bytes());
    }
}
