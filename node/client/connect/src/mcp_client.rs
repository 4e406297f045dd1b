//! A small MCP client for `tollbook call`. It talks to the bridge as any stdio client does.

use std::io;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream, Lines, duplex};
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use tollbook_upstream::Target;

use crate::connect::sign_in::{GatewayAccess, SignInClient};
use crate::connect::{BridgeCause, connect};

const PIPE_BYTES: usize = 64 << 10;
const PAGES_MAX: usize = 1_000;
const SESSION_REVISION: &str = "2025-11-25";
const STATELESS_META: &str = concat!(
    r#""_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","#,
    r#""io.modelcontextprotocol/clientCapabilities":{}}"#
);

#[derive(Debug)]
pub struct BridgedClient {
    requests: DuplexStream,
    messages: Lines<BufReader<DuplexStream>>,
    bridge: JoinHandle<io::Result<()>>,
    last_id: u64,
    is_stateless: bool,
}

/// A JSON-RPC error from the server, the gateway or the bridge.
#[derive(Debug, Deserialize)]
pub struct RequestRejection {
    pub code: i32,
    pub message: String,
    #[serde(default)]
    data: Value,
}

#[derive(Deserialize)]
struct IncomingMessage {
    #[serde(default)]
    id: Value,
    method: Option<String>,
    result: Option<Box<RawValue>>,
    error: Option<RequestRejection>,
}

impl RequestRejection {
    /// `None` if the error came from the endpoint.
    pub fn bridge_cause(&self) -> Option<BridgeCause> {
        // A server can send the same `data`, but not this code.
        let is_own = self.code == tollbook_mcp::reply::UPSTREAM;
        is_own.then(|| BridgeCause::deserialize(&self.data).ok())?
    }

    /// `None` unless the gateway has made this error.
    pub fn fate(&self) -> Option<tollbook_mcp::CallFate> {
        tollbook_mcp::CallFate::stated_in(&self.data)
    }

    fn interrupted(why: &str) -> Self {
        let message = format!("{why}; the call may have run");
        Self { code: tollbook_mcp::reply::UPSTREAM, message, data: json!(BridgeCause::Interrupted) }
    }
}

impl BridgedClient {
    pub fn start(target: Target, access: (GatewayAccess, Option<SignInClient>)) -> Self {
        let (requests, stdin) = duplex(PIPE_BYTES);
        let (stdout, messages) = duplex(PIPE_BYTES);
        let bridge = TaskTracker::new().spawn(connect(target, access, stdin, stdout));
        let messages = BufReader::new(messages).lines();
        Self { requests, messages, bridge, last_id: 0, is_stateless: false }
    }

    /// Opens a session, or goes without one if the server has only MCP 2026-07-28. Returns its
    /// tools.
    pub async fn open(&mut self, version: &str) -> Result<Vec<Value>, RequestRejection> {
        let client = json!({"name": "tollbook-call", "version": version});
        let hello = format!(
            r#""protocolVersion":"{SESSION_REVISION}","capabilities":{{}},"clientInfo":{client}"#
        );
        let Err(rejection) = self.request("initialize", &hello).await else {
            self.send(r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#).await?;
            return self.tools().await;
        };
        self.is_stateless = true;
        self.tools().await.map_err(|_| rejection)
    }

    async fn tools(&mut self) -> Result<Vec<Value>, RequestRejection> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Page {
            tools: Vec<Value>,
            next_cursor: Option<String>,
        }
        let mut tools = Vec::new();
        let mut params = String::new();
        let unusable = |message: &str| RequestRejection {
            code: tollbook_mcp::reply::UPSTREAM,
            message: message.to_owned(),
            data: Value::Null,
        };
        for _ in 0..PAGES_MAX {
            let page = self.request("tools/list", &params).await?;
            let page: Page = serde_json::from_str(page.get())
                .map_err(|_| unusable("the response to `tools/list` has no list of tools"))?;
            tools.extend(page.tools);
            let Some(cursor) = page.next_cursor.filter(|cursor| !cursor.is_empty()) else {
                return Ok(tools);
            };
            params = format!(r#""cursor":{}"#, json!(cursor));
        }
        Err(unusable("the list of tools has more than 1,000 pages"))
    }

    /// `arguments` are sent as they are written, so that no number is rounded.
    pub async fn call(
        &mut self,
        tool: &str,
        arguments: &RawValue,
    ) -> Result<Box<RawValue>, RequestRejection> {
        // Valid JSON has line breaks only between its tokens.
        let arguments = arguments.get().replace(['\n', '\r'], " ");
        let params = format!(r#""name":{},"arguments":{arguments}"#, json!(tool));
        self.request("tools/call", &params).await
    }

    /// Ends the session.
    pub async fn close(self) {
        drop((self.requests, self.messages));
        drop(self.bridge.await);
    }

    /// `fields` are those of `params`, without the braces.
    async fn request(
        &mut self,
        method: &str,
        fields: &str,
    ) -> Result<Box<RawValue>, RequestRejection> {
        self.last_id += 1;
        let id = self.last_id;
        let fields = [fields, if self.is_stateless { STATELESS_META } else { "" }];
        let params = Vec::from_iter(fields.into_iter().filter(|it| !it.is_empty())).join(",");
        let request =
            format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"{method}","params":{{{params}}}}}"#);
        self.send(&request).await?;
        while let Ok(Some(line)) = self.messages.next_line().await {
            let Ok(message) = serde_json::from_str::<IncomingMessage>(&line) else {
                return Err(RequestRejection::interrupted("the response is not JSON-RPC"));
            };
            match message {
                IncomingMessage { method: Some(_), id: Value::Null, .. } => {}
                IncomingMessage { method: Some(method), id, .. } => {
                    self.answer(&method, &id).await?;
                }
                IncomingMessage { error: Some(error), .. } => return Err(error),
                IncomingMessage { result: Some(result), id: of, .. } if of == id => {
                    return Ok(result);
                }
                IncomingMessage { .. } => break,
            }
        }
        Err(RequestRejection::interrupted("there was no response"))
    }

    /// This client has no capabilities, so it declines all of a server's requests but `ping`.
    async fn answer(&mut self, method: &str, id: &Value) -> Result<(), RequestRejection> {
        let error = json!({"code": -32_601, "message": "`tollbook call` has no such method"});
        let answer = match method {
            "ping" => json!({"jsonrpc": "2.0", "id": id, "result": {}}),
            _ => json!({"jsonrpc": "2.0", "id": id, "error": error}),
        };
        self.send(&answer.to_string()).await
    }

    async fn send(&mut self, message: &str) -> Result<(), RequestRejection> {
        let written = self.requests.write_all(format!("{message}\n").as_bytes()).await;
        written.map_err(|_| RequestRejection::interrupted("the connection has ended"))
    }
}
