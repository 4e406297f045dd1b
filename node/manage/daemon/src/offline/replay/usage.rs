//! Replays what calls have used: quotas, label counters and marks. Amounts are summed first, so
//! that a million calls need only a few commands.

use std::collections::{BTreeMap, HashMap};

use uuid::Uuid;

use tollbook_audit::namespaces::guardrail_in;
use tollbook_audit::read::{IntentView, OutcomeView};
use tollbook_audit::record::ParsedReservation;
use tollbook_audit::unhex_all;
use tollbook_evidence::history::RecordedChange;
use tollbook_policy::Policy;
use tollbook_state::command::{CallId, Mark, SetHolder, ValueHash};
use tollbook_state::command::{Command, GrantId, Micros, ToolCommand, Window};
use tollbook_state::{Account, Counter, CounterKey, UserKey, limits, windows};

use super::{ACTOR, ChangeResult, ReplayError, StateReplay, grant_id, server_id};

const HOUR_US: u64 = 3_600_000_000;

/// The usage that the state does not have yet.
#[derive(Debug, Default)]
pub(super) struct PendingUsage {
    quotas: BTreeMap<CounterKey, u64>,
    /// The bytes of the present hour, by grant and label.
    labels: BTreeMap<(GrantId, String), u64>,
    /// The reservations of each call without an outcome.
    open: HashMap<String, Vec<(CounterKey, u64)>>,
    /// By the call that left them.
    marks: BTreeMap<String, Vec<Mark>>,
    /// The users of the grants that the state does not have.
    owners: HashMap<GrantId, String>,
    /// By digest.
    policies: HashMap<[u8; 32], Option<Policy>>,
}

impl StateReplay<'_> {
    pub(super) fn advance_to(&mut self, t: u64) -> Result<(), ReplayError> {
        if t / HOUR_US != self.t.0 / HOUR_US {
            self.flush_usage()?;
        }
        self.t = Micros(t);
        Ok(())
    }

    /// `call` and `t` stand for the record's own, which do not count if it is not signed.
    pub(super) fn intent(
        &mut self,
        intent: &IntentView<'_>,
        call: &str,
        t: u64,
    ) -> Result<(), ReplayError> {
        let Some(grant) = grant_id(&intent.grant) else {
            return Ok(());
        };
        if !intent.is_allowed() {
            return Ok(());
        }
        self.advance_to(t)?;
        if let Some(owner) = intent.owner.as_ref()
            && self.state.grants.get(&grant).is_none()
        {
            self.usage.owners.insert(grant, owner.clone().into());
        }
        // A call that can return labelled data counts one byte when it is admitted.
        for label in self.labels_of(intent) {
            self.add_seen(grant, label, 1);
        }
        let mut held = Vec::new();
        for reserved in intent.reservations.iter() {
            let key = self.counter_key(intent, grant, &reserved);
            let key = key.ok_or(ReplayError::Refused("a quota"))?;
            let used = self.usage.quotas.entry(key.clone()).or_default();
            *used = used.saturating_add(reserved.amount);
            held.push((key, reserved.amount));
        }
        if !held.is_empty() {
            self.usage.open.insert(call.to_owned(), held);
        }
        if !intent.context.marks.is_empty() {
            match self.marks_of(intent, call, grant) {
                Some(marks) => drop(self.usage.marks.insert(call.to_owned(), marks)),
                None => self.lost_marks.extend(intent.context.marks.iter().map(|it| Micros(it.1))),
            }
        }
        Ok(())
    }

    /// A refund of what the state has already counted is left out, which errs on the safe side.
    pub(super) fn outcome(&mut self, outcome: &OutcomeView<'_>) -> Result<(), ReplayError> {
        self.advance_to(outcome.t)?;
        if outcome.frees_approval_and_marks() {
            self.usage.marks.remove(&*outcome.call);
        }
        let held = self.usage.open.remove(&*outcome.call);
        let refunded = if outcome.refunds.is_empty() { None } else { held };
        for (key, amount) in refunded.into_iter().flatten() {
            if let Some(used) = self.usage.quotas.get_mut(&key) {
                *used = used.saturating_sub(amount);
            }
        }
        if let Some(grant) = grant_id(&outcome.grant) {
            for (label, bytes) in outcome.inspection.seen.iter() {
                self.add_seen(grant, label.into(), bytes);
            }
        }
        Ok(())
    }

    pub(super) fn labels_add(&mut self, change: &RecordedChange) -> ChangeResult {
        if let Some(grant) = grant_id(&change.target) {
            for label in change.name.split(',') {
                self.add_seen(grant, label.to_owned(), change.revision);
            }
        }
        ChangeResult::Done
    }

    /// Resets a label counter. The target is a user, or a grant without one.
    pub(super) fn review(&mut self, change: &RecordedChange) -> Result<ChangeResult, ReplayError> {
        self.flush_usage()?;
        let grant = grant_id(&change.target).and_then(|id| self.state.grants.get(&id));
        let of_user = || Account::Owner(UserKey::of(&change.target).into());
        let account = grant.map_or_else(of_user, |grant| self.state.account_of(grant));
        let review = change.name.split_once(": ").map(|(label, reason)| ToolCommand::Review {
            actor: ACTOR.to_owned(),
            account,
            label: label.to_owned(),
            reason: reason.to_owned(),
        });
        Ok(self.run_or(review, ChangeResult::Missing))
    }

    /// Adds the pending usage to the state.
    pub(super) fn flush_usage(&mut self) -> Result<(), ReplayError> {
        let mut quotas = std::mem::take(&mut self.usage.quotas);
        for (key, stored) in self.state.counters.iter() {
            if let Some(used) = quotas.get_mut(key) {
                *used = used.saturating_add(stored);
            }
        }
        let current = quotas.into_iter().filter(|(key, used)| self.t < key.end && *used > 0);
        let counter = |(key, used): (_, u64)| Counter { key, used: used.min(limits::AMOUNT_MAX) };
        for some in Vec::from_iter(current.map(counter)).chunks(limits::COUNTERS_PUT) {
            let put = Command::CountersPut { actor: ACTOR.to_owned(), counters: some.to_vec() };
            if !self.run(put) {
                return Err(ReplayError::Refused("a quota"));
            }
        }
        let marks = Vec::from_iter(std::mem::take(&mut self.usage.marks).into_values().flatten());
        for some in marks.chunks(limits::MARKS_PUT) {
            let restore = Command::MarksRestore { actor: ACTOR.to_owned(), marks: some.to_vec() };
            if !self.run(restore) {
                self.lost_marks.extend(some.iter().map(|mark| mark.until));
            }
        }
        for ((mut grant, label), bytes) in std::mem::take(&mut self.usage.labels) {
            if let Some(owner) = self.usage.owners.get(&grant).cloned() {
                grant = self.stand_in(&owner)?;
            } else if self.state.grants.get(&grant).is_none() {
                // A new grant without a user is not restored, and nothing shares its counters.
                continue;
            }
            let labels = [label.into()].into_iter().collect();
            let seen = ToolCommand::Seen { grant, labels, bytes };
            if !self.run(seen) {
                return Err(ReplayError::Refused("a label counter"));
            }
        }
        Ok(())
    }

    /// Follows a rename, for the grants that the state does not have.
    pub(super) fn rename_new_owners(&mut self, from: &str, to: &str) {
        for owner in self.usage.owners.values_mut() {
            if UserKey::matches(owner, from) {
                to.clone_into(owner);
            }
        }
    }

    fn add_seen(&mut self, grant: GrantId, label: String, bytes: u64) {
        let seen = self.usage.labels.entry((grant, label)).or_default();
        *seen = seen.saturating_add(bytes);
    }

    fn marks_of(
        &mut self,
        intent: &IntentView<'_>,
        call: &str,
        mut grant: GrantId,
    ) -> Option<Vec<Mark>> {
        if let Some(owner) = self.usage.owners.get(&grant).cloned() {
            grant = self.stand_in(&owner).ok()?;
        }
        // The first mark creates the key, without which it matches nothing.
        self.state.known.holder_key(SetHolder::Marks)?;
        let holder = self.state.directory.holder_of(&grant).unwrap_or(SetHolder::Grant(grant));
        let marks = intent.context.marks.iter().map(|(hash, until)| {
            let call = CallId(Uuid::try_parse(call).ok()?.into_bytes());
            let hash = ValueHash(unhex_all(&hash)?.try_into().ok()?);
            Some(Mark { call, hash, holder, until: Micros(until) })
        });
        marks.collect()
    }

    fn labels_of(&mut self, intent: &IntentView<'_>) -> Vec<String> {
        let tool = intent.tool.as_deref();
        let has_result =
            tool.is_some() || matches!(&*intent.method, "resources/read" | "prompts/get");
        let own = intent.policy.iter().map(|named| named.name.clone());
        let names = own.chain(intent.context.guardrails.iter().map(|(name, _)| name));
        let names = if has_result { Vec::from_iter(names) } else { Vec::new() };
        let mut labels = Vec::new();
        for stored in names.into_iter().filter_map(|name| self.state.policies.get(&name)) {
            let compiled = self.usage.policies.entry(stored.digest.0);
            if let Some(policy) =
                compiled.or_insert_with(|| tollbook_policy::load(&stored.text).ok())
            {
                labels.extend(policy.inspection(tool).labels().map(String::from));
            }
        }
        labels.sort_unstable();
        labels.dedup();
        labels
    }

    fn counter_key(
        &self,
        intent: &IntentView<'_>,
        grant: GrantId,
        reserved: &ParsedReservation<'_>,
    ) -> Option<CounterKey> {
        let account = match (&*reserved.scope, &intent.owner) {
            ("grant", _) => Account::Grant(grant),
            ("policy", _) => Account::Policy(
                guardrail_in(&reserved.counter).unwrap_or(&intent.policy.as_ref()?.name).into(),
            ),
            ("server", _) => Account::Server(server_id(&intent.server)?),
            ("owner", Some(owner)) => Account::Owner(UserKey::of(owner).into()),
            ("owner", None) => {
                let holder = self.state.grants.get(&grant).map(|it| self.state.token_holder(it).id);
                Account::Ownerless(holder.unwrap_or(grant))
            }
            _ => return None,
        };
        let window = match &*reserved.window {
            "minute" => Window::Minute,
            "hour" => Window::Hour,
            "day" => Window::Day,
            "month" => Window::Month,
            _ => return None,
        };
        let windows::Span { start, end } = windows::span(window, reserved.window_start);
        Some(CounterKey { end, start, window, account, counter: (*reserved.counter).into() })
    }
}
