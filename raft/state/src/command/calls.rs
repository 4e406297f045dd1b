//! Commands about calls: intents, outcomes and rejected requests.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{CallId, GrantId, Handle, NotCaptured, PolicyDigest, ServerId};

/// A decided call, or several that stand or fall together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Intent {
    /// Under which grant.
    pub grant: GrantId,
    /// Of which server.
    pub server: ServerId,
    /// The revisions that it was decided under.
    pub grant_revision: u64,
    /// As `grant_revision`.
    pub server_revision: u64,
    /// Digest of the grant's policy; none where it has none.
    pub policy: Option<PolicyDigest>,
    /// What the client calls itself; a label, never believed.
    pub client: String,
    /// Hash of the upstream session id.
    pub session: Option<[u8; 16]>,
    /// At most `limits::ELEMENTS`; one but for batches.
    pub elements: Vec<Element>,
}

/// An intent and where it came from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IntentFrom {
    /// The intent.
    pub intent: Intent,
    /// At most `limits::CLEAR` for each of its calls; there may be none.
    pub clear: Vec<Clear>,
    /// The address that the client's connection came from.
    pub from: Option<String>,
    /// The server had asked back, and the call goes on: what `OutcomeAsks` named then.
    pub resumes: Option<Handle>,
}

impl From<Intent> for IntentFrom {
    fn from(intent: Intent) -> Self {
        (intent, Vec::new()).into()
    }
}

impl From<(Intent, Vec<Clear>)> for IntentFrom {
    fn from((intent, clear): (Intent, Vec<Clear>)) -> Self {
        Self {
            intent,
            clear,
            from: None,
            resumes: None,
        }
    }
}

/// One call of an intent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Element {
    /// Unique among open calls.
    pub call: CallId,
    /// JSON-RPC method.
    pub method: String,
    /// The tool of a `tools/call`.
    pub tool: Option<String>,
    /// Hash of the pinned tool definition.
    pub tool_definition: Option<[u8; 32]>,
    /// The policy's verdict.
    pub decision: Decision,
    /// Top-level keys of the arguments.
    pub argument_keys: Vec<String>,
    /// How many are not named above.
    pub argument_keys_more: u32,
    /// (path, commitment); empty until commitments are made.
    pub commitments: Vec<(String, [u8; 32])>,
    /// The request's `traceparent`.
    pub traceparent: Option<String>,
    /// Hash of the JSON-RPC id token.
    pub rpc_id: Option<[u8; 32]>,
}

/// An argument whose value stands in the record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clear {
    /// Of which call of the intent.
    pub call: CallId,
    /// Its path.
    pub path: String,
    /// Its JSON, as it was judged.
    pub value: String,
}

/// What the policy said, in rows of the tables that `PolicyPut` brought.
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
    /// None: the amount could not be read, so the call is denied in this limit's place.
    pub amount: Option<u64>,
}

/// Why a policy denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// `default: deny` and the tool is not listed. Pointer `/default`.
    Default,
    /// Pointer `/hide/<tool>`.
    Hidden,
    /// A method other than `tools/call`. Pointer `/methods/deny` or `/default`.
    Method {
        /// `methods.deny` names it.
        listed: bool,
    },
    /// The grant has no policy. Pointer `/default`, reason `no_policy`.
    NoPolicy,
    /// Row `rule` of the policy's rules.
    Rule {
        /// The row.
        rule: u32,
        /// The rule could not judge the arguments.
        indeterminate: bool,
    },
    /// The tool is held. Rule `/pin/<tool>`.
    Pin {
        /// It was accepted with another definition.
        changed: bool,
    },
    /// The row of a `schema`, for a tool that has no usable one. Reason `no_schema`.
    NoSchema(u32),
    /// The policy requires the arguments to be captured, and they cannot be. Rule
    /// `/audit/required`. Only in `Command::IntentWith`.
    NotCaptured(NotCaptured),
}

/// How an admitted call ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// Which call.
    pub call: CallId,
    /// How it ended.
    pub status: Status,
    /// The upstream provably never heard of it: gives the reservations back.
    pub never_reached: bool,
    /// Bytes of the reply's body.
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
    /// No reply within the call deadline.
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

/// A filtered `tools/list`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct List {
    /// Whose list.
    pub grant: GrantId,
    /// The revisions that it was filtered under.
    pub grant_revision: u64,
    /// Of which server.
    pub server: ServerId,
    /// As `grant_revision`.
    pub server_revision: u64,
    /// Digest of the grant's policy; none where it has none.
    pub policy: Option<PolicyDigest>,
    /// Tools that the upstream named.
    pub offered: u32,
    /// Tools that the grant was shown.
    pub shown: u32,
    /// SHA-256 of the offered list.
    pub offered_hash: [u8; 32],
    /// SHA-256 of the shown list.
    pub shown_hash: [u8; 32],
}

/// Counted refusals of one second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Refused {
    /// (grant, reason, count).
    pub grants: Vec<(GrantId, String, u64)>,
    /// (source, reason, grant if the token named one, count).
    pub strangers: Vec<(String, String, Option<GrantId>, u64)>,
}
