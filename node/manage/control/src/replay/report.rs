//! Adds replayed calls to their report.

use tollbook_api::{ReplayReport, ReplayedCall};
use tollbook_audit::read::IntentView;

use super::evaluate::DraftDecision;

const NEWEST_MAX: usize = 300;

pub(super) fn add(
    report: &mut ReplayReport,
    index: u64,
    call: &IntentView<'_>,
    decision: DraftDecision,
) {
    report.until = call.t;
    let (calls, why) = match (decision, call.rule().map(String::from)) {
        (DraftDecision::Passes, None) | (DraftDecision::Denied(_), Some(_)) => {
            report.unchanged += 1;
            return;
        }
        (DraftDecision::Passes, Some(rule)) => (&mut report.passed, rule),
        (DraftDecision::Denied(rule), None) => (&mut report.denied, rule),
        (DraftDecision::Unknown(why), _) => (&mut report.unknown, why.to_owned()),
    };
    calls.count += 1;
    calls.newest.truncate(NEWEST_MAX - 1);
    calls.newest.push_front(ReplayedCall {
        index,
        t: call.t,
        grant: call.label.clone().into(),
        tool: call.tool.as_deref().unwrap_or_default().to_owned(),
        why,
    });
}
