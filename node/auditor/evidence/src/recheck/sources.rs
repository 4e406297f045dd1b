//! Checks that the call which an addition to a set names as its source could add those values.

use std::collections::{HashMap, HashSet};

use tollbook_audit::commitment::value_hash;
use tollbook_policy::PolicyStack;
use tollbook_policy::{Ask, Permit, SetDefinition};

use super::approvals::{ApprovalKey, ApprovalLedger, REQUEST_LIFE_US, request_key};
use super::records::{CUT, CheckedIntent};
use super::sets::AddedValues;
use crate::history::{History, RecordedChange};

/// The proposing node computes an expiry, and its time can be ahead of the record's.
const EXPIRY_SLACK_US: u64 = 10 * 60_000_000;

/// What one call can add to sets. A field is `None` if the export does not show it.
#[derive(Debug)]
pub(super) struct SourceCall {
    holder: Option<String>,
    is_allowed: bool,
    request: Option<ApprovalKey>,
    /// The sets that its result, or else its approval, can add to.
    sets: Option<Vec<SetDefinition>>,
    /// The values that its approval can add.
    values: Option<Vec<String>>,
    /// The approval that it required at least.
    ask: Option<Ask>,
}

impl SourceCall {
    pub(super) fn new(
        intent: &CheckedIntent<'_>,
        holder: Option<&str>,
        policy: Option<&PolicyStack>,
    ) -> Self {
        Self {
            holder: holder.map(String::from),
            is_allowed: intent.is_allowed(),
            request: request_key(intent),
            sets: policy.map(|policy| fillable_sets(intent, policy)),
            values: None,
            ask: None,
        }
    }

    /// Adds the evaluation of a call that asked for approval.
    pub(super) fn asked(&mut self, permit: &Permit, ask: Option<Ask>) {
        let tests = permit.deferred().iter().filter_map(|rule| rule.values.as_deref());
        self.sets =
            Some(tests.clone().filter_map(|test| test.remembering_set().cloned()).collect());
        let values = tests.flat_map(|test| &test.values);
        self.values = Some(values.filter_map(|value| value.normal.clone()).collect());
        self.ask = ask;
    }

    fn can_add(&self, added: &AddedValues<'_>, key: Option<&[u8; 32]>, t: u64) -> bool {
        let lifetime = added.until.saturating_sub(t.saturating_add(EXPIRY_SLACK_US));
        let is_its_set = |set: &SetDefinition| {
            set.name == added.set
                && set.kind.name() == added.kind
                && lifetime <= u64::from(set.expires_seconds) * 1_000_000
        };
        let has_values = self.values.as_ref().zip(key).is_none_or(|(values, key)| {
            let own = Vec::from_iter(values.iter().map(|value| value_hash(key, added.kind, value)));
            added.hashes.iter().all(|hash| own.contains(hash))
        });
        has_values
            && self.holder.as_ref().is_none_or(|holder| holder == added.holder)
            && self.sets.as_ref().is_none_or(|sets| sets.iter().any(is_its_set))
    }
}

fn fillable_sets(intent: &CheckedIntent<'_>, policy: &PolicyStack) -> Vec<SetDefinition> {
    let team = policy.team();
    let guardrails = policy.guardrails();
    let policy = policy.own();
    let own = policy.sets().iter().filter(|set| !set.is_shared);
    let stored = |set: &SetDefinition| set.of_team(team);
    match intent.tool.as_deref() {
        _ if !intent.is_allowed() => {
            let further = guardrails.iter().flat_map(|it| it.policy.sets());
            own.map(stored).chain(further.filter(|set| !set.is_shared).cloned()).collect()
        }
        Some(tool) if !tool.ends_with(CUT) => policy.sets_filled_by(tool).map(stored).collect(),
        None if !intent.method.starts_with("tasks/") => Vec::new(),
        // No record says which tool started a task.
        Some(_) | None => {
            own.filter(|set| policy.learned_kinds().contains(&set.kind)).map(stored).collect()
        }
    }
}

/// The calls that additions name, each described once its intent has been read.
#[derive(Debug)]
pub(super) struct SourceCalls(HashMap<String, Option<Box<SourceCall>>>);

impl SourceCalls {
    pub(super) fn new(calls: HashSet<String>) -> Self {
        Self(calls.into_iter().map(|call| (call, None)).collect())
    }

    pub(super) fn has(&self, call: &str) -> bool {
        self.0.contains_key(call)
    }

    pub(super) fn describe(&mut self, id: &str, call: SourceCall) {
        self.0.insert(id.to_owned(), Some(Box::new(call)));
    }

    /// False only if the records prove that the source of this `set_add` record is not valid.
    pub(super) fn may_explain(
        &self,
        change: &RecordedChange,
        added: &AddedValues<'_>,
        key: Option<&[u8; 32]>,
        approvals: &ApprovalLedger,
        history: &History,
    ) -> bool {
        let source = change.value("source");
        let Some(id) = change.value("call") else {
            return source == Some("administrator");
        };
        let Some(Some(call)) = self.0.get(id) else {
            // The call may be pruned. A restore adds the values of the former log's calls again.
            let from = history.calls_known_from();
            return from > 0 && change.t < from.saturating_add(REQUEST_LIFE_US);
        };
        let is_approved =
            |request| approvals.is_approved(request, call.ask, (change.index, change.t), history);
        call.can_add(added, key, change.t)
            && match source {
                Some("result") => call.is_allowed,
                Some("approval") => {
                    !call.is_allowed && call.request.as_ref().is_some_and(is_approved)
                }
                Some(_) | None => false,
            }
    }
}
