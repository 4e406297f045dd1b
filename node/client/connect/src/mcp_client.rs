//! The MCP client of `tollbook call`, and of `tollbook load` before its run. It talks to the bridge
//! as any stdio client does.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream, Lines, duplex};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use tollbook_mcp::client::{
    ClientIntroduction, DISCOVER, DISCOVER_WITHIN, DiscoverResult, FollowedCursors, INITIALIZED,
};
use tollbook_mcp::methods::{TOOLS_CALL, TOOLS_LIST};
use tollbook_mcp::{Era, Version};
use tollbook_upstream::Target;

use crate::connect::sign_in::{GatewayAccess, SignInClient};
use crate::connect::{BridgeCause, RelaySession, relay};

const PIPE_BYTES: usize = 64 << 10;
const PAGES_MAX: usize = 1_000;
/// Processes that share a session must not use the same request IDs, so each has a range of its
/// own. All ranges together fit into 31 bits.
const ID_RANGES: u64 = 1_000_000;
const IDS_PER_RANGE: u64 = 2_048;

#[derive(Debug)]
pub struct BridgedClient {
    requests: DuplexStream,
    messages: Lines<BufReader<DuplexStream>>,
    bridge: JoinHandle<()>,
    introduction: ClientIntroduction,
    shared_session: Option<Arc<Mutex<RelaySession>>>,
    last_id: u64,
    era: Era,
}

/// What a client has learned of a server.
#[derive(Debug)]
pub struct OpenedServer {
    pub revision: Version,
    /// Its `serverInfo`, or null.
    pub info: Value,
    pub tools: Vec<Value>,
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

    fn unusable(message: &str) -> Self {
        Self { code: tollbook_mcp::reply::UPSTREAM, message: message.to_owned(), data: Value::Null }
    }

    /// Whether a request of the other era would fail in the same way.
    fn is_about_access(&self) -> bool {
        matches!(self.bridge_cause(), Some(BridgeCause::NotSent | BridgeCause::Unauthenticated))
    }
}

impl BridgedClient {
    /// `name` is the client's own. A `shared_session` is continued if it has begun, and stays open.
    pub fn start(
        name: &str,
        target: Target,
        access: (GatewayAccess, Option<SignInClient>),
        shared_session: Option<RelaySession>,
    ) -> Self {
        let (requests, stdin) = duplex(PIPE_BYTES);
        let (stdout, messages) = duplex(PIPE_BYTES);
        let shared_session = shared_session.map(|session| Arc::new(Mutex::new(session)));
        let bridge = relay(target, access, shared_session.clone(), stdin, stdout);
        let id_range =
            if shared_session.is_some() { u64::from(std::process::id()) % ID_RANGES } else { 0 };
        Self {
            requests,
            messages: BufReader::new(messages).lines(),
            bridge: TaskTracker::new().spawn(bridge),
            introduction: ClientIntroduction::without_capabilities(name),
            shared_session,
            last_id: id_range * IDS_PER_RANGE,
            era: Era::Legacy,
        }
    }

    /// Greets the server in the newest era that it speaks, and lists its tools.
    pub async fn open(&mut self) -> Result<OpenedServer, RequestRejection> {
        let agreed = self.shared_session.as_ref().and_then(|it| it.lock().protocol.clone());
        if let Some(revision) = agreed.as_deref().and_then(Version::of) {
            return self.list_tools(revision, Value::Null).await;
        }
        let mut revisions = [Version::V2025_11_25, Version::V2026_07_28];
        if self.discover().await? == DiscoverResult::Answered {
            revisions.reverse();
        }
        // Some servers answer every method, and some that have no sessions do not know `discover`.
        let [likely, other] = revisions;
        match self.open_as(likely).await {
            Err(first) if !first.is_about_access() => self.open_as(other).await.map_err(|_| first),
            opened => opened,
        }
    }

    /// Like [`Self::open`], but asks for this revision. The server may agree on another one.
    pub async fn open_as(&mut self, revision: Version) -> Result<OpenedServer, RequestRejection> {
        self.era = revision.era();
        if self.era == Era::Modern {
            return self.list_tools(revision, Value::Null).await;
        }
        let params = self.introduction.initialize_params(revision);
        let greeting = self.request("initialize", params).await?;
        let greeting: Value = serde_json::from_str(greeting.get()).unwrap_or_default();
        let agreed = greeting.get("protocolVersion").and_then(Value::as_str).and_then(Version::of);
        self.send(INITIALIZED).await?;
        let info = greeting.get("serverInfo").cloned().unwrap_or_default();
        self.list_tools(agreed.unwrap_or(revision), info).await
    }

    async fn discover(&mut self) -> Result<DiscoverResult, RequestRejection> {
        self.era = Era::Modern;
        match timeout(DISCOVER_WITHIN, self.request(DISCOVER, json!({}))).await {
            Ok(Ok(_)) => Ok(DiscoverResult::Answered),
            Ok(Err(rejection)) if rejection.is_about_access() => Err(rejection),
            Ok(Err(_)) => Ok(DiscoverResult::Failed),
            Err(_late) => {
                let params = json!({"requestId": self.last_id});
                let method = "notifications/cancelled";
                let cancel = json!({"jsonrpc": "2.0", "method": method, "params": params});
                self.send(&cancel.to_string()).await?;
                Ok(DiscoverResult::Silent)
            }
        }
    }

    async fn list_tools(
        &mut self,
        revision: Version,
        info: Value,
    ) -> Result<OpenedServer, RequestRejection> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Page {
            tools: Vec<Value>,
            next_cursor: Option<Value>,
            #[serde(default, rename = "_meta")]
            meta: Value,
        }
        let mut server = OpenedServer { revision, info, tools: Vec::new() };
        let mut params = json!({});
        let mut cursors = FollowedCursors::default();
        for _ in 0..PAGES_MAX {
            let page = match self.request(TOOLS_LIST, params).await {
                Err(error) if cursors.ends_at_error() && error.bridge_cause().is_none() => {
                    return Ok(server);
                }
                page => page?,
            };
            let page: Page = serde_json::from_str(page.get()).map_err(|_| {
                RequestRejection::unusable("the response to `tools/list` has no list of tools")
            })?;
            if let Some(info) = page.meta.get("io.modelcontextprotocol/serverInfo") {
                server.info = info.clone();
            }
            // A server that ignores the cursor sends the same page again.
            if !server.tools.ends_with(&page.tools) {
                server.tools.extend(page.tools);
            }
            match cursors.next(page.next_cursor, self.era) {
                Some(cursor) => params = json!({"cursor": cursor}),
                None => return Ok(server),
            }
        }
        Err(RequestRejection::unusable("the list of tools has more than 1,000 pages"))
    }

    /// `arguments` are sent as they are written, so that no number is rounded.
    pub async fn call(
        &mut self,
        tool: &str,
        arguments: &RawValue,
    ) -> Result<Box<RawValue>, RequestRejection> {
        // Valid JSON has line breaks only between its tokens.
        let arguments = arguments.get().replace(['\n', '\r'], " ");
        let meta = self.meta().map(|meta| format!(r#","_meta":{meta}"#)).unwrap_or_default();
        let params = format!(r#"{{"name":{},"arguments":{arguments}{meta}}}"#, json!(tool));
        self.exchange(TOOLS_CALL, &params).await
    }

    /// Ends the session, unless it is shared. Returns a shared one as it is now.
    pub async fn close(self) -> Option<RelaySession> {
        drop((self.requests, self.messages));
        drop(self.bridge.await);
        self.shared_session.map(|session| session.lock().clone())
    }

    /// The `_meta` of each request, if the era needs one.
    fn meta(&self) -> Option<Value> {
        (self.era == Era::Modern).then(|| self.introduction.stateless_meta())
    }

    async fn request(
        &mut self,
        method: &str,
        mut params: Value,
    ) -> Result<Box<RawValue>, RequestRejection> {
        if let (Some(params), Some(meta)) = (params.as_object_mut(), self.meta()) {
            params.insert("_meta".to_owned(), meta);
        }
        self.exchange(method, &params.to_string()).await
    }

    /// Sends a request whose `params` are complete, and waits for its response.
    async fn exchange(
        &mut self,
        method: &str,
        params: &str,
    ) -> Result<Box<RawValue>, RequestRejection> {
        self.last_id += 1;
        let id = self.last_id;
        let request =
            format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"{method}","params":{params}}}"#);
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
                // The late response to a request that has timed out.
                IncomingMessage { id: of, .. } if of.as_u64().is_some_and(|of| of < id) => {}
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
        let error = json!({"code": -32_601, "message": "this client has no such method"});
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
