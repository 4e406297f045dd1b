//! Reports where the gateway may not follow the identity provider.

use tollbook_api::Diagnosis;
use tollbook_state::State;
use tollbook_state::command::StaffRole;

/// The users that one finding names.
const NAMES_MAX: usize = 5;

pub(super) fn check(state: &State) -> Vec<Diagnosis> {
    let refused = state.scim_refusals().next_back().map(|newest| {
        format!(
            "refused writes of the identity provider: {}. The newest is {} for `{}`, with {}. See \
             `tollbook scim show`, remove the cause, and provision the user or group again",
            state.scim_refusals().count(),
            newest.request,
            newest.name,
            newest.reason
        )
    });
    let mut users = state.unprovisioned_users(state.now());
    users.retain(|user| !is_scraper_or_backup_job(state, user));
    let unknown = (!users.is_empty()).then(|| {
        let names = Vec::from_iter(users.iter().take(NAMES_MAX).copied()).join("`, `");
        format!(
            "users with access who are not provisioned through SCIM: {}, such as `{names}`. The \
             identity provider cannot suspend them. Provision them under these names, or remove \
             their access; `tollbook scim show` lists them all",
            users.len()
        )
    });
    refused.into_iter().chain(unknown).map(|text| Diagnosis::warning("scim", text)).collect()
}

/// Every production cluster has these roles, and no identity provider knows their holders.
fn is_scraper_or_backup_job(state: &State, name: &str) -> bool {
    let role = state.role_assignment_of(name).map(|assignment| assignment.role);
    matches!(role, Some(StaffRole::Monitor | StaffRole::Backup))
        && state.further_roles(name).is_empty()
        && state.grants_of_owner(name).next().is_none()
}
