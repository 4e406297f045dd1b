//! Warns of system limits that are nearly reached.

use tollbook_api::Diagnosis;
use tollbook_gate::gateway::Gateway;
use tollbook_gate::system_limits::{self, SNAPSHOT_BYTES};
use tollbook_state::{Bound, LimitUse};

/// Blocks.
pub(super) fn check(gateway: &Gateway) -> Vec<Diagnosis> {
    let mut limits = system_limits::in_use(gateway);
    limits.retain(|limit| limit.warns && limit.is_nearly_full());
    let warning = |LimitUse { unit, used, max, .. }| {
        let message =
            format!("there are {used} of at most {max} {unit}; at the limit, {}", advice(unit));
        Diagnosis::warning("limits", message)
    };
    limits.into_iter().map(warning).collect()
}

/// What happens at a limit, and what to do.
fn advice(unit: &str) -> &'static str {
    match Bound::ALL.iter().find(|bound| bound.unit() == unit) {
        None if unit == SNAPSHOT_BYTES => {
            "no node can join. Remove unused users, grants and credentials"
        }
        Some(Bound::AccessRequests | Bound::Changes | Bound::TeamChanges) => {
            "further requests are refused. Approve or reject those in `tollbook approval list`"
        }
        Some(Bound::Requests | Bound::RequestsBytes) => {
            "calls that need approval are denied. Look for a looping agent, or for a rule that \
             asks too often"
        }
        Some(Bound::Counters) => {
            "calls that need a new counter are rejected. Use fewer quotas, or shorter windows"
        }
        Some(Bound::DayKeys) => {
            "calls are recorded without commitments. Finish the upgrade, so that the keys are \
             sealed"
        }
        Some(Bound::Grants) => {
            "new grants and first sign-ins are refused. Each server of a grant counts, so revoke \
             unused grants, or narrow the SSO rules"
        }
        Some(Bound::Groups) => {
            "sign-ins with new groups are refused. Have the identity provider send fewer groups"
        }
        Some(Bound::KnownValues | Bound::LearnedValues | Bound::SetValues) => {
            "no more values become known in this way. Remove unused values from the sets"
        }
        Some(Bound::Marks | Bound::MarksOfUser) => {
            "calls that would leave a mark fail. Look for a looping agent, or shorten `expires` \
             for new marks"
        }
        Some(Bound::Open | Bound::OpenPerGrant | Bound::UsedProofs) => {
            "further calls are rejected. Look for a looping agent or a slow server"
        }
        Some(Bound::OwnerLabels | Bound::OwnersWithSums) => {
            "calls that need a new label counter are rejected. Use fewer data labels"
        }
        Some(Bound::ScimGroups | Bound::ScimMemberships | Bound::ScimUsers) => {
            "the identity provider cannot add more. Provision fewer users and groups, and run \
             `tollbook scim forget` for deleted users"
        }
        Some(Bound::SignIns | Bound::TokenRows | Bound::TokenRowsBytes) => {
            "new sign-ins are refused. Run `tollbook user remove` for users who have left"
        }
        Some(Bound::SsoUsers) => {
            "new users cannot sign in. Removed users count too, so plan a further cluster"
        }
        Some(Bound::JoinTokens | Bound::Tickets) => {
            "new ones are refused until others expire. Look for a script that creates them"
        }
        Some(_) | None => "no more can be added. Remove those that are no longer needed",
    }
}
