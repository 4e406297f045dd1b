//! Learns in the first pass over a log which calls did not run, and which were continued.

use std::collections::HashSet;

use tollbook_audit::execution::Execution;
use tollbook_audit::read::{IntentDecision, RecordKind, RecordView};

use super::records::{CheckedOutcome, resumed_by};
use crate::history::HistoryError;

/// What the first pass over the records has learned about calls.
#[derive(Debug, Default)]
pub(crate) struct CallSurvey {
    pub(super) unsent: HashSet<Box<str>>,
    /// The calls that their server rejected without running them.
    pub(super) turned_away: HashSet<Box<str>>,
    /// The input rounds that a later call continues.
    pub(super) continued: HashSet<Box<str>>,
    pub(super) intents: u64,
}

impl CallSurvey {
    /// Only the few records that can matter are parsed in full.
    pub(super) fn note(&mut self, index: u64, view: &RecordView<'_>) -> Result<(), HistoryError> {
        let record = view.text.as_bytes();
        if view.status.is_some_and(|status| status.raw() != "ok") {
            let outcome = CheckedOutcome::parse(index, record)?;
            if outcome.execution() == Execution::DidNotRun {
                let calls =
                    if outcome.may_be_unsent() { &mut self.unsent } else { &mut self.turned_away };
                calls.insert(Box::from(&*outcome.call));
            }
        } else if view.kind == RecordKind::Intent {
            self.intents += 1;
            if view.verdict == Some(IntentDecision::Allow) {
                self.continued.extend(resumed_by(view.text).map(Box::from));
            }
        }
        Ok(())
    }

    /// Adds the calls of the next log of a chain.
    pub(super) fn extend(&mut self, next: Self) {
        self.unsent.extend(next.unsent);
        self.turned_away.extend(next.turned_away);
        self.continued.extend(next.continued);
        self.intents += next.intents;
    }
}
