//! Prepares what approvers are shown for a call that requires approval. Admission creates the
//! approval request, or consumes the approval, in the same Raft entry as the intent.

use std::fmt;
use std::sync::Arc;

use tollbook_mcp::Message;
use tollbook_policy::json::Value;
use tollbook_policy::{call_digest, call_digest_without_input};
use tollbook_raft::Replica;
use tollbook_state::State;
use tollbook_state::command::{CallId, ContinuationDigests, ExactCall};
use tollbook_upstream::mask::is_secret_name;
use tollbook_upstream::vault::{VALUE_BYTES_MAX, VaultError};

use super::ruling::CallDecision;
use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::grants::Grant;
use crate::known::NewValue;
use crate::session_id::SessionKey;

/// Substrings that identify the names of tracing headers.
const TRACING: [&str; 5] = ["b3", "baggage", "correlation", "request-id", "trace"];

/// Encrypts data with the key that protects stored credentials.
pub trait Sealer: fmt::Debug + Send + Sync {
    /// Encrypts one part of a call that is pending approval.
    fn seal_part(&self, call: CallId, part: u64, text: &str) -> Result<Vec<u8>, VaultError>;
}

/// Prepares calls for approvers.
#[derive(Debug)]
pub(crate) struct Approvals {
    replica: Replica,
    sealer: Arc<dyn Sealer>,
    /// Prevents readers of the audit log from guessing arguments by testing them against a digest.
    digest_key: DigestKey,
}

struct DigestKey([u8; 32]);

impl fmt::Debug for DigestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DigestKey(..)")
    }
}

impl Approvals {
    pub(crate) fn new(replica: Replica, sealer: Arc<dyn Sealer>, key: &SessionKey) -> Self {
        Self { replica, sealer, digest_key: DigestKey(key.for_call_digests()) }
    }

    /// Attaches a call's encrypted arguments only if an `ask` rule matches under this node's label
    /// counters. If the counters were stale, admission has the call evaluated again.
    pub(crate) fn prepare(
        &self,
        grant: &Grant,
        calls: &[&Call],
        rulings: &mut [CallDecision],
    ) -> Result<(), Refusal> {
        for (call, ruled) in calls.iter().zip(rulings) {
            if ruled.controls.is_some() && call.tool().is_some() {
                ruled.continuation = self.continuation(grant, call).map(Box::new);
            }
            let may_ask = ruled
                .controls
                .as_ref()
                .is_some_and(|it| it.open.iter().any(|rule| rule.ask.is_some()));
            if may_ask && let Some(new) = self.replica.read(|state| ruled.asks(state, &grant.id)) {
                ruled.controls().exact = Some(self.exact(grant, call, &new)?);
            }
        }
        Ok(())
    }

    fn exact(&self, grant: &Grant, call: &Call, new: &[NewValue]) -> Result<ExactCall, Refusal> {
        let params = call.message().and_then(Message::params);
        let Some((params, digest)) = params.zip(self.digest(grant, call)) else {
            return Ok(ExactCall::InBatch);
        };
        let headers = passed_headers(grant, call);
        let bytes_max = self.replica.read(State::approval_bytes_max);
        let Some(parts) = shown_parts(params, &headers, new, bytes_max) else {
            return Ok(ExactCall::TooLarge);
        };
        let parts = (0..).zip(&parts).map(|(at, text)| self.sealer.seal_part(call.id(), at, text));
        let parts = parts.collect::<Result<_, _>>().map_err(|error| {
            tracing::warn!(%error, "cannot store a call for approval; see `tollbook seal status`");
            Refusal::NoQuorum
        })?;
        Ok(ExactCall::Sealed { digest, parts })
    }

    /// The digest that ties an approval to its call. A call in a batch has none.
    pub(super) fn digest(&self, grant: &Grant, call: &Call) -> Option<[u8; 32]> {
        self.keyed_digest(grant, call, call_digest)
    }

    /// The digests with which a call that supplies input takes over its last round's approval.
    fn continuation(&self, grant: &Grant, call: &Call) -> Option<ContinuationDigests> {
        call.resumes()?;
        Some(ContinuationDigests {
            exact: self.digest(grant, call)?,
            without_input: self.keyed_digest(grant, call, call_digest_without_input)?,
        })
    }

    fn keyed_digest(
        &self,
        grant: &Grant,
        call: &Call,
        digest: fn(Value<'_>) -> [u8; 32],
    ) -> Option<[u8; 32]> {
        let params = call.message()?.params()?;
        if call.is_in_batch {
            return None;
        }
        let mut named = [&grant.id.0[..], &digest(params)].concat();
        for (name, value) in passed_headers(grant, call) {
            named.extend([name.as_bytes(), b":", value, b"\n"].concat());
        }
        Some(tollbook_audit::commitment::commit(&self.digest_key.0, &named))
    }
}

/// The client's headers that `--pass-header` forwards, which may affect what the call does. Tracing
/// headers are left out, because they differ with each attempt.
fn passed_headers<'a>(grant: &'a Grant, call: &'a Call) -> Vec<(&'a str, &'a [u8])> {
    let is_tracing = |name: &str| {
        let name = name.to_ascii_lowercase();
        TRACING.iter().any(|word| name.contains(word))
    };
    let names = grant.upstream.passed().iter().map(String::as_str);
    names
        .filter(|name| !is_tracing(name))
        .filter_map(|name| Some((name, call.headers().get(name)?.as_bytes())))
        .collect()
}

/// The texts for approvers: the arguments, the other parameters with the headers, and any new
/// values. `None` if one is too large to show in full. The arguments can have `bytes_max`.
pub fn shown_parts(
    params: Value<'_>,
    headers: &[(&str, &[u8])],
    new: &[NewValue],
    bytes_max: usize,
) -> Option<Vec<String>> {
    let is_other =
        |key: Value<'_>| !["name", "arguments", "_meta"].iter().any(|name| key.is_str(name));
    let others = params.entries().filter(|(key, _)| is_other(*key));
    let others: Vec<_> = others
        .map(|(key, value)| format!("{}:{}", key.raw(), value.raw()))
        .chain(headers.iter().map(|(name, value)| {
            let shown = if is_secret_name(name) { &b"***"[..] } else { value };
            let shown = serde_json::Value::from(String::from_utf8_lossy(shown));
            format!(r#""header {name}":{shown}"#)
        }))
        .collect();
    let mut parts = vec![
        params.get("arguments").map_or("{}", Value::raw).to_owned(),
        format!("{{{}}}", others.join(",")),
    ];
    if !new.is_empty() {
        parts.push(NewValue::encode(new, VALUE_BYTES_MAX)?);
    }
    let limits = [bytes_max, VALUE_BYTES_MAX, VALUE_BYTES_MAX];
    parts.iter().zip(limits).all(|(part, most)| part.len() <= most).then_some(parts)
}
