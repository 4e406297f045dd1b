//! Operations on assigned admin roles.

use tollbook_control::names::is_reserved_actor;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::State;
use tollbook_state::command::FurtherRole;
use tollbook_state::command::Permission;
use tollbook_state::command::{
    AdminCommand, Command, RoleAssignment, ScopedRole, StaffRole, TokenHash, ToolCommand,
    TwoPersonMode,
};
use tollbook_state::limits;

use crate::change::checks;
use crate::web::problem::AdminApiError;

/// Rejects a name that is reserved or is not a valid user name.
pub(crate) fn check_name(state: &State, user: &str) -> Result<(), AdminApiError> {
    if is_reserved_actor(user) || checks::user(state, Some(user)).is_err() {
        return Err(AdminApiError::User);
    }
    Ok(())
}

/// Assigns a role to a user, replacing any current role. The caller must check that the servers
/// exist.
pub(crate) fn assign(
    state: &State,
    actor: &str,
    staff: RoleAssignment,
    mut servers: Vec<String>,
    further: Vec<FurtherRole>,
) -> Result<Command, AdminApiError> {
    let mut central = further.iter().filter(|it| it.team.is_none());
    if !servers.is_empty() && central.any(|it| it.role.may(Permission::Approve)) {
        return Err(AdminApiError::RoleServers);
    }
    if staff.role == StaffRole::Member && further.is_empty() {
        let why = "the user would have no role; give one, such as `approver@payments`";
        return Err(AdminApiError::Team(why.to_owned()));
    }
    let actor = actor.to_owned();
    let current = state.role_assignment_of(&staff.user);
    if current.is_none() {
        check_name(state, &staff.user)?;
        checks::not_offboarded(state, &staff.user)?;
    }
    if !servers.is_empty() && staff.role != StaffRole::Approver {
        return Err(AdminApiError::RoleServers);
    }
    servers.sort();
    servers.dedup();
    let replaces = current.map(|old| old.token);
    let keeps_terms = state.role_servers(&staff.user) == servers
        && state.further_roles(&staff.user) == further
        && !state.is_sso_role(&staff.user)
        && current.is_none_or(|old| old.role == staff.role);
    let command: Command = if keeps_terms {
        // Only the token changes, which has a command of its own.
        let put = ToolCommand::RolePut { actor, staff, replaces };
        put.into()
    } else if !further.is_empty() {
        AdminCommand::RolesAssign { actor, role: ScopedRole { staff, servers }, further, replaces }
            .into()
    } else {
        let assign =
            AdminCommand::RoleAssign { actor, role: ScopedRole { staff, servers }, replaces };
        assign.into()
    };
    checks::version(state, command.version())?;
    Ok(command)
}

/// Reads a user's further roles. The caller must check that their teams exist.
pub(crate) fn read_further(texts: &[String]) -> Result<Vec<FurtherRole>, AdminApiError> {
    let mut texts = Vec::from_iter(texts);
    texts.sort();
    texts.dedup();
    if texts.len() > limits::FURTHER_ROLES {
        let why = format!("a user can have at most {} further roles", limits::FURTHER_ROLES);
        return Err(AdminApiError::Team(why));
    }
    texts
        .into_iter()
        .map(|text| tollbook_api::read_role(text).map_err(AdminApiError::Team))
        .collect()
}

pub(crate) fn texts(further: &[FurtherRole]) -> Vec<String> {
    further.iter().map(ToString::to_string).collect()
}

/// A user's assigned role. A role from SSO is not found: only the SSO rules change it.
pub(crate) fn assigned(state: &State, name: &str) -> Result<RoleAssignment, AdminApiError> {
    let staff = state.role_assignment_of(name);
    let name = name.to_owned();
    match staff {
        Some(_) if state.is_sso_role(&name) => Err(AdminApiError::RoleFromSso { name }),
        Some(staff) => Ok(staff.clone()),
        None => Err(AdminApiError::RoleUnknown { name }),
    }
}

/// A role's next token: its hash, and the token itself if the actor may see it. `given` is the hash
/// of a token that the user has generated.
pub(crate) fn next_token(
    state: &State,
    actor: &str,
    user: &str,
    given: Option<&str>,
) -> Result<(TokenHash, Option<String>), AdminApiError> {
    if let Some(hex) = given {
        let hash = tollbook_audit::unhex(hex.trim()).map(TokenHash);
        let hash = hash.filter(|hash| state.roles.with_token(*hash).next().is_none());
        return Ok((hash.ok_or(AdminApiError::TokenHash)?, None));
    }
    let is_own = state.role_assignment_of(actor).is_some() && state.is_same_user(actor, user);
    if !is_own && state.changes.two_person_mode() == TwoPersonMode::Everything {
        return Ok((no_token()?, None));
    }
    let token = new_token()?;
    Ok((token.hash(), Some(token.expose().to_owned())))
}

/// A placeholder hash that only identifies a role. No token matches it, and its leading zeros mark
/// it as unusable.
pub(crate) fn no_token() -> Result<TokenHash, AdminApiError> {
    let mut hash = new_token()?.hash();
    hash.0[..TokenHash::UNUSABLE_ZEROS].fill(0);
    Ok(hash)
}

pub(crate) fn new_token() -> Result<Token, AdminApiError> {
    Token::generate(TokenClass::Admin).map_err(|_| AdminApiError::Random)
}
