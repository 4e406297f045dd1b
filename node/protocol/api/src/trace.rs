//! Admin API types for trying a call against a policy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A call to evaluate. Nothing is sent, counted or recorded.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TraceRequest {
    /// The policy, as JSON text.
    pub policy: String,
    /// The tool's name.
    pub tool: String,
    /// The arguments, as JSON text.
    pub arguments: String,
    /// Also evaluate this server's guardrails and quarantine. Without it, the guardrails on all
    /// servers and on the policy's team are evaluated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

/// How a policy decides a call, if all counters are at zero and all sets are empty.
#[derive(Debug, Serialize, JsonSchema)]
pub struct CallTrace {
    /// `allow`, `deny`, `ask`, or `unknown` if the caller, the time or an external check decides.
    pub decision: &'static str,
    /// The rule behind a decision other than `allow`.
    pub rule: Option<String>,
    /// The policy's message for the agent.
    pub message: Option<String>,
    /// All steps, in the order of evaluation.
    pub steps: Vec<CallTraceStep>,
}

/// One step of an evaluation.
#[derive(Debug, Serialize, JsonSchema)]
pub struct CallTraceStep {
    /// The policy's field, such as `require`.
    pub step: &'static str,
    /// Whether it stops the call, or would if no earlier step did.
    pub denies: bool,
    /// Whether it is the first that does.
    pub decides: bool,
    /// Each condition and limit, with its result.
    pub details: Vec<String>,
    /// The guardrail that this step belongs to; absent for the draft.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guardrail: Option<String>,
}
