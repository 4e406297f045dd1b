//! The rows of teams, their objects, guardrails and further roles.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Included, Unbounded};

use crate::audit::baseline_cursor::TeamRow;
use crate::audit::entry::Entry;
use crate::codec::encode;
use crate::command::{
    FormerNamespaces, FurtherRole, GrantId, GuardrailScope, PolicyMark, RoleAssignment, StaffRole,
    TeamObject,
};
use crate::rows::encoding::postcard_key;
use crate::rows::{Rows, row, table};
use crate::table::KeyTable;
use crate::topics::Topic;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TeamTables {
    /// By the team's name.
    pub(crate) descriptions: Rows<row::Team>,
    pub(crate) owners: Rows<row::TeamObject>,
    /// The names of the policies. No set is empty.
    pub(crate) guardrails: Rows<row::Guardrails>,
    /// By the user's name in their role assignment.
    pub(crate) roles: Rows<row::FurtherRoles>,
    /// Only in a team's view: the grants that have further servers outside it.
    pub(super) shared_grants: KeyTable<GrantId>,
    /// By the name of a removed team, which a later team may have.
    pub(super) namespaces: Rows<row::Namespace>,
    /// No value is empty.
    pub(super) former_marks: Rows<row::FormerMarks>,
    /// An index of `former_marks` by the earliest of their times.
    pub(super) former_marks_by_end: KeyTable<(u64, PolicyMark)>,
}

table! {
    Team: String => String, in teams.descriptions;
    key: b"#\x01\x00" + postcard_key;
    codec: tagged_pair(0);
    kind: Team;
    archive: WriteOnce;
}

table! {
    TeamObject: TeamObject => String, in teams.owners;
    key: b"#\x01\x01" + postcard_key;
    codec: tagged_pair(1);
    kind: TeamObject;
    archive: WriteOnce;
    topics: |_, object, changed| match object {
        TeamObject::Server(id) => changed.extend([Topic::Server(*id), Topic::SsoAccess]),
        TeamObject::Policy(name) => changed.extend([Topic::Policy(name.clone()), Topic::SsoAccess]),
        TeamObject::Credential(_) | TeamObject::Lock(_) => {}
    };
}

table! {
    Guardrails: GuardrailScope => BTreeSet<String>, in teams.guardrails;
    key: b"#\x01\x02" + postcard_key;
    codec: tagged_pair(2);
    kind: TeamObject;
    archive: WriteOnce;
    topics: |_, scope, changed| match scope {
        GuardrailScope::All | GuardrailScope::Team(_) => changed.insert(Topic::All),
        GuardrailScope::Server(id) => changed.insert(Topic::Server(*id)),
    };
}

table! {
    FurtherRoles: String => Vec<FurtherRole>, in teams.roles;
    key: b"#\x01\x03" + postcard_key;
    codec: tagged_pair(3);
    kind: Role;
    archive: WriteOnce;
}

table! {
    Namespace: String => String, in teams.namespaces;
    key: b"#\x01\x04" + postcard_key;
    codec: tagged_pair(4);
    kind: TeamObject;
    archive: WriteOnce;
}

table! {
    FormerMarks: PolicyMark => FormerNamespaces, in teams.former_marks;
    key: b"#\x01\x05" + postcard_key;
    codec: tagged_pair(5);
    kind: TeamObject;
    archive: WriteOnce;
    insert: |state, entry, mark, former| state.teams.store_former_marks(entry, mark, former);
}

impl TeamTables {
    /// Removes the row if there is no former namespace.
    pub(super) fn store_former_marks(
        &mut self,
        entry: &mut Entry,
        mark: PolicyMark,
        former: FormerNamespaces,
    ) {
        let old = self.former_marks.remove(entry, &mark);
        if let Some(end) = old.and_then(|old| old.into_values().min()) {
            self.former_marks_by_end.remove(&(end, mark.clone()));
        }
        if let Some(end) = former.values().min() {
            self.former_marks_by_end.insert((*end, mark.clone()));
            self.former_marks.insert(entry, mark, former);
        }
    }

    /// What configuration files can describe, encoded. `is_assigned` selects the users.
    pub(crate) fn configuration(&self, is_assigned: impl Fn(&str) -> bool) -> Vec<Vec<u8>> {
        // Pending plans of earlier releases have hashed each row as a tagged option.
        let teams = self.descriptions.iter().map(|row| encode(&Some((0_u8, row))));
        let objects = self.owners.iter().filter(|(it, _)| !matches!(it, TeamObject::Lock(_)));
        let objects = objects.map(|row| encode(&Some((1_u8, row))));
        let guardrails = self.guardrails.iter().map(|row| encode(&Some((2_u8, row))));
        let roles = self.roles.iter().filter(|(user, _)| is_assigned(user));
        let roles = roles.map(|row| encode(&Some((3_u8, row))));
        teams.chain(objects).chain(guardrails).chain(roles).collect()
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

    /// A user's roles in a team or, for `None`, for the whole cluster. They may have expired.
    pub fn roles_in<'s>(
        &'s self,
        staff: &RoleAssignment,
        team: Option<&'s str>,
    ) -> impl Iterator<Item = StaffRole> + use<'s> {
        let further = self.roles.get(&staff.user).into_iter().flatten();
        let further = further.filter(move |it| it.team.as_deref() == team).map(|it| it.role);
        team.is_none().then_some(staff.role).into_iter().chain(further)
    }

    /// The users who have a role in this team.
    pub fn team_members<'s>(&'s self, team: &'s str) -> impl Iterator<Item = &'s String> {
        let all = self.roles.iter();
        let members =
            all.filter(move |(_, roles)| roles.iter().any(|it| it.team.as_deref() == Some(team)));
        members.map(|(user, _)| user)
    }
}
