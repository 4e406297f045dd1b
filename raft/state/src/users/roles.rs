//! Admin roles (RBAC) and the users who have them.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use tollbook_audit::actions::AdminAction;

use super::names::{USER_KEYS, UserKey, may_be_same_user};
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::command::{CHANGE_SETS, GrantId, Permission, RoleAssignment, ScopedRole, TokenHash};
use crate::command::{FurtherRole, RemovedAccess, ServerId};
use crate::effects::{Bound, CommandResult};
use crate::index::NameIndex;
use crate::rows::encoding::raw_key;
use crate::rows::tools::RoleTerms;
use crate::rows::{Rows, row, table};
use crate::table::KeyTable;
use crate::{GATEWAY_ACTOR, State, limits};

/// The role assignments.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RoleTables {
    pub(crate) rows: Rows<row::Role>,
    by_name: NameIndex<String>,
    by_token: KeyTable<(TokenHash, String)>,
    terms: Rows<row::RoleTerms>,
}

table! {
    Role: String => RoleAssignment, in roles.rows;
    key: b"M" + raw_key;
    codec: value(|role| role.user.clone());
    kind: Role;
    archive: WriteOnce;
    insert: |state, entry, _, role| state.roles.insert(entry, role);
}

table! {
    RoleTerms: String => RoleTerms, in roles.terms;
    key: b"O" + raw_key;
    codec: value(|terms| terms.user.clone());
    kind: Role;
    archive: WriteOnce;
}

impl RoleTables {
    fn insert(&mut self, entry: &mut Entry, role: RoleAssignment) {
        self.remove(entry, &role.user);
        self.index(&role, true);
        self.rows.insert(entry, role.user.clone(), role);
    }

    fn remove(&mut self, entry: &mut Entry, user: &str) {
        if let Some(old) = self.rows.remove(entry, user) {
            self.index(&old, false);
        }
    }

    fn index(&mut self, role: &RoleAssignment, is_present: bool) {
        self.by_name.set(&role.user, role.user.clone(), is_present);
        self.by_token.set((role.token, role.user.clone()), is_present);
    }

    /// The role assignments of the users with a later name.
    pub fn after(&self, user: String) -> impl Iterator<Item = &RoleAssignment> {
        self.rows.range((Excluded(user), Unbounded)).map(|(_, role)| role)
    }

    /// All role assignments, including expired ones, ordered by user name.
    pub fn iter(&self) -> impl Iterator<Item = &RoleAssignment> {
        self.rows.values()
    }

    /// The role assignments with this token. Only an early release could store more than one.
    pub fn with_token(&self, token: TokenHash) -> impl Iterator<Item = &RoleAssignment> {
        let later = self.by_token.range((token, String::new())..);
        let found = later.take_while(move |(other, _)| *other == token);
        found.filter_map(|(_, user)| self.rows.get(user))
    }
}

impl State {
    /// The role assignment of the user with this name, in any letter case.
    #[must_use]
    pub fn role_assignment_of(&self, user: &str) -> Option<&RoleAssignment> {
        if self.version() < USER_KEYS {
            return self.roles.iter().find(|known| may_be_same_user(&known.user, user));
        }
        let mut names = self.roles.by_name.candidates(user);
        self.roles.rows.get(names.find(|name| self.is_same_user(name, user))?)
    }

    fn role_terms(&self, user: &str) -> Option<&RoleTerms> {
        let exact = self.roles.rows.get(user);
        let staff = exact.or_else(|| self.role_assignment_of(user))?;
        self.roles.terms.get(&staff.user)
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

    /// The roles that a user has in addition to that of their assignment.
    #[must_use]
    pub fn further_roles(&self, user: &str) -> &[FurtherRole] {
        // Skips the lookup of the user if nobody has further roles.
        let staff = self
            .teams
            .roles
            .first_key_value()
            .and_then(|_| self.roles.rows.get(user).or_else(|| self.role_assignment_of(user)));
        staff.and_then(|staff| self.teams.roles.get(&staff.user)).map_or(&[], Vec::as_slice)
    }

    /// Whether a user has a permission in a team or, for `None`, for the whole cluster.
    #[must_use]
    pub fn has_permission(&self, user: &str, team: Option<&str>, permission: Permission) -> bool {
        let staff = self.role_assignment_of(user).filter(|staff| self.now() < staff.expires);
        staff.is_some_and(|staff| self.teams.roles_in(staff, team).any(|role| role.may(permission)))
    }

    /// Whether a user may approve anything, for the whole cluster or in a team.
    #[must_use]
    pub fn is_any_approver(&self, user: &str) -> bool {
        let teams = self.further_roles(user).iter().map(|it| it.team.as_deref());
        teams.chain([None]).any(|team| self.has_permission(user, team, Permission::Approve))
    }

    /// Whether a user may decide on a server's calls and access requests: in its team, or for the
    /// whole cluster unless they are limited to other servers.
    #[must_use]
    pub fn may_decide_at(&self, user: &str, server: ServerId) -> bool {
        let servers = self.role_servers(user);
        let team = self.teams.team_of_server(server);
        let is_named = || self.servers.get(&server).is_some_and(|it| servers.contains(&it.name));
        (self.has_permission(user, None, Permission::Approve) && (servers.is_empty() || is_named()))
            || (team.is_some() && self.has_permission(user, team, Permission::Approve))
    }

    /// Like [`Self::may_decide_at`], for a grant's server.
    #[must_use]
    pub fn may_decide_for(&self, user: &str, grant: &GrantId) -> bool {
        self.may_decide_at(user, self.grants.get(grant).map_or(ServerId::ALL, |grant| grant.server))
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
        let further = self.further_roles(&staff.user).to_vec();
        self.check_token_change(&staff, replaces)?;
        self.store_role(entry, actor, ScopedRole { staff, servers }, further, false)
    }

    pub(crate) fn role_assign(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        role: ScopedRole,
        further: Vec<FurtherRole>,
        replaces: Option<TokenHash>,
    ) -> CommandStepResult {
        self.check_token_change(&role.staff, replaces)?;
        if further.iter().filter_map(|it| it.team.as_deref()).any(|team| !self.teams.contains(team))
        {
            return Err(CommandResult::NotFound);
        }
        let central = further.iter().filter(|it| it.team.is_none()).map(|it| it.role);
        let approves = central.chain([role.staff.role]).any(|it| it.may(Permission::Approve));
        // Such a role does not count towards the two approvers that two-person approval needs.
        if !approves || !role.servers.is_empty() {
            self.check_approver_removable(&role.staff.user)?;
        }
        self.store_role(entry, actor, role, further, false)
    }

    /// `Stale` unless `replaces` is the user's current token, or if another user has the new one.
    /// A token also identifies its user, so no two users may have the same.
    fn check_token_change(
        &self,
        new: &RoleAssignment,
        replaces: Option<TokenHash>,
    ) -> Result<(), CommandResult> {
        let current = self.role_assignment_of(&new.user).map(|known| known.token);
        let is_taken = self.version() >= CHANGE_SETS
            && current != Some(new.token)
            && self.roles.with_token(new.token).next().is_some();
        if current != replaces || is_taken {
            return Err(CommandResult::Stale);
        }
        Ok(())
    }

    /// Sets the role that revision `rules` of the SSO rules gives a user, or ends it for `None`. An
    /// assigned role is left as it is. `Stale`: a role was given, but other rules are now active.
    pub(crate) fn set_sso_role(
        &mut self,
        entry: &mut Entry,
        user: &str,
        rules: u64,
        role: Option<(ScopedRole, Vec<FurtherRole>)>,
    ) -> CommandStepResult {
        let current = self.role_assignment_of(user).map(|staff| staff.token);
        if current.is_some() && !self.is_sso_role(user) {
            return Ok(DONE);
        }
        let Some((mut role, further)) = role else {
            self.role_remove(entry, GATEWAY_ACTOR, user);
            return Ok(DONE);
        };
        let sso_user = self.sso_user(user).filter(|sso_user| !sso_user.removed);
        role.staff.user = sso_user.ok_or(CommandResult::NotFound)?.owner.clone();
        if !self.sso_rules.has_revision(rules) {
            return Err(CommandResult::Stale);
        }
        role.staff.token = current.unwrap_or(role.staff.token);
        self.store_role(entry, GATEWAY_ACTOR, role, further, true)
    }

    fn store_role(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        ScopedRole { mut staff, servers }: ScopedRole,
        further: Vec<FurtherRole>,
        is_from_sso: bool,
    ) -> CommandStepResult {
        within("person", staff.user.len(), limits::NAME_BYTES)?;
        within("servers", servers.len(), limits::ROLE_SERVERS)?;
        within("roles", further.len(), limits::FURTHER_ROLES)?;
        for server in &servers {
            within("server", server.len(), limits::NAME_BYTES)?;
        }
        match self.role_assignment_of(&staff.user) {
            Some(known) => staff.user.clone_from(&known.user),
            None => {
                self.check_not_offboarded(actor, &staff.user)?;
                self.make_room_for_role(entry)?;
            }
        }
        if !is_from_sso {
            self.access
                .forget_removal(entry, &RemovedAccess::Role(UserKey::of(&staff.user).into()));
        }
        let user = staff.user.clone();
        let role = staff.role;
        self.register_user(entry, &user, None);
        let old = self.role_fields(&user);
        self.roles.insert(entry, staff);
        self.remove_terms_and_further_roles(entry, &user);
        if !further.is_empty() {
            self.teams.roles.insert(entry, user.clone(), further);
        }
        if is_from_sso || !servers.is_empty() {
            let terms = RoleTerms { user: user.clone(), servers, is_from_sso };
            self.roles.terms.insert(entry, user.clone(), terms);
        }
        let fields = (old, self.role_fields(&user));
        let event =
            AdminEvent { actor, action: AdminAction::RolePut, target: &user, name: role.name() };
        Ok(self.described_record(entry, event, &fields))
    }

    /// At the limit, evicts an expired SSO role. Its user gets it back by signing in.
    fn make_room_for_role(&mut self, entry: &mut Entry) -> Result<(), CommandResult> {
        if !self.is_full(Bound::Staff) {
            return Ok(());
        }
        let all = self.roles.iter();
        let expired = all.filter(|one| one.expires <= entry.t && self.is_sso_role(&one.user));
        let oldest = expired.min_by_key(|one| one.expires);
        let oldest = oldest.ok_or_else(|| self.full(Bound::Staff))?;
        self.role_remove(entry, GATEWAY_ACTOR, &oldest.user.clone());
        Ok(())
    }

    fn remove_terms_and_further_roles(&mut self, entry: &mut Entry, user: &str) {
        self.teams.roles.remove(entry, user);
        self.roles.terms.remove(entry, user);
    }

    pub(crate) fn rename_role(&mut self, entry: &mut Entry, actor: &str, from: &str, to: &str) {
        let Some(mut staff) = self.role_assignment_of(from).cloned() else {
            return;
        };
        let servers: Vec<String> = self.role_servers(from).to_vec();
        let is_from_sso = self.is_sso_role(from);
        let further = self.further_roles(from).to_vec();
        self.role_remove(entry, actor, from);
        staff.user = to.into();
        // This cannot fail: the role was within all limits under the former name.
        drop(self.store_role(entry, actor, ScopedRole { staff, servers }, further, is_from_sso));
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
        self.roles.remove(entry, &user);
        self.remove_terms_and_further_roles(entry, &user);
        let event =
            AdminEvent { actor, action: AdminAction::RoleRemove, target: &user, name: role.name() };
        self.described_record(entry, event, &fields)
    }
}
