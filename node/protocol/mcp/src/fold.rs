//! Detects JSON keys that a lenient parser could mistake for protocol keys.
//!
//! Many servers match keys case-insensitively (Go's `encoding/json`, some with Unicode folding),
//! stop at a NUL, or normalise. With a differently spelled key, such a server could read a value
//! that the policy did not evaluate.

use tollbook_policy::folded;

/// Keys of the JSON-RPC envelope.
pub(crate) const ENVELOPE: &[&str] = &["error", "id", "jsonrpc", "method", "params", "result"];

/// Keys of `params` that the gateway or a server acts on, across all methods.
pub(crate) const PARAMS: &[&str] = &[
    "_meta",
    "argument",
    "arguments",
    "capabilities",
    "clientInfo",
    "context",
    "cursor",
    "inputResponses",
    "level",
    "name",
    "notifications",
    "progressToken",
    "protocolVersion",
    "ref",
    "requestId",
    "requestState",
    "task",
    "taskId",
    "uri",
];

/// Keys of `params.notifications`, with which a client selects its subscriptions.
pub(crate) const SUBSCRIPTION: &[&str] = &[
    "promptsListChanged",
    "resourceSubscriptions",
    "resourcesListChanged",
    "taskIds",
    "toolsListChanged",
];

/// Keys of `_meta`.
pub(crate) const META: &[&str] = &[
    META_CLIENT_CAPABILITIES,
    META_CLIENT_INFO,
    "io.modelcontextprotocol/logLevel",
    META_PROTOCOL_VERSION,
    "io.modelcontextprotocol/related-task",
    "io.modelcontextprotocol/subscriptionId",
    "baggage",
    "progressToken",
    "traceparent",
    "tracestate",
];

/// Required in the modern era.
pub(crate) const META_CLIENT_CAPABILITIES: &str = "io.modelcontextprotocol/clientCapabilities";
/// The client's self-reported name and version.
pub(crate) const META_CLIENT_INFO: &str = "io.modelcontextprotocol/clientInfo";
/// Required in the modern era; marks a request as modern.
pub(crate) const META_PROTOCOL_VERSION: &str = "io.modelcontextprotocol/protocolVersion";

/// Keys of a result that the gateway or a client acts on.
pub(crate) const RESULT: &[&str] = &[
    "_meta",
    "cacheScope",
    "error",
    "inputRequests",
    "isError",
    "nextCursor",
    "requestState",
    "result",
    "resultType",
    "task",
    "taskId",
    "tools",
    "ttlMs",
];

/// The key in `protocol` that `key` differs from but could be mistaken for.
pub(crate) fn mistaken_for(key: &str, protocol: &[&'static str]) -> Option<&'static str> {
    if key.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        let alike = protocol.iter().find(|ours| ours.eq_ignore_ascii_case(key))?;
        return (*alike != key).then_some(*alike);
    }
    // The strict profile rejects control characters in a client's keys, but it is not applied to an
    // upstream server's keys. A parser might stop at a NUL or skip it, so check both.
    let skipped: String = folded(key).chars().filter(|c| !c.is_control()).collect();
    let until_nul = key.split('\0').next().map(folded);
    protocol
        .iter()
        .find(|ours| {
            let ours = folded(ours);
            ours == skipped || until_nul.as_ref() == Some(&ours)
        })
        .copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_and_unrelated_keys_are_not_mistakable() {
        for key in ["method", "params", "vendor", "métho", "", "_meta", "method2"] {
            assert_eq!(mistaken_for(key, ENVELOPE), None, "{key}");
        }
    }

    #[test]
    fn keys_that_lax_readers_confuse_are_found() {
        let cases = [
            ("METHOD", "method"),
            ("Id", "id"),
            ("param\u{17f}", "params"),
            ("\u{ff4d}ethod", "method"),
            ("method\0", "method"),
            ("method\0x", "method"),
            ("me\0thod", "method"),
            ("\u{2110}d", "id"),
            ("\u{24d8}d", "id"),
        ];
        for (key, ours) in cases {
            assert_eq!(mistaken_for(key, ENVELOPE), Some(ours), "{key:?}");
        }
        assert_eq!(mistaken_for("to\u{212a}en", &["token"]), Some("token"));
        assert!(mistaken_for("protocolver\u{17f}ion", &["protocolVersion"]).is_some());
        assert_eq!(mistaken_for("stra\u{df}e", &["strasse"]), Some("strasse"));
    }
}
