//! Builds requests for both the session-based and the stateless MCP revisions. The bytes are built
//! once; each call changes only its fixed-width ID.

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue};
use serde_json::{Map, Value, json};

use tollbook_mcp::headers::mirrored;
use tollbook_mcp::methods::{TOOLS_CALL, mirrored_param};
use tollbook_mcp::{Era, Version};
use tollbook_upstream::header_params::HeaderParams;
use tollbook_upstream::headers::{BOTH_FORMS, JSON, PROTOCOL_VERSION, SESSION_ID};

/// The first id. Servers that keep ids in 32 bits have room for a thousand million calls.
const FIRST_ID: u64 = 1_000_000_000;
/// Digits of each id.
const ID_DIGITS: usize = 10;
/// The most calls in a run, so that every ID has [`ID_DIGITS`] digits.
pub(crate) const CALLS_MAX: u64 = 8_000_000_000;

const MCP_METHOD: HeaderName = HeaderName::from_static("mcp-method");
const MCP_NAME: HeaderName = HeaderName::from_static("mcp-name");
/// The `_meta` field that pads a request, where the tool does not see it.
const PADDING: &str = "padding";

/// What all requests to one endpoint have in common.
#[derive(Clone, Debug)]
pub(crate) struct RequestFactory {
    /// The request target.
    path: String,
    pub(crate) revision: Version,
    headers: HeaderMap,
}

/// A request that is sent many times.
#[derive(Clone, Debug)]
pub(crate) struct RequestTemplate {
    path: String,
    headers: HeaderMap,
    /// The body before (`head`) and after (`tail`) the ID.
    head: String,
    tail: String,
}

/// The bytes of a request, in which only the id changes.
#[derive(Clone, Debug)]
pub(crate) struct EncodedRequest {
    bytes: Vec<u8>,
    id_at: usize,
}

impl RequestFactory {
    /// `host` is the `Host` header. `token` is used only for the `Authorization` header.
    pub(crate) fn new(path: &str, host: HeaderValue, token: Option<HeaderValue>) -> Self {
        let agent = concat!("tollbook-load/", env!("CARGO_PKG_VERSION"));
        let mut headers = HeaderMap::new();
        headers.insert(HOST, host);
        headers.insert(ACCEPT, BOTH_FORMS);
        headers.insert(CONTENT_TYPE, JSON);
        headers.insert(USER_AGENT, HeaderValue::from_static(agent));
        if let Some(token) = token {
            headers.insert(AUTHORIZATION, token);
        }
        Self { path: path.to_owned(), headers, revision: Version::V2026_07_28 }
    }

    /// A copy that uses another revision.
    pub(crate) fn of(&self, revision: Version) -> Self {
        let mut factory = self.clone();
        factory.revision = revision;
        factory
    }

    /// Builds a request. `arguments` says which arguments the tool wants copied into headers;
    /// `bytes` is the minimum size of the body.
    pub(crate) fn request(
        &self,
        method: &str,
        params: &Value,
        arguments: &HeaderParams,
        bytes: usize,
    ) -> RequestTemplate {
        let mut meta = Map::new();
        if self.revision.era() == Era::Modern {
            for (key, value) in [
                ("protocolVersion", self.revision.name().into()),
                ("clientCapabilities", json!({})),
                ("clientInfo", client()),
            ] {
                meta.insert(format!("io.modelcontextprotocol/{key}"), value);
            }
        }
        let head = r#"{"jsonrpc":"2.0","id":"#;
        let tail = |meta: &Map<String, Value>| {
            let mut params = params.as_object().cloned().unwrap_or_default();
            if !meta.is_empty() {
                params.insert("_meta".to_owned(), meta.clone().into());
            }
            format!(r#","method":"{method}","params":{}}}"#, Value::from(params))
        };
        let missing = |tail: &str| bytes.saturating_sub(head.len() + ID_DIGITS + tail.len());
        let mut text = tail(&meta);
        if missing(&text) > 0 {
            meta.insert(PADDING.to_owned(), "".into());
            let padding = "x".repeat(missing(&tail(&meta)));
            meta.insert(PADDING.to_owned(), padding.into());
            text = tail(&meta);
        }
        RequestTemplate {
            path: self.path.clone(),
            headers: self.headers_of(method, params, arguments),
            head: head.to_owned(),
            tail: text,
        }
    }

    /// Builds a notification.
    pub(crate) fn notification(&self, method: &str) -> RequestTemplate {
        RequestTemplate {
            path: self.path.clone(),
            headers: self.headers_of(method, &Value::Null, &HeaderParams::default()),
            head: format!(r#"{{"jsonrpc":"2.0","method":"{method}"}}"#),
            tail: String::new(),
        }
    }

    fn headers_of(&self, method: &str, params: &Value, arguments: &HeaderParams) -> HeaderMap {
        let mut headers = self.headers.clone();
        // The revision is not agreed until `initialize` has a response.
        if method != "initialize" {
            headers.insert(PROTOCOL_VERSION, HeaderValue::from_static(self.revision.name()));
        }
        if self.revision.era() == Era::Legacy {
            return headers;
        }
        let name = mirrored_param(method).and_then(|param| params.get(param)?.as_str());
        for (header, text) in [(MCP_METHOD, Some(method)), (MCP_NAME, name)] {
            if let Some(Ok(value)) = text.map(|text| HeaderValue::try_from(&*mirrored(text))) {
                headers.insert(header, value);
            }
        }
        if method == TOOLS_CALL {
            headers.extend(arguments.of(&json!({ "params": params })));
        }
        headers
    }
}

impl RequestTemplate {
    /// Bytes of its body.
    pub(crate) fn len(&self) -> usize {
        if self.tail.is_empty() {
            self.head.len()
        } else {
            self.head.len() + ID_DIGITS + self.tail.len()
        }
    }

    /// The request as it is sent in a session, if there is one.
    pub(crate) fn encode(&self, session: Option<&HeaderValue>) -> EncodedRequest {
        let mut bytes = self.above("POST", session, self.len());
        bytes.extend_from_slice(self.head.as_bytes());
        let id_at = bytes.len();
        if !self.tail.is_empty() {
            bytes.extend_from_slice(&[b'0'; ID_DIGITS]);
            bytes.extend_from_slice(self.tail.as_bytes());
        }
        EncodedRequest { bytes, id_at }
    }

    /// The `DELETE` request that ends a session.
    pub(crate) fn delete_session(&self, session: &HeaderValue) -> EncodedRequest {
        let bytes = self.above("DELETE", Some(session), 0);
        let id_at = bytes.len();
        EncodedRequest { bytes, id_at }
    }

    /// The request line and headers for a body of this length.
    fn above(&self, method: &str, session: Option<&HeaderValue>, length: usize) -> Vec<u8> {
        let mut bytes = format!("{method} {} HTTP/1.1\r\n", self.path).into_bytes();
        let name = SESSION_ID;
        let session = session.map(|session| (&name, session));
        for (name, value) in self.headers.iter().chain(session) {
            bytes.extend_from_slice(name.as_str().as_bytes());
            bytes.extend_from_slice(b": ");
            bytes.extend_from_slice(value.as_bytes());
            bytes.extend_from_slice(b"\r\n");
        }
        bytes.extend_from_slice(format!("content-length: {length}\r\n\r\n").as_bytes());
        bytes
    }
}

impl EncodedRequest {
    /// Writes this call's ID into the request, and returns the ID.
    pub(crate) fn number(&mut self, call: u64) -> WrittenId {
        let id = WrittenId::of(call);
        let place = self.bytes.get_mut(self.id_at..self.id_at + ID_DIGITS);
        if let Some(place) = place {
            place.copy_from_slice(&id.0);
        }
        id
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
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

/// The load generator's `clientInfo`.
pub(crate) fn client() -> Value {
    json!({ "name": "tollbook-load", "version": env!("CARGO_PKG_VERSION") })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(revision: Version, name: &str, bytes: usize) -> RequestTemplate {
        let host = HeaderValue::from_static("shelf.example");
        let params = json!({ "name": name, "arguments": {} });
        let factory = RequestFactory::new("/mcp", host, None).of(revision);
        factory.request(TOOLS_CALL, &params, &HeaderParams::default(), bytes)
    }

    /// The headers and body of the request for a call.
    fn sent(template: &RequestTemplate, call: u64) -> (String, String) {
        let mut request = template.encode(None);
        request.number(call);
        let text = String::from_utf8(request.bytes().to_vec()).expect("text");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        (head.to_owned(), body.to_owned())
    }

    #[test]
    fn a_stateless_call_mirrors_its_body_in_headers() {
        let (head, body) = sent(&template(Version::V2026_07_28, "süß", 0), 7);
        for line in [
            "POST /mcp HTTP/1.1",
            "host: shelf.example",
            "mcp-protocol-version: 2026-07-28",
            "mcp-method: tools/call",
            "mcp-name: =?base64?c8O8w58=?=",
            &format!("content-length: {}", body.len()),
        ] {
            assert!(head.lines().any(|found| found == line), "{line}: {head}");
        }
        let message: Value = serde_json::from_str(&body).expect("json");
        assert_eq!(message["id"], 1_000_000_007);
        let version = "io.modelcontextprotocol/protocolVersion";
        assert_eq!(message["params"]["_meta"][version], "2026-07-28");
    }

    #[test]
    fn a_padded_request_has_the_same_size_for_every_id() {
        for revision in [Version::V2025_06_18, Version::V2026_07_28] {
            let template = template(revision, "t", 4096);
            for call in [0, 999_999_999, CALLS_MAX] {
                let (head, body) = sent(&template, call);
                assert_eq!((body.len(), template.len()), (4096, 4096), "{revision:?}");
                assert!(serde_json::from_str::<Value>(&body).is_ok());
                assert!(!head.contains("mcp-session-id"));
            }
        }
    }
}
