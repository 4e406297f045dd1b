//! Validates MCP's HTTP headers against the message body.
//!
//! Decisions are based on the body alone. In the modern era the headers must agree with it, because
//! intermediaries may route or authorize by them. In the legacy era `Mcp-Method`, `Mcp-Name` and
//! `Mcp-Param-*` are not compared, so they must not be forwarded ([`Era::mirrors_headers`]).
//!
//! `Mcp-Param-*` headers mirror arguments that a tool's input schema marks. Comparing them requires
//! the schema: see [`crate::ParamHeaders`]. This module only checks them for duplicates.

use std::borrow::Cow;

use base64ct::{Base64, Encoding as _};
use thiserror::Error;

use tollbook_policy::json::Kind;

use crate::fold::{META_CLIENT_CAPABILITIES, META_PROTOCOL_VERSION};
use crate::malformed::INVALID_REQUEST;
use crate::message::{Message, MessageHead};
use crate::methods::{is_known_request, mirrored_param};
use crate::versions::{Era, Version, names_modern_era};

/// JSON-RPC: the method does not exist.
pub const METHOD_NOT_FOUND: i32 = -32_601;
/// JSON-RPC: the parameters are invalid.
pub const INVALID_PARAMS: i32 = -32_602;
/// MCP: a header is missing, is malformed, or does not match the body.
pub const HEADER_MISMATCH: i32 = -32_020;
/// MCP: a protocol version that is not supported.
pub const UNSUPPORTED_VERSION: i32 = -32_022;

/// The supported versions of the modern era, as reported in `data.supported`.
pub const MODERN_VERSIONS: [Version; 1] = [Version::V2026_07_28];

const VERSION: &str = "MCP-Protocol-Version";
const METHOD: &str = "Mcp-Method";
const NAME: &str = "Mcp-Name";
const CONTENT_ENCODING: &str = "Content-Encoding";
const CONTENT_TYPE: &str = "Content-Type";
const PARAM_PREFIX: &str = "mcp-param-";

/// Headers that make a request ambiguous if they are repeated. `Headers::collect` knows the order.
const SINGLE: [&str; 7] =
    [CONTENT_ENCODING, CONTENT_TYPE, "Last-Event-ID", METHOD, NAME, VERSION, "Mcp-Session-Id"];

/// The headers of one request that this crate looks at.
#[derive(Clone, Debug, Default)]
pub struct Headers<'h> {
    version: Option<&'h [u8]>,
    method: Option<&'h [u8]>,
    name: Option<&'h [u8]>,
    content_type: Option<&'h [u8]>,
    content_encoding: Option<&'h [u8]>,
    /// The name of the first repeated header.
    repeated: Option<&'h str>,
}

/// The protocol era and version of a request, determined from its headers and body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wire {
    pub era: Era,
    /// The revision that the header names; None where a legacy request has no header.
    pub version: Option<Version>,
}

/// Why a request's headers are rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum HeaderFault {
    /// A required header is absent.
    #[error("the header `{header}` is missing")]
    Absent { header: &'static str },
    /// The body is compressed or otherwise encoded.
    #[error("`Content-Encoding` is not supported; send the body uncompressed")]
    ContentEncoding,
    /// The body is not declared to be JSON in UTF-8.
    #[error("`Content-Type` must be `application/json`, in UTF-8")]
    ContentType,
    /// `_meta` lacks a required field, or the field has the wrong type.
    #[error("`params._meta` needs `{field}`")]
    Meta { field: &'static str },
    /// The method does not exist in the modern era.
    #[error("Method not found")]
    MethodUnknown,
    /// A header does not match the body.
    #[error("the header `{header}` does not match the body")]
    Mismatch { header: &'static str },
    /// The field that a header mirrors is missing or is not a string.
    #[error("`params.{field}` must be a string")]
    Param { field: &'static str },
    /// A header appears more than once.
    #[error("the header `{header}` must appear only once")]
    Repeated {
        /// The header's name as the client wrote it.
        header: String,
        /// The request's era, which determines the error code.
        era: Era,
    },
    /// A response in an era that has no requests from the server.
    #[error("responses are not accepted in this protocol version")]
    Response,
    /// A header contains forbidden characters or invalid base64.
    #[error("the header `{header}` is malformed")]
    Unreadable { header: &'static str },
    /// A modern version that is not supported.
    #[error("Unsupported protocol version")]
    UnsupportedVersion { requested: String },
    /// The version header of a legacy request names an unknown version.
    #[error("the header `MCP-Protocol-Version` does not name a known version")]
    VersionUnknown,
}

impl HeaderFault {
    /// The HTTP status of the error response.
    pub fn status(&self) -> u16 {
        match self {
            Self::ContentEncoding | Self::ContentType => 415,
            Self::MethodUnknown => 404,
            Self::Absent { .. }
            | Self::Meta { .. }
            | Self::Mismatch { .. }
            | Self::Param { .. }
            | Self::Repeated { .. }
            | Self::Response
            | Self::Unreadable { .. }
            | Self::UnsupportedVersion { .. }
            | Self::VersionUnknown => 400,
        }
    }

    /// The JSON-RPC code of the error response.
    pub fn code(&self) -> i32 {
        match self {
            Self::Absent { .. } | Self::Mismatch { .. } | Self::Unreadable { .. } => {
                HEADER_MISMATCH
            }
            Self::Repeated { era, .. } => match era {
                Era::Legacy => INVALID_REQUEST,
                Era::Modern => HEADER_MISMATCH,
            },
            Self::ContentEncoding | Self::ContentType | Self::Response | Self::VersionUnknown => {
                INVALID_REQUEST
            }
            Self::Meta { .. } | Self::Param { .. } => INVALID_PARAMS,
            Self::MethodUnknown => METHOD_NOT_FOUND,
            Self::UnsupportedVersion { .. } => UNSUPPORTED_VERSION,
        }
    }

    /// A stable label for metrics and for the audit log's count of rejected requests.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Absent { .. } => "header_absent",
            Self::ContentEncoding => "content_encoding",
            Self::ContentType => "content_type",
            Self::Meta { .. } => "meta",
            Self::MethodUnknown => "method_unknown",
            Self::Mismatch { .. } => "header_mismatch",
            Self::Param { .. } => "param",
            Self::Repeated { .. } => "header_repeated",
            Self::Response => "response",
            Self::Unreadable { .. } => "header_unreadable",
            Self::UnsupportedVersion { .. } => "version_unsupported",
            Self::VersionUnknown => "version_unknown",
        }
    }
}

fn is_param(name: &str) -> bool {
    name.get(..PARAM_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PARAM_PREFIX))
}

impl<'h> Headers<'h> {
    /// Picks out the relevant headers. Pass all headers of the request, including repeats.
    pub fn collect(headers: impl IntoIterator<Item = (&'h str, &'h [u8])>) -> Self {
        let mut values = [None; SINGLE.len()];
        let mut params: Vec<&str> = Vec::new();
        let mut repeated = None;
        for (name, value) in headers {
            let is = |other: &str| name.eq_ignore_ascii_case(other);
            let is_repeat = match SINGLE.iter().zip(&mut values).find(|(single, _)| is(single)) {
                Some((_, Some(_))) => true,
                Some((_, unset)) => {
                    *unset = Some(value);
                    false
                }
                None if is_param(name) => {
                    let is_seen = params.iter().any(|other| is(other));
                    params.push(name);
                    is_seen
                }
                None => false,
            };
            if is_repeat {
                repeated.get_or_insert(name);
            }
        }
        let [content_encoding, content_type, _last_event, method, name, version, _session] = values;
        Self { version, method, name, content_type, content_encoding, repeated }
    }

    /// Checks that the body is declared as JSON in UTF-8, and is not encoded. Call this before
    /// parsing the body.
    pub fn check_content(&self) -> Result<(), HeaderFault> {
        let is = |other: &str| self.repeated.is_some_and(|name| name.eq_ignore_ascii_case(other));
        if self.content_encoding.is_some() {
            return Err(HeaderFault::ContentEncoding);
        }
        if is(CONTENT_TYPE) || !self.content_type.is_some_and(is_json_in_utf8) {
            return Err(HeaderFault::ContentType);
        }
        Ok(())
    }

    /// The era whose rules apply to the request, whether or not the request follows them.
    pub fn era(&self, message: &Message) -> Era {
        let in_meta = message.meta().is_some_and(|meta| meta.get(META_PROTOCOL_VERSION).is_some());
        if in_meta || self.version.and_then(visible).is_some_and(names_modern_era) {
            Era::Modern
        } else {
            Era::Legacy
        }
    }

    /// Validates the headers against the message.
    ///
    /// A request is modern if its version header names the modern era or its `_meta` has a protocol
    /// version. Either without the other is rejected, so that a client cannot skip the checks by
    /// omitting one.
    pub fn check(&self, message: &Message) -> Result<Wire, HeaderFault> {
        let version = match self.version {
            Some(bytes) => Some(visible(bytes).ok_or(HeaderFault::Unreadable { header: VERSION })?),
            None => None,
        };
        let era = self.era(message);
        if let Some(header) = self.repeated {
            return Err(HeaderFault::Repeated { header: header.to_owned(), era });
        }
        let version = match era {
            Era::Legacy => version
                .map(|name| Version::of(name).ok_or(HeaderFault::VersionUnknown))
                .transpose()?,
            Era::Modern => Some(self.check_modern(message, version)?),
        };
        Ok(Wire { era, version })
    }

    fn check_modern(
        &self,
        message: &Message,
        version: Option<&str>,
    ) -> Result<Version, HeaderFault> {
        let is_request = match message.head() {
            MessageHead::Response { .. } => return Err(HeaderFault::Response),
            MessageHead::Notification { .. } => false,
            MessageHead::Request { .. } => true,
        };
        let meta_member = |field| message.meta().and_then(|meta| meta.get(field));
        let in_meta = meta_member(META_PROTOCOL_VERSION);
        let in_meta = match in_meta.map(|value| value.as_str()) {
            Some(Some(text)) => Some(text),
            None if !is_request => None,
            Some(None) | None => {
                return Err(HeaderFault::Meta { field: META_PROTOCOL_VERSION });
            }
        };
        let capabilities = meta_member(META_CLIENT_CAPABILITIES);
        if is_request && capabilities.is_none_or(|value| value.kind() != Kind::Object) {
            return Err(HeaderFault::Meta { field: META_CLIENT_CAPABILITIES });
        }
        let version = version.ok_or(HeaderFault::Absent { header: VERSION })?;
        if in_meta.is_some_and(|text| text != version) {
            return Err(HeaderFault::Mismatch { header: VERSION });
        }
        let supported = Version::of(version).filter(|known| MODERN_VERSIONS.contains(known));
        let Some(known) = supported else {
            return Err(HeaderFault::UnsupportedVersion { requested: version.to_owned() });
        };
        self.check_mirrors(message, is_request)?;
        Ok(known)
    }

    fn check_mirrors(&self, message: &Message, is_request: bool) -> Result<(), HeaderFault> {
        let method = message.method().unwrap_or_default();
        match self.method {
            None if is_request => return Err(HeaderFault::Absent { header: METHOD }),
            None => {}
            Some(bytes) => {
                let text = visible(bytes).ok_or(HeaderFault::Unreadable { header: METHOD })?;
                if text != method {
                    return Err(HeaderFault::Mismatch { header: METHOD });
                }
            }
        }
        let Some(field) = mirrored_param(method) else {
            return Ok(());
        };
        if !is_request {
            return Ok(());
        }
        let header = self.name.ok_or(HeaderFault::Absent { header: NAME })?;
        let header = decode(header).ok_or(HeaderFault::Unreadable { header: NAME })?;
        let param = message.params().and_then(|params| params.get(field)?.as_str());
        match param {
            None => Err(HeaderFault::Param { field }),
            Some(param) if param == header => Ok(()),
            Some(_) => Err(HeaderFault::Mismatch { header: NAME }),
        }
    }
}

/// Rejects a method unknown to the modern era. The legacy era leaves that to the policy.
pub fn check_method(wire: Wire, message: &Message) -> Result<(), HeaderFault> {
    match (wire.era, message.head()) {
        (Era::Modern, MessageHead::Request { method, .. })
            if !is_known_request(method, Era::Modern) =>
        {
            Err(HeaderFault::MethodUnknown)
        }
        (
            Era::Modern | Era::Legacy,
            MessageHead::Request { .. }
            | MessageHead::Notification { .. }
            | MessageHead::Response { .. },
        ) => Ok(()),
    }
}

/// The header value, if it is printable ASCII without leading or trailing spaces.
fn visible(bytes: &[u8]) -> Option<&str> {
    let is_visible = bytes.iter().all(|byte| (b' '..=b'~').contains(byte));
    if is_visible && bytes.trim_ascii() == bytes { str::from_utf8(bytes).ok() } else { None }
}

/// Decodes a mirrored value, which is either literal or `=?base64?…?=` (decoded once). If the
/// markers do not match exactly, the value is literal, so it matches only the same text in the
/// body.
pub(crate) fn decode(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let text = visible(bytes)?;
    let encoded = text.strip_prefix("=?base64?").and_then(|rest| rest.strip_suffix("?="));
    match encoded {
        None => Some(Cow::Borrowed(text)),
        Some(encoded) => String::from_utf8(Base64::decode_vec(encoded).ok()?).ok().map(Cow::Owned),
    }
}

/// Encodes a value from the body for the header that mirrors it.
pub fn mirrored(value: &str) -> Cow<'_, str> {
    if visible(value.as_bytes()).is_some() && !value.starts_with("=?base64?") {
        Cow::Borrowed(value)
    } else {
        let encoded = Base64::encode_string(value.as_bytes());
        Cow::Owned(format!("=?base64?{encoded}?="))
    }
}

/// `application/json`, without parameters or with `charset=utf-8`.
fn is_json_in_utf8(bytes: &[u8]) -> bool {
    if bytes == b"application/json" {
        return true;
    }
    let Ok(text) = std::str::from_utf8(bytes) else {
        return false;
    };
    let mut parts = text.split(';').map(str::trim);
    let is_json = parts.next().is_some_and(|kind| kind.eq_ignore_ascii_case("application/json"));
    is_json
        && parts.all(|parameter| match parameter.split_once('=') {
            Some((name, value)) => {
                let value = value.trim().trim_matches('"');
                name.trim().eq_ignore_ascii_case("charset") && value.eq_ignore_ascii_case("utf-8")
            }
            None => parameter.is_empty(),
        })
}
