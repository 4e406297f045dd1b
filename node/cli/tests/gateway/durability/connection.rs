//! A blocking connection to a gateway, with one call at a time.

use std::io;

use serde_json::Value;

use tollbook_kit::http::{self, Connection, META};

/// A response.
#[derive(Debug)]
pub(crate) struct CallResponse {
    pub(crate) status: u16,
    pub(crate) body: Value,
}

impl CallResponse {
    /// The text of a tool's result.
    pub(crate) fn text(&self) -> &str {
        self.body["result"]["content"][0]["text"].as_str().unwrap_or_default()
    }

    /// Whether this is a successful result from the server.
    pub(crate) fn is_result(&self) -> bool {
        self.status == 200
            && self.body["result"].is_object()
            && self.body["result"]["isError"] != true
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.text().starts_with("[POLICY DENIED]")
    }
}

/// A connection for one grant.
pub(crate) struct BlockingClient {
    connection: Connection,
    token: String,
}

impl BlockingClient {
    pub(crate) fn open(endpoint: &str, token: &str) -> io::Result<Self> {
        Ok(Self { connection: Connection::open(endpoint)?, token: token.to_owned() })
    }

    /// Calls a tool. `trace` identifies the call in the audit log and at the server.
    pub(crate) fn call(
        &mut self,
        tool: &str,
        arguments: &str,
        trace: u64,
    ) -> io::Result<CallResponse> {
        let params = format!(r#"{{"name":"{tool}","arguments":{arguments},{META}}}"#);
        let body =
            format!(r#"{{"jsonrpc":"2.0","id":{trace},"method":"tools/call","params":{params}}}"#);
        let headers = http::call_headers(&self.token, tool);
        let headers = format!("{headers}traceparent: {}\r\n", traceparent(trace));
        let response = self.connection.post(&headers, &body)?;
        Ok(CallResponse { status: response.status(), body: response.json() })
    }
}

/// A W3C `traceparent` that identifies one call.
pub(crate) fn traceparent(trace: u64) -> String {
    format!("00-{:032x}-{:016x}-01", u128::from(trace) + 1, trace + 1)
}
