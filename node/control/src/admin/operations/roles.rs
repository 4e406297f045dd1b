//! Operations on assigned admin roles.

use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::State;
use tollbook_state::command::{
    AdminCommand, Command, ScopedRole, SecondPerson, Staff, StaffRole, TokenHash, ToolCommand,
};

use super::checks;
use crate::admin::problem::AdminRefusal;
use crate::names::is_reserved_actor;

const UNUSABLE_ZEROS: usize = 16;

/// Rejects a name that is reserved or is not a valid user name.
pub(in crate::admin) fn check_name(state: &State, person: &str) -> Result<(), AdminRefusal> {
    if is_reserved_actor(person) || checks::user(state, Some(person)).is_err() {
        return Err(AdminRefusal::Person);
    }
    Ok(())
}

/// Assigns a role to a user, replacing any current role. The caller must check that the servers
/// exist.
pub(in crate::admin) fn assign(
    state: &State,
    actor: &str,
    staff: Staff,
    mut servers: Vec<String>,
) -> Result<Command, AdminRefusal> {
    let (actor, current) = (actor.to_owned(), state.staff_member(&staff.person));
    if current.is_none() {
        check_name(state, &staff.person)?;
    }
    if !servers.is_empty() && staff.role != StaffRole::Approver {
        return Err(AdminRefusal::RoleServers);
    }
    servers.sort();
    servers.dedup();
    let replaces = current.map(|old| old.token);
    let keeps_terms = state.role_servers(&staff.person) == servers
        && !state.is_sso_role(&staff.person)
        && current.is_none_or(|old| old.role == staff.role);
    let command: Command = if keeps_terms {
        // Prefer the older command, which members of older versions understand.
        let put = ToolCommand::RolePut {
            actor,
            staff,
            replaces,
        };
        put.into()
    } else {
        let assign = AdminCommand::RoleAssign {
            actor,
            role: ScopedRole { staff, servers },
            replaces,
        };
        assign.into()
    };
    checks::version(state, command.version())?;
    Ok(command)
}

/// A user's assigned role. A role from SSO is not found: only the SSO rules change it.
pub(in crate::admin) fn assigned(state: &State, name: &str) -> Result<Staff, AdminRefusal> {
    let (staff, name) = (state.staff_member(name), name.to_owned());
    match staff {
        Some(_) if state.is_sso_role(&name) => Err(AdminRefusal::RoleFromSso { name }),
        Some(staff) => Ok(staff.clone()),
        None => Err(AdminRefusal::RoleUnknown { name }),
    }
}

/// A role's next token: its hash, and the token itself if the actor may see it. `given` is the hash
/// of a token that the user has generated.
pub(in crate::admin) fn next_token(
    state: &State,
    (actor, person): (&str, &str),
    given: Option<&str>,
) -> Result<(TokenHash, Option<String>), AdminRefusal> {
    if let Some(hex) = given {
        let hash = tollbook_audit::unhex(hex.trim()).map(TokenHash);
        let hash = hash.filter(|hash| state.staff().all(|one| one.token != *hash));
        return Ok((hash.ok_or(AdminRefusal::TokenHash)?, None));
    }
    let is_own = state.staff_member(actor).is_some() && state.is_same_user(actor, person);
    if !is_own && state.second_person() == SecondPerson::Everything {
        return Ok((no_token()?, None));
    }
    let token = new_token()?;
    Ok((token.hash(), Some(token.expose().to_owned())))
}

/// A placeholder hash that only identifies a role. No token matches it, and its leading zeros mark
/// it as unusable.
pub(in crate::admin) fn no_token() -> Result<TokenHash, AdminRefusal> {
    let mut hash = new_token()?.hash();
    hash.0[..UNUSABLE_ZEROS].fill(0);
    Ok(hash)
}

/// Whether this can be the hash of a real token, and not a placeholder from [`no_token`].
pub(in crate::admin) fn is_usable(hash: TokenHash) -> bool {
    !hash.0.starts_with(&[0; UNUSABLE_ZEROS])
}

pub(in crate::admin) fn new_token() -> Result<Token, AdminRefusal> {
    Token::generate(TokenClass::Admin).map_err(|_| AdminRefusal::Random)
}
