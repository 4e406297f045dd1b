//! Admin roles (RBAC) and the users who have them.

use super::ToolTables;
use crate::applying::{Applying, within};
use crate::audit_log::Entry;
use crate::command::{Staff, TokenHash};
use crate::effects::{Bound, CommandResult};
use crate::rows::Row;
use crate::rows::tools::ToolRow;
use crate::users::{USER_KEYS, may_be_same_user};
use crate::{State, describe, limits};

impl ToolTables {
    pub(super) fn insert_staff(&mut self, staff: Staff) -> ToolRow {
        let row = ToolRow::Staff(staff.person.clone());
        self.staff.insert(staff.person.clone(), staff);
        row
    }
}

impl State {
    /// All people with a role, expired ones included, ordered by name.
    pub fn staff(&self) -> impl Iterator<Item = &Staff> {
        self.tools.staff.values()
    }

    /// The one of them who has this name, in any letter case.
    #[must_use]
    pub fn staff_member(&self, person: &str) -> Option<&Staff> {
        self.staff().find(|known| {
            if self.version() >= USER_KEYS {
                self.is_same_user(&known.person, person)
            } else {
                may_be_same_user(&known.person, person)
            }
        })
    }

    pub(super) fn role_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        mut staff: Staff,
        replaces: Option<TokenHash>,
    ) -> Applying {
        within("person", staff.person.len(), limits::NAME_BYTES)?;
        match self.staff_member(&staff.person) {
            known if known.map(|known| known.token) != replaces => {
                return Err(CommandResult::Stale);
            }
            Some(known) => staff.person.clone_from(&known.person),
            None if self.tools.staff.len() >= limits::STAFF => {
                return Err(CommandResult::Full(Bound::Staff));
            }
            None => {}
        }
        let old = describe::role(self.staff_member(&staff.person));
        let fields = (old, describe::role(Some(&staff)));
        let object = (&*staff.person, staff.role.name());
        let recorded = self.described_record(entry, (actor, "role_put"), object, &fields);
        entry.touch(Row::Tools(self.tools.insert_staff(staff)));
        Ok(recorded)
    }

    pub(crate) fn role_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        person: &str,
    ) -> CommandResult {
        let fields = (
            describe::role(self.staff_member(person)),
            describe::role(None),
        );
        let Some(Staff { person, role, .. }) = self.staff_member(person).cloned() else {
            return CommandResult::NotFound;
        };
        self.tools.staff.remove(&person);
        entry.touch(Row::Tools(ToolRow::Staff(person.clone())));
        self.described_record(
            entry,
            (actor, "role_remove"),
            (&person, role.name()),
            &fields,
        )
    }
}
