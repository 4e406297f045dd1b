//! The checks across the records of a partial export: every record belongs to the selection, and no
//! numbered record of the period is left out.

use std::borrow::{Cow, ToOwned};
use std::collections::{BTreeMap, BTreeSet};
use std::string::String;

use super::links::{GrantNames, RecordLink, Referent, counts, is_about_user, referents};
use crate::check::Check;
use crate::partial::{CENSUS_AGE_US_MAX, GrantRun, PartialFacts, PartialSelection};
use crate::read::fields::Fields;
use crate::read::{IntentDecision, RecordKind, RecordView};
use crate::record::Micros;
use crate::report::Report;
use crate::user_names::is_same_user;
use crate::users::{RecordedUser, UserDirectory};

/// A failed check, and the index of its record.
type FaultAt = (u64, Check);

#[derive(Debug)]
pub(crate) struct PartialChecks {
    facts: PartialFacts,
    /// The objects that the exported calls refer to.
    referred: BTreeSet<Referent>,
    /// The objects that other exported records describe, each with the first such record's index.
    described: BTreeMap<Referent, u64>,
    /// Allowed calls of the period without an outcome, with their intents.
    open: BTreeMap<String, u64>,
    /// The first grant whose records start too late. Only pruning can explain that.
    late_start: Option<FaultAt>,
    /// For each grant, the first record with another owner that no later rename explains.
    other_owners: BTreeMap<String, u64>,
    /// The users in the records. Filled only if the selection claims several names for one user.
    users: UserDirectory,
    /// The index of the newest record.
    last: u64,
    /// The index of the newest census.
    census: Option<u64>,
    /// The index of the newest record, unless it is a seal.
    unsealed: Option<u64>,
}

impl PartialChecks {
    pub(crate) fn new(selection: PartialSelection) -> Self {
        let ids = selection.grants.iter();
        let grants = ids.map(|id| (id.clone(), GrantRun::default())).collect();
        Self {
            facts: PartialFacts { selection, records: 0, grants },
            referred: BTreeSet::new(),
            described: BTreeMap::new(),
            open: BTreeMap::new(),
            late_start: None,
            other_owners: BTreeMap::new(),
            users: UserDirectory::default(),
            last: 0,
            census: None,
            unsealed: None,
        }
    }

    /// Checks the next record, and counts it in `report`.
    pub(crate) fn record(
        &mut self,
        index: u64,
        record: &[u8],
        report: &mut Report,
    ) -> Result<(), Check> {
        let view = RecordView::parse(record).map_err(|error| {
            if error.is_unsupported() { Check::Unsupported } else { Check::Record(error) }
        })?;
        let fields = Fields::of(str::from_utf8(record).unwrap_or_default());
        match RecordLink::of(&view, &fields) {
            _ if is_about_user(&self.facts.selection, &view, &fields) => {}
            RecordLink::Grant(grant) => self.of_grant(index, &grant, &view, &fields)?,
            RecordLink::Referent(one) => {
                self.described.entry(one).or_insert(index);
            }
            RecordLink::Census => self.census(index, &view, &fields)?,
            RecordLink::Log => {}
            RecordLink::Other if view.kind == RecordKind::Newer => {}
            RecordLink::Other => return Err(Check::Foreign),
        }
        if !self.facts.selection.other_names.is_empty() {
            self.users.add(index, record);
        }
        self.last = index;
        if self.facts.records == 0 {
            report.first_us = view.t;
        }
        self.facts.records += 1;
        self.unsealed = (view.kind != RecordKind::Seal).then_some(index);
        report.last_us = view.t;
        report.kinds.add(view.kind);
        report.newer_members += u64::from(view.newer);
        report.newer_records += u64::from(view.kind == RecordKind::Newer);
        report.pruned = report.pruned.max(view.pruned);
        if let Some(prior) = view.genesis.and_then(|genesis| genesis.prior) {
            report.continues = Some(prior.decode().into_owned());
        }
        Ok(())
    }

    fn of_grant(
        &mut self,
        index: u64,
        grant: &str,
        view: &RecordView<'_>,
        fields: &Fields<'_>,
    ) -> Result<(), Check> {
        let selection = &self.facts.selection;
        let run = self.facts.grants.get_mut(grant).ok_or(Check::Foreign)?;
        if let Some(names) = GrantNames::of(view, fields) {
            if names.contradicts(selection.grant.as_deref(), None) {
                return Err(Check::Foreign);
            } else if selection.user.is_some()
                && selection.user_names().all(|user| names.contradicts(None, Some(user)))
            {
                self.other_owners.entry(grant.to_owned()).or_insert(index);
            } else if names.is_rename {
                self.other_owners.remove(grant);
            }
            if run.label.is_none() {
                run.label = names.label.map(Cow::into_owned);
            }
        }
        // A grant that is removed gets a last census, in the record before.
        let is_removal = view.change.is_some_and(|of| of.action == *"grant_remove");
        if is_removal && run.complete_until == Some(view.t) {
            run.is_end_proven |= self.census == index.checked_sub(1);
        }
        let Some(gs) = view.gs else { return Ok(()) };
        self.referred.extend(referents(view, fields));
        let call = view.call.map_or("", |call| call.raw());
        if view.kind == RecordKind::Outcome {
            self.open.remove(call);
        } else if view.verdict == Some(IntentDecision::Allow) && selection.covers(view.t) {
            self.open.insert(call.to_owned(), index);
        }
        if run.is_end_proven {
            // After the period, only outcomes follow, and their numbers may have gaps.
            let is_outcome = view.kind == RecordKind::Outcome;
            return if is_outcome { Ok(()) } else { Err(Check::Foreign) };
        }
        let expected = run.last_gs.saturating_add(1);
        let gap = Check::GrantSequence { expected, found: gs };
        if run.last_gs > 0 && gs != expected {
            return Err(gap);
        }
        if run.last_gs > 0 && selection.is_early(view.t) {
            return Err(Check::Foreign);
        }
        if gs != expected && !selection.is_early(view.t) {
            run.is_start_pruned = true;
            self.late_start.get_or_insert((index, gap));
        }
        if run.first_gs == 0 {
            run.first_gs = gs;
        }
        run.last_gs = gs;
        if selection.is_late(view.t) {
            (run.complete_until, run.is_end_proven) = (selection.until, true);
        }
        Ok(())
    }

    fn census(
        &mut self,
        index: u64,
        view: &RecordView<'_>,
        fields: &Fields<'_>,
    ) -> Result<(), Check> {
        self.census = Some(index);
        for (grant, gs) in counts(view, fields) {
            let run = self.facts.grants.get_mut(&*grant);
            let run = run.ok_or(Check::Foreign)?;
            if run.is_end_proven {
                continue;
            }
            if run.last_gs == 0 && gs > 0 {
                (run.last_gs, run.is_start_pruned) = (gs, true);
                self.late_start.get_or_insert((index, Check::Census));
            }
            if run.last_gs != gs {
                return Err(Check::Census);
            }
            run.complete_until = Some(view.t);
        }
        Ok(())
    }

    /// The checks that need all records.
    pub(crate) fn finish(&mut self, report: &Report) -> Result<(), FaultAt> {
        if let Some(index) = self.unsealed {
            return Err((index, Check::CheckpointSeal));
        }
        if let Some(fault) = self.late_start
            && report.pruned.is_none()
        {
            return Err(fault);
        }
        let described = self.described.iter();
        let foreign = described.filter(|(one, _)| !self.referred.contains(one));
        let foreign = foreign.map(|(_, index)| index).chain(self.other_owners.values());
        if let Some(&index) = foreign.min() {
            return Err((index, Check::Foreign));
        }
        if !self.facts.selection.other_names.is_empty() && !self.is_of_one_user() {
            return Err((self.last, Check::Foreign));
        }
        let recent = Micros(report.last_us.0.saturating_sub(CENSUS_AGE_US_MAX));
        let until = self.facts.selection.until;
        let needed = until.map_or(recent, |until| until.min(recent));
        for run in self.facts.grants.values_mut() {
            run.is_end_proven |= run.complete_until.is_some_and(|time| time >= needed);
        }
        Ok(())
    }

    /// Whether the records show that all selected names and grants belong to one user.
    fn is_of_one_user(&self) -> bool {
        let selection = &self.facts.selection;
        let has_all = |user: &RecordedUser| {
            let has = |name| user.all_names().any(|it| is_same_user(it, name));
            let mut owners = selection.grants.iter().filter_map(|id| self.users.owner_of(id));
            selection.user_names().all(has) && owners.all(|owner| owner.id == user.id)
        };
        self.users.users().any(has_all)
    }

    /// Puts the findings into `report`, with the result that it has if no check failed.
    pub(crate) fn conclude(self, report: &mut Report) {
        report.partial = Some(self.facts);
        report.settle(self.open.into_iter());
    }
}
