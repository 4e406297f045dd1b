//! Replaces each request's ID and progress token with a number that the gateway assigns. Clients
//! that use the same IDs can then share a server, and a late response to an abandoned request is
//! never mistaken for another's.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

/// The request IDs and progress tokens in a message, each as a slice of its text.
#[derive(Debug, Default)]
pub(crate) struct IdPositions<'m> {
    /// The message's own id.
    pub(super) id: Option<&'m RawValue>,
    /// The request that a `notifications/cancelled` cancels.
    pub(super) cancelled: Option<&'m RawValue>,
    /// The token of a `notifications/progress`.
    pub(super) progress: Option<&'m RawValue>,
    /// The progress token that a request specifies.
    pub(super) token: Option<&'m RawValue>,
    /// The `subscriptions/listen` that a notification is for.
    pub(super) subscription: Option<&'m RawValue>,
}

#[derive(Default, Deserialize)]
struct Envelope<'m> {
    #[serde(borrow)]
    id: Option<&'m RawValue>,
    #[serde(borrow)]
    params: Option<&'m RawValue>,
}

#[derive(Default, Deserialize)]
struct ParamIds<'m> {
    #[serde(borrow, rename = "progressToken")]
    progress: Option<&'m RawValue>,
    #[serde(borrow, rename = "requestId")]
    request: Option<&'m RawValue>,
    #[serde(borrow, rename = "_meta")]
    meta: Option<&'m RawValue>,
}

#[derive(Default, Deserialize)]
struct MetaIds<'m> {
    #[serde(borrow, rename = "progressToken")]
    progress: Option<&'m RawValue>,
    #[serde(borrow, rename = "io.modelcontextprotocol/subscriptionId")]
    subscription: Option<&'m RawValue>,
}

impl<'m> IdPositions<'m> {
    /// Finds the IDs in a message. Parts that cannot be parsed have none.
    pub(super) fn of(message: &'m [u8]) -> Self {
        let Envelope { id, params } = serde_json::from_slice(message).unwrap_or_default();
        let ParamIds { progress, request, meta } = within(params);
        let MetaIds { progress: token, subscription } = within(meta);
        Self { id, cancelled: request, progress, token, subscription }
    }
}

fn within<'m, T: Default + Deserialize<'m>>(part: Option<&'m RawValue>) -> T {
    let read = part.and_then(|part| serde_json::from_str(part.get()).ok());
    read.unwrap_or_default()
}

/// Parses a gateway-assigned number from an ID or token. Some servers turn it into a string.
pub(super) fn number(word: &str) -> Option<u64> {
    word.trim_matches('"').parse().ok()
}

/// Replaces these slices of the message, and leaves all other bytes unchanged.
pub(super) fn reworded(message: &[u8], parts: &mut [(&RawValue, &str)]) -> Bytes {
    let start = |part: &RawValue| part.get().as_ptr().addr() - message.as_ptr().addr();
    parts.sort_by_key(|(part, _)| start(part));
    let mut out = Vec::with_capacity(message.len() + 64);
    let mut at = 0;
    for (part, word) in parts {
        let from = start(part);
        out.extend_from_slice(message.get(at..from).unwrap_or_default());
        out.extend_from_slice(word.as_bytes());
        at = from + part.get().len();
    }
    out.extend_from_slice(message.get(at..).unwrap_or_default());
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_id_and_progress_token_are_replaced() {
        let message = br#"{ "params":{"_meta":{"progressToken": "a" ,"x":[1]},"id":1}, "id" : 1}"#;
        let names = IdPositions::of(message);
        let id = names.id.expect("an id");
        let token = names.token.expect("a token");
        assert_eq!(
            reworded(message, &mut [(id, "17"), (token, "17")]),
            r#"{ "params":{"_meta":{"progressToken": 17 ,"x":[1]},"id":1}, "id" : 17}"#
        );
        assert!(names.progress.is_none() && names.subscription.is_none());
    }

    #[test]
    fn malformed_fields_are_skipped_without_hiding_other_ids() {
        let names = IdPositions::of(br#"{"id":1,"params":{"_meta":null,"requestId":"x"}}"#);
        assert_eq!(names.id.map(RawValue::get), Some("1"));
        assert_eq!(names.cancelled.map(RawValue::get), Some("\"x\""));
        let names = IdPositions::of(br#"{"id":1,"params":7}"#);
        assert_eq!(names.id.map(RawValue::get), Some("1"));
        assert!(IdPositions::of(b"rubbish").id.is_none());
    }
}
