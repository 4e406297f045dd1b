//! Encodes calls as OTLP spans in JSON. All names from the OpenTelemetry semantic conventions for
//! MCP, which are still in development, are in this file.

use std::collections::BTreeMap;

use serde::ser::{SerializeSeq as _, SerializeStruct as _};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use uuid::Uuid;

use tollbook_state::State;
use tollbook_state::command::{GrantId, ServerId};
use tollbook_upstream::Target;

use super::TracedCall;
use crate::VERSION;

const KIND_SERVER: u8 = 2;
const KIND_CLIENT: u8 = 3;
const STATUS_ERROR: u8 = 2;

/// The grant names, server names and server addresses that a batch of calls refers to.
#[derive(Debug, Default)]
pub struct SpanNames {
    grants: BTreeMap<GrantId, String>,
    servers: BTreeMap<ServerId, SpanServer>,
}

#[derive(Debug)]
struct SpanServer {
    name: String,
    /// None for a stdio server.
    address: Option<(String, u16)>,
}

impl SpanNames {
    /// Looks up the names that `calls` refer to.
    #[must_use]
    pub fn of(state: &State, calls: &[TracedCall]) -> Self {
        let mut names = Self::default();
        for call in calls {
            if let Some(grant) = state.grants.get(&call.grant) {
                names.grants.entry(grant.id).or_insert_with(|| grant.label.clone());
            }
            if let Some(server) = state.servers.get(&call.server) {
                names.servers.entry(server.id).or_insert_with(|| {
                    let target = server.upstream.url().and_then(|url| Target::parse(url).ok());
                    SpanServer {
                        name: server.name.clone(),
                        address: target.map(|target| (target.host(), target.port())),
                    }
                });
            }
        }
        names
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OtlpSpan<'a> {
    trace_id: &'a str,
    span_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_span_id: Option<&'a str>,
    name: &'a str,
    kind: u8,
    #[serde(serialize_with = "nanoseconds")]
    start_time_unix_nano: u64,
    #[serde(serialize_with = "nanoseconds")]
    end_time_unix_nano: u64,
    attributes: OtlpAttributes<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<OtlpStatus>,
}

#[derive(Serialize)]
struct OtlpStatus {
    code: u8,
}

#[derive(Clone, Copy, Serialize)]
enum OtlpValue<'a> {
    #[serde(rename = "stringValue")]
    Text(&'a str),
    #[serde(rename = "intValue")]
    Integer(u16),
}

/// Lists of attributes. Those without a value are left out.
struct OtlpAttributes<'a>([&'a [(&'static str, Option<OtlpValue<'a>>)]; 2]);

struct OtlpAttribute<'a>(&'static str, OtlpValue<'a>);

impl Serialize for OtlpAttribute<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut pair = serializer.serialize_struct("KeyValue", 2)?;
        pair.serialize_field("key", self.0)?;
        pair.serialize_field("value", &self.1)?;
        pair.end()
    }
}

impl Serialize for OtlpAttributes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(None)?;
        for (key, value) in self.0.into_iter().flatten() {
            if let Some(value) = value {
                list.serialize_element(&OtlpAttribute(key, *value))?;
            }
        }
        list.end()
    }
}

/// OTLP writes 64-bit integers as strings.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn nanoseconds<S: Serializer>(micros: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{micros}000"))
}

/// Encodes an `ExportTraceServiceRequest` from the node named `node`.
pub fn encode_spans(
    node: &str,
    names: &SpanNames,
    calls: &[TracedCall],
) -> serde_json::Result<Vec<u8>> {
    let attribute = |key, text| json!({"key": key, "value": {"stringValue": text}});
    let resource = json!({"attributes": [
        attribute("service.name", "tollbook"),
        attribute("service.version", VERSION),
        attribute("service.instance.id", node),
    ]});
    let scope = json!({"name": "tollbook", "version": VERSION});
    let head = format!(
        r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{{"scope":{scope},"spans":["#
    );
    let mut body = Vec::with_capacity(calls.len() * 2048);
    body.extend(head.as_bytes());
    for call in calls {
        write_spans(call, names, &mut body)?;
    }
    body.pop_if(|last| *last == b',');
    body.extend(b"]}]}]}");
    Ok(body)
}

/// A collector's report that it has rejected some spans of a successful request, or its warning.
#[derive(Debug)]
pub struct PartialSuccess {
    /// The number of rejected spans. The collector does not say which ones.
    pub rejected_spans: u64,
    /// The start of the collector's explanation.
    pub message: String,
}

impl PartialSuccess {
    /// Reads an `ExportTraceServiceResponse`. None means full success.
    #[must_use]
    pub fn of(body: &[u8]) -> Option<Self> {
        const MESSAGE_CHARS_MAX: usize = 300;
        // Protobuf's JSON encoders write names in either form, and integers as strings or numbers.
        let field = |object: &Value, names: [&str; 2]| {
            let found = names.iter().find_map(|name| object.get(name));
            found.cloned().unwrap_or_default()
        };
        let response: Value = serde_json::from_slice(body).ok()?;
        let partial = field(&response, ["partialSuccess", "partial_success"]);
        let spans = field(&partial, ["rejectedSpans", "rejected_spans"]);
        let spans = spans.as_u64().or_else(|| spans.as_str()?.parse().ok());
        let message = field(&partial, ["errorMessage", "error_message"]);
        let message = message.as_str().unwrap_or_default();
        (spans > Some(0) || !message.is_empty()).then(|| Self {
            rejected_spans: spans.unwrap_or(0),
            message: message.chars().take(MESSAGE_CHARS_MAX).collect(),
        })
    }
}

/// The attributes that both spans of a call have.
fn shared_attributes(call: &TracedCall) -> [(&'static str, Option<OtlpValue<'_>>); 5] {
    let tool = call.tool.as_deref();
    let all = [
        ("mcp.method.name", Some(&*call.method)),
        ("mcp.protocol.version", call.protocol),
        ("jsonrpc.request.id", call.request_id.as_deref()),
        ("gen_ai.tool.name", tool),
        ("gen_ai.operation.name", tool.and(Some("execute_tool"))),
    ];
    all.map(|(key, text)| (key, text.map(OtlpValue::Text)))
}

/// Appends the call's spans, each followed by a comma.
fn write_spans(call: &TracedCall, names: &SpanNames, out: &mut Vec<u8>) -> serde_json::Result<()> {
    let text = |text: Option<_>| text.map(OtlpValue::Text);
    let server = names.servers.get(&call.server);
    let tool = call.tool.as_deref();
    let name = tool.map_or_else(|| call.method.clone(), |tool| [&call.method, tool].join(" "));
    let call_id = Uuid::from_bytes(call.call.0);
    let mut buffer = Uuid::encode_buffer();
    // The second half of a call ID is unique, and never zero.
    let (_, id) = call_id.as_u64_pair();
    let [own_id, upstream_id] = [id, id ^ (1 << 62)].map(|id| hex(&id.to_be_bytes()));
    let trace_id = hex(&call.context.trace);
    let parent = call.context.parent;
    let parent = parent.map(|id| hex(&id));
    let client = call.client.map(|ip| ip.to_string());
    let shared = shared_attributes(call);
    let failure = call.upstream.map(|it| it.status).filter(|status| *status != "ok");
    let error = call.rejection.or(failure);
    let own = [
        ("network.transport", text(Some("tcp"))),
        ("client.address", text(client.as_deref())),
        ("error.type", text(error)),
        ("tollbook.call_id", text(Some(call_id.hyphenated().encode_lower(&mut buffer)))),
        ("tollbook.grant", text(names.grants.get(&call.grant).map(|it| &**it))),
        ("tollbook.server", text(server.map(|it| &*it.name))),
        ("tollbook.decision", text(call.decision)),
    ];
    let mut span = OtlpSpan {
        trace_id: &trace_id,
        span_id: &own_id,
        parent_span_id: parent.as_deref(),
        name: &name,
        kind: KIND_SERVER,
        start_time_unix_nano: call.start.0,
        end_time_unix_nano: call.start.0 + call.duration_us,
        attributes: OtlpAttributes([&shared, &own]),
        status: error.and(Some(OtlpStatus { code: STATUS_ERROR })),
    };
    serde_json::to_writer(&mut *out, &span)?;
    out.push(b',');
    let Some(upstream) = call.upstream else {
        return Ok(());
    };
    let address = server.and_then(|server| server.address.as_ref());
    let own = [
        ("network.transport", text(server.map(|_| address.map_or("pipe", |_| "tcp")))),
        ("server.address", text(address.map(|(host, _)| &**host))),
        ("server.port", address.map(|(_, port)| OtlpValue::Integer(*port))),
        ("error.type", text(failure)),
    ];
    (span.span_id, span.parent_span_id, span.kind) = (&*upstream_id, Some(&*own_id), KIND_CLIENT);
    span.start_time_unix_nano += upstream.after_us;
    span.end_time_unix_nano = span.start_time_unix_nano + upstream.duration_us;
    span.attributes = OtlpAttributes([&shared, &own]);
    span.status = failure.and(Some(OtlpStatus { code: STATUS_ERROR }));
    serde_json::to_writer(&mut *out, &span)?;
    out.push(b',');
    Ok(())
}

fn hex(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}
