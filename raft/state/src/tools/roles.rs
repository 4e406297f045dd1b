//! Admin roles (RBAC) and the users who have them.

use alloc::string::String;
use alloc::vec::Vec;

use super::ToolTables;
use crate::applying::{Applying, DONE, within};
use crate::audit_log::Entry;
use crate::command::{CHANGE_SETS, GrantId, Permission, ScopedRole, Staff, TokenHash};
use crate::effects::{Bound, CommandResult};
use crate::rows::Row;
use crate::rows::tools::{RoleTerms, ToolRow};
use crate::users::{USER_KEYS, may_be_same_user};
use crate::{GATE_ACTOR, State, limits};

impl ToolTables {
    pub(super) fn insert_staff(&mut self, staff: Staff) -> ToolRow {
        let row = ToolRow::Staff(staff.person.clone());
        self.staff.insert(staff.person.clone(), staff);
        row
    }

    pub(super) fn insert_role_terms(&mut self, terms: RoleTerms) -> ToolRow {
        let row = ToolRow::RoleTerms(terms.person.clone());
        self.role_terms.insert(terms.person.clone(), terms);
        row
    }
}

impl State {
    /// All role assignments, including expired ones, ordered by user name.
    pub fn staff(&self) -> impl Iterator<Item = &Staff> {
        self.tools.staff.values()
    }

    /// The role assignment of the user with this name, in any letter case.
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

    fn role_terms(&self, person: &str) -> Option<&RoleTerms> {
        let exact = self.tools.staff.get(person);
        let staff = exact.or_else(|| self.staff_member(person))?;
        self.tools.role_terms.get(&staff.person)
    }

    /// The names of the only servers whose calls a user decides on; empty if there is no limit.
    #[must_use]
    pub fn role_servers(&self, person: &str) -> &[String] {
        self.role_terms(person).map_or(&[], |terms| &terms.servers)
    }

    /// Whether a user's role comes from the SSO rules, and not from an assignment.
    #[must_use]
    pub fn is_sso_role(&self, person: &str) -> bool {
        let terms = self.role_terms(person);
        terms.is_some_and(|terms| terms.is_from_sso)
    }

    /// Whether the grant's server is among those that an approver is limited to, if any.
    #[must_use]
    pub fn may_decide_for(&self, person: &str, grant: &GrantId) -> bool {
        let servers = self.role_servers(person);
        let server = self.grant(grant).and_then(|one| self.server(&one.server));
        servers.is_empty() || server.is_some_and(|server| servers.contains(&server.name))
    }

    /// Assigns a role or replaces its token. A role's limits stay as they are.
    pub(super) fn role_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        staff: Staff,
        replaces: Option<TokenHash>,
    ) -> Applying {
        within("person", staff.person.len(), limits::NAME_BYTES)?;
        // With a token of its own, an SSO role would outlast the user's group membership.
        if self.is_sso_role(&staff.person) {
            return Err(CommandResult::Stale);
        }
        let servers = self.role_servers(&staff.person).to_vec();
        self.check_replaces(&staff, replaces)?;
        self.store_role(entry, actor, ScopedRole { staff, servers }, false)
    }

    pub(crate) fn role_assign(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        role: ScopedRole,
        replaces: Option<TokenHash>,
    ) -> Applying {
        self.check_replaces(&role.staff, replaces)?;
        if !role.staff.role.may(Permission::Approve) || !role.servers.is_empty() {
            self.check_dispensable(&role.staff.person)?;
        }
        self.store_role(entry, actor, role, false)
    }

    /// A token also identifies its user, so no two users may have the same.
    fn check_replaces(
        &self,
        new: &Staff,
        replaces: Option<TokenHash>,
    ) -> Result<(), CommandResult> {
        let current = self.staff_member(&new.person).map(|known| known.token);
        let is_taken = self.version() >= CHANGE_SETS
            && current != Some(new.token)
            && self.staff().any(|other| other.token == new.token);
        if current != replaces || is_taken {
            return Err(CommandResult::Stale);
        }
        Ok(())
    }

    /// `Stale`: other rules are active by now.
    pub(crate) fn sso_role(
        &mut self,
        entry: &mut Entry,
        user: &str,
        rules: u64,
        role: Option<ScopedRole>,
    ) -> Applying {
        let current = self.staff_member(user).map(|staff| staff.token);
        if current.is_some() && !self.is_sso_role(user) {
            return Ok(DONE);
        }
        let Some(mut role) = role else {
            self.role_remove(entry, GATE_ACTOR, user);
            return Ok(DONE);
        };
        let person = self.person(user).filter(|person| !person.removed);
        role.staff.person = person.ok_or(CommandResult::NotFound)?.owner.clone();
        if !self.are_rules(rules) {
            return Err(CommandResult::Stale);
        }
        role.staff.token = current.unwrap_or(role.staff.token);
        self.store_role(entry, GATE_ACTOR, role, true)
    }

    fn store_role(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        ScopedRole { mut staff, servers }: ScopedRole,
        is_from_sso: bool,
    ) -> Applying {
        within("person", staff.person.len(), limits::NAME_BYTES)?;
        within("servers", servers.len(), limits::ROLE_SERVERS)?;
        for server in &servers {
            within("server", server.len(), limits::NAME_BYTES)?;
        }
        match self.staff_member(&staff.person) {
            Some(known) => staff.person.clone_from(&known.person),
            None => self.make_room_for_role(entry)?,
        }
        let (person, role) = (staff.person.clone(), staff.role);
        self.register_user(entry, &person, None);
        let old = self.role_fields(&person);
        entry.touch(Row::Tools(self.tools.insert_staff(staff)));
        self.remove_role_terms(entry, &person);
        if is_from_sso || !servers.is_empty() {
            let terms = RoleTerms {
                person: person.clone(),
                servers,
                is_from_sso,
            };
            entry.touch(Row::Tools(self.tools.insert_role_terms(terms)));
        }
        let fields = (old, self.role_fields(&person));
        Ok(self.described_record(entry, (actor, "role_put"), (&person, role.name()), &fields))
    }

    /// At the limit, evicts an expired SSO role. Its user gets it back by signing in.
    fn make_room_for_role(&mut self, entry: &mut Entry) -> Result<(), CommandResult> {
        if self.tools.staff.len() < limits::STAFF {
            return Ok(());
        }
        let all = self.staff();
        let expired = all.filter(|one| one.expires <= entry.t && self.is_sso_role(&one.person));
        let oldest = expired.min_by_key(|one| one.expires);
        let oldest = oldest.ok_or(CommandResult::Full(Bound::Staff))?;
        self.role_remove(entry, GATE_ACTOR, &oldest.person.clone());
        Ok(())
    }

    fn remove_role_terms(&mut self, entry: &mut Entry, person: &str) {
        if self.tools.role_terms.remove(person).is_some() {
            entry.touch(Row::Tools(ToolRow::RoleTerms(person.into())));
        }
    }

    pub(crate) fn rename_role(&mut self, entry: &mut Entry, actor: &str, from: &str, to: &str) {
        let Some(mut staff) = self.staff_member(from).cloned() else {
            return;
        };
        let servers: Vec<String> = self.role_servers(from).to_vec();
        let is_from_sso = self.is_sso_role(from);
        self.role_remove(entry, actor, from);
        staff.person = to.into();
        // This cannot fail: the role was within all limits under the former name.
        drop(self.store_role(entry, actor, ScopedRole { staff, servers }, is_from_sso));
    }

    pub(crate) fn role_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        person: &str,
    ) -> CommandResult {
        let fields = (self.role_fields(person), Vec::new());
        let Some(Staff { person, role, .. }) = self.staff_member(person).cloned() else {
            return CommandResult::NotFound;
        };
        self.tools.staff.remove(&person);
        entry.touch(Row::Tools(ToolRow::Staff(person.clone())));
        self.remove_role_terms(entry, &person);
        self.described_record(
            entry,
            (actor, "role_remove"),
            (&person, role.name()),
            &fields,
        )
    }
}
