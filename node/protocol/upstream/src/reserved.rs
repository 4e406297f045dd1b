//! HTTP header names reserved for the gateway.

use http::header::{
    ACCEPT, ACCEPT_ENCODING, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, COOKIE,
    EXPECT, FORWARDED, HOST, HeaderName, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};

/// Whether a server's definition is forbidden to set this header: framing and hop-by-hop headers,
/// and those that the protocol mirrors from the evaluated body.
pub(crate) fn is_ours(name: &HeaderName) -> bool {
    const OURS: [HeaderName; 13] = [
        ACCEPT,
        ACCEPT_ENCODING,
        CONNECTION,
        CONTENT_ENCODING,
        CONTENT_LENGTH,
        CONTENT_TYPE,
        EXPECT,
        FORWARDED,
        HOST,
        TE,
        TRAILER,
        TRANSFER_ENCODING,
        UPGRADE,
    ];
    let text = name.as_str();
    OURS.contains(name)
        || *name == COOKIE
        || text.starts_with("mcp-")
        || text.starts_with("proxy-")
        || ["keep-alive", "last-event-id", "tollbook-assertion"].contains(&text)
}
