//! `/api/v1/admins`: assigns admin roles to users (RBAC).

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};

use tollbook_api::{RoleChange, RoleHolder, RoleNew, RoleRotation};
use tollbook_audit::actions::ObjectKind;
use tollbook_base::times;
use tollbook_state::command::FurtherRole;
use tollbook_state::command::StaffRole;
use tollbook_state::command::{RoleAssignment, ToolCommand, TwoPersonMode};
use tollbook_state::{CommandResult, NamedObject, State as ClusterState};

use super::operations;
use crate::change::{checks, precondition, submit};
use crate::console::sessions::AdminCredential;
use crate::web::guard::Actor;
use crate::web::paging::{self, PageParams};
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, IfMatch, JsonBody, QueryParams};
use crate::{AdminContext, servers};

/// The role to assign, with its token if the actor may see it.
struct WantedRole {
    staff: RoleAssignment,
    servers: Vec<String>,
    further: Vec<FurtherRole>,
    token: Option<String>,
}

fn object(user: &str) -> NamedObject {
    NamedObject::new(ObjectKind::Role, user)
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(asked): QueryParams<PageParams>,
) -> Result<Response, AdminApiError> {
    paging::respond(&context, |state| {
        let roles = state.roles.after(asked.after().to_owned());
        let roles = roles.filter(|role| asked.finds([&role.user]));
        let listed = |role: &RoleAssignment| {
            // A role from SSO has no revision.
            let revision = Some(state.revision_of(&object(&role.user))).filter(|it| *it > 0);
            Some(RoleHolder { revision, ..shown(state, role) })
        };
        asked.list(roles, |role| role.user.clone(), |role| listed(role))
    })
}

pub(crate) async fn add(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(new): JsonBody<RoleNew>,
) -> Result<Response, AdminApiError> {
    let expires = checks::expires(new.expires.as_deref(), respond::now(&context));
    let title = title(&new.user, new.role, &new.further_roles);
    let made = assign(&context, &admin, title, |state| {
        operations::check_name(state, &new.user)?;
        if operations::assigned(state, &new.user).is_ok() {
            return Err(AdminApiError::RoleTaken { name: new.user });
        }

        let (hash, token) =
            operations::next_token(state, &admin.0, &new.user, new.token_hash.as_deref())?;
        let staff =
            RoleAssignment { user: new.user, role: new.role, token: hash, expires: expires? };
        let servers = server_names(state, &new.servers)?;
        Ok(WantedRole { staff, servers, further: further(state, &new.further_roles)?, token })
    });
    respond::object(StatusCode::CREATED, &made.await?, None)
}

pub(crate) async fn change(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(user): Path<String>,
    if_match: IfMatch,
    JsonBody(RoleChange { role, expires, servers, further_roles }): JsonBody<RoleChange>,
) -> Result<Response, AdminApiError> {
    let context = precondition::check(&context, &if_match, &object(&user)).await?;
    let title = title(&user, role, &further_roles);
    let now = respond::now(&context);
    let expires = expires.map(|text| checks::expires(Some(&text), now)).transpose()?;
    let changed = assign(&context, &admin, title, |state| {
        let old = operations::assigned(state, &user)?;
        Ok(WantedRole {
            staff: RoleAssignment { role, expires: expires.unwrap_or(old.expires), ..old },
            servers: server_names(state, &servers)?,
            further: further(state, &further_roles)?,
            token: None,
        })
    });
    respond::object(StatusCode::OK, &changed.await?, None)
}

pub(crate) async fn rotate(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Extension(bearer): Extension<AdminCredential>,
    Path(user): Path<String>,
    headers: HeaderMap,
    JsonBody(asked): JsonBody<RoleRotation>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let passes_alone = context.replica.read(|state| {
        state.changes.two_person_mode() == TwoPersonMode::Everything
            && state.is_same_user(&admin.0, &user)
    });
    if passes_alone {
        check_role_token(&bearer, &headers)?;
    }
    let now = respond::now(&context);
    let title = format!("replace the token of {user}");
    let rotated = assign(&context, &admin, title, |state| {
        let mut staff = operations::assigned(state, &user)?;
        if asked.expires.is_some() || staff.expires <= now {
            staff.expires = checks::expires(asked.expires.as_deref(), now)?;
        }
        let given = asked.token_hash.as_deref();
        let (hash, token) = operations::next_token(state, &admin.0, &user, given)?;
        if token.is_none() && given.is_none() {
            return Err(AdminApiError::TokenOfOther { name: staff.user });
        }
        staff.token = hash;
        let servers = state.role_servers(&user).to_vec();
        let further = state.further_roles(&user).to_vec();
        Ok(WantedRole { staff, servers, further, token })
    });
    respond::object(StatusCode::OK, &rotated.await?, None)
}

/// A session or a login must not by itself create a token that outlasts it.
fn check_role_token(bearer: &AdminCredential, headers: &HeaderMap) -> Result<(), AdminApiError> {
    let is_token =
        matches!(bearer, AdminCredential::User(..)) && headers.contains_key(AUTHORIZATION);
    if is_token { Ok(()) } else { Err(AdminApiError::NoRoleToken) }
}

pub(crate) async fn rotate_own(
    context: State<Arc<AdminContext>>,
    Extension(user): Extension<Actor>,
    Extension(bearer): Extension<AdminCredential>,
    headers: HeaderMap,
) -> Result<Response, AdminApiError> {
    check_role_token(&bearer, &headers)?;
    let name = Path(user.0.clone());
    let asked = JsonBody(RoleRotation::default());
    rotate(context, Extension(user), Extension(bearer), name, headers, asked).await
}

pub(crate) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(user): Path<String>,
    if_match: IfMatch,
) -> Result<Response, AdminApiError> {
    let context = precondition::check(&context, &if_match, &object(&user)).await?;
    let find = |state: &ClusterState| Some(shown(state, state.role_assignment_of(&user)?));
    let Some(removed) = context.replica.read(find) else {
        return Err(AdminApiError::RoleUnknown { name: user });
    };
    let actor = admin.0.clone();
    let title = format!("remove the role of {user}");
    let remove = ToolCommand::RoleRemove { actor, user };
    let result = submit::commit(&context, &admin, title, &remove.into()).await?;
    // Another administrator may have been faster.
    if result != CommandResult::NotFound {
        problem::recorded(result)?;
    }
    respond::object(StatusCode::OK, &removed, None)
}

/// Responds once every node that can be reached knows the role.
async fn assign(
    context: &AdminContext,
    admin: &Actor,
    title: String,
    wanted: impl FnOnce(&ClusterState) -> Result<WantedRole, AdminApiError>,
) -> Result<RoleHolder, AdminApiError> {
    respond::catch_up(context).await?;
    let (command, holder) = context.replica.read(|state| {
        let wanted = wanted(state)?;
        let holder = RoleHolder {
            servers: wanted.servers.clone(),
            from_sso: false,
            further_roles: operations::texts(&wanted.further),
            token: wanted.token,
            ..shown(state, &wanted.staff)
        };
        let command =
            operations::assign(state, &admin.0, wanted.staff, wanted.servers, wanted.further)?;
        Ok::<_, AdminApiError>((command, holder))
    })?;
    let result = submit::commit(context, admin, title, &command).await;
    let result = result.map_err(|refusal| refusal.with_secrets(holder.token.as_deref(), None))?;
    if result == CommandResult::Stale {
        let name = holder.user;
        return Err(AdminApiError::RoleTaken { name });
    }
    problem::recorded(result)?;
    context.probe.wait_until_applied().await;
    Ok(holder)
}

fn title(user: &str, role: StaffRole, further: &[String]) -> String {
    let first = (role != StaffRole::Member).then(|| role.name());
    let roles = Vec::from_iter(first.into_iter().chain(further.iter().map(String::as_str)));
    format!("give {user} the role {}", roles.join(", "))
}

fn further(state: &ClusterState, texts: &[String]) -> Result<Vec<FurtherRole>, AdminApiError> {
    let roles = operations::read_further(texts)?;
    let mut teams = roles.iter().filter_map(|it| it.team.as_deref());
    teams.try_for_each(|team| crate::teams::operations::check_exists(state, team))?;
    Ok(roles)
}

fn server_names(state: &ClusterState, given: &[String]) -> Result<Vec<String>, AdminApiError> {
    let name = |text: &String| Ok(servers::operations::find(state, text)?.name.clone());
    given.iter().map(name).collect()
}

pub(crate) fn shown(state: &ClusterState, staff: &RoleAssignment) -> RoleHolder {
    RoleHolder {
        user: staff.user.clone(),
        role: staff.role,
        servers: state.role_servers(&staff.user).to_vec(),
        from_sso: state.is_sso_role(&staff.user),
        further_roles: operations::texts(state.further_roles(&staff.user)),
        expires: times::time(staff.expires),
        revision: None,
        token: None,
    }
}
