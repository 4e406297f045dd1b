//! Keeps roles in sync with the identity provider. A role is removed when the user loses the
//! account or the group.

use std::sync::Arc;
use std::time::Duration;

use tollbook_base::times::after;
use tollbook_identity::oauth::broker::ConfirmedAccount;
use tollbook_oauth::error::OAuthError;
use tollbook_state::command::{AdminCommand, RoleAssignment, ScopedRole};
use tollbook_state::command::{FurtherRole, StaffRole};
use tollbook_state::{CommandResult, Micros, State};

use super::operations;
use crate::AdminContext;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond;

/// How long a sign-in gives a role, and how long the token of `tollbook login` lasts.
const SIGN_IN_FOR: Duration = Duration::from_hours(8);
/// The interval between checks of all roles. The provider is asked only every `sso.account_check`.
const CHECK_EVERY: Duration = Duration::from_secs(30);

/// Returns the role of a user who has just signed in, and when that sign-in expires.
pub(crate) async fn begin(
    context: &AdminContext,
    user: &str,
) -> Result<(RoleAssignment, Micros), AdminApiError> {
    let account = account(context, user).await?;
    // Without a refresh token, the provider cannot be asked again.
    let life = if account.is_rechecked {
        SIGN_IN_FOR
    } else {
        SIGN_IN_FOR.min(account.provider.rules.access)
    };
    let ends = after(respond::now(context), life);
    let is_assigned = context.replica.read(|state| operations::assigned(state, user).is_ok());
    if !is_assigned {
        follow_rules(context, user, &account, ends).await?;
    }
    let staff = context.replica.read(|state| state.role_assignment_of(user).cloned());
    let staff = staff.ok_or(AdminApiError::RoleOver)?;
    Ok((staff.clone(), ends.min(staff.expires)))
}

/// Checks that the user's account is still active, and updates or ends a role from SSO.
pub(crate) async fn confirm(
    context: &AdminContext,
    staff: &RoleAssignment,
) -> Result<(), AdminApiError> {
    let account = account(context, &staff.user).await?;
    if context.replica.read(|state| state.is_sso_role(&staff.user)) {
        follow_rules(context, &staff.user, &account, staff.expires).await?;
    }
    Ok(())
}

/// On the leader, periodically confirms SSO roles, so that users who send no requests lose theirs
/// too. Runs until the node stops.
pub(crate) async fn keep_confirmed(context: Arc<AdminContext>) {
    let health = &context.gateway.health;
    while !health.stops_within(CHECK_EVERY).await {
        let now = respond::now(&context);
        let active = |state: &State| {
            let all = state.roles.iter().filter(|one| now < one.expires);
            Vec::from_iter(all.filter(|one| state.is_sso_role(&one.user)).cloned())
        };
        for staff in context.replica.read(active) {
            let confirmed = Box::pin(confirm(&context, &staff));
            if context.members().status().leads
                && let Some(Err(error)) = health.stopping.run_until_cancelled(confirmed).await
            {
                tracing::debug!(user = staff.user, %error, "a role from SSO is not confirmed");
            }
        }
    }
}

async fn account(context: &AdminContext, user: &str) -> Result<ConfirmedAccount, AdminApiError> {
    if let Ok(account) = Box::pin(context.broker.account(user)).await? {
        return Ok(account);
    }
    if context.replica.read(|state| state.is_sso_role(user)) {
        store(context, user, 0, None).await?;
    }
    Err(AdminApiError::AccountClosed)
}

async fn follow_rules(
    context: &AdminContext,
    user: &str,
    account: &ConfirmedAccount,
    expires: Micros,
) -> Result<(), AdminApiError> {
    let rules = &account.provider.rules;
    let revision = account.provider.revision;
    let may_act = context.replica.read(|state| operations::check_name(state, user).is_ok());
    let (rule, further) = rules.roles_of(context.broker.is_user(user), &account.groups);
    if !may_act || (rule.is_none() && further.is_empty()) {
        store(context, user, revision, None).await?;
        return Err(AdminApiError::NoSsoRole);
    }
    let role = rule.map_or(StaffRole::Member, |rule| rule.role);
    let servers = rule.and_then(|rule| rule.servers.clone()).unwrap_or_default();
    let is_current = context.replica.read(|state| {
        let staff = state.role_assignment_of(user);
        staff.is_some_and(|one| one.role == role && expires <= one.expires)
            && state.role_servers(user) == servers
            && state.further_roles(user) == further
    });
    if is_current {
        return Ok(());
    }
    let staff =
        RoleAssignment { user: user.to_owned(), role, token: operations::no_token()?, expires };
    store(context, user, revision, Some((ScopedRole { staff, servers }, further))).await
}

async fn store(
    context: &AdminContext,
    user: &str,
    rules: u64,
    role: Option<(ScopedRole, Vec<FurtherRole>)>,
) -> Result<(), AdminApiError> {
    if role.is_none() && !context.replica.read(|state| state.is_sso_role(user)) {
        return Ok(());
    }
    let user = user.to_owned();
    let command = match role {
        Some((role, further)) if !further.is_empty() => {
            AdminCommand::SsoRoles { user, rules, role, further }
        }
        role => AdminCommand::SsoRole { user, rules, role: role.map(|(role, _)| role) },
    };
    let result = context.replica.commit(&command.into()).await?;
    if matches!(result, CommandResult::Stale | CommandResult::NotFound) {
        return Err(OAuthError::Changed.into());
    }
    problem::done(result)
}
