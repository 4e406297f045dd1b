//! The demo's agent: calls tools over HTTP as a client of the 2026-07-28 revision does.

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, StatusCode};
use url::Url;

use crate::client;
use crate::dev_gateway::DevGrant;

const VERSION: &str = "2026-07-28";
/// The prefix of the protocol's own fields in `_meta`.
const PREFIX: &str = "io.modelcontextprotocol/";

/// A client with one grant.
#[derive(Debug)]
pub struct Agent {
    endpoint: Url,
    token: HeaderValue,
    next_id: u64,
}

/// Why a call got no response.
#[derive(Debug, thiserror::Error)]
#[error("the demo's agent got no response")]
pub struct AgentError(#[source] Box<dyn std::error::Error + Send + Sync>);

impl Agent {
    /// Creates an agent that calls the grant's endpoint.
    pub fn new(grant: &DevGrant) -> Result<Self, AgentError> {
        let mut token =
            HeaderValue::try_from(format!("Bearer {}", grant.token.expose())).map_err(failed)?;
        token.set_sensitive(true);
        Ok(Self { endpoint: grant.endpoint.parse().map_err(failed)?, token, next_id: 1 })
    }

    /// Calls a tool, and returns the text that the agent's model would see.
    pub async fn call(&mut self, tool: &str, arguments: &str) -> Result<String, AgentError> {
        let id = self.next_id;
        self.next_id += 1;
        let meta = format!(
            r#"{{"{PREFIX}protocolVersion":"{VERSION}","{PREFIX}clientCapabilities":{{}},
            "{PREFIX}clientInfo":{{"name":"demo-agent","version":"1"}}}}"#
        );
        let params = format!(r#"{{"name":"{tool}","arguments":{arguments},"_meta":{meta}}}"#);
        let body =
            format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"tools/call","params":{params}}}"#);
        let request = Request::builder()
            .method(Method::POST)
            .header(AUTHORIZATION, &self.token)
            .header(CONTENT_TYPE, "application/json")
            .header(ACCEPT, "application/json, text/event-stream")
            .header("mcp-protocol-version", VERSION)
            .header("mcp-method", "tools/call")
            .header("mcp-name", tool);
        let answered = Box::pin(client::exchange(&self.endpoint, request, body)).await;
        let (status, body) = answered.map_err(failed)?;
        Ok(seen(status, &body))
    }
}

fn seen(status: StatusCode, body: &[u8]) -> String {
    let Ok(reply) = serde_json::from_slice::<serde_json::Value>(body) else {
        return format!("HTTP {status}");
    };
    let at = |pointer: &str| reply.pointer(pointer)?.as_str();
    let text = at("/error/message").or_else(|| at("/result/content/0/text"));
    text.map_or_else(|| reply.to_string(), |text| text.lines().collect::<Vec<_>>().join(" / "))
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> AgentError {
    AgentError(Box::new(error))
}
