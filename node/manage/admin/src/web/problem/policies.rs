//! The errors about a policy's text.

use thiserror::Error;

use tollbook_api::Finding;

/// A restriction that names nothing on the policy's servers.
#[derive(Debug, Error)]
#[error("{first} (correct the policy, or accept its names with `--unlisted`)")]
pub(crate) struct UnmatchedRule {
    /// The first error, as a sentence.
    pub(crate) first: String,
    pub(crate) findings: Vec<Finding>,
}

pub(super) fn summary(findings: &[Finding]) -> String {
    let first = findings.first().map(|first| {
        format!(", the first at line {}, column {}: {}", first.line, first.column, first.message)
    });
    format!("the policy has errors{}; see `tollbook policy check`", first.unwrap_or_default())
}
