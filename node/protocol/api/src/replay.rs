//! What a draft or shadow policy would have decided for recorded calls.

use std::collections::VecDeque;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The result of replaying recorded calls against a draft policy.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Rehearsal")]
pub struct ReplayReport {
    /// The start of the replayed period, in microseconds since the Unix epoch.
    pub since: u64,
    /// The time of the last replayed call.
    pub until: u64,
    /// False if the replay reached its limit of calls or time, and newer calls were not evaluated.
    pub is_complete: bool,
    /// Whether the responding node has `replay.retention` set.
    pub keeps_arguments: bool,
    /// Nodes that did not provide the arguments of their calls.
    pub silent_nodes: Vec<u32>,
    /// Calls whose decision would not change.
    pub unchanged: u64,
    /// Calls that were allowed and would be denied.
    pub denied: ReplayedCalls,
    /// Calls that were denied and would be allowed.
    pub passed: ReplayedCalls,
    /// Calls whose result is inconclusive.
    pub unknown: ReplayedCalls,
}

/// Calls with one result.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RehearsedCalls")]
pub struct ReplayedCalls {
    /// How many there are.
    pub count: u64,
    /// At most 300 of them, the newest first.
    pub newest: VecDeque<ReplayedCall>,
}

/// A call whose decision would, or may, change.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RehearsedCall")]
pub struct ReplayedCall {
    /// The index of its intent record.
    pub index: u64,
    /// When it arrived, in microseconds since the Unix epoch.
    pub t: u64,
    /// The name of its grant.
    pub grant: String,
    /// Its tool.
    pub tool: String,
    /// The rule that would deny it, the rule that did, or why the result is inconclusive.
    pub why: String,
}

impl ReplayReport {
    /// How many calls were evaluated.
    pub fn calls(&self) -> u64 {
        self.unchanged + self.denied.count + self.passed.count + self.unknown.count
    }
}

/// What would change if a shadow policy were enforced.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ShadowReport {
    /// The start of the compared period, in microseconds since the Unix epoch.
    pub since: u64,
    /// The time of the last compared call.
    pub until: u64,
    /// False if the comparison reached its time limit, and newer calls were left out.
    pub is_complete: bool,
    /// Calls with the same decision under both policies.
    pub unchanged: u64,
    /// Calls that a node admitted before it knew of the shadow.
    pub not_evaluated: u64,
    /// The locks that the shadow's `auto_lock` would have placed.
    #[serde(default)]
    pub locks: u64,
    /// The calls with different decisions, the most frequent first.
    pub changes: Vec<ShadowChange>,
}

/// Calls of one tool whose decision would change in the same way.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ShadowChange {
    /// The tool, or the method of a call without one.
    pub tool: String,
    /// The enforced decision: `allow`, `deny` or `ask`.
    pub active: String,
    /// The shadow's decision: one of those, or `unknown`.
    pub shadow: String,
    /// The shadow's rule, or the active policy's if the shadow allows the calls.
    pub rule: Option<String>,
    /// How many calls.
    pub calls: u64,
    /// The ID of the newest one.
    pub last_call: String,
}
