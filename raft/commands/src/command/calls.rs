//! Commands about calls: intents, outcomes and rejected requests.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{CallId, GrantId, Handle, NotCaptured, PolicyDigest, ServerId};

/// An evaluated call, or a batch of calls that are admitted or denied together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Intent {
    pub grant: GrantId,
    pub server: ServerId,
    /// The grant's revision when the call was evaluated.
    pub grant_revision: u64,
    /// The server's revision when the call was evaluated.
    pub server_revision: u64,
    /// The digest of the grant's policy; `None` if the grant has no policy.
    pub policy: Option<PolicyDigest>,
    /// The client's self-reported name. It is recorded, but never trusted.
    pub client: SmolStr,
    /// Hash of the upstream session id.
    pub session: Option<[u8; 16]>,
    /// The calls: one, except in a JSON-RPC batch. At most `limits::ELEMENTS`.
    pub elements: Vec<Element>,
}

/// An intent with its plaintext arguments, client address and previous input round.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IntentFrom {
    pub intent: Intent,
    /// At most `limits::CLEAR` for each of its calls; there may be none.
    pub clear: Vec<PlaintextArgument>,
    /// The address that the client's connection came from.
    pub from: Option<SmolStr>,
    /// The handle from `OutcomeAsks`, if the call resumes one whose server asked for more input.
    pub resumes: Option<Handle>,
}

impl From<Intent> for IntentFrom {
    fn from(intent: Intent) -> Self {
        (intent, Vec::new()).into()
    }
}

impl From<(Intent, Vec<PlaintextArgument>)> for IntentFrom {
    fn from(parts: (Intent, Vec<PlaintextArgument>)) -> Self {
        let (intent, clear) = parts;
        Self { intent, clear, from: None, resumes: None }
    }
}

/// One call of an intent. Its names are usually short, so they need no allocation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Element {
    /// Unique among open calls.
    pub call: CallId,
    /// JSON-RPC method.
    pub method: SmolStr,
    /// The tool of a `tools/call`.
    pub tool: Option<SmolStr>,
    /// Hash of the pinned tool definition.
    pub tool_definition: Option<[u8; 32]>,
    pub decision: Decision,
    /// Top-level keys of the arguments.
    pub argument_keys: Vec<SmolStr>,
    /// The number of keys that `argument_keys` leaves out.
    pub argument_keys_more: u32,
    /// (path, commitment); empty until commitments are made.
    pub commitments: Vec<(SmolStr, [u8; 32])>,
    /// The request's `traceparent`.
    pub traceparent: Option<String>,
    /// Hash of the JSON-RPC id token.
    pub rpc_id: Option<[u8; 32]>,
}

/// An argument whose value is recorded as plaintext.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaintextArgument {
    pub call: CallId,
    pub path: String,
    /// The value as JSON, as the policy evaluated it.
    pub value: String,
}

/// The policy's decision. It refers to rules and limits by their rows in the tables of `PolicyPut`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// Allowed, if all charges can be reserved.
    Allow {
        /// In the policy's order, at most `limits::CHARGES`.
        charges: Vec<Charge>,
    },
    /// Denied by the policy itself.
    Deny(Cause),
}

/// Charges `amount` to the limit of row `limit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charge {
    /// Row of the policy's limits.
    pub limit: u32,
    /// `None` if the amount could not be read, in which case this limit denies the call.
    pub amount: Option<u64>,
}

/// Why a policy denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// `default: deny` and the tool is not listed. Rule `/default`.
    Default,
    /// The policy hides the tool. Rule `/hide/<tool>`.
    Hidden,
    /// A method other than `tools/call`. Rule `/methods/deny` or `/default`.
    Method {
        /// Whether `methods.deny` lists the method.
        listed: bool,
    },
    /// The grant has no policy. Rule `/default`, reason `no_policy`.
    NoPolicy,
    /// Row `rule` of the policy's rules.
    Rule {
        rule: u32,
        /// The rule could not be evaluated on these arguments.
        indeterminate: bool,
    },
    /// The tool is quarantined. Rule `/pin/<tool>`.
    Pin {
        /// The tool is not new: it was accepted with another definition.
        changed: bool,
    },
    /// The row of a `schema`, for a tool that has no usable one. Reason `no_schema`.
    NoSchema(u32),
    /// The arguments must be captured, and they cannot be. Rule
    /// `/audit/required`. Only in `Command::IntentWith`.
    NotCaptured(NotCaptured),
}

/// How an admitted call ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub call: CallId,
    pub status: Status,
    /// The call provably never reached the server, so its quota can be refunded.
    pub never_reached: bool,
    /// The size of the response body.
    pub bytes: u64,
    /// From admission to the end.
    pub duration_us: u64,
    /// Commitment to the result.
    pub result_commitment: Option<[u8; 32]>,
}

/// The ways in which a call ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// A result.
    Ok,
    /// A result with `isError`.
    ToolError,
    /// A JSON-RPC error.
    RpcError,
    /// No response within the call timeout.
    Timeout,
    /// The connection failed or broke.
    UpstreamDown,
    /// Never sent.
    NotSent,
    /// The client closed the stream.
    Cancelled,
    /// The stream ended without its final event and may be resumed.
    Detached,
    /// It may have run.
    Unknown,
}

impl Status {
    /// The status as records spell it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::ToolError => "tool_error",
            Self::RpcError => "rpc_error",
            Self::Timeout => "timeout",
            Self::UpstreamDown => "upstream_down",
            Self::NotSent => "not_sent",
            Self::Cancelled => "cancelled",
            Self::Detached => "detached",
            Self::Unknown => "unknown",
        }
    }
}

/// A filtered `tools/list`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct List {
    pub grant: GrantId,
    /// The grant's revision when the list was filtered.
    pub grant_revision: u64,
    pub server: ServerId,
    /// The server's revision when the list was filtered.
    pub server_revision: u64,
    /// The digest of the grant's policy; `None` if the grant has no policy.
    pub policy: Option<PolicyDigest>,
    /// The number of tools that the server listed.
    pub offered: u32,
    /// The number of tools that the client was shown.
    pub shown: u32,
    /// SHA-256 of the offered list.
    pub offered_hash: [u8; 32],
    /// SHA-256 of the shown list.
    pub shown_hash: [u8; 32],
}

/// How often one rule denied a grant's calls of one tool in a second, without an intent for each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedDenials {
    pub grant: GrantId,
    pub tool: String,
    pub rule: String,
    pub count: u64,
}

/// Counts of the requests that were rejected in one second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RejectionCounts {
    /// (grant, reason, count).
    pub grants: Vec<(GrantId, String, u64)>,
    /// Unauthenticated requests: (source, reason, grant if the token named one, count).
    pub strangers: Vec<(String, String, Option<GrantId>, u64)>,
}
