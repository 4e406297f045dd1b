//! Lets `admin.token` approve or reject calls under `tollbook dev`.
//!
//! Only a user with a role can decide, so a placeholder user is assigned a role, as `admin.token`
//! could do by hand. The role has no token and is limited to servers, so it cannot approve changes
//! and does not count for two-person approval.

use std::time::Duration;

use tollbook_base::times::after;
use tollbook_state::command::{RoleAssignment, StaffRole, TwoPersonMode};
use tollbook_state::{ApprovalFailure, ApprovalRequest};

use crate::web::problem::{self, AdminApiError};
use crate::{AdminContext, roles};

/// The placeholder user's name in the audit log.
pub(crate) const APPROVER: &str = "tollbook-dev";
/// An approval is valid only while its approver has the role.
const ROLE_OUTLASTS_REQUEST: Duration = Duration::from_hours(24);

/// Gives [`APPROVER`] the role that it needs to decide on this request.
pub(super) async fn assign_role(
    context: &AdminContext,
    request: &ApprovalRequest,
) -> Result<(), AdminApiError> {
    let assign = context.replica.read(|state| {
        let old = state.role_assignment_of(APPROVER);
        let is_real_user = old.is_some_and(|old| old.token.is_usable());
        if is_real_user || state.changes.two_person_mode() == TwoPersonMode::Everything {
            return Err(AdminApiError::NotDecided(ApprovalFailure::NoRole));
        }
        let grant = state.grants.get(&request.grant);
        let server = grant.and_then(|grant| state.servers.get(&grant.server));
        let mut servers = state.role_servers(APPROVER).to_vec();
        servers.push(server.ok_or(AdminApiError::RequestUnknown)?.name.clone());
        let expires = after(request.until, ROLE_OUTLASTS_REQUEST);
        let staff = RoleAssignment {
            user: APPROVER.to_owned(),
            role: StaffRole::Approver,
            token: roles::operations::no_token()?,
            expires: old.map_or(expires, |old| old.expires.max(expires)),
        };
        roles::operations::assign(state, APPROVER, staff, servers, Vec::new())
    })?;
    problem::done(context.replica.commit(&assign).await?)
}
