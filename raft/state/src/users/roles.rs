//! Admin roles (RBAC) and the users who have them.

use alloc::string::String;
use alloc::vec::Vec;

use super::names::{USER_KEYS, may_be_same_user};
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::command::{CHANGE_SETS, GrantId, Permission, RoleAssignment, ScopedRole, TokenHash};
use crate::dispatch::tools::ToolTables;
use crate::effects::{Bound, CommandResult};
use crate::rows::Row;
use crate::rows::tools::{RoleTerms, ToolRow};
use crate::{GATEWAY_ACTOR, State, limits};

impl ToolTables {
    pub(crate) fn insert_staff(&mut self, staff: RoleAssignment) -> ToolRow {
        let row = ToolRow::Staff(staff.user.clone());
        self.staff.insert(staff.user.clone(), staff);
        row
    }

    pub(crate) fn insert_role_terms(&mut self, terms: RoleTerms) -> ToolRow {
        let row = ToolRow::RoleTerms(terms.user.clone());
        self.role_terms.insert(terms.user.clone(), terms);
        row
    }
}

impl State {
    /// All role assignments, including expired ones, ordered by user name.
    pub fn staff(&self) -> impl Iterator<Item = &RoleAssignment> {
        self.tools.staff.values()
    }

    /// The role assignment of the user with this name, in any letter case.
    #[must_use]
    pub fn role_assignment_of(&self, user: &str) -> Option<&RoleAssignment> {
        self.staff().find(|known| {
            if self.version() >= USER_KEYS {
                self.is_same_user(&known.user, user)
            } else {
                may_be_same_user(&known.user, user)
            }
        })
    }

    fn role_terms(&self, user: &str) -> Option<&RoleTerms> {
        let exact = self.tools.staff.get(user);
        let staff = exact.or_else(|| self.role_assignment_of(user))?;
        self.tools.role_terms.get(&staff.user)
    }

    /// The names of the only servers whose calls a user decides on; empty if there is no limit.
    #[must_use]
    pub fn role_servers(&self, user: &str) -> &[String] {
        self.role_terms(user).map_or(&[], |terms| &terms.servers)
    }

    /// Whether a user's role comes from the SSO rules, and not from an assignment.
    #[must_use]
    pub fn is_sso_role(&self, user: &str) -> bool {
        let terms = self.role_terms(user);
        terms.is_some_and(|terms| terms.is_from_sso)
    }

    /// Whether the grant's server is among those that an approver is limited to, if any.
    #[must_use]
    pub fn may_decide_for(&self, user: &str, grant: &GrantId) -> bool {
        let servers = self.role_servers(user);
        let server = self.grant(grant).and_then(|one| self.server(&one.server));
        servers.is_empty() || server.is_some_and(|server| servers.contains(&server.name))
    }

    /// Assigns a role or replaces its token. A role's limits stay as they are.
    pub(crate) fn role_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        staff: RoleAssignment,
        replaces: Option<TokenHash>,
    ) -> CommandStepResult {
        within("person", staff.user.len(), limits::NAME_BYTES)?;
        // With a token of its own, an SSO role would outlast the user's group membership.
        if self.is_sso_role(&staff.user) {
            return Err(CommandResult::Stale);
        }
        let servers = self.role_servers(&staff.user).to_vec();
        self.check_replaces(&staff, replaces)?;
        self.store_role(entry, actor, ScopedRole { staff, servers }, false)
    }

    pub(crate) fn role_assign(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        role: ScopedRole,
        replaces: Option<TokenHash>,
    ) -> CommandStepResult {
        self.check_replaces(&role.staff, replaces)?;
        if !role.staff.role.may(Permission::Approve) || !role.servers.is_empty() {
            self.check_approver_removable(&role.staff.user)?;
        }
        self.store_role(entry, actor, role, false)
    }

    /// A token also identifies its user, so no two users may have the same.
    fn check_replaces(
        &self,
        new: &RoleAssignment,
        replaces: Option<TokenHash>,
    ) -> Result<(), CommandResult> {
        let current = self.role_assignment_of(&new.user).map(|known| known.token);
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
    ) -> CommandStepResult {
        let current = self.role_assignment_of(user).map(|staff| staff.token);
        if current.is_some() && !self.is_sso_role(user) {
            return Ok(DONE);
        }
        let Some(mut role) = role else {
            self.role_remove(entry, GATEWAY_ACTOR, user);
            return Ok(DONE);
        };
        let sso_user = self.sso_user(user).filter(|sso_user| !sso_user.removed);
        role.staff.user = sso_user.ok_or(CommandResult::NotFound)?.owner.clone();
        if !self.are_rules(rules) {
            return Err(CommandResult::Stale);
        }
        role.staff.token = current.unwrap_or(role.staff.token);
        self.store_role(entry, GATEWAY_ACTOR, role, true)
    }

    fn store_role(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        ScopedRole { mut staff, servers }: ScopedRole,
        is_from_sso: bool,
    ) -> CommandStepResult {
        within("person", staff.user.len(), limits::NAME_BYTES)?;
        within("servers", servers.len(), limits::ROLE_SERVERS)?;
        for server in &servers {
            within("server", server.len(), limits::NAME_BYTES)?;
        }
        match self.role_assignment_of(&staff.user) {
            Some(known) => staff.user.clone_from(&known.user),
            None => self.make_room_for_role(entry)?,
        }
        let (user, role) = (staff.user.clone(), staff.role);
        self.register_user(entry, &user, None);
        let old = self.role_fields(&user);
        entry.touch(Row::Tools(self.tools.insert_staff(staff)));
        self.remove_role_terms(entry, &user);
        if is_from_sso || !servers.is_empty() {
            let terms = RoleTerms { user: user.clone(), servers, is_from_sso };
            entry.touch(Row::Tools(self.tools.insert_role_terms(terms)));
        }
        let fields = (old, self.role_fields(&user));
        Ok(self.described_record(entry, (actor, "role_put"), (&user, role.name()), &fields))
    }

    /// At the limit, evicts an expired SSO role. Its user gets it back by signing in.
    fn make_room_for_role(&mut self, entry: &mut Entry) -> Result<(), CommandResult> {
        if self.tools.staff.len() < limits::STAFF {
            return Ok(());
        }
        let all = self.staff();
        let expired = all.filter(|one| one.expires <= entry.t && self.is_sso_role(&one.user));
        let oldest = expired.min_by_key(|one| one.expires);
        let oldest = oldest.ok_or(CommandResult::Full(Bound::Staff))?;
        self.role_remove(entry, GATEWAY_ACTOR, &oldest.user.clone());
        Ok(())
    }

    fn remove_role_terms(&mut self, entry: &mut Entry, user: &str) {
        if self.tools.role_terms.remove(user).is_some() {
            entry.touch(Row::Tools(ToolRow::RoleTerms(user.into())));
        }
    }

    pub(crate) fn rename_role(&mut self, entry: &mut Entry, actor: &str, from: &str, to: &str) {
        let Some(mut staff) = self.role_assignment_of(from).cloned() else {
            return;
        };
        let servers: Vec<String> = self.role_servers(from).to_vec();
        let is_from_sso = self.is_sso_role(from);
        self.role_remove(entry, actor, from);
        staff.user = to.into();
        // This cannot fail: the role was within all limits under the former name.
        drop(self.store_role(entry, actor, ScopedRole { staff, servers }, is_from_sso));
    }

    pub(crate) fn role_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        user: &str,
    ) -> CommandResult {
        let fields = (self.role_fields(user), Vec::new());
        let Some(RoleAssignment { user, role, .. }) = self.role_assignment_of(user).cloned() else {
            return CommandResult::NotFound;
        };
        self.tools.staff.remove(&user);
        entry.touch(Row::Tools(ToolRow::Staff(user.clone())));
        self.remove_role_terms(entry, &user);
        self.described_record(entry, (actor, "role_remove"), (&user, role.name()), &fields)
    }
}
