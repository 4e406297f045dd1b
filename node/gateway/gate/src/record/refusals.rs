//! Aggregates rejected requests, so that a looping agent or an attacker cannot fill the disk.
//!
//! Each grant has a budget of rejections. Above it, its calls are still evaluated, but a denial is
//! delayed and only counted. Rejections without their own audit record are counted per second
//! and committed as one command.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;

use tollbook_base::clock::Moment;
use tollbook_policy::limits::NAME_BYTES;
use tollbook_state::command::{CountedDenials, GrantId, RefusedWorkload, RejectionCounts};

use crate::answer::refusal::{Refusal, Unauthenticated};
use crate::limits::Limits;

/// At this many budgets, the fully refilled ones are dropped, which never penalizes a grant.
const BUDGETS_MAX: usize = 65_536;
/// The most distinct (grant, reason) pairs that are counted within a second.
const GRANTS_MAX: usize = 2_048;
/// The most callers with a rejected JWT that are named within a second.
const WORKLOADS_MAX: usize = 16;
/// The most pairs of a tool and a rule that are named for one grant within a second. An agent can
/// make up any number of tool names.
const DENIED_TOOLS_MAX: usize = 16;
/// How long a rejection beyond the budget is held back, which slows a loop down.
pub(crate) const OVER_BUDGET_PAUSE: Duration = Duration::from_millis(250);

/// The budgets and counts of rejected requests.
#[derive(Debug)]
pub(crate) struct Refusals {
    per_second: u32,
    burst: u32,
    sources_max: usize,
    counted: Mutex<RefusalCounts>,
}

#[derive(Debug, Default)]
struct RefusalCounts {
    budgets: BTreeMap<(GrantId, BudgetKind), Budget>,
    grants: BTreeMap<(GrantId, &'static str), u64>,
    strangers: BTreeMap<(String, &'static str, Option<GrantId>), u64>,
    /// By tool and rule.
    denials: BTreeMap<GrantId, BTreeMap<(String, String), u64>>,
    /// The entries of all those maps.
    denial_rows: usize,
    /// By source, reason, issuer and subject.
    workloads: BTreeMap<(String, &'static str, (String, String)), u64>,
}

/// Denials by a lock have a budget of their own, so that a lock on one tool never stops the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum BudgetKind {
    Locked,
    Rejected,
}

/// A token bucket, in thousandths of a rejected request.
#[derive(Clone, Copy, Debug)]
struct Budget {
    milli: u64,
    since: Moment,
}

impl Refusals {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            per_second: limits.refusals_per_second,
            burst: limits.refusals_burst,
            sources_max: limits.sources,
            counted: Mutex::default(),
        }
    }

    /// Whether the grant's requests were rejected faster than each can be recorded.
    pub(crate) fn is_over_budget(&self, grant: GrantId, now: Moment) -> bool {
        self.is_empty((grant, BudgetKind::Rejected), now)
    }

    /// The same for denials by locks.
    pub(crate) fn is_over_lock_budget(&self, grant: GrantId, now: Moment) -> bool {
        self.is_empty((grant, BudgetKind::Locked), now)
    }

    fn is_empty(&self, key: (GrantId, BudgetKind), now: Moment) -> bool {
        let counted = self.counted.lock();
        counted.budgets.get(&key).is_some_and(|budget| self.filled(*budget, now) < 1_000)
    }

    /// Charges a rejected request to the grant's budget. A malformed message is also counted,
    /// because it has no record of its own.
    pub(crate) fn note(&self, grant: GrantId, refusal: &Refusal, now: Moment) {
        let mut counted = self.counted.lock();
        if refusal.is_malformed() {
            count(&mut counted.grants, (grant, refusal.label()), GRANTS_MAX);
        }
        let key = if matches!(refusal, Refusal::CallLocked { .. } | Refusal::Locked) {
            (grant, BudgetKind::Locked)
        } else if refusal.is_charged() {
            (grant, BudgetKind::Rejected)
        } else {
            return;
        };
        if counted.budgets.len() >= BUDGETS_MAX {
            let full = u64::from(self.burst).saturating_mul(1_000);
            counted.budgets.retain(|_, budget| self.filled(*budget, now) < full);
        }
        let full = Budget { milli: u64::from(self.burst).saturating_mul(1_000), since: now };
        let budget = counted.budgets.get(&key).copied().unwrap_or(full);
        // An empty budget goes on filling, so that some rejections of a flood are recorded in full.
        if let Some(milli) = self.filled(budget, now).checked_sub(1_000) {
            counted.budgets.insert(key, Budget { milli, since: now });
        }
    }

    /// Counts a request that failed inside the gateway. It costs no budget.
    pub(crate) fn note_failure(&self, grant: GrantId, reason: &'static str) {
        count(&mut self.counted.lock().grants, (grant, reason), GRANTS_MAX);
    }

    /// Counts a denial that has no record of its own.
    pub(crate) fn note_denial(&self, grant: GrantId, tool: &str, rule: &str) {
        let shortened =
            |text: &str| text.split_at(text.floor_char_boundary(NAME_BYTES)).0.to_owned();
        let key = (shortened(tool), shortened(rule));
        let counted = &mut *self.counted.lock();
        let has_room = counted.denial_rows < GRANTS_MAX;
        let own = counted.denials.entry(grant).or_default();
        if let Some(sum) = own.get_mut(&key) {
            *sum = sum.saturating_add(1);
        } else if has_room && own.len() < DENIED_TOOLS_MAX {
            own.insert(key, 1);
            counted.denial_rows += 1;
        } else {
            count(&mut counted.grants, (grant, "over_budget"), GRANTS_MAX);
        }
    }

    pub(crate) fn take_denials(&self) -> Vec<CountedDenials> {
        let mut counted = self.counted.lock();
        counted.denial_rows = 0;
        let all = std::mem::take(&mut counted.denials).into_iter().flat_map(|(grant, own)| {
            own.into_iter().map(move |((tool, rule), count)| CountedDenials {
                grant,
                tool,
                rule,
                count,
            })
        });
        all.collect()
    }

    /// Counts a failed authentication of `source`.
    pub(crate) fn note_unauthenticated(&self, source: IpAddr, reason: &Unauthenticated) {
        let mut counted = self.counted.lock();
        let key = (network(source), reason.reason(), reason.grant());
        let known = counted.strangers.contains_key(&key);
        // Sources beyond the limit share one bucket.
        let key = if known || counted.strangers.len() < self.sources_max {
            key
        } else {
            ("other".to_owned(), reason.reason(), None)
        };
        let sum = counted.strangers.entry(key).or_insert(0);
        *sum = sum.saturating_add(1);
    }

    /// Counts a rejected JWT whose caller is known. Returns false if there are too many callers.
    pub(crate) fn note_workload(
        &self,
        source: IpAddr,
        reason: &'static str,
        caller: &(String, String),
    ) -> bool {
        let mut counted = self.counted.lock();
        let key = (network(source), reason, caller.clone());
        let has_room =
            counted.workloads.len() < WORKLOADS_MAX || counted.workloads.contains_key(&key);
        if has_room {
            let sum = counted.workloads.entry(key).or_insert(0);
            *sum = sum.saturating_add(1);
        }
        has_room
    }

    pub(crate) fn take_workloads(&self) -> Vec<RefusedWorkload> {
        let counts = std::mem::take(&mut self.counted.lock().workloads).into_iter();
        let refused = counts.map(|((source, reason, (issuer, subject)), count)| RefusedWorkload {
            source,
            reason: reason.to_owned(),
            issuer,
            subject,
            count,
        });
        refused.collect()
    }

    /// Takes the counts since the last call, if there are any.
    pub(crate) fn take(&self) -> Option<RejectionCounts> {
        let mut counted = self.counted.lock();
        let grants = std::mem::take(&mut counted.grants);
        let strangers = std::mem::take(&mut counted.strangers);
        drop(counted);
        if grants.is_empty() && strangers.is_empty() {
            return None;
        }
        let grant =
            |((grant, reason), sum): ((GrantId, &str), u64)| (grant, reason.to_owned(), sum);
        let stranger = |((source, reason, grant), sum): ((String, &str, _), u64)| {
            (source, reason.to_owned(), grant, sum)
        };
        Some(RejectionCounts {
            grants: grants.into_iter().map(grant).collect(),
            strangers: strangers.into_iter().map(stranger).collect(),
        })
    }

    fn filled(&self, budget: Budget, now: Moment) -> u64 {
        let passed_ms = now.micros_since(budget.since) / 1_000;
        let more = passed_ms.saturating_mul(u64::from(self.per_second));
        budget.milli.saturating_add(more).min(u64::from(self.burst).saturating_mul(1_000))
    }
}

fn count(
    counts: &mut BTreeMap<(GrantId, &'static str), u64>,
    key: (GrantId, &'static str),
    keys_max: usize,
) {
    if counts.len() < keys_max || counts.contains_key(&key) {
        let sum = counts.entry(key).or_insert(0);
        *sum = sum.saturating_add(1);
    }
}

/// The /24 or /48 that an address belongs to.
fn network(source: IpAddr) -> String {
    match source.to_canonical() {
        IpAddr::V4(address) => {
            let [a, b, c, _] = address.octets();
            format!("{a}.{b}.{c}.0/24")
        }
        IpAddr::V6(address) => {
            let [a, b, c, ..] = address.segments();
            format!("{a:x}:{b:x}:{c:x}::/48")
        }
    }
}

/// How often the counts of rejected requests are committed.
pub(crate) const REFUSALS_COMMITTED_EVERY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;
    use tollbook_base::clock::Clock;

    fn refusals() -> (Refusals, Moment) {
        let limits = Limits { refusals_burst: 3, refusals_per_second: 2, ..Limits::default() };
        (Refusals::new(&limits), Clock::default().moment())
    }

    const GRANT: GrantId = GrantId(*b"abcdefghijkl");

    fn denied() -> Refusal {
        Refusal::Denied {
            message: "no".to_owned(),
            advice: String::new(),
            position: None,
            is_pending: false,
        }
    }

    #[test]
    fn a_spent_budget_refills_although_the_flood_goes_on() {
        let (refusals, start) = refusals();
        for _ in 0..3 {
            assert!(!refusals.is_over_budget(GRANT, start));
            refusals.note(GRANT, &denied(), start);
        }
        assert!(!refusals.is_over_budget(GrantId([b'x'; 12]), start));
        for now in (0..5).map(|step| start.after(Duration::from_millis(step * 100))) {
            assert!(refusals.is_over_budget(GRANT, now));
            refusals.note(GRANT, &denied(), now);
        }
        assert!(!refusals.is_over_budget(GRANT, start.after(Duration::from_millis(500))));
    }

    #[test]
    fn allowed_calls_and_outages_cost_no_budget() {
        let (refusals, start) = refusals();
        for _ in 0..10 {
            refusals.note(GRANT, &Refusal::NoQuorum, start);
            refusals.note(GRANT, &Refusal::UpstreamDown, start);
        }
        assert!(!refusals.is_over_budget(GRANT, start));
        assert_eq!(refusals.take(), None);
    }

    #[test]
    fn a_flood_of_made_up_tools_takes_few_rows_and_loses_no_count() {
        let (refusals, _) = refusals();
        for number in 0..1_000 {
            refusals.note_denial(GRANT, &format!("tool{}", number % 100), "/default");
        }
        let named = refusals.take_denials();
        assert_eq!(Vec::from_iter(named.iter().map(|it| it.count)), [10; DENIED_TOOLS_MAX]);
        assert_eq!(refusals.take().unwrap().grants, [(GRANT, "over_budget".to_owned(), 840)]);
        assert_eq!(refusals.take_denials(), []);
    }

    #[test]
    fn unauthenticated_sources_beyond_the_limit_share_a_bucket() {
        let limits = Limits { sources: 2, ..Limits::default() };
        let refusals = Refusals::new(&limits);
        for last in 0..5_u8 {
            let source = IpAddr::from([10, 0, last, 1]);
            refusals.note_unauthenticated(source, &Unauthenticated::Unknown);
        }
        let taken = refusals.take().unwrap();
        let rows: Vec<_> =
            taken.strangers.iter().map(|(source, _, _, sum)| (source.as_str(), *sum)).collect();
        assert_eq!(rows, [("10.0.0.0/24", 1), ("10.0.1.0/24", 1), ("other", 3)]);
        assert_eq!(network("2001:db8:1:2::3".parse().unwrap()), "2001:db8:1::/48");
    }
}
