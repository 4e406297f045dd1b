//! Recomputes quota counters from the policy's charges, and compares them with the reservations.

use std::collections::HashMap;

use tollbook_audit::namespaces::{Namespace, guardrail_in};
use tollbook_audit::record::ParsedReservation;
use tollbook_policy::{Charge, LimitRow};
use tollbook_policy::{PolicyStack, StackLayer};

use super::records::{CheckedIntent, CheckedOutcome};
use super::report::{CallFindings, UncheckedReason, ViolationKind};
use crate::quota_counters::{
    AmountRange, CounterOwner, CounterWindow, QuotaCounters, window_start,
};

/// The most calls with several input rounds that are tracked. Later ones are reported as unchecked.
const RESUMED_MAX: usize = 1 << 20;

/// The amount that one call holds on one counter.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuotaHold {
    counter: CounterWindow,
    amount: u64,
}

/// The calls that a later input round resumes, each with its holds once it has ended.
#[derive(Debug, Default)]
pub(super) struct ResumedCalls(HashMap<Box<str>, Option<Vec<QuotaHold>>>);

impl ResumedCalls {
    /// Registers the call that an intent resumes, if any.
    pub(super) fn note(&mut self, intent: &str) {
        if self.0.len() < RESUMED_MAX
            && let Some(call) = super::records::resumed_by(intent)
        {
            self.0.insert(call.into(), None);
        }
    }
}

/// How far back the records cover the calls of one grant, and of all grants.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuotaCoverage {
    /// The records have all of the grant's own calls from this time on.
    pub(super) own_from: u64,
    /// The records have all grants' calls from this time on; `None` in a partial export.
    pub(super) all_from: Option<u64>,
}

/// The charges of one call.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallCharges<'a> {
    pub(super) policy: &'a PolicyStack,
    pub(super) charges: &'a [Charge],
    /// If false, a charge without an amount uses the amount in the record.
    pub(super) are_arguments_known: bool,
}

impl<'a> CallCharges<'a> {
    fn namespace_of(self, row: u32) -> Namespace<'a> {
        let guardrail = self.policy.guardrail(StackLayer::split(row).0);
        guardrail.map_or_else(
            || Namespace::of_team(self.policy.namespace()),
            |it| Namespace::Guardrail(&it.name),
        )
    }
}

#[derive(Debug, Default)]
pub(super) struct QuotaLedger {
    counters: QuotaCounters,
    resumed: ResumedCalls,
}

impl QuotaLedger {
    pub(super) fn new(resumed: ResumedCalls) -> Self {
        Self { resumed, ..Self::default() }
    }

    /// Charges an allowed call. Returns its holds, including those taken over from an earlier
    /// round, and the rows of the limits that only a valid approval lets it exceed.
    pub(super) fn charge(
        &mut self,
        intent: &CheckedIntent<'_>,
        call: CallCharges<'_>,
        coverage: QuotaCoverage,
        found: &mut CallFindings,
    ) -> (Vec<QuotaHold>, Vec<u32>) {
        let earlier = intent.resumes.as_deref().map(|call| self.take_round(call));
        let is_round_known = !matches!(earlier, Some(None));
        if !is_round_known {
            found.cannot_check(UncheckedReason::EarlierCalls);
        }
        let mut earlier = earlier.flatten().unwrap_or_default();
        let mut recorded = Vec::from_iter(intent.reservations.iter());
        let mut holds = Vec::new();
        let mut exceeded = Vec::new();
        for charge in call.charges {
            let Some(limit) = call.policy.limit(charge.limit) else {
                continue;
            };
            let window_start = window_start(limit.window, intent.t);
            let namespace = call.namespace_of(charge.limit);
            let stored_name = namespace.counter(&limit.counter);
            let names = (limit.scope.name(), limit.window.name(), &*stored_name);
            let counter = self.find(intent, names, window_start);
            let is_it = |one: &ParsedReservation<'_>| {
                names_of(one) == names && one.window_start.0 == window_start
            };
            let at = recorded.iter().position(is_it);
            let reserved = at.and_then(|at| recorded.get(at)).map(|one| one.amount);
            let due = match charge.amount {
                Some(amount) if is_round_known => {
                    let paid = take_held(&mut earlier, counter, amount, &mut holds);
                    if paid > 0 && paid == amount {
                        continue;
                    }
                    amount - paid
                }
                None if call.are_arguments_known => {
                    let reason = format!(
                        "the limit `{}` cannot read its amount",
                        namespace.rule(&limit.rule)
                    );
                    found.violates(ViolationKind::Quota, reason);
                    continue;
                }
                Some(_) | None => {
                    take_held(&mut earlier, counter, u64::MAX, &mut holds);
                    let Some(reserved) = reserved else { continue };
                    reserved
                }
            };
            if let Some(at) = at {
                recorded.remove(at);
            }
            let total = self.counters.add(counter, AmountRange::exactly(due)).least;
            holds.push(QuotaHold { counter, amount: due });
            let may_exceed = limit.asks && intent.request.is_some();
            exceeded.extend((may_exceed && total > limit.max).then_some(charge.limit));
            check(limit, namespace, may_exceed, due, reserved, total, found);
            if let Some(reason) = coverage.gap(names.0, intent, window_start) {
                found.cannot_check(reason);
            }
        }
        (holds, exceeded)
    }

    /// Charges the amounts in the call's record, for a call whose policy is unknown.
    pub(super) fn charge_as_recorded(&mut self, intent: &CheckedIntent<'_>) -> Vec<QuotaHold> {
        let earlier = intent.resumes.as_deref().and_then(|call| self.take_round(call));
        let mut holds = earlier.unwrap_or_default();
        for one in intent.reservations.iter() {
            let counter = self.find(intent, names_of(&one), one.window_start.0);
            self.counters.add(counter, AmountRange::exactly(one.amount));
            holds.push(QuotaHold { counter, amount: one.amount });
        }
        holds
    }

    /// Ends a call. A refund counts only for a call that was not sent, and only up to its holds.
    pub(super) fn settle(&mut self, outcome: &CheckedOutcome<'_>, mut holds: Vec<QuotaHold>) {
        if outcome.may_be_unsent() && !outcome.refunds.is_empty() {
            for hold in holds.drain(..) {
                self.counters.refund(hold.counter, AmountRange::exactly(hold.amount));
            }
        }
        if let Some(round) = self.resumed.0.get_mut(&*outcome.call) {
            *round = Some(holds);
        }
    }

    /// Whether a later input round resumes this call.
    pub(super) fn is_resumed(&self, call: &str) -> bool {
        self.resumed.0.contains_key(call)
    }

    /// Takes the holds of an earlier round, so that they pay for only one further round.
    fn take_round(&mut self, call: &str) -> Option<Vec<QuotaHold>> {
        let mut holds = self.resumed.0.get_mut(call)?.as_mut().map(std::mem::take)?;
        for hold in &mut holds {
            hold.counter = self.counters.after_renames(hold.counter);
        }
        Some(holds)
    }

    /// Adds a user's counters to those of their new name.
    pub(super) fn rename(&mut self, from: &str, to: &str) {
        self.counters.rename(from, to);
    }

    fn find(
        &mut self,
        intent: &CheckedIntent<'_>,
        names: (&str, &str, &str),
        window_start: u64,
    ) -> CounterWindow {
        let (scope, window, counter) = names;
        let owner = match (scope, &intent.owner, &intent.policy) {
            ("owner", Some(owner), _) => CounterOwner::User(owner),
            ("owner", None, _) => CounterOwner::Other(scope, intent.token_holder()),
            ("policy", _, Some(policy)) => {
                CounterOwner::Other(scope, guardrail_in(counter).unwrap_or(&policy.name))
            }
            ("server", ..) => CounterOwner::Other(scope, &intent.server),
            _ => CounterOwner::Other(scope, &intent.grant),
        };
        self.counters.find(owner, counter, window, window_start)
    }
}

/// The scope, the window and the counter of a reservation.
fn names_of<'r>(reservation: &'r ParsedReservation<'_>) -> (&'r str, &'r str, &'r str) {
    (&reservation.scope, &reservation.window, &reservation.counter)
}

impl QuotaCoverage {
    /// Why a counter may be higher than these records say.
    pub(super) fn gap(
        self,
        scope: &str,
        intent: &CheckedIntent<'_>,
        window_start: u64,
    ) -> Option<UncheckedReason> {
        let is_own = scope == "grant" || (scope == "owner" && intent.is_own_owner());
        match if is_own { Some(self.own_from) } else { self.all_from } {
            None => Some(UncheckedReason::SharedQuota),
            Some(from) => (window_start < from).then_some(UncheckedReason::EarlierCalls),
        }
    }
}

fn check(
    limit: &LimitRow,
    namespace: Namespace<'_>,
    may_exceed: bool,
    due: u64,
    reserved: Option<u64>,
    total: u64,
    found: &mut CallFindings,
) {
    let rule = || namespace.rule(&limit.rule);
    let reserved = reserved.unwrap_or(0);
    if total > limit.max && !may_exceed {
        found.violates(ViolationKind::Quota, excess(limit, &rule(), total));
    } else if reserved < due {
        let rule = rule();
        let unit = unit(limit);
        let reason = format!("the limit `{rule}` was charged {reserved} instead of {due}{unit}");
        found.violates(ViolationKind::Quota, reason);
    }
}

/// With `decimals`, amounts are in the unit that ends the counter's name.
fn unit(limit: &LimitRow) -> &str {
    limit.counter.rfind(" (in 0.").and_then(|at| limit.counter.get(at..)).unwrap_or_default()
}

/// Says that a call has exceeded a limit.
pub(super) fn excess(limit: &LimitRow, rule: &str, total: u64) -> String {
    let max = limit.max;
    let unit = unit(limit);
    let window = limit.window.name();
    let unless = if limit.asks { " without approval" } else { "" };
    format!(
        "the limit `{rule}` allows {max}{unit} per {window}{unless}, and this call made it {total}"
    )
}

/// A call that resumes after the user's input reuses the quota that it held before. This moves up
/// to `amount` from the largest such hold on this counter to `holds`, and returns how much.
fn take_held(
    earlier: &mut [QuotaHold],
    window: CounterWindow,
    amount: u64,
    holds: &mut Vec<QuotaHold>,
) -> u64 {
    let same = earlier.iter_mut().filter(|hold| hold.counter.counter == window.counter);
    let Some(hold) = same.max_by_key(|hold| hold.amount) else {
        return 0;
    };
    let amount = amount.min(hold.amount);
    hold.amount -= amount;
    holds.push(QuotaHold { amount, ..*hold });
    amount
}
