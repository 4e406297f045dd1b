//! The namespaces in which teams' policies count and leave marks.
//!
//! A mark is a hash of its namespace and its values, so it can neither move with its policy nor be
//! deleted with its team. A policy that has moved therefore also tests its former namespace, and a
//! team that gets a removed team's name gets a namespace of its own.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::entry::Entry;
use crate::command::{FormerNamespaces, PolicyMark, RELEASE_1_2};
use crate::errors::TeamFault;
use crate::teams::table::TeamTables;
use crate::{State, limits};

/// The mark as the `target` of audit records.
pub(super) fn target_of(mark: &PolicyMark) -> String {
    format!("marks/{}/{}", mark.policy, mark.mark)
}

impl TeamTables {
    /// The namespace of a team's counters and marks.
    #[must_use]
    pub fn namespace_of<'s>(&'s self, team: &'s str) -> &'s str {
        self.namespaces.get(team).map_or(team, String::as_str)
    }

    /// `None` for a central policy.
    #[must_use]
    pub fn namespace_of_policy(&self, policy: &str) -> Option<&str> {
        self.team_of_policy(policy).map(|team| self.namespace_of(team))
    }

    /// The marks that a policy also finds in former namespaces, by their names.
    pub fn former_marks<'s>(
        &'s self,
        policy: &'s str,
    ) -> impl Iterator<Item = (&'s str, &'s FormerNamespaces)> {
        // Every call asks, and the key needs an allocation.
        let all = Some(&self.former_marks).filter(|all| !all.is_empty());
        let first = move || PolicyMark { policy: policy.into(), mark: String::new() };
        let later = all.into_iter().flat_map(move |all| all.range(first()..));
        later.take_while(move |(it, _)| it.policy == policy).map(|(it, former)| (&*it.mark, former))
    }

    /// Needs no record, because the last one has the times.
    pub(crate) fn forget_former_marks(&mut self, entry: &mut Entry) {
        let ended = self.former_marks_by_end.due(|(end, _)| *end <= entry.t.0);
        for mark in Vec::from_iter(ended.take(limits::FORGET_ROWS).map(|(_, it)| it.clone())) {
            let mut former = self.former_marks.get(&mark).cloned().unwrap_or_default();
            former.retain(|_, end| entry.t.0 < *end);
            self.store_former_marks(entry, mark, former);
        }
    }

    pub(super) fn former_mark_fields(&self, mark: &PolicyMark) -> DescribedFields {
        let former = self.former_marks.get(mark).into_iter().flatten();
        let texts = former.map(|(it, end)| format!("{}:{end}", it.as_deref().unwrap_or_default()));
        describe::single("namespaces", Vec::from_iter(texts).join(" "))
    }

    /// Gives the next team of this name a namespace that no team has had.
    pub(super) fn retire_namespace(&mut self, entry: &mut Entry, team: &str) {
        let number = self.namespace_of(team).split_once('.').and_then(|(_, it)| it.parse().ok());
        let next = format!("{team}.{}", number.unwrap_or(1_u64).saturating_add(1));
        self.namespaces.insert(entry, team.into(), next);
    }
}

impl State {
    /// The rows that let a policy find its present marks after it has moved to this team.
    pub(super) fn marks_after_move(
        &self,
        policy: &str,
        to: Option<&str>,
    ) -> Result<Vec<(PolicyMark, FormerNamespaces)>, TeamFault> {
        let is_carried = self.version() >= RELEASE_1_2 && self.teams.team_of_policy(policy) != to;
        let Some(end) = self.marks.last_expiry() else {
            return Ok(Vec::new());
        };
        if !is_carried {
            return Ok(Vec::new());
        }
        let rows = self.policies.declared_marks(policy).into_iter().map(|mark| {
            let mark = PolicyMark { policy: policy.into(), mark };
            let mut former = self.teams.former_marks.get(&mark).cloned().unwrap_or_default();
            former.insert(self.teams.namespace_of_policy(policy).map(String::from), end.0);
            former.remove(&to.map(|team| self.teams.namespace_of(team).into()));
            let fits = former.len() <= limits::FORMER_NAMESPACES;
            fits.then_some((mark, former)).ok_or(TeamFault::MovedTooOften)
        });
        rows.collect()
    }

    pub(crate) fn set_former_marks(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        mark: &PolicyMark,
        former: FormerNamespaces,
    ) {
        let before = self.teams.former_mark_fields(mark);
        self.teams.store_former_marks(entry, mark.clone(), former);
        let event = AdminEvent {
            actor,
            action: AdminAction::TeamMarks,
            target: &target_of(mark),
            name: &mark.policy,
        };
        self.described_record(entry, event, &(before, self.teams.former_mark_fields(mark)));
    }

    /// A later policy of this name may be another team's.
    pub(crate) fn remove_former_marks(&mut self, entry: &mut Entry, actor: &str, policy: &str) {
        for mark in
            Vec::from_iter(self.teams.former_marks(policy).map(|(mark, _)| String::from(mark)))
        {
            let mark = PolicyMark { policy: policy.into(), mark };
            self.set_former_marks(entry, actor, &mark, FormerNamespaces::new());
        }
    }

    pub(super) fn namespaces_restore(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        namespaces: BTreeMap<String, String>,
        mut marks: BTreeMap<PolicyMark, FormerNamespaces>,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        for (team, namespace) in namespaces {
            let before = self.team_fields(&team);
            self.teams.namespaces.insert(entry, team.clone(), namespace);
            if self.teams.contains(&team) {
                let event =
                    AdminEvent { actor, action: AdminAction::TeamPut, target: &team, name: &team };
                self.described_record(entry, event, &(before, self.team_fields(&team)));
            }
        }
        // A restore gives policies to their teams by moving them, which these rows come from.
        for mark in self.teams.former_marks.keys() {
            marks.entry(mark.clone()).or_default();
        }
        for (mark, former) in marks {
            self.set_former_marks(entry, actor, &mark, former);
        }
        Ok(DONE)
    }
}
