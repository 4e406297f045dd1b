//! Keeps roles in sync with the identity provider. A role is removed when the user loses the
//! account or the group.

use std::sync::Arc;
use std::time::Duration;

use tollbook_state::command::{AdminCommand, ScopedRole, Staff};
use tollbook_state::{CommandResult, Micros, State};

use super::operations::roles;
use super::problem::{self, AdminRefusal};
use super::{Plane, respond};
use crate::oauth::broker::ConfirmedAccount;
use crate::oauth::error::OAuthError;
use crate::times::after;

/// How long a sign-in gives a role, and how long the token of `tollbook login` lasts.
const SIGN_IN_FOR: Duration = Duration::from_hours(8);
/// The interval between checks of all roles. The provider is asked only every `sso.account_check`.
const CHECK_EVERY: Duration = Duration::from_secs(30);

/// Returns the role of a user who has just signed in, and when that sign-in expires.
pub(super) async fn begin(plane: &Plane, user: &str) -> Result<(Staff, Micros), AdminRefusal> {
    let account = account(plane, user).await?;
    // Without a refresh token, the provider cannot be asked again.
    let life = if account.is_rechecked {
        SIGN_IN_FOR
    } else {
        SIGN_IN_FOR.min(account.provider.rules.access)
    };
    let ends = after(respond::now(plane), life);
    let is_assigned = plane
        .replica
        .read(|state| roles::assigned(state, user).is_ok());
    if !is_assigned {
        follow_rules(plane, user, &account, ends).await?;
    }
    let staff = plane
        .replica
        .read(|state| state.staff_member(user).cloned());
    let staff = staff.ok_or(AdminRefusal::RoleOver)?;
    Ok((staff.clone(), ends.min(staff.expires)))
}

/// Checks that the user's account is still active, and updates or ends a role from SSO.
pub(super) async fn confirm(plane: &Plane, staff: &Staff) -> Result<(), AdminRefusal> {
    let account = account(plane, &staff.person).await?;
    if plane.replica.read(|state| state.is_sso_role(&staff.person)) {
        follow_rules(plane, &staff.person, &account, staff.expires).await?;
    }
    Ok(())
}

/// On the leader, periodically confirms SSO roles, so that users who send no requests lose theirs
/// too. Runs until the node stops.
pub(super) async fn keep_confirmed(plane: Arc<Plane>) {
    let health = &plane.gate.health;
    while !health.stops_within(CHECK_EVERY).await {
        let now = respond::now(&plane);
        let active = |state: &State| {
            let all = state.staff().filter(|one| now < one.expires);
            Vec::from_iter(all.filter(|one| state.is_sso_role(&one.person)).cloned())
        };
        for staff in plane.replica.read(active) {
            let confirmed = Box::pin(confirm(&plane, &staff));
            if plane.members.status().leads
                && let Some(Err(error)) = health.stopping.run_until_cancelled(confirmed).await
            {
                tracing::debug!(user = staff.person, %error, "a role from SSO is not confirmed");
            }
        }
    }
}

async fn account(plane: &Plane, user: &str) -> Result<ConfirmedAccount, AdminRefusal> {
    if let Ok(account) = Box::pin(plane.broker.account(user)).await? {
        return Ok(account);
    }
    if plane.replica.read(|state| state.is_sso_role(user)) {
        store(plane, user, 0, None).await?;
    }
    Err(AdminRefusal::AccountClosed)
}

async fn follow_rules(
    plane: &Plane,
    user: &str,
    account: &ConfirmedAccount,
    expires: Micros,
) -> Result<(), AdminRefusal> {
    let (rules, revision) = (&account.provider.rules, account.provider.revision);
    let may_act = plane
        .replica
        .read(|state| roles::check_name(state, user).is_ok());
    let rule = rules.role_of(plane.broker.is_user(user), &account.groups);
    let Some(rule) = rule.filter(|_| may_act) else {
        store(plane, user, revision, None).await?;
        return Err(AdminRefusal::NoSsoRole);
    };
    let servers = rule.servers.clone().unwrap_or_default();
    let is_current = plane.replica.read(|state| {
        let staff = state.staff_member(user);
        staff.is_some_and(|one| one.role == rule.role && expires <= one.expires)
            && state.role_servers(user) == servers
    });
    if is_current {
        return Ok(());
    }
    let staff = Staff {
        person: user.to_owned(),
        role: rule.role,
        token: roles::no_token()?,
        expires,
    };
    store(plane, user, revision, Some(ScopedRole { staff, servers })).await
}

async fn store(
    plane: &Plane,
    user: &str,
    rules: u64,
    role: Option<ScopedRole>,
) -> Result<(), AdminRefusal> {
    if role.is_none() && !plane.replica.read(|state| state.is_sso_role(user)) {
        return Ok(());
    }
    let user = user.to_owned();
    let command = AdminCommand::SsoRole { user, rules, role };
    let result = plane.replica.commit(&command.into()).await?;
    if matches!(result, CommandResult::Stale | CommandResult::NotFound) {
        return Err(OAuthError::Changed.into());
    }
    problem::done(result)
}
