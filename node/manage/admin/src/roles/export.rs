//! Exports role assignments to configuration files.

use tollbook_api::RoleConfig;
use tollbook_base::times;
use tollbook_state::State;
use tollbook_state::command::FurtherRole;
use tollbook_state::command::RoleAssignment;

pub(crate) fn assigned_roles(state: &State) -> impl Iterator<Item = &RoleAssignment> {
    state.roles.iter().filter(|one| !state.is_sso_role(&one.user))
}

pub(crate) fn role(
    staff: &RoleAssignment,
    servers: &[String],
    further: &[FurtherRole],
) -> RoleConfig {
    RoleConfig {
        role: staff.role,
        further_roles: super::operations::texts(further),
        servers: (!servers.is_empty()).then(|| servers.to_vec()),
        expires: Some(times::time(staff.expires)),
    }
}
