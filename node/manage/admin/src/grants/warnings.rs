//! Checks the policies of a new grant, and says what its creator should know about them.

use tollbook_api::GrantNew;

use crate::AdminContext;
use crate::policies::fit::{GivenPolicy, Unlisted, check_grants};
use crate::web::problem::AdminApiError;

/// Fails if a restriction matches nothing on the grant's servers.
pub(super) async fn of_new(
    context: &AdminContext,
    new: &GrantNew,
    unlisted: Unlisted,
) -> Result<Vec<String>, AdminApiError> {
    let more = new.more_servers.iter().map(|one| (&one.policy, &one.server));
    let parts = more.chain([(&new.policy, &new.server)]);
    let given = context.replica.read(|state| {
        parts
            .filter_map(|(policy, server)| GivenPolicy::of(state, policy.as_deref(), server))
            .collect()
    });
    check_grants(context, given, unlisted).await
}
