//! Recomputes a draft policy's rate limits and quotas from the audit log's timestamps. An
//! inconclusive call may or may not have been charged, so each counter has a minimum and a maximum.

use std::collections::HashMap;

use tollbook_audit::execution::Execution;
use tollbook_audit::namespaces::Namespace;
use tollbook_audit::read::{IntentView, OutcomeView};
use tollbook_evidence::quota_counters::{
    AmountRange, CounterOwner, CounterWindow, QuotaCounters, window_start,
};
use tollbook_policy::{Charge, LimitRow, Policy, Scope};
use tollbook_state::command::Micros;

/// Whether a call's charges fit.
pub(super) enum Room {
    Enough,
    /// The charges exceed the limit with this index.
    None(u32),
    /// They exceed no limit that denies, but this one, which asks for approval.
    Ask(u32),
    Unknown,
}

#[derive(Debug)]
pub(super) struct LimitReplay<'p> {
    limits: &'p [LimitRow],
    namespace: Namespace<'p>,
    counters: QuotaCounters,
    /// The charges of the calls that have no outcome yet.
    open: HashMap<String, Vec<(CounterWindow, AmountRange)>>,
}

impl<'p> LimitReplay<'p> {
    pub(super) fn new(draft: &'p Policy, namespace: Namespace<'p>) -> Self {
        Self {
            limits: draft.limits(),
            namespace,
            counters: QuotaCounters::default(),
            open: HashMap::new(),
        }
    }

    pub(super) fn begins(&self, since: Micros) -> Micros {
        let starts = self.limits.iter().map(|limit| window_start(limit.window, since.0));
        Micros(starts.fold(since.0, u64::min))
    }

    /// A call that continues another one is not charged again.
    fn limit_of(&self, call: &IntentView<'_>, charge: &Charge) -> Option<&'p LimitRow> {
        if call.resumes.is_none() { self.limits.get(charge.limit as usize) } else { None }
    }

    fn counter_of(&mut self, call: &IntentView<'_>, limit: &LimitRow) -> CounterWindow {
        let scope = limit.scope.name();
        let owner = match (limit.scope, &call.owner) {
            (Scope::Owner, Some(owner)) => CounterOwner::User(owner),
            (Scope::Owner | Scope::Grant, _) => CounterOwner::Other(scope, &call.grant),
            (Scope::Server, _) => CounterOwner::Other(scope, &call.server),
            (Scope::Policy, _) => CounterOwner::Other(scope, ""),
        };
        let start = window_start(limit.window, call.t);
        self.counters.find(owner, &limit.counter, limit.window.name(), start)
    }

    pub(super) fn room(&mut self, call: &IntentView<'_>, charges: &[Charge]) -> Room {
        let mut room = Room::Enough;
        for charge in charges {
            let Some(limit) = self.limit_of(call, charge) else {
                continue;
            };
            let counter = self.counter_of(call, limit);
            let used = self.counters.used(counter);
            let fits = |used: u64| {
                charge.amount.is_some_and(|amount| used.saturating_add(amount) <= limit.max)
            };
            if !fits(used.least) && limit.asks && charge.amount.is_some() {
                room = Room::Ask(charge.limit);
            } else if !fits(used.least) {
                return Room::None(charge.limit);
            } else if !fits(used.most) && matches!(room, Room::Enough) {
                room = Room::Unknown;
            }
        }
        room
    }

    pub(super) fn charge(&mut self, call: &IntentView<'_>, charges: &[Charge], is_sure: bool) {
        for charge in charges {
            if let Some(limit) = self.limit_of(call, charge) {
                let most = charge.amount.unwrap_or(limit.max);
                self.add(call, limit, AmountRange { least: if is_sure { most } else { 0 }, most });
            }
        }
    }

    fn add(&mut self, call: &IntentView<'_>, limit: &LimitRow, amount: AmountRange) {
        let counter = self.counter_of(call, limit);
        self.counters.add(counter, amount);
        // A call that was denied at the time has no outcome.
        if call.is_allowed() {
            self.open.entry(call.call.clone().into()).or_default().push((counter, amount));
        }
    }

    /// Adds what a call under another policy has reserved on the draft's counters.
    pub(super) fn add_shared(&mut self, call: &IntentView<'_>) {
        for held in call.reservations.iter().filter(|held| *held.scope != *Scope::Policy.name()) {
            let is_same = |limit: &&LimitRow| {
                *limit.window.name() == *held.window
                    && *limit.scope.name() == *held.scope
                    && self.namespace.counter(&limit.counter) == *held.counter
            };
            if let Some(limit) = self.limits.iter().find(is_same) {
                self.add(call, limit, AmountRange::exactly(held.amount));
            }
        }
    }

    /// Ends a call, and refunds it if it was not sent.
    pub(super) fn settle(&mut self, outcome: &OutcomeView<'_>) {
        // A call that its server has turned away still costs quota.
        let is_unsent =
            outcome.execution() == Execution::DidNotRun && *outcome.status != *"rpc_error";
        // Without a cause, a server that was down may or may not have been reached.
        let may_be_unsent = *outcome.status == *"upstream_down" && outcome.cause.is_none();
        for (counter, amount) in self.open.remove(&*outcome.call).into_iter().flatten() {
            if is_unsent || !outcome.refunds.is_empty() {
                self.counters.refund(counter, amount);
            } else if may_be_unsent {
                self.counters.refund(counter, AmountRange { most: 0, ..amount });
            }
        }
    }
}
