//! Inspects the JSON-RPC messages that pass the bridge, and writes responses.

use bytes::Bytes;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use tollbook_mcp::Id;
use tollbook_mcp::inspect::RpcResponse;
use tollbook_upstream::headers::SESSION_ID;

/// The JSON Pointer of the protocol version in a message of the stateless revisions.
pub(super) const VERSION_AT: &str = "/params/_meta/io.modelcontextprotocol~1protocolVersion";

/// Returns the response with this request's ID. A server that rejects a request may not have read
/// its ID, and then responds with none or with one of its own.
pub(super) fn addressed(id: &Id, answer: &RpcResponse, message: &Bytes) -> Bytes {
    #[derive(Deserialize)]
    struct Parts<'m> {
        #[serde(borrow)]
        error: Option<&'m RawValue>,
        #[serde(borrow)]
        result: Option<&'m RawValue>,
    }
    if answer.is_for(id) {
        return message.clone();
    }
    let Ok(Parts { error, result }) = serde_json::from_slice(message) else {
        return message.clone();
    };
    let (name, part) = match (error, result) {
        (Some(error), _) => ("error", error.get()),
        (None, result) => ("result", result.map_or("null", RawValue::get)),
    };
    let id = id.token();
    format!(r#"{{"jsonrpc":"2.0","id":{id},"{name}":{part}}}"#).into()
}

pub(super) fn is_modern(message: &Value) -> bool {
    message.pointer(VERSION_AT).is_some()
}

pub(super) fn is_events(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    kind.is_some_and(|kind| kind.starts_with("text/event-stream"))
}

pub(super) fn session_id(headers: &HeaderMap) -> Option<String> {
    headers.get(SESSION_ID)?.to_str().ok().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use tollbook_mcp::inspect::{ServerMessage, inspect};

    use super::*;

    fn read(message: &str, id: &Id) -> Bytes {
        let ServerMessage::Response(answer) = inspect(message.as_bytes()) else {
            panic!("{message} is an answer");
        };
        addressed(id, &answer, &Bytes::copy_from_slice(message.as_bytes()))
    }

    #[test]
    fn a_response_gets_its_requests_id_and_is_otherwise_unchanged() {
        let ServerMessage::Request { id, .. } = inspect(br#"{"id":"a","method":"x"}"#) else {
            panic!("a request");
        };
        let error = r#"{"code":-32022,"message":"no","data":{"supported":["2025-06-18"]}}"#;
        let ours = format!(r#"{{"jsonrpc":"2.0","id":"a","error":{error}}}"#);
        for theirs in [r#""id":"server-error","#, r#""id":null,"#, r#""id":7,"#, ""] {
            let refused = format!(r#"{{"jsonrpc":"2.0",{theirs}"error":{error}}}"#);
            assert_eq!(read(&refused, &id), ours);
        }
        let result = r#"{ "id": "a", "result": {"n": 1.0} }"#;
        assert_eq!(read(result, &id), result);
        assert_eq!(
            read(r#"{"id":1,"result":{"n": 1.0}}"#, &id),
            r#"{"jsonrpc":"2.0","id":"a","result":{"n": 1.0}}"#
        );
    }
}
