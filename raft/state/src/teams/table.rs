//! The rows of teams, their objects, guardrails and further roles.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Included, Unbounded};

use serde::{Deserialize, Serialize};

use crate::audit::entry::Entry;
use crate::command::{FurtherRole, GrantId, GuardrailScope, TeamObject};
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
    /// Only in a team's view: its grants' part in the basis of plans.
    pub(crate) grants_digest: Option<[u8; 32]>,
}

/// A row's stored value. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StoredTeamRow {
    Team(String, String),
    Object(TeamObject, String),
    Guardrails(GuardrailScope, BTreeSet<String>),
    Roles(String, Vec<FurtherRole>),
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
        })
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
        })
    }

    pub(crate) fn remove(&mut self, entry: &mut Entry, row: TeamRow) {
        let existed = match &row {
            TeamRow::Team(name) => self.descriptions.remove(name).is_some(),
            TeamRow::Object(object) => self.owners.remove(object).is_some(),
            TeamRow::Guardrails(scope) => self.guardrails.remove(scope).is_some(),
            TeamRow::Roles(user) => self.roles.remove(user).is_some(),
        };
        if existed {
            entry.touch(row.into());
        }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        let roles = self.roles.keys().cloned().map(TeamRow::Roles);
        self.described_from(&TeamRow::FIRST).chain(roles).map(Row::from)
    }

    /// What configuration files can describe, encoded. `is_assigned` selects the users.
    pub(crate) fn configuration(&self, is_assigned: impl Fn(&str) -> bool) -> Vec<Vec<u8>> {
        let described = self.described_from(&TeamRow::FIRST);
        let described =
            described.filter(|row| !matches!(row, TeamRow::Object(TeamObject::Lock(_))));
        let roles = self.roles.keys().filter(|user| is_assigned(user)).cloned().map(TeamRow::Roles);
        described.chain(roles).map(|row| crate::codec::encode(&self.get(&row))).collect()
    }

    /// The rows that a baseline describes, in order. Roles are described with their assignments.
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
            TeamRow::Roles(_) => (None, None, None),
        };
        let teams = teams.into_iter().flatten().map(|(name, _)| TeamRow::Team(name.clone()));
        let objects = objects.into_iter().flatten().map(|(it, _)| TeamRow::Object(it.clone()));
        let guardrails = guardrails.into_iter().flatten();
        teams.chain(objects).chain(guardrails.map(|(it, _)| TeamRow::Guardrails(it.clone())))
    }
}
