//! Signing in to the console: `/api/v1/session` and `/api/v1/me`.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Extension, State};
use axum::response::{Redirect, Response};
use axum::routing::get;
use base64ct::{Base64UrlUnpadded, Encoding as _};
use http::{HeaderMap, Method, StatusCode};
use sha2::{Digest as _, Sha256};

use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{
    ConsoleCommand, Permission, Staff, StaffRole, Ticket, TicketHolder, TokenHash,
};

use super::api::{ConsoleLink, Me, SessionNew, SignInWays};
use super::guard::{self, Actor};
use super::operations::roles;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::sessions::{self, Bearer, SESSION_FOR};
use super::{Plane, respond, sso_roles, static_files};
use crate::tickets::TicketPurpose;

/// The console's pages, which need neither token nor session.
pub(super) fn pages() -> Router<Arc<Plane>> {
    let to_console = get(async || Redirect::to("/console/"));
    static_files::routes()
        .route("/", to_console.clone())
        .route("/console", to_console)
        .route("/console/", get(static_files::console))
}

pub(super) async fn me(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Extension(staff): Extension<Option<Staff>>,
) -> Result<Response, AdminRefusal> {
    let me = Me {
        name: admin.0,
        is_person: staff.is_some(),
        is_dev: plane.is_dev,
        role: staff.map_or(StaffRole::Administrator, |staff| staff.role),
    };
    respond::object(StatusCode::OK, &me, None)
}

/// Creates a sign-in link. This requires the token itself, so that a session cannot create another
/// session that outlasts it.
pub(super) async fn link(
    State(plane): State<Arc<Plane>>,
    Extension(bearer): Extension<Bearer>,
    headers: HeaderMap,
) -> Result<Response, AdminRefusal> {
    if !headers.contains_key(http::header::AUTHORIZATION) {
        return Err(AdminRefusal::TokenMissing);
    }
    respond::object(
        StatusCode::OK,
        &ConsoleLink {
            path: plane.console.sessions.link(bearer),
        },
        None,
    )
}

pub(super) async fn ways(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let ways = SignInWays {
        people: plane.broker.people.url.clone(),
        has_provider: plane.replica.read(|state| state.sign_in_rules().is_some()),
    };
    respond::object(StatusCode::OK, &ways, None)
}

pub(super) async fn begin(
    State(plane): State<Arc<Plane>>,
    headers: HeaderMap,
    JsonBody(asked): JsonBody<SessionNew>,
) -> Result<Response, AdminRefusal> {
    guard::check_names(&plane, &headers)?;
    guard::check_own_page(&Method::POST, &headers)?;
    let bearer = match (asked.token, asked.code, asked.verifier) {
        (Some(token), None, None) => Token::parse_as(TokenClass::Admin, token.trim())
            .map_err(AdminRefusal::TokenWrong)
            .and_then(|token| guard::bearer_of(&plane, &token)),
        (None, Some(code), None) => plane.console.sessions.use_link(&code),
        (None, Some(code), Some(verifier)) => {
            confirmed(
                &plane,
                TicketPurpose::Console(&challenge(&verifier)).hash(&code),
            )
            .await
        }
        _ => Err(AdminRefusal::TokenMissing),
    };
    let bearer =
        bearer.inspect_err(|error| tracing::warn!(%error, "a console sign-in was rejected"))?;
    let (admin, staff) = guard::authorize(&plane, &bearer, Permission::Read).await?;
    tracing::info!(admin = admin.0, "a user signed in to the console");
    let response = me(
        State(Arc::clone(&plane)),
        Extension(admin),
        Extension(staff),
    )
    .await?;
    Ok(sessions::with_cookie(
        response,
        &guard::cookie_name(&headers),
        &plane.console.sessions.begin(bearer),
        SESSION_FOR,
    ))
}

pub(super) async fn end(
    State(plane): State<Arc<Plane>>,
    headers: HeaderMap,
) -> Result<Response, AdminRefusal> {
    guard::check_own_page(&Method::DELETE, &headers)?;
    let name = guard::cookie_name(&headers);
    if let Some(session) = sessions::of_cookie(&headers, &name) {
        plane.console.sessions.end(session);
    }
    Ok(sessions::with_cookie(
        ways(State(plane)).await?,
        &name,
        "",
        Duration::ZERO,
    ))
}

/// Redeems the code of a user who has signed in at the identity provider, and finds their role.
async fn confirmed(plane: &Plane, code: TokenHash) -> Result<Bearer, AdminRefusal> {
    let TicketHolder::Person(person) = ticket_holder(plane, code)? else {
        return Err(AdminRefusal::LinkUnknown);
    };
    use_ticket(plane, code, None).await?;
    let assigned = plane.replica.read(|state| roles::assigned(state, &person));
    let staff = match assigned {
        Ok(staff) => staff,
        Err(_) => sso_roles::begin(plane, &person).await?.0,
    };
    Ok(Bearer::Person(staff.person, staff.token))
}

/// Computes the PKCE code challenge (RFC 7636, `S256`).
pub(super) fn challenge(verifier: &str) -> String {
    Base64UrlUnpadded::encode_string(&Sha256::digest(verifier))
}

pub(super) fn ticket_holder(plane: &Plane, hash: TokenHash) -> Result<TicketHolder, AdminRefusal> {
    match plane.replica.read(|state| state.ticket(&hash).cloned()) {
        None => Err(AdminRefusal::LinkUnknown),
        Some(ticket) if ticket.is_used => Err(AdminRefusal::LinkUsed),
        Some(ticket) if ticket.until <= respond::now(plane) => Err(AdminRefusal::LinkLate),
        Some(ticket) => Ok(ticket.holder),
    }
}

/// Consumes a single-use ticket. Of two concurrent attempts, one is rejected.
pub(super) async fn use_ticket(
    plane: &Plane,
    hash: TokenHash,
    next: Option<Ticket>,
) -> Result<(), AdminRefusal> {
    let result = plane
        .replica
        .commit(&ConsoleCommand::TicketUse(hash, next).into())
        .await?;
    problem::put(result, "", |_| AdminRefusal::LinkUsed, None).map(drop)
}
