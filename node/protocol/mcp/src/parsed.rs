//! A server's message together with its parsed form.

use bytes::Bytes;

use tollbook_policy::json::Json;
use tollbook_policy::parse_result;

use crate::decision::without_imitation;
use crate::inspect::{ServerMessage, classify_simple_response, inspect};

/// A larger message is only classified, which needs no copy of it and no list of its values.
const PARSED_BYTES_MAX: usize = 64 << 10;

/// A server's message, which is parsed once for all steps that read it.
#[derive(Debug)]
pub struct ParsedMessage {
    bytes: Bytes,
    /// `None` if the message is too large, or is not strict JSON.
    json: Option<Json>,
}

impl ParsedMessage {
    pub fn new(bytes: Bytes) -> Self {
        let json = if bytes.len() <= PARSED_BYTES_MAX { parse_result(&bytes) } else { None };
        Self { bytes, json }
    }

    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub const fn json(&self) -> Option<&Json> {
        self.json.as_ref()
    }

    pub fn classify(&self) -> ServerMessage {
        let usual = self.json.as_ref().and_then(|json| classify_simple_response(json.root()));
        usual.map_or_else(|| inspect(&self.bytes), ServerMessage::Response)
    }

    /// The message without the gateway's own key and error codes. `None` if it has neither.
    pub fn without_imitation(&self) -> Option<Vec<u8>> {
        // In a usual result, only `_meta` could have either.
        if let Some(root) = self.json.as_ref().map(Json::root)
            && classify_simple_response(root).is_some()
            && root.get("result").is_some_and(|result| result.get("_meta").is_none())
        {
            return None;
        }
        without_imitation(&self.bytes)
    }
}
