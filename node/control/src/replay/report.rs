//! The result of a policy replay, as the admin API returns it.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use tollbook_gate::replay::{DraftVerdict, RecordedCall};

const NEWEST_MAX: usize = 300;

/// What a draft would have done with recorded calls.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Rehearsal {
    /// From when on calls were judged, in microseconds since the Unix epoch.
    pub since: u64,
    /// The time of the last one.
    pub until: u64,
    /// False: it ended at its limit of calls or time, and newer calls were not judged.
    pub is_complete: bool,
    /// Whether capture is on, or the node that was asked has `replay.retention` set.
    pub keeps_arguments: bool,
    /// Nodes that did not give the arguments of their calls.
    pub silent_nodes: Vec<u32>,
    /// Calls that would have passed, or been denied, as they were.
    pub unchanged: u64,
    /// Calls that passed and would be denied.
    pub denied: RehearsedCalls,
    /// Calls that were denied and would pass.
    pub passed: RehearsedCalls,
    /// Calls of which it cannot be said.
    pub unknown: RehearsedCalls,
}

/// Calls with one result.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RehearsedCalls {
    /// How many there are.
    pub count: u64,
    /// At most 300 of them, the newest first.
    pub newest: VecDeque<RehearsedCall>,
}

/// A call that would, or may, have ended differently.
#[derive(Debug, Serialize, Deserialize)]
pub struct RehearsedCall {
    /// Of its intent.
    pub index: u64,
    /// When it came, in microseconds since the Unix epoch.
    pub t: u64,
    /// The name of its grant.
    pub grant: String,
    /// Its tool.
    pub tool: String,
    /// The rule that would deny it, the rule that did, or why it cannot be said.
    pub why: String,
}

impl Rehearsal {
    /// How many calls were judged.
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
