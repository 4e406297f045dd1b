//! Probes an endpoint before the run: its MCP revision, its tools, and whether one call succeeds. A
//! setup problem is reported once here, rather than as a million failed calls.

use std::time::Duration;

use http::HeaderValue;
use serde_json::{Value, json};

use tollbook_base::text::shown;
use tollbook_mcp::methods::{TOOLS_CALL, TOOLS_LIST};
use tollbook_mcp::{Era, Version};
use tollbook_upstream::header_params::HeaderParams;

use crate::clock::now;
use crate::connection::{
    ConnectionReuse, EndpointResolveError, LoadConnection, ResolvedEndpoint, SendResult,
};
use crate::fault::{CallFault, check_response, is_about_token, words};
use crate::requests::{EncodedRequest, RequestFactory, RequestTemplate, client};
use crate::{BearerHeader, LoadTestError};

/// Pages of a list of tools that are read.
const PAGES_MAX: usize = 16;
/// Names of tools that an error lists.
const NAMES_MAX: usize = 8;
/// The timeout for ending a session.
const LEAVE_WITHIN: Duration = Duration::from_secs(1);

/// The call that a load test repeats.
#[derive(Clone, Debug, Default)]
pub struct LoadCall {
    /// `None` selects a read-only tool that needs no arguments.
    pub tool: Option<String>,
    /// The arguments, as a JSON object.
    pub arguments: Option<Value>,
    /// The minimum size of a request's body; shorter ones are padded.
    pub bytes: usize,
    /// Whether error responses count as successes.
    pub accept_errors: bool,
}

/// An endpoint that has been probed successfully.
pub(crate) struct ProbedEndpoint {
    pub(crate) place: ResolvedEndpoint,
    pub(crate) factory: RequestFactory,
    pub(crate) token: Option<BearerHeader>,
    /// The server's name and version, as it reports them.
    pub(crate) server: String,
    tools: Vec<Value>,
    arguments: HeaderParams,
}

/// The method and parameters of the repeated request.
#[derive(Clone, Debug)]
pub(crate) struct ChosenRequest {
    method: &'static str,
    params: Value,
    /// Whether the request was chosen automatically, without `--tool`.
    pub(crate) is_our_choice: bool,
}

/// An MCP session. It has no ID in the stateless revisions.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadSession {
    id: Option<HeaderValue>,
}

/// The result of an `initialize` handshake.
struct InitializedSession {
    session: LoadSession,
    revision: Version,
    server: Value,
}

/// A probing connection, with its session and request counter.
struct ProbeConnection {
    connection: LoadConnection,
    session: LoadSession,
    asked: u64,
}

impl ChosenRequest {
    /// The tool's name, or else the method.
    pub(crate) fn name(&self) -> &str {
        let tool = text_at(&self.params, "/name");
        match tool {
            Some(tool) if self.method == TOOLS_CALL => tool,
            _ => self.method,
        }
    }

    pub(crate) fn is_tool(&self) -> bool {
        self.method == TOOLS_CALL
    }
}

impl LoadSession {
    /// Starts a session on a connection, if the revision has sessions.
    pub(crate) async fn begin(
        connection: &mut LoadConnection,
        factory: &RequestFactory,
    ) -> Result<Self, CallFault> {
        match factory.revision.era() {
            Era::Modern => Ok(Self::default()),
            Era::Legacy => Ok(begin(connection, factory).await?.session),
        }
    }

    /// Whether the server has to be told when it is over.
    pub(crate) fn has_id(&self) -> bool {
        self.id.is_some()
    }

    /// A request as it is sent in this session.
    pub(crate) fn encode(&self, template: &RequestTemplate) -> EncodedRequest {
        template.encode(self.id.as_ref())
    }

    /// Ends the session. This is best effort, since servers also expire sessions.
    pub(crate) async fn end(self, connection: &mut LoadConnection, template: &RequestTemplate) {
        if let Some(id) = &self.id {
            let request = template.delete_session(id);
            drop(tokio::time::timeout(LEAVE_WITHIN, connection.round_trip(&request, "")).await);
        }
    }
}

async fn begin(
    connection: &mut LoadConnection,
    factory: &RequestFactory,
) -> Result<InitializedSession, CallFault> {
    let params = json!({
        "protocolVersion": factory.revision.name(),
        "capabilities": {},
        "clientInfo": client(),
    });
    let initialize = factory.request("initialize", &params, &HeaderParams::default(), 0);
    let mut request = initialize.encode(None);
    let id = request.number(0);
    let response = match connection.round_trip(&request, id.text()).await {
        SendResult::Heard(response) => response,
        SendResult::Fault(fault) => return Err(fault),
        SendResult::Not => return Err(CallFault::Broken),
    };
    check_response(response.status, connection.message(), id.text())?;
    let session = LoadSession { id: response.session };
    let answer: Value = serde_json::from_slice(connection.message()).unwrap_or_default();
    connection.settle().await?;
    let agreed = text_at(&answer, "/result/protocolVersion");
    let revision = agreed.and_then(Version::of).ok_or(CallFault::Unreadable)?;
    let initialized = factory.of(revision).notification("notifications/initialized");
    match connection.round_trip(&session.encode(&initialized), "").await {
        SendResult::Heard(response) if response.status.is_success() => connection.settle().await?,
        SendResult::Heard(response) => return Err(CallFault::Status(response.status)),
        SendResult::Fault(fault) => return Err(fault),
        SendResult::Not => return Err(CallFault::Broken),
    }
    Ok(InitializedSession {
        session,
        revision,
        server: answer.pointer("/result/serverInfo").cloned().unwrap_or_default(),
    })
}

impl ProbedEndpoint {
    /// Connects to an endpoint, negotiates the revision and lists its tools.
    pub(crate) async fn make(
        url: &str,
        token: Option<BearerHeader>,
        revision: Option<Version>,
        within: Duration,
    ) -> Result<Self, LoadTestError> {
        let place = ResolvedEndpoint::find(url).await.map_err(|source| match source {
            EndpointResolveError::Url(source) => LoadTestError::Url(source),
            EndpointResolveError::Name(source) => LoadTestError::Connect {
                url: shown(url.split('?').next().unwrap_or(url), 400),
                source,
            },
        })?;
        let bearer = token.as_ref().map(BearerHeader::header);
        let (path, host) = place.target().map_err(LoadTestError::Url)?;
        let mut contact = Self {
            factory: RequestFactory::new(path, host, bearer),
            place,
            token,
            server: String::new(),
            tools: Vec::new(),
            arguments: HeaderParams::default(),
        };
        let met = contact.meet(revision);
        let met = tokio::time::timeout(within, met).await;
        met.map_err(|_late| LoadTestError::Late { url: contact.place.shown(), within })??;
        Ok(contact)
    }

    async fn meet(&mut self, revision: Option<Version>) -> Result<(), LoadTestError> {
        if revision.is_none_or(|revision| revision.era() == Era::Modern) {
            let mut probe = self.connect().await?;
            match self.list(&mut probe).await {
                // A stateless server may respond without knowing this revision, so check
                // `resultType`.
                Ok(first) if revision.is_some() || text_at(&first, "/resultType").is_some() => {
                    let info = first.pointer("/_meta/io.modelcontextprotocol~1serverInfo");
                    self.server = info.map(name_of).unwrap_or_default();
                    return Ok(());
                }
                Err(fault) if revision.is_some() || wants_token(fault) => {
                    return Err(self.refused(fault, &probe));
                }
                Ok(_) | Err(_) => {}
            }
        }
        // The newest revision with sessions, unless one was asked for.
        let wanted = revision.unwrap_or(Version::V2025_11_25);
        self.factory = self.factory.of(wanted);
        let mut probe = self.connect().await?;
        let begun = begin(&mut probe.connection, &self.factory).await;
        let begun = begun.map_err(|fault| self.refused(fault, &probe))?;
        if revision.is_some_and(|wanted| wanted != begun.revision) {
            return Err(LoadTestError::Revision {
                url: self.place.shown(),
                wanted: wanted.name(),
                agreed: begun.revision.name(),
            });
        }
        self.factory = self.factory.of(begun.revision);
        self.server = name_of(&begun.server);
        probe.session = begun.session;
        let listed = self.list(&mut probe).await;
        listed.map_err(|fault| self.refused(fault, &probe))?;
        let template = self.factory.notification("");
        probe.session.end(&mut probe.connection, &template).await;
        Ok(())
    }

    async fn connect(&self) -> Result<ProbeConnection, LoadTestError> {
        let connection = self.place.connect(ConnectionReuse::Yes).await;
        let connection = connection
            .map_err(|source| LoadTestError::Connect { url: self.place.shown(), source })?;
        Ok(ProbeConnection { connection, session: LoadSession::default(), asked: 0 })
    }

    /// Reads the list of tools; returns the first page's result.
    async fn list(&mut self, probe: &mut ProbeConnection) -> Result<Value, CallFault> {
        self.tools.clear();
        let mut first = Value::Null;
        let mut params = json!({});
        for _ in 0..PAGES_MAX {
            let list = self.factory.request(TOOLS_LIST, &params, &self.arguments, 0);
            let mut page = probe.round_trip(&list).await?;
            self.arguments.note(&page);
            let result = page.get_mut("result").map(Value::take).unwrap_or_default();
            let tools = result.get("tools").and_then(Value::as_array);
            self.tools.extend(tools.ok_or(CallFault::Unreadable)?.iter().cloned());
            let cursor = text_at(&result, "/nextCursor").map(str::to_owned);
            if first.is_null() {
                first = result;
            }
            let Some(cursor) = cursor else {
                break;
            };
            params = json!({ "cursor": cursor });
        }
        Ok(first)
    }

    fn refused(&self, fault: CallFault, probe: &ProbeConnection) -> LoadTestError {
        let url = self.place.shown();
        if let CallFault::Status(status) = fault
            && is_about_token(status)
        {
            return LoadTestError::Token { url, status };
        }
        LoadTestError::Answer {
            url,
            said: describe_fault(fault, probe.connection.message(), self.token.as_ref()),
        }
    }

    /// Chooses the request to repeat.
    pub(crate) fn choose(&self, call: &LoadCall) -> Result<ChosenRequest, LoadTestError> {
        let Some(name) = &call.tool else {
            return Ok(self.choose_alone());
        };
        let tool = self.tools.iter().find(|tool| text_at(tool, "/name") == Some(name));
        let given = call.arguments.clone().unwrap_or_else(|| json!({}));
        if !call.accept_errors {
            let tool = tool
                .ok_or_else(|| LoadTestError::NoTool { tool: name.clone(), has: self.names() })?;
            let missing = required(tool).find(|name| given.get(name).is_none());
            if let Some(missing) = missing {
                return Err(LoadTestError::Argument {
                    tool: name.clone(),
                    missing: shown(missing, 100),
                });
            }
        }
        Ok(ChosenRequest {
            method: TOOLS_CALL,
            params: json!({ "name": name, "arguments": given }),
            is_our_choice: false,
        })
    }

    /// Chooses a tool that declares itself read-only and needs no arguments. Falls back to
    /// `tools/list`, because an unknown tool's side effects would be repeated thousands of times.
    fn choose_alone(&self) -> ChosenRequest {
        let harmless = |tool: &&Value| {
            let only_reads = tool.pointer("/annotations/readOnlyHint");
            only_reads == Some(&Value::Bool(true)) && required(tool).next().is_none()
        };
        let tool = self.tools.iter().find(harmless);
        let name = tool.and_then(|tool| text_at(tool, "/name"));
        let (method, params) = match name {
            Some(name) => (TOOLS_CALL, json!({ "name": name, "arguments": {} })),
            None => (TOOLS_LIST, json!({})),
        };
        ChosenRequest { method, params, is_our_choice: true }
    }

    fn names(&self) -> String {
        let names = self.tools.iter().filter_map(|tool| text_at(tool, "/name"));
        let names = names.take(NAMES_MAX).map(|name| shown(name, 60));
        let names: Vec<String> = names.collect();
        match (names.is_empty(), self.tools.len() > NAMES_MAX) {
            (true, _) => "none".to_owned(),
            (false, true) => names.join(", ") + ", …",
            (false, false) => names.join(", "),
        }
    }

    /// The request that the load repeats.
    pub(crate) fn template(&self, chosen: &ChosenRequest, bytes: usize) -> RequestTemplate {
        self.factory.request(chosen.method, &chosen.params, &self.arguments, bytes)
    }

    /// Makes one call, and says how long it took in nanoseconds.
    pub(crate) async fn try_once(
        &self,
        template: &RequestTemplate,
        call: &LoadCall,
        within: Duration,
    ) -> Result<u64, LoadTestError> {
        let tried = async {
            let mut probe = self.connect().await?;
            let begun = LoadSession::begin(&mut probe.connection, &self.factory).await;
            probe.session = begun.map_err(|fault| self.refused(fault, &probe))?;
            let began = now();
            let answered = probe.round_trip(template).await;
            let took = now().saturating_sub(began);
            if let Err(fault) = answered
                && !(call.accept_errors && matches!(fault, CallFault::Error | CallFault::ToolError))
            {
                return Err(LoadTestError::FirstCall {
                    url: self.place.shown(),
                    said: describe_fault(fault, probe.connection.message(), self.token.as_ref()),
                });
            }
            probe.session.end(&mut probe.connection, template).await;
            Ok(took)
        };
        let tried = tokio::time::timeout(within, tried).await;
        tried.map_err(|_late| LoadTestError::Late { url: self.place.shown(), within })?
    }
}

impl ProbeConnection {
    async fn round_trip(&mut self, template: &RequestTemplate) -> Result<Value, CallFault> {
        self.asked += 1;
        let mut request = self.session.encode(template);
        let id = request.number(self.asked);
        let response = match self.connection.round_trip(&request, id.text()).await {
            SendResult::Heard(response) => response,
            SendResult::Fault(fault) => return Err(fault),
            SendResult::Not => return Err(CallFault::Broken),
        };
        check_response(response.status, self.connection.message(), id.text())?;
        let answer = serde_json::from_slice(self.connection.message());
        self.connection.settle().await?;
        answer.map_err(|_| CallFault::Unreadable)
    }
}

fn wants_token(fault: CallFault) -> bool {
    matches!(fault, CallFault::Status(status) if is_about_token(status))
}

/// Describes a fault, with the server's error message if there is one.
fn describe_fault(fault: CallFault, message: &[u8], token: Option<&BearerHeader>) -> String {
    match words(message, token.map(BearerHeader::secret)) {
        Some(words) => format!("{fault}: {words}"),
        None => fault.to_string(),
    }
}

fn required(tool: &Value) -> impl Iterator<Item = &str> {
    let required = tool.pointer("/inputSchema/required");
    let required = required.and_then(Value::as_array);
    required.into_iter().flatten().filter_map(Value::as_str)
}

fn text_at<'v>(value: &'v Value, place: &str) -> Option<&'v str> {
    value.pointer(place)?.as_str()
}

/// The name and version in a server's `serverInfo`.
fn name_of(info: &Value) -> String {
    let part = |key: &str| text_at(info, key).map(|text| shown(text, 60));
    let parts = [part("/name"), part("/version")];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
