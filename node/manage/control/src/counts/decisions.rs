//! The latest decision on each row of an access review, as the audit log has it.

use std::collections::HashMap;

use memchr::memmem;
use serde::{Deserialize, Serialize};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::read::RecordKind;
use tollbook_evidence::history::RecordedChange;
use tollbook_state::limits;

/// How long a decision is remembered: longer than the interval of a yearly review.
const DECISION_KEPT_US: u64 = 400 * 86_400_000_000;
/// The most rows with a remembered decision. Further rows count as undecided.
const DECISIONS_MAX: usize = 2 * limits::GRANTS;

/// One `review_decide` record.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoggedDecision {
    pub t: u64,
    pub review: String,
    pub reviewer: String,
    pub fingerprint: String,
    pub revokes: bool,
}

impl LoggedDecision {
    /// Returns the row's ID with the decision, or `None` for any other record.
    pub(super) fn of(index: u64, record: &[u8]) -> Option<(String, Self)> {
        let record = Some(record).filter(|record| RecordKind::Admin.is_of(record))?;
        memmem::find(record, b"review_decide")?;
        let change = RecordedChange::parse(index, record).ok();
        let change = change.filter(|change| change.action() == AdminAction::ReviewDecide)?;
        let decision = Self {
            t: change.t,
            fingerprint: change.value("fingerprint")?.to_owned(),
            revokes: change.value("decision")? == "revoke",
            review: change.name,
            reviewer: change.actor,
        };
        Some((change.target, decision))
    }
}

/// The latest decisions, by the ID of their row.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoggedDecisions(HashMap<String, LoggedDecision>);

impl LoggedDecisions {
    pub fn get(&self, id: &str) -> Option<&LoggedDecision> {
        self.0.get(id)
    }

    /// The decisions of one review, by the ID of their row.
    pub fn of_review(&self, review: &str) -> HashMap<String, LoggedDecision> {
        let all = self.0.iter().filter(|(_, it)| it.review == review);
        all.map(|(id, it)| (id.clone(), it.clone())).collect()
    }

    pub(super) fn add(&mut self, id: String, decision: LoggedDecision) {
        if self.0.len() < DECISIONS_MAX || self.0.contains_key(&id) {
            self.0.insert(id, decision);
        }
    }

    pub(super) fn forget_old(&mut self, now: u64) {
        self.0.retain(|_, it| now.saturating_sub(it.t) < DECISION_KEPT_US);
    }
}
