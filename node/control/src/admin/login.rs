//! `/api/v1/login`: the short-lived admin tokens of `tollbook login`.

use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::{HeaderMap, StatusCode};

use tollbook_state::command::{CHANGE_SETS, Ticket, TicketHolder};

use super::api::{LoginCode, RoleHolder};
use super::console::{self, challenge, ticket_holder, use_ticket};
use super::guard::{self, Actor};
use super::operations::roles;
use super::problem::AdminRefusal;
use super::respond::JsonBody;
use super::sessions::Bearer;
use super::{Plane, evidence, respond, role_assignments, sso_roles, submit};
use crate::tickets::TicketPurpose;
use crate::times;

/// Exchanges the code of a completed sign-in for a token.
pub(super) async fn begin(
    State(plane): State<Arc<Plane>>,
    headers: HeaderMap,
    JsonBody(asked): JsonBody<LoginCode>,
) -> Result<Response, AdminRefusal> {
    guard::check_names(&plane, &headers)?;
    submit::check_version(&plane, CHANGE_SETS)?;
    let code = TicketPurpose::Login(&challenge(&asked.verifier)).hash(asked.code.trim());
    let TicketHolder::Person(user) = ticket_holder(&plane, code)? else {
        return Err(AdminRefusal::LinkUnknown);
    };
    let (staff, until) = sso_roles::begin(&plane, &user).await?;
    if until <= respond::now(&plane) {
        return Err(AdminRefusal::TokenExpired);
    }
    let token = roles::new_token()?;
    let ticket = Ticket {
        hash: token.hash(),
        holder: TicketHolder::Role(staff.person.clone(), staff.token),
        until,
        is_used: false,
    };
    use_ticket(&plane, code, Some(ticket)).await?;
    let query = format!("token={}", token.id_text());
    evidence::told(&plane, &Actor(staff.person.clone()), "login", query).await?;
    plane.probe.wait_until_applied().await;
    let shown = |state: &_| role_assignments::shown(state, &staff);
    let holder = RoleHolder {
        expires: times::time(until),
        token: Some(token.expose().to_owned()),
        ..plane.replica.read(shown)
    };
    respond::object(StatusCode::OK, &holder, None)
}

/// Invalidates the token that the request came with.
pub(super) async fn end(
    State(plane): State<Arc<Plane>>,
    Extension(bearer): Extension<Bearer>,
) -> Result<Response, AdminRefusal> {
    let Bearer::Login(ticket) = bearer else {
        return Err(AdminRefusal::NoLoginToken);
    };
    use_ticket(&plane, ticket, None).await?;
    console::ways(State(plane)).await
}
