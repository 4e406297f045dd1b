//! The result of a policy replay, as the admin API returns it.

use std::collections::VecDeque;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tollbook_gate::replay::{DraftVerdict, RecordedCall};

const NEWEST_MAX: usize = 300;

/// The result of replaying recorded calls against a draft policy.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Rehearsal {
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
    pub denied: RehearsedCalls,
    /// Calls that were denied and would be allowed.
    pub passed: RehearsedCalls,
    /// Calls whose result is inconclusive.
    pub unknown: RehearsedCalls,
}

/// Calls with one result.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RehearsedCalls {
    /// How many there are.
    pub count: u64,
    /// At most 300 of them, the newest first.
    pub newest: VecDeque<RehearsedCall>,
}

/// A call whose decision would, or may, change.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RehearsedCall {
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

impl Rehearsal {
    /// How many calls were evaluated.
    pub fn calls(&self) -> u64 {
        self.unchanged + self.denied.count + self.passed.count + self.unknown.count
    }

    pub(super) fn add(&mut self, index: u64, call: RecordedCall, verdict: DraftVerdict) {
        self.until = call.t;
        let (calls, why) = match (verdict, call.rule) {
            (DraftVerdict::Passes, None) | (DraftVerdict::Denied(_), Some(_)) => {
                self.unchanged += 1;
                return;
            }
            (DraftVerdict::Passes, Some(rule)) => (&mut self.passed, rule),
            (DraftVerdict::Denied(rule), None) => (&mut self.denied, rule),
            (DraftVerdict::Unknown(why), _) => (&mut self.unknown, why.to_owned()),
        };
        calls.count += 1;
        calls.newest.truncate(NEWEST_MAX - 1);
        calls.newest.push_front(RehearsedCall {
            index,
            t: call.t,
            grant: call.label,
            tool: call.tool.unwrap_or_default(),
            why,
        });
    }
}
