//! The rows of teams, their objects, guardrails and further roles.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Included, Unbounded};

use serde::{Deserialize, Serialize};

use crate::audit::entry::Entry;
use crate::command::{
    FormerNamespaces, FurtherRole, GrantId, GuardrailScope, PolicyMark, TeamObject,
};
use crate::rows::{Row, TeamRow};
use crate::table::{KeyTable, StateTable};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TeamTables {
    /// By the team's name.
    pub(crate) descriptions: StateTable<String, String>,
    pub(crate) owners: StateTable<TeamObject, String>,
    /// The names of the policies. No set is empty.
    pub(crate) guardrails: StateTable<GuardrailScope, BTreeSet<String>>,
    /// By the user's name in their role assignment.
    pub(crate) roles: StateTable<String, Vec<FurtherRole>>,
    /// Only in a team's view: the grants that have further servers outside it.
    pub(crate) shared_grants: KeyTable<GrantId>,
    /// By the name of a removed team, which a later team may have.
    pub(crate) namespaces: StateTable<String, String>,
    /// No value is empty.
    pub(crate) former_marks: StateTable<PolicyMark, FormerNamespaces>,
    /// An index of `former_marks` by the earliest of their times.
    pub(crate) former_marks_by_end: KeyTable<(u64, PolicyMark)>,
}

/// A row's stored value. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StoredTeamRow {
    Team(String, String),
    Object(TeamObject, String),
    Guardrails(GuardrailScope, BTreeSet<String>),
    Roles(String, Vec<FurtherRole>),
    Namespace(String, String),
    FormerMarks(PolicyMark, FormerNamespaces),
}

impl From<TeamRow> for Row {
    fn from(row: TeamRow) -> Self {
        Self::Team(Box::new(row))
    }
}

impl TeamTables {
    pub(crate) fn insert(&mut self, stored: StoredTeamRow) -> Row {
        Row::from(match stored {
            StoredTeamRow::Team(name, description) => {
                self.descriptions.insert(name.clone(), description);
                TeamRow::Team(name)
            }
            StoredTeamRow::Object(object, team) => {
                self.owners.insert(object.clone(), team);
                TeamRow::Object(object)
            }
            StoredTeamRow::Guardrails(scope, policies) => {
                self.guardrails.insert(scope.clone(), policies);
                TeamRow::Guardrails(scope)
            }
            StoredTeamRow::Roles(user, roles) => {
                self.roles.insert(user.clone(), roles);
                TeamRow::Roles(user)
            }
            StoredTeamRow::Namespace(team, namespace) => {
                self.namespaces.insert(team.clone(), namespace);
                TeamRow::Namespace(team)
            }
            StoredTeamRow::FormerMarks(mark, former) => {
                self.remove_former_marks(&mark);
                let end = former.values().min();
                self.former_marks_by_end.extend(end.map(|end| (*end, mark.clone())));
                self.former_marks.insert(mark.clone(), former);
                TeamRow::FormerMarks(mark)
            }
        })
    }

    fn remove_former_marks(&mut self, mark: &PolicyMark) -> bool {
        let end = self.former_marks.remove(mark).and_then(|former| former.into_values().min());
        end.is_some_and(|end| self.former_marks_by_end.remove(&(end, mark.clone())))
    }

    pub(crate) fn get(&self, row: &TeamRow) -> Option<StoredTeamRow> {
        Some(match row {
            TeamRow::Team(name) => {
                StoredTeamRow::Team(name.clone(), self.descriptions.get(name)?.clone())
            }
            TeamRow::Object(object) => {
                StoredTeamRow::Object(object.clone(), self.owners.get(object)?.clone())
            }
            TeamRow::Guardrails(scope) => {
                StoredTeamRow::Guardrails(scope.clone(), self.guardrails.get(scope)?.clone())
            }
            TeamRow::Roles(user) => {
                StoredTeamRow::Roles(user.clone(), self.roles.get(user)?.clone())
            }
            TeamRow::Namespace(team) => {
                StoredTeamRow::Namespace(team.clone(), self.namespaces.get(team)?.clone())
            }
            TeamRow::FormerMarks(mark) => {
                StoredTeamRow::FormerMarks(mark.clone(), self.former_marks.get(mark)?.clone())
            }
        })
    }

    pub(crate) fn remove(&mut self, entry: &mut Entry, row: TeamRow) {
        let existed = match &row {
            TeamRow::Team(name) => self.descriptions.remove(name).is_some(),
            TeamRow::Object(object) => self.owners.remove(object).is_some(),
            TeamRow::Guardrails(scope) => self.guardrails.remove(scope).is_some(),
            TeamRow::Roles(user) => self.roles.remove(user).is_some(),
            TeamRow::Namespace(team) => self.namespaces.remove(team).is_some(),
            TeamRow::FormerMarks(mark) => self.remove_former_marks(mark),
        };
        if existed {
            entry.touch(row.into());
        }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        let roles = self.roles.keys().cloned().map(TeamRow::Roles);
        let namespaces = self.namespaces.keys().cloned().map(TeamRow::Namespace);
        self.described_from(&TeamRow::FIRST).chain(roles).chain(namespaces).map(Row::from)
    }

    /// What configuration files can describe, encoded. `is_assigned` selects the users.
    pub(crate) fn configuration(&self, is_assigned: impl Fn(&str) -> bool) -> Vec<Vec<u8>> {
        let described = self.described_from(&TeamRow::FIRST);
        let described = described.filter(|row| {
            !matches!(row, TeamRow::Object(TeamObject::Lock(_)) | TeamRow::FormerMarks(_))
        });
        let roles = self.roles.keys().filter(|user| is_assigned(user)).cloned().map(TeamRow::Roles);
        described.chain(roles).map(|row| crate::codec::encode(&self.get(&row))).collect()
    }

    /// The rows that a baseline describes, in order. Roles are described with their assignments,
    /// and namespaces with their teams.
    pub(crate) fn described_from(&self, from: &TeamRow) -> impl Iterator<Item = TeamRow> + use<'_> {
        let (teams, objects, guardrails) = match from {
            TeamRow::Team(name) => (
                Some(self.descriptions.range(name.clone()..)),
                Some(self.owners.range::<TeamObject, _>((Unbounded, Unbounded))),
                Some(self.guardrails.range(GuardrailScope::All..)),
            ),
            TeamRow::Object(object) => (
                None,
                Some(self.owners.range((Included(object.clone()), Unbounded))),
                Some(self.guardrails.range(GuardrailScope::All..)),
            ),
            TeamRow::Guardrails(scope) => {
                (None, None, Some(self.guardrails.range(scope.clone()..)))
            }
            TeamRow::Roles(_) | TeamRow::Namespace(_) | TeamRow::FormerMarks(_) => {
                (None, None, None)
            }
        };
        let first_mark =
            if let TeamRow::FormerMarks(mark) = from { Included(mark.clone()) } else { Unbounded };
        let marks = self.former_marks.range((first_mark, Unbounded));
        let marks = marks.map(|(mark, _)| TeamRow::FormerMarks(mark.clone()));
        let teams = teams.into_iter().flatten().map(|(name, _)| TeamRow::Team(name.clone()));
        let objects = objects.into_iter().flatten().map(|(it, _)| TeamRow::Object(it.clone()));
        let guardrails = guardrails.into_iter().flatten();
        teams
            .chain(objects)
            .chain(guardrails.map(|(it, _)| TeamRow::Guardrails(it.clone())))
            .chain(marks)
    }
}
