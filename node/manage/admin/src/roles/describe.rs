//! Describes a change to a role assignment.

use tollbook_api::PlanItem;
use tollbook_audit::hex;
use tollbook_state::State;
use tollbook_state::command::FurtherRole;
use tollbook_state::command::RoleAssignment;

use tollbook_state::command::Permission;

use super::export;
use crate::declarative::items::compared;

pub(crate) fn role(
    state: &State,
    staff: &RoleAssignment,
    servers: &[String],
    further: &[FurtherRole],
) -> PlanItem {
    let old = state.role_assignment_of(&staff.user);
    let old_servers = state.role_servers(&staff.user);
    let old_further = state.further_roles(&staff.user);
    let before = old.map(|old| export::role(old, old_servers, old_further));
    let mut item =
        compared("role", &staff.user, before.as_ref(), &export::role(staff, servers, further));
    if staff.token.is_usable() && old.is_none_or(|old| old.token != staff.token) {
        // The approver can ask the user whether this is the hash of their own token.
        item.details.push(format!("token hash: {}", hex(&staff.token.0)));
    } else if let Some(old) = old {
        let is_gained = |right: Permission| staff.role.may(right) && !old.role.may(right);
        let has_more_servers = !old_servers.is_empty()
            && (servers.is_empty() || servers.iter().any(|server| !old_servers.contains(server)));
        item.widens = Permission::ALL.into_iter().any(is_gained)
            || has_more_servers
            || further.iter().any(|role| !old_further.contains(role))
            || old.expires < staff.expires;
    }
    item
}
