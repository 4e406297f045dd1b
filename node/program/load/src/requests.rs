//! Writes the requests of a run, for both the session-based and the stateless MCP revisions. What
//! does not change from call to call is prepared once.

use std::io::Write as _;
use std::sync::Arc;

use http::HeaderValue;
use memchr::memmem::Finder;
use serde_json::{Value, json};

use tollbook_mcp::client::{ClientIntroduction, INITIALIZED};
use tollbook_mcp::headers::mirrored;
use tollbook_mcp::methods::{TOOLS_CALL, TOOLS_LIST};
use tollbook_mcp::{Era, Version};
use tollbook_upstream::Target;
use tollbook_upstream::header_params::HeaderParams;

use crate::calls::{CallMix, MixedCall, UNIQUE};

/// The load generator's name for servers.
pub(crate) const CLIENT_NAME: &str = "tollbook-load";
/// The ID of `initialize`, which no call has.
pub(crate) const INITIALIZE_ID: &str = "0";
/// The first id. Servers that keep ids in 32 bits have room for a thousand million calls.
const FIRST_ID: u64 = 1_000_000_000;
/// Digits of each id.
const ID_DIGITS: usize = 10;
/// The most calls in a run, so that every ID has [`ID_DIGITS`] digits.
pub(crate) const CALLS_MAX: u64 = 8_000_000_000;
/// Ordinary words, because rules and detectors can skip a run of one letter too quickly.
const PADDING: &[u8] = b" The parcel left our northern depot at noon, and should arrive by Friday.";
const COMMON_HEADERS: &str = "accept: application/json, text/event-stream\r\n\
                              content-type: application/json\r\n";

/// Writes the requests to one endpoint.
#[derive(Debug)]
pub(crate) struct RequestWriter {
    pub(crate) revision: Version,
    /// `None` if the request is `tools/list`.
    pub(crate) calls: Option<Arc<CallMix>>,
    /// For each tool of the calls, or the only one for `tools/list`.
    templates: Vec<RequestTemplate>,
    /// What follows the arguments.
    body_end: String,
    header_params: HeaderParams,
    unique: Finder<'static>,
    /// Added to a call's number, so that its unique text differs from those of earlier runs.
    unique_base: u64,
}

/// The parts of a request that depend only on its tool.
#[derive(Debug)]
struct RequestTemplate {
    headers: String,
    /// The body between the ID and the arguments.
    body: String,
    /// Whether the server wants some arguments copied into headers.
    has_header_params: bool,
}

/// Who sends a request, and where to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestRoute<'r> {
    pub(crate) target: &'r Target,
    pub(crate) authorization: Option<&'r HeaderValue>,
    pub(crate) session: Option<&'r HeaderValue>,
}

/// The buffers in which one connection's requests are written.
#[derive(Debug, Default)]
pub(crate) struct RequestBuffers {
    pub(crate) call: MixedCall,
    pub(crate) body: Vec<u8>,
    /// The whole request.
    pub(crate) bytes: Vec<u8>,
}

impl RequestWriter {
    /// `listed` are the endpoint's tools.
    pub(crate) fn new(
        revision: Version,
        calls: Option<Arc<CallMix>>,
        listed: &[Value],
        unique_base: u64,
    ) -> Self {
        let header_params = HeaderParams::default();
        let is_modern = revision.era() == Era::Modern;
        if is_modern {
            header_params.note(&json!({"result": {"tools": listed}}));
        }
        let mirror = |header: &str, text: &str| match is_modern {
            true => format!("{header}: {}\r\n", mirrored(text)),
            false => String::new(),
        };
        let of_tool = |name: &str| RequestTemplate {
            headers: mirror("mcp-method", TOOLS_CALL) + &mirror("mcp-name", name),
            body: format!(
                r#","method":"{TOOLS_CALL}","params":{{"name":{},"arguments":"#,
                json!(name)
            ),
            has_header_params: header_params.has_any_of(name),
        };
        let templates = match &calls {
            Some(calls) => calls.tool_names().map(of_tool).collect(),
            None => vec![RequestTemplate {
                headers: mirror("mcp-method", TOOLS_LIST),
                body: format!(r#","method":"{TOOLS_LIST}","params":{{"#),
                has_header_params: false,
            }],
        };
        let meta = ClientIntroduction::without_capabilities(CLIENT_NAME).stateless_meta();
        let body_end = match (is_modern, &calls) {
            (true, Some(_)) => format!(r#","_meta":{meta}}}}}"#),
            (true, None) => format!(r#""_meta":{meta}}}}}"#),
            (false, _) => "}}".to_owned(),
        };
        let unique = Finder::new(UNIQUE);
        Self { revision, calls, templates, body_end, header_params, unique, unique_base }
    }

    /// Writes the call with this number of the run into `buffers`, and returns its ID.
    pub(crate) fn write_call(
        &self,
        number: u64,
        users: u64,
        route: RequestRoute<'_>,
        buffers: &mut RequestBuffers,
    ) -> std::io::Result<WrittenId> {
        let RequestBuffers { call, body, bytes } = buffers;
        if let Some(calls) = &self.calls {
            calls.read(number, users, call)?;
        }
        let template = self.templates.get(call.tool()).ok_or(std::io::ErrorKind::InvalidData)?;
        let id = WrittenId::of(number);
        body.clear();
        body.extend_from_slice(br#"{"jsonrpc":"2.0","id":"#);
        body.extend_from_slice(&id.0);
        body.extend_from_slice(template.body.as_bytes());
        let (before_padding, after_padding) = call.arguments();
        self.write_varied(before_padding, number, body);
        let pad_at = body.len();
        self.write_varied(after_padding, number, body);
        body.extend_from_slice(self.body_end.as_bytes());
        if let Some(calls) = self.calls.as_ref().filter(|it| body.len() < it.request_bytes) {
            pad(body, pad_at, calls.request_bytes);
        }

        bytes.clear();
        self.write_head("POST", route, bytes);
        bytes.extend_from_slice(template.headers.as_bytes());
        if template.has_header_params {
            for (name, value) in self.header_params.of(&serde_json::from_slice(body)?) {
                write_header(name.as_str(), value.as_bytes(), bytes);
            }
        }
        write_body(body, bytes);
        Ok(id)
    }

    /// Copies a part of the arguments, with the call's own text in place of each [`UNIQUE`].
    fn write_varied(&self, mut arguments: &[u8], number: u64, body: &mut Vec<u8>) {
        while let Some(at) = self.unique.find(arguments) {
            let (before, rest) = arguments.split_at(at);
            body.extend_from_slice(before);
            // Hexadecimal, because a detector could take a long decimal for a card's number.
            drop(write!(body, "{:x}", self.unique_base + number));
            arguments = rest.split_at(UNIQUE.len()).1;
        }
        body.extend_from_slice(arguments);
    }

    pub(crate) fn initialize(&self, route: RequestRoute<'_>) -> Vec<u8> {
        let params =
            ClientIntroduction::without_capabilities(CLIENT_NAME).initialize_params(self.revision);
        let body = format!(
            r#"{{"jsonrpc":"2.0","id":{INITIALIZE_ID},"method":"initialize","params":{params}}}"#
        );
        // The revision is not agreed yet, so it is not sent as a header.
        let mut bytes = Vec::new();
        write_route("POST", route, &mut bytes);
        write_body(body.as_bytes(), &mut bytes);
        bytes
    }

    pub(crate) fn initialized(&self, route: RequestRoute<'_>) -> Vec<u8> {
        self.whole("POST", route, INITIALIZED.as_bytes())
    }

    pub(crate) fn delete_session(&self, route: RequestRoute<'_>) -> Vec<u8> {
        self.whole("DELETE", route, &[])
    }

    /// The request that continues a stream after this event.
    pub(crate) fn resume(&self, route: RequestRoute<'_>, last_event_id: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write_head("GET", route, &mut bytes);
        write_header("last-event-id", last_event_id, &mut bytes);
        write_body(&[], &mut bytes);
        bytes
    }

    fn whole(&self, method: &str, route: RequestRoute<'_>, body: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write_head(method, route, &mut bytes);
        write_body(body, &mut bytes);
        bytes
    }

    fn write_head(&self, method: &str, route: RequestRoute<'_>, bytes: &mut Vec<u8>) {
        write_route(method, route, bytes);
        write_header("mcp-protocol-version", self.revision.name().as_bytes(), bytes);
    }
}

/// Inserts words at `at`, until the body has this size.
fn pad(body: &mut Vec<u8>, at: usize, size: usize) {
    let rest = body.split_off(at);
    let end = size - rest.len();
    while body.len() < end {
        body.extend_from_slice(PADDING);
    }
    body.truncate(end);
    body.extend_from_slice(&rest);
}

/// Writes the request line, and the headers that every request has.
fn write_route(method: &str, route: RequestRoute<'_>, bytes: &mut Vec<u8>) {
    for part in [method, " ", route.target.path().as_str(), " HTTP/1.1\r\n", COMMON_HEADERS] {
        bytes.extend_from_slice(part.as_bytes());
    }
    write_header("host", route.target.host_header().as_bytes(), bytes);
    let agent = concat!("tollbook-load/", env!("CARGO_PKG_VERSION"));
    write_header("user-agent", agent.as_bytes(), bytes);
    for (name, value) in [("authorization", route.authorization), ("mcp-session-id", route.session)]
    {
        if let Some(value) = value {
            write_header(name, value.as_bytes(), bytes);
        }
    }
}

fn write_header(name: &str, value: &[u8], bytes: &mut Vec<u8>) {
    for part in [name.as_bytes(), b": ", value, b"\r\n"] {
        bytes.extend_from_slice(part);
    }
}

/// Ends the headers, and adds the body.
fn write_body(body: &[u8], bytes: &mut Vec<u8>) {
    // Writing to memory cannot fail.
    drop(write!(bytes, "content-length: {}\r\n\r\n", body.len()));
    bytes.extend_from_slice(body);
}

/// A call's ID as fixed-width decimal digits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WrittenId([u8; ID_DIGITS]);

impl WrittenId {
    fn of(call: u64) -> Self {
        let mut digits = [b'0'; ID_DIGITS];
        let mut rest = FIRST_ID.saturating_add(call);
        for digit in digits.iter_mut().rev() {
            *digit += u8::try_from(rest % 10).unwrap_or(0);
            rest /= 10;
        }
        Self(digits)
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The headers and body of the request for a call.
    fn sent(revision: Version, arguments: &str, bytes: usize, number: u64) -> (String, String) {
        let calls = Arc::new(CallMix::of_one("süß", arguments, bytes).unwrap());
        let region = json!({"region": {"type": "string", "x-mcp-header": "Region"}});
        let listed = [json!({"name": "süß", "inputSchema": {"properties": region}})];
        let writer = RequestWriter::new(revision, Some(calls), &listed, 0xa000);
        let target = Target::parse("http://shelf.example/mcp").unwrap();
        let route = RequestRoute { target: &target, authorization: None, session: None };
        let mut buffers = RequestBuffers::default();
        writer.write_call(number, 1, route, &mut buffers).unwrap();
        let text = String::from_utf8(buffers.bytes).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), body.to_owned())
    }

    #[test]
    fn a_stateless_call_mirrors_its_body_in_headers() {
        let (head, body) = sent(Version::V2026_07_28, r#"{"region":"eu-{{unique}}"}"#, 0, 7);
        for line in [
            "POST /mcp HTTP/1.1",
            "host: shelf.example",
            "mcp-protocol-version: 2026-07-28",
            "mcp-method: tools/call",
            "mcp-name: =?base64?c8O8w58=?=",
            "mcp-param-region: eu-a007",
            &format!("content-length: {}", body.len()),
        ] {
            assert!(head.lines().any(|found| found == line), "{line}: {head}");
        }
        let message: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(message["id"], 1_000_000_007);
        let version = "io.modelcontextprotocol/protocolVersion";
        assert_eq!(message["params"]["_meta"][version], "2026-07-28");
    }

    #[test]
    fn an_argument_is_padded_to_the_same_size_for_every_id() {
        for revision in [Version::V2025_06_18, Version::V2026_07_28] {
            for number in [0, 999_999_999, CALLS_MAX] {
                let arguments = r#"{"note":"a long note {{unique}}","key":"{{unique}}"}"#;
                let (_, body) = sent(revision, arguments, 4096, number);
                assert_eq!(body.len(), 4096, "{revision:?}");
                let message: Value = serde_json::from_str(&body).unwrap();
                let arguments = &message["params"]["arguments"];
                assert!(arguments["note"].as_str().unwrap().len() > 3_500);
                assert_eq!(arguments["key"], format!("{:x}", 0xa000 + number));
            }
        }
    }
}
