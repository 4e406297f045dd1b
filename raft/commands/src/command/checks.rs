//! External checks: the decision points that policies can ask, and their decisions.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Ciphertext, MarkUse};

/// A change of the registered checks. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckCommand {
    /// Adds a check, or replaces its settings.
    Put {
        actor: String,
        name: String,
        settings: CheckSettings,
        /// The expected current revision; 0 for a new check.
        expected: u64,
    },
    /// Removes a check. The calls that need it are then denied.
    Remove { actor: String, name: String },
}

/// How a check is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckSettings {
    pub url: String,
    /// The name of the stored credential that is sent as a bearer token.
    pub credential: Option<String>,
    /// The only CAs that are trusted for it, as PEM.
    pub ca: Option<String>,
    /// If there are any, its address must be in one of these.
    pub networks: Vec<String>,
    pub timeout_ms: u32,
    /// The size limit of a request.
    pub max_bytes: u32,
    /// Its decisions are recorded, and stop nothing.
    pub is_record_only: bool,
}

/// What became of a question to a check. Append variants, never reorder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckAnswer {
    /// The proposer expects the call to be denied anyway.
    #[default]
    NotAsked,
    Allow,
    Deny,
    /// There was no valid answer in time.
    Failed,
}

/// The decision for one rule that names a check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckDecision {
    /// For a call: the row of the policy's rules.
    pub rule: u32,
    pub check: String,
    /// The check's revision when it was asked; 0 if it is not registered.
    pub revision: u64,
    pub is_record_only: bool,
    pub answer: CheckAnswer,
    /// Approvers have decided on this call under this rule, so it matches whatever the check says.
    pub is_decided: bool,
}

/// The decisions on one call, or on its response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckReport {
    /// For a call, in the order of its deferred rules.
    pub decisions: Vec<CheckDecision>,
    /// The commitment to the checks' reasons, and their ciphertext.
    pub reason: Option<([u8; 32], Ciphertext)>,
}

/// What completes the deferred rules of one call, besides label counters and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleFacts {
    pub marks: Option<MarkUse>,
    pub checks: CheckReport,
}

impl CheckDecision {
    /// Whether the check has been asked, and lets the call or the response pass.
    #[must_use]
    pub fn passes(&self) -> bool {
        self.answer == CheckAnswer::Allow || self.is_record_only
    }

    /// The word in audit records. `None` if the check was not asked.
    #[must_use]
    pub const fn word(&self) -> Option<&'static str> {
        Some(match (self.answer, self.is_record_only) {
            (CheckAnswer::NotAsked, _) => return None,
            (CheckAnswer::Allow, _) => "allow",
            (CheckAnswer::Deny, false) => "deny",
            (CheckAnswer::Deny, true) => "would_deny",
            (CheckAnswer::Failed, false) => "failed",
            (CheckAnswer::Failed, true) => "would_fail",
        })
    }
}

impl CheckReport {
    #[must_use]
    pub fn decision_of(&self, rule: u32) -> Option<&CheckDecision> {
        self.decisions.iter().find(|decision| decision.rule == rule)
    }

    /// The names and decisions for an audit record.
    #[must_use]
    pub fn words(&self) -> Vec<(&str, &str)> {
        self.decisions.iter().filter_map(|it| Some((&*it.check, it.word()?))).collect()
    }

    /// The reason for an audit record.
    #[must_use]
    pub fn recorded_reason(&self) -> Option<(&[u8; 32], &[u8])> {
        self.reason.as_ref().map(|(commitment, ciphertext)| (commitment, &*ciphertext.0))
    }
}
