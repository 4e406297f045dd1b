//! A policy decision in a form that can be compared.

use tollbook_policy::json::Value;
use tollbook_policy::{Charge, Explanation, Policy, Verdict};

/// A policy's decision on one call.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Allowed, with these charges against limits.
    Allow(Vec<Charge>),
    /// Denied, with the explanation that the audit log records.
    Deny(Explanation),
}

impl Outcome {
    /// Evaluates one call.
    pub fn of(policy: &Policy, tool: &str, arguments: Option<Value<'_>>) -> Self {
        match policy.decide(tool, arguments) {
            Verdict::Allow(permit) => Self::Allow(permit.charges().to_vec()),
            Verdict::Deny(cause) => Self::Deny(policy.explain(cause, tool)),
        }
    }
}
