//! Recomputes a draft policy's rate limits and quotas from the audit log's timestamps. An
//! inconclusive call may or may not have been charged, so each counter has a minimum and a maximum.

use std::collections::{BTreeMap, HashMap};

use tollbook_audit::execution::Execution;
use tollbook_audit::namespaces::Namespace;
use tollbook_policy::{Charge, LimitRow, Policy, Scope, Window};
use tollbook_state::command::{self, Micros};
use tollbook_state::windows::{Span, span};

use super::RecordedCall;

/// The window's end comes first, so that expired counters are easy to drop.
type CounterName<'p> = (Micros, Window, Scope, &'p str, String);

#[derive(Clone, Copy, Debug, Default)]
struct UsedRange {
    least: u64,
    most: u64,
}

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
    counters: BTreeMap<CounterName<'p>, UsedRange>,
    /// The charges of the calls that have no outcome yet.
    open: HashMap<String, Vec<(CounterName<'p>, UsedRange)>>,
}

fn window_at(window: Window, time: Micros) -> Span {
    let window = match window {
        Window::Minute => command::Window::Minute,
        Window::Hour => command::Window::Hour,
        Window::Day => command::Window::Day,
        Window::Month => command::Window::Month,
    };
    span(window, time)
}

fn name_of<'p>(limit: &'p LimitRow, call: &RecordedCall) -> CounterName<'p> {
    let account = match limit.scope {
        Scope::Grant => call.grant.clone(),
        Scope::Policy => String::new(),
        Scope::Server => call.server.clone(),
        Scope::Owner => match &call.owner {
            Some(owner) => tollbook_state::UserKey::of(owner).into(),
            None => call.grant.clone(),
        },
    };
    (
        window_at(limit.window, Micros(call.t)).end,
        limit.window,
        limit.scope,
        &limit.counter,
        account,
    )
}

impl<'p> LimitReplay<'p> {
    pub(super) fn new(draft: &'p Policy, namespace: Namespace<'p>) -> Self {
        Self { limits: draft.limits(), namespace, counters: BTreeMap::new(), open: HashMap::new() }
    }

    pub(super) fn begins(&self, since: Micros) -> Micros {
        self.limits
            .iter()
            .map(|limit| window_at(limit.window, since).start)
            .fold(since, Micros::min)
    }

    /// A call that continues another one is not charged again.
    fn limit_of(&self, call: &RecordedCall, charge: &Charge) -> Option<&'p LimitRow> {
        if call.resumes.is_none() { self.limits.get(charge.limit as usize) } else { None }
    }

    pub(super) fn room(&self, call: &RecordedCall, charges: &[Charge]) -> Room {
        let mut room = Room::Enough;
        for charge in charges {
            let Some(limit) = self.limit_of(call, charge) else {
                continue;
            };
            let used = self.counters.get(&name_of(limit, call)).copied().unwrap_or_default();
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

    pub(super) fn charge(&mut self, call: &RecordedCall, charges: &[Charge], is_sure: bool) {
        for charge in charges {
            if let Some(limit) = self.limit_of(call, charge) {
                let most = charge.amount.unwrap_or(limit.max);
                self.add(call, limit, UsedRange { least: if is_sure { most } else { 0 }, most });
            }
        }
    }

    fn add(&mut self, call: &RecordedCall, limit: &'p LimitRow, amount: UsedRange) {
        while self.counters.first_key_value().is_some_and(|((end, ..), _)| end.0 <= call.t) {
            self.counters.pop_first();
        }
        let name = name_of(limit, call);
        let used = self.counters.entry(name.clone()).or_default();
        used.least = used.least.saturating_add(amount.least);
        used.most = used.most.saturating_add(amount.most);
        // A call that was denied at the time has no outcome.
        if call.rule.is_none() {
            self.open.entry(call.call.clone()).or_default().push((name, amount));
        }
    }

    pub(super) fn observe(&mut self, record: &RecordedCall) {
        for held in record.reservations.iter().filter(|held| held.scope != Scope::Policy.name()) {
            let is_same = |limit: &&LimitRow| {
                limit.window.name() == held.window
                    && limit.scope.name() == held.scope
                    && self.namespace.counter(&limit.counter) == held.counter
            };
            if let Some(limit) = self.limits.iter().find(is_same) {
                self.add(record, limit, UsedRange { least: held.amount, most: held.amount });
            }
        }
        let Some(status) = record.status.as_deref() else {
            return;
        };
        let execution = Execution::of(status, record.cause.as_deref());
        // A call that its server has turned away still costs quota.
        let is_unsent = execution == Execution::DidNotRun && status != "rpc_error";
        let is_refunded = is_unsent || !record.refunds.is_empty();
        for (name, amount) in self.open.remove(&record.call).into_iter().flatten() {
            let Some(used) = self.counters.get_mut(&name) else {
                continue;
            };
            // Without a cause, a server that was down may or may not have been reached.
            if is_refunded || (status == "upstream_down" && record.cause.is_none()) {
                used.least = used.least.saturating_sub(amount.least);
            }
            if is_refunded {
                used.most = used.most.saturating_sub(amount.most);
            }
        }
    }
}
