//! The messages that the gateway itself sends.

use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

/// Marks the gateway's own elicitation of a confirmation, so that the client's answer reaches no
/// server. It is the start of the request's ID, or the request state in the modern era.
pub(crate) const CONFIRMATION: &str = "tollbook-confirmation";

/// An ID that no other request of the gateway has, as JSON.
pub(crate) fn own_id() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    format!("\"tollbook-{}\"", NEXT.fetch_add(1, Ordering::Relaxed))
}

pub(crate) fn own_request(method: &str, params: &str) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":{},"method":"{method}","params":{params}}}"#, own_id())
}

pub(crate) fn notification(method: &str) -> String {
    format!(r#"{{"jsonrpc":"2.0","method":"{method}"}}"#)
}

pub(crate) fn own_info() -> Value {
    json!({"name": "tollbook", "version": env!("CARGO_PKG_VERSION")})
}
