//! The result of a policy replay, as the admin API returns it.

use std::collections::VecDeque;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::replay::evaluate::{DraftDecision, RecordedCall};

const NEWEST_MAX: usize = 300;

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

    pub(super) fn add(&mut self, index: u64, call: RecordedCall, verdict: DraftDecision) {
        self.until = call.t;
        let (calls, why) = match (verdict, call.rule) {
            (DraftDecision::Passes, None) | (DraftDecision::Denied(_), Some(_)) => {
                self.unchanged += 1;
                return;
            }
            (DraftDecision::Passes, Some(rule)) => (&mut self.passed, rule),
            (DraftDecision::Denied(rule), None) => (&mut self.denied, rule),
            (DraftDecision::Unknown(why), _) => (&mut self.unknown, why.to_owned()),
        };
        calls.count += 1;
        calls.newest.truncate(NEWEST_MAX - 1);
        calls.newest.push_front(ReplayedCall {
            index,
            t: call.t,
            grant: call.label,
            tool: call.tool.unwrap_or_default(),
            why,
        });
    }
}
