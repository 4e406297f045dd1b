//! The first pass: computes a report's totals and finds the calls whose outcome comes late.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use blake3::Hasher;

use super::actors::ActorNames;
use super::approvers::RecentApprovers;
use super::events::evicted_before;
use super::row::OutcomeFields;
use super::scope::EvidenceScope;
use super::show::{count, plural};
use super::summary::OversightTotals;
use tollbook_audit::dir::LogRecord;
use tollbook_audit::execution::Execution;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{IntentDecision, RecordKind, RecordText, RecordView};
use tollbook_audit::record::Micros;

/// The most bytes of records that the second pass queues while it waits for an outcome. The first
/// pass saves the outcomes that are further away.
pub(super) const WAITING_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The most names in each count of tools, rules or statuses. Clients choose some of the names.
const NAMES_MAX: usize = 1024;
/// The most bars in the timeline.
pub(super) const BARS_MAX: u64 = 60;

/// A call's decision, as a report counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CountedDecision {
    Allow,
    /// The call was stopped until an approver decides. Its record has the verdict `deny`.
    Ask,
    Deny,
}

impl CountedDecision {
    pub(super) fn of(verdict: IntentDecision, reason: Option<&str>) -> Self {
        match verdict {
            IntentDecision::Allow => Self::Allow,
            IntentDecision::Deny if reason == Some("ask") => Self::Ask,
            IntentDecision::Deny => Self::Deny,
        }
    }
}

/// Calls that were allowed, denied, or sent for approval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DecisionCounts {
    pub(super) allowed: u64,
    pub(super) denied: u64,
    pub(super) asked: u64,
}

/// The totals of one grant's records.
#[derive(Clone, Debug, Default)]
pub(super) struct GrantTotals {
    /// The grant's newest name.
    pub(super) label: Option<String>,
    /// The grant's first and last sequence number, and the number of gaps between them.
    pub(super) first_gs: u64,
    pub(super) last_gs: u64,
    pub(super) gaps: u64,
    pub(super) calls: DecisionCounts,
    /// Allowed calls with an outcome, even if it came after the report's period.
    pub(super) ended: u64,
    pub(super) outcomes: u64,
    pub(super) lists: u64,
    pub(super) refused: u64,
}

/// How the allowed calls ended.
#[derive(Clone, Debug, Default)]
pub(super) struct OutcomeTotals {
    pub(super) statuses: CallsByName,
    pub(super) executions: CallsByName,
}

/// The calls, counted in each way that a report shows.
#[derive(Clone, Debug, Default)]
pub(super) struct CallTables {
    pub(super) servers: CallsByName,
    /// By the grant's owner, or else its name.
    pub(super) users: CallsByName,
    pub(super) tools: CallsByName,
    pub(super) rules: CallsByName,
}

#[derive(Clone, Debug, Default)]
pub(super) struct EvidenceTotals {
    /// By ID, as written in records.
    pub(super) grants: BTreeMap<String, GrantTotals>,
    pub(super) calls: CallTables,
    pub(super) ends: OutcomeTotals,
    pub(super) timeline: Timeline,
    pub(super) oversight: OversightTotals,
    pub(super) actors: ActorNames,
    pub(super) earlier: EarlierRecords,
    /// The number of rows in the report.
    pub(super) rows: u64,
    /// The index range that contains all of the report's records.
    pub(super) range: Range<u64>,
    /// The number of records that a signed checkpoint covers.
    signed: u64,
    /// Outcomes that are too distant to wait for, or missing (`None`), by the index of their
    /// intent.
    pub(super) far: BTreeMap<u64, Option<OutcomeFields>>,
    /// A hash of the report's records, so that the second pass can detect a change.
    pub(super) sum: Hasher,
    open: BTreeMap<String, UnendedIntent>,
    /// The total size so far of the records that have a row.
    bytes: u64,
}

/// What a report needs to know about the records before its own.
#[derive(Clone, Debug, Default)]
pub(super) struct EarlierRecords {
    /// The approvals before the report's first record, whose calls may be in the report.
    pub(super) approvers: RecentApprovers,
    /// The indexes before which the log's records were evicted to the archive, and deleted.
    pub(super) evicted: u64,
    pub(super) deleted: u64,
}

#[derive(Clone, Debug)]
struct UnendedIntent {
    index: u64,
    /// The value of `EvidenceTotals::bytes` before this intent.
    bytes: u64,
    /// A hook call's first outcome, which counts only if no other follows.
    not_reported: Option<OutcomeFields>,
}

impl DecisionCounts {
    pub(super) const fn total(self) -> u64 {
        self.allowed + self.denied + self.asked
    }

    /// `17`, or `16, 15 denied` where the decisions differ.
    pub(super) fn shown(self) -> String {
        let mut parts = Vec::from([count(self.total())]);
        if self.denied > 0 && self.denied < self.total() {
            parts.push(format!("{} denied", count(self.denied)));
        }
        if self.asked > 0 {
            parts.push(format!("{} for approval", count(self.asked)));
        }
        parts.join(", ")
    }

    /// `3 allowed, 1 denied`, and the calls that were sent for approval, if there are any.
    pub(super) fn sentence(self) -> String {
        let allowed = count(self.allowed);
        let denied = count(self.denied);
        match self.asked {
            0 => format!("{allowed} allowed, {denied} denied"),
            asked => {
                format!("{allowed} allowed, {denied} denied, {} sent for approval", count(asked))
            }
        }
    }

    const fn add(&mut self, verdict: CountedDecision) {
        match verdict {
            CountedDecision::Allow => self.allowed += 1,
            CountedDecision::Ask => self.asked += 1,
            CountedDecision::Deny => self.denied += 1,
        }
    }

    const fn join(&mut self, other: Self) {
        self.allowed += other.allowed;
        self.denied += other.denied;
        self.asked += other.asked;
    }
}

impl GrantTotals {
    pub(super) const fn open(&self) -> u64 {
        self.calls.allowed.saturating_sub(self.ended)
    }

    fn sequence(&mut self, gs: u64) {
        if self.first_gs == 0 {
            self.first_gs = gs;
        } else if Some(gs) != self.last_gs.checked_add(1) {
            self.gaps += 1;
        }
        self.last_gs = gs;
    }

    /// `1 to 9 without a gap`
    pub(super) fn run(&self) -> String {
        let gaps = match self.gaps {
            0 => "without a gap".into(),
            gaps => format!("WITH {}", plural(gaps, "GAP")),
        };
        format!("{} to {} {gaps}", count(self.first_gs), count(self.last_gs))
    }

    pub(super) fn sentence(&self) -> String {
        format!(
            "records {}: {}, {}, {}, {}; {}; {} ended, {} open",
            self.run(),
            plural(self.calls.total(), "intent"),
            plural(self.outcomes, "outcome"),
            plural(self.lists, "list"),
            plural(self.refused, "rejected request"),
            self.calls.sentence(),
            count(self.ended),
            count(self.open()),
        )
    }
}

impl EvidenceTotals {
    pub(super) fn new(signed: u64) -> Self {
        Self { signed, ..Self::default() }
    }

    /// Adds the next record of the log.
    pub(super) fn add(
        &mut self,
        scope: &EvidenceScope,
        LogRecord { index, digest, .. }: LogRecord<'_>,
        view: &RecordView<'_>,
    ) {
        let record = view.text;
        let answers = view.kind == RecordKind::Outcome && self.end(index, record, view);
        if answers {
            self.sum.update(digest);
        }
        self.actors.add(view, record);
        if view.t < scope.until {
            self.oversight.two_person.add(view, record, scope.is_in_time(view.t));
        }
        match (evicted_before(view, record), view.pruned) {
            (Some(before), _) => self.earlier.evicted = self.earlier.evicted.max(before),
            (None, before) => self.earlier.deleted = self.earlier.deleted.max(before.unwrap_or(0)),
        }
        if !scope.is_in_time(view.t) || !scope.touches(index, view, record) {
            if self.rows == 0 {
                self.earlier.approvers.add(view, record);
            }
            return;
        }
        if self.rows == 0 {
            self.range.start = index;
        }
        self.range.end = index + 1;
        if let Some(grant) = view.grant {
            self.enter(grant, view);
        }
        if answers {
            return;
        }
        self.sum.update(digest);
        self.rows += 1;
        self.oversight.add(index, view, record, &self.actors);
        if view.kind == RecordKind::Intent {
            self.intent(index, record, view);
        }
        self.bytes += u64::try_from(record.len()).unwrap_or(u64::MAX);
    }

    /// Call after the last record, to mark the open calls as having no outcome.
    pub(super) fn finish(&mut self) {
        for open in std::mem::take(&mut self.open).into_values() {
            self.stop_waiting(open);
        }
    }

    fn stop_waiting(&mut self, open: UnendedIntent) {
        if let Some(ended) = &open.not_reported {
            self.ends.statuses.add(&ended.status, CountedDecision::Allow);
        }
        self.ends.executions.add(Execution::MayHaveRun.name(), CountedDecision::Allow);
        self.far.insert(open.index, open.not_reported);
    }

    pub(super) fn calls(&self) -> DecisionCounts {
        let mut calls = DecisionCounts::default();
        self.grants.values().for_each(|ledger| calls.join(ledger.calls));
        calls
    }

    pub(super) fn open(&self) -> u64 {
        self.grants.values().map(GrantTotals::open).sum()
    }

    pub(super) fn label(&self, grant: &str) -> Option<&str> {
        self.grants.get(grant)?.label.as_deref()
    }

    /// Whether an outcome ends a call of this report.
    fn end(&mut self, index: u64, record: &str, view: &RecordView<'_>) -> bool {
        let Some(call) = view.call else { return false };
        let Some(open) = self.open.get_mut(call.raw()) else {
            return false;
        };
        let Some(ended) = OutcomeFields::of_call(index, record, view) else {
            return false;
        };
        if let Some(ledger) = view.grant.and_then(|grant| self.grants.get_mut(grant.raw())) {
            ledger.ended += u64::from(open.not_reported.is_none());
        }
        self.range.end = index + 1;
        if ended.is_not_reported() {
            open.not_reported = Some(ended);
            return true;
        }
        self.ends.statuses.add(&ended.status, CountedDecision::Allow);
        self.ends.executions.add(ended.execution.name(), CountedDecision::Allow);
        if self.bytes - open.bytes > WAITING_BYTES_MAX {
            self.far.insert(open.index, Some(ended));
        }
        self.open.remove(call.raw());
        true
    }

    fn enter(&mut self, grant: RecordText<'_>, view: &RecordView<'_>) {
        // A failed authentication has no sequence number, and must not create totals for a grant.
        let Some(gs) = view.gs else { return };
        if !self.grants.contains_key(grant.raw()) {
            self.grants.insert(grant.raw().into(), GrantTotals::default());
        }
        let Some(ledger) = self.grants.get_mut(grant.raw()) else {
            return;
        };
        ledger.sequence(gs);
        ledger.outcomes += u64::from(view.kind == RecordKind::Outcome);
        ledger.lists += u64::from(view.kind == RecordKind::List);
        ledger.refused += u64::from(view.kind == RecordKind::Refused);
    }

    fn intent(&mut self, index: u64, record: &str, view: &RecordView<'_>) {
        let (Some(call), Some(grant), Some(verdict)) = (view.call, view.grant, view.verdict) else {
            return;
        };
        let fields = Fields::of(record);
        let text = |name| fields.text(name).map(RecordText::decode);
        let verdict = CountedDecision::of(verdict, text("reason").as_deref());
        if let Some(ledger) = self.grants.get_mut(grant.raw()) {
            ledger.calls.add(verdict);
            // An unsigned record must not change the name under which signed calls appear.
            let label = if index < self.signed || self.signed == 0 { text("label") } else { None };
            if label.is_some() && label.as_deref() != ledger.label.as_deref() {
                ledger.label = label.map(Cow::into_owned);
            }
        }
        let what = text("tool").or_else(|| text("method")).unwrap_or_default();
        let server = text("server_name").unwrap_or_default();
        self.calls.tools.add(&[&server, ": ", &what].concat(), verdict);
        self.calls.servers.add(&server, verdict);
        match text("owner").filter(|owner| !owner.is_empty()) {
            Some(owner) => self.calls.users.add(&owner, verdict),
            None => {
                self.calls
                    .users
                    .add(&["grant ", &text("label").unwrap_or_default()].concat(), verdict);
            }
        }
        self.timeline.add(view.t, verdict);
        match verdict {
            CountedDecision::Ask => {}
            CountedDecision::Deny => {
                self.calls.rules.add(&text("rule").unwrap_or_default(), verdict);
            }
            CountedDecision::Allow => {
                let open = UnendedIntent { index, bytes: self.bytes, not_reported: None };
                // Only in an invalid log: the earlier intent with this ID gets no outcome.
                if let Some(former) = self.open.insert(call.raw().into(), open) {
                    self.stop_waiting(former);
                }
            }
        }
    }
}

/// Calls by name.
#[derive(Clone, Debug, Default)]
pub(super) struct CallsByName {
    named: BTreeMap<String, DecisionCounts>,
    /// The total for names that appeared after `NAMES_MAX` was reached.
    others: DecisionCounts,
}

impl CallsByName {
    fn add(&mut self, name: &str, verdict: CountedDecision) {
        if let Some(calls) = self.named.get_mut(name) {
            calls.add(verdict);
        } else if self.named.len() < NAMES_MAX {
            self.named.entry(name.to_owned()).or_default().add(verdict);
        } else {
            self.others.add(verdict);
        }
    }

    /// The most frequent first, at most `limit` of them, and the sum of all others.
    pub(super) fn top(&self, limit: usize) -> (Vec<(&str, DecisionCounts)>, DecisionCounts) {
        let named = self.named.iter();
        let mut named: Vec<(&str, DecisionCounts)> =
            named.map(|(name, of)| (name.as_str(), *of)).collect();
        named.sort_by_key(|(_, calls)| std::cmp::Reverse(calls.total()));
        let mut others = self.others;
        let rest = named.iter().skip(limit);
        rest.for_each(|(_, calls)| others.join(*calls));
        named.truncate(limit);
        (named, others)
    }
}

/// Calls by time, in at most `BARS_MAX` equal intervals. The interval grows with the time span.
#[derive(Clone, Debug, Default)]
pub(super) struct Timeline {
    step: usize,
    bars: BTreeMap<u64, DecisionCounts>,
}

/// Bar lengths in seconds. Each divides the next, so that bars can be merged.
const STEPS: [(u64, &str); 12] = [
    (1, "1 second"),
    (10, "10 seconds"),
    (60, "1 minute"),
    (600, "10 minutes"),
    (3_600, "1 hour"),
    (21_600, "6 hours"),
    (86_400, "1 day"),
    (604_800, "1 week"),
    (2_419_200, "4 weeks"),
    (31_449_600, "52 weeks"),
    (3_144_960_000, "5,200 weeks"),
    // A tampered log may contain any time, so the last step covers the whole range.
    (u64::MAX / 1_000_000, "all time"),
];

impl Timeline {
    fn add(&mut self, t: Micros, verdict: CountedDecision) {
        let at = t.0 / self.step_us();
        self.bars.entry(at).or_default().add(verdict);
        while self.length() > BARS_MAX {
            let former = self.step_us();
            self.step += 1;
            let step = self.step_us();
            for (at, calls) in std::mem::take(&mut self.bars) {
                let at = at.saturating_mul(former) / step;
                self.bars.entry(at).or_default().join(calls);
            }
        }
    }

    fn step_us(&self) -> u64 {
        STEPS.get(self.step).map_or(u64::MAX, |(s, _)| s * 1_000_000)
    }

    /// How long a bar is, in words.
    pub(super) fn step(&self) -> &'static str {
        STEPS.get(self.step).map_or("", |(_, name)| name)
    }

    /// The number of bars from the first to the last, including empty ones.
    pub(super) fn length(&self) -> u64 {
        let ends = (self.bars.first_key_value(), self.bars.last_key_value());
        let (Some((first, _)), Some((last, _))) = ends else {
            return 0;
        };
        (last - first).saturating_add(1)
    }

    /// The position, start time and calls of each bar that is not empty.
    pub(super) fn bars(&self) -> impl Iterator<Item = (u64, Micros, DecisionCounts)> {
        let first = self.bars.first_key_value().map_or(0, |(first, _)| *first);
        let step = self.step_us();
        let bars = self.bars.iter();
        bars.map(move |(at, calls)| (at - first, Micros(at.saturating_mul(step)), *calls))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeline_has_few_bars_whatever_the_times() {
        let mut timeline = Timeline::default();
        for day in 0..50 {
            timeline.add(Micros(day * 86_400_000_000), CountedDecision::Allow);
        }
        assert_eq!((timeline.step(), timeline.length()), ("1 day", 50));
        timeline.add(Micros(u64::MAX), CountedDecision::Deny);
        assert!(timeline.length() <= BARS_MAX);
        let all = timeline.bars().map(|(_, _, calls)| calls.total());
        assert_eq!(all.sum::<u64>(), 51);
    }

    #[test]
    fn names_beyond_the_limit_are_counted_together() {
        let mut names = CallsByName::default();
        for name in 0..NAMES_MAX + 5 {
            names.add(&name.to_string(), CountedDecision::Deny);
        }
        names.add("7", CountedDecision::Allow);
        let (top, others) = names.top(2);
        assert_eq!(top[0].0, "7");
        let all: u64 = top.iter().map(|(_, calls)| calls.total()).sum();
        assert_eq!(all + others.total(), 1024 + 6);
    }
}
