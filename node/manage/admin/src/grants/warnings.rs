//! Checks the policies of a new grant, and says what its creator should know about them.

use tollbook_api::GrantNew;

use crate::AdminContext;
use crate::policies::fit::{GivenPolicy, Unlisted, check_grants};
use crate::web::problem::AdminApiError;
use crate::web::respond;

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
    let mut warnings = check_grants(context, given, unlisted).await?;
    warnings.extend(label_warning(context, new).await?);
    Ok(warnings)
}

/// Labels are counted for each user, so a grant without one sees only what it read itself.
async fn label_warning(
    context: &AdminContext,
    new: &GrantNew,
) -> Result<Option<String>, AdminApiError> {
    if new.owner.is_some() {
        return Ok(None);
    }
    let names = new.more_servers.iter().map(|one| &one.policy).chain([&new.policy]).flatten();
    let stored = context.replica.read(|state| {
        Vec::from_iter(
            names.filter_map(|name| Some((name.clone(), state.policy(name)?.text.clone()))),
        )
    });
    respond::blocking(move || {
        let tests_labels =
            |text: &str| tollbook_policy::check(text).is_ok_and(|it| it.tests_labels());
        let (name, _) = stored.iter().find(|(_, text)| tests_labels(text))?;
        Some(format!(
            "policy `{name}` tests data labels, but this grant has no user, so what the agent \
             reads through another grant does not count; create its grants with the same `--user`"
        ))
    })
    .await
}
