//! The result of a recheck, as a report shows it. The recheck itself needs the policy evaluator, so
//! the report's caller runs it.

use super::show::{clean, count};
use tollbook_audit::quoting::ReportJson;
use tollbook_audit::verdict::{Conclusion, Verdict};

/// What a recheck of the allowed calls found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecheckSummary {
    /// Allowed calls that passed every check.
    pub confirmed: u64,
    /// Other allowed calls that did, and whose approval was left to the client's prompt.
    pub left_to_prompt: u64,
    /// Allowed calls that should not have passed.
    pub violated: u64,
    /// Allowed calls for which at least one check was impossible.
    pub not_checkable: u64,
    /// Allowed calls whose arguments are gone, as signed records explain.
    pub excluded: u64,
    /// The result in words, without a full stop, such as `enforced` or `violated`.
    pub result: String,
    pub verdict: Verdict,
}

/// The lines of the summary page. `is_narrowed` says that the report leaves out verified calls.
pub(super) fn lines(recheck: Option<&RecheckSummary>, is_narrowed: bool) -> Vec<String> {
    let Some(recheck) = recheck else {
        return Vec::from(["The decisions were not rechecked.".to_owned()]);
    };
    let mut lines = Vec::from([format!(
        "Result: {}. Allowed calls: {} confirmed, {} violated, {} not checkable.",
        clean(&recheck.result),
        count(recheck.confirmed),
        count(recheck.violated),
        count(recheck.not_checkable)
    )]);
    // No count explains why such a result is incomplete.
    if recheck.not_checkable == 0
        && let Some(part) = recheck.verdict.parts(Conclusion::Incomplete).next()
    {
        lines.push(format!("Not checked: {}.", clean(part)));
    }
    if recheck.left_to_prompt > 0 {
        lines.push(format!(
            "Left to the client's prompt, whose answer is not recorded: {}.",
            count(recheck.left_to_prompt)
        ));
    }
    if recheck.excluded > 0 {
        let excluded = count(recheck.excluded);
        lines.push(format!(
            "Excluded, as their arguments expired, were erased or omitted: {excluded}."
        ));
    }
    if is_narrowed {
        lines.push("These counts include verified calls outside this report.".to_owned());
    }
    lines
}

/// `null` without a recheck.
pub(super) fn to_json(recheck: Option<&RecheckSummary>) -> String {
    let Some(recheck) = recheck else {
        return "null".to_owned();
    };
    let mut json = ReportJson::default();
    json.text("result", &recheck.result);
    json.integer("confirmed", recheck.confirmed);
    if recheck.left_to_prompt > 0 {
        json.integer("left_to_prompt", recheck.left_to_prompt);
    }
    json.integer("violated", recheck.violated);
    json.integer("not_checkable", recheck.not_checkable);
    if recheck.excluded > 0 {
        json.integer("excluded", recheck.excluded);
    }
    json.finish()
}
