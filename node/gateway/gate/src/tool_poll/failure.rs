//! Explains to an operator why the gateway could not list a server's tools.

use serde_json::Value;

use tollbook_mcp::Era;

use crate::answer::refusal::{Refusal, RequesterInfo};

/// The most characters of a server's own error message that are quoted.
const MESSAGE_CHARS_MAX: usize = 300;

/// The code and message of a JSON-RPC error.
pub(super) fn rpc_error(body: &[u8]) -> Option<(i64, String)> {
    let answer: Value = serde_json::from_slice(body).ok()?;
    let error = answer.get("error")?;
    let message = error.get("message")?.as_str()?.chars();
    let code = error.get("code")?.as_i64()?;
    Some((code, message.take(MESSAGE_CHARS_MAX).collect()))
}

/// The cause, and what to do where that is known.
pub(super) fn explained(refusal: &Refusal) -> String {
    if let Refusal::UpstreamRefused { status } = refusal {
        return format!(
            "it rejected the gateway with status {status}; give it a credential with `tollbook \
             server set --header`, or sign in with `tollbook server connect-oauth`"
        );
    }
    if *refusal == Refusal::NoCredential {
        return "a credential that it needs is not stored, cannot be decrypted, or is a client \
                certificate without its key; see `tollbook credential list`"
            .to_owned();
    }
    let asker = RequesterInfo { era: Era::Modern, ..RequesterInfo::UNREAD };
    let told = rpc_error(&refusal.reply(&asker).body);
    told.map_or_else(|| refusal.label().to_owned(), |(_, message)| message)
}
