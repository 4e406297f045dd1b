//! The "My access" API on the SSO listener: self-service for a user's own grants. It calls the
//! admin handlers with that user as the actor.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Extension, FromRequestParts, Path, State};
use axum::response::{Redirect, Response};
use axum::routing::{delete, get, post, put};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use serde_json::Value;

use tollbook_clients::System;
use tollbook_state::command::{Micros, TicketHolder, TokenHash};
use tollbook_state::{Grant, State as ClusterState, link_actor};
use tollbook_upstream::routes::Route;
use tollbook_upstream::secret::Reference;

use super::api::{CredentialValue, GrantTurn, OwnGrant, SessionNew};
use super::console::{self, ticket_holder, use_ticket};
use super::guard::{self, Actor};
use super::named_change::NamedChange;
use super::problem::AdminRefusal;
use super::respond::{JsonBody, Queried};
use super::{Plane, client_config, credentials, grants, respond, sessions, static_files, usage};
use crate::tickets::TicketPurpose;

const COOKIE: &str = "__Host-my-access";
const SESSION_FOR: Duration = Duration::from_mins(30);

pub(super) fn routes() -> Router<Arc<Plane>> {
    static_files::routes()
        .route("/me", get(async || Redirect::to("me/")))
        .route("/me/", get(static_files::own_access))
        .route("/me/session", get(console::ways).post(begin).delete(end))
        .route("/me/grants", get(list))
        .route("/me/grants/{id}", delete(give_back))
        .route("/me/grants/{id}/token", post(token))
        .route("/me/grants/{id}/keys/{name}", put(store_key))
}

/// The caller, identified by the session cookie.
struct Visitor {
    holder: TicketHolder,
    session: TokenHash,
}

impl FromRequestParts<Arc<Plane>> for Visitor {
    type Rejection = AdminRefusal;

    async fn from_request_parts(
        parts: &mut Parts,
        plane: &Arc<Plane>,
    ) -> Result<Self, AdminRefusal> {
        check_page(plane, &parts.method, &parts.headers)?;
        let session =
            sessions::of_cookie(&parts.headers, COOKIE).ok_or(AdminRefusal::SessionOver)?;
        let find = || ticket_holder(plane, session).map_err(|_| AdminRefusal::SessionOver);
        // Check locally first, so that unauthenticated requests never cause a query to the leader.
        find()?;
        respond::catch_up(plane).await?;
        Ok(Self {
            holder: find()?,
            session,
        })
    }
}

/// Checks `Origin` against the configured URL. Behind a proxy, or over HTTP/2, `Host` may not match
/// the browser's address.
fn check_page(plane: &Plane, method: &Method, headers: &HeaderMap) -> Result<(), AdminRefusal> {
    match headers.get(http::header::ORIGIN) {
        Some(origin) => (*origin == plane.broker.origin())
            .then_some(())
            .ok_or(AdminRefusal::OriginForbidden),
        None => guard::check_own_page(method, headers),
    }
}

impl Visitor {
    fn grants<'s>(&self, state: &'s ClusterState) -> Vec<&'s Grant> {
        let mut own: Vec<_> = match &self.holder {
            TicketHolder::Grant(id) => {
                let parts = state
                    .grant(id)
                    .into_iter()
                    .flat_map(|grant| state.parts_of(grant));
                let parts = parts.map(|(_, part)| part).filter(|part| part.is_part());
                state.grant(id).into_iter().chain(parts).collect()
            }
            TicketHolder::Role(..) => Vec::new(),
            TicketHolder::Person(name)
                if state.person(name).is_none_or(|person| person.removed) =>
            {
                Vec::new()
            }
            TicketHolder::Person(name) => state
                .grants()
                .filter(|grant| state.is_owned_by(grant.owner.as_deref(), name))
                .collect(),
        };
        own.retain(|grant| grant.revoked_at.is_none());
        own.sort_by_key(|grant| &grant.label);
        own
    }

    /// Returns one of the caller's grants, and the actor for audit records. A link does not prove
    /// who holds it, so the actor is then the link and not a user.
    fn grant(&self, plane: &Plane, id: &str) -> Result<(Grant, Extension<Actor>), AdminRefusal> {
        let found = plane.replica.read(|state| {
            self.grants(state)
                .into_iter()
                .find(|grant| grant.id.0 == id.as_bytes())
                .cloned()
        });
        let actor = match &self.holder {
            TicketHolder::Grant(grant) => link_actor(grant),
            TicketHolder::Person(name) => name.clone(),
            TicketHolder::Role(..) => return Err(AdminRefusal::SessionOver),
        };
        Ok((
            found.ok_or_else(|| AdminRefusal::GrantUnknown {
                name: id.to_owned(),
            })?,
            Extension(Actor(actor)),
        ))
    }
}

async fn begin(
    State(plane): State<Arc<Plane>>,
    headers: HeaderMap,
    JsonBody(asked): JsonBody<SessionNew>,
) -> Result<Response, AdminRefusal> {
    check_page(&plane, &Method::POST, &headers)?;
    let challenge = asked
        .verifier
        .as_deref()
        .map(console::challenge)
        .unwrap_or_default();
    let code = TicketPurpose::Access(&challenge).hash(&asked.code.unwrap_or_default());
    let (cookie, session) = TicketPurpose::Session.draw(
        ticket_holder(&plane, code)?,
        respond::now(&plane),
        SESSION_FOR,
    );
    use_ticket(&plane, code, Some(session)).await?;
    plane.probe.wait_until_applied().await;
    Ok(sessions::with_cookie(
        console::ways(State(plane)).await?,
        COOKIE,
        &cookie,
        SESSION_FOR,
    ))
}

async fn end(State(plane): State<Arc<Plane>>, visitor: Visitor) -> Result<Response, AdminRefusal> {
    use_ticket(&plane, visitor.session, None).await?;
    Ok(sessions::with_cookie(
        console::ways(State(plane)).await?,
        COOKIE,
        "",
        Duration::ZERO,
    ))
}

async fn list(
    State(plane): State<Arc<Plane>>,
    visitor: Visitor,
    headers: HeaderMap,
) -> Result<Response, AdminRefusal> {
    let system = client_config::system(&headers);
    let own = respond::blocking(move || {
        let (now, own) = (
            respond::now(&plane),
            plane
                .replica
                .read(|state| Vec::from_iter(visitor.grants(state).into_iter().cloned())),
        );
        Vec::from_iter(own.iter().map(|grant| shown(&plane, grant, system, now)))
    });
    respond::object(StatusCode::OK, &own.await?, None)
}

fn shown(plane: &Plane, grant: &Grant, system: System, now: Micros) -> OwnGrant {
    let (usage, keys, policy) = plane.replica.read(|state| {
        let keys = key_names(state, grant).into_iter().map(|name| {
            let is_stored = state.credential(grant.owner.as_deref(), &name).is_some();
            (name, is_stored)
        });
        (
            usage::shown(plane, state, grant, now),
            keys.collect(),
            grant
                .policy
                .as_ref()
                .and_then(|name| Some(state.policy(name)?.text.clone())),
        )
    });
    let policy: Value =
        serde_json::from_str(policy.unwrap_or_default().trim_start_matches('\u{feff}'))
            .unwrap_or_default();
    let mut tools = policy
        .get("tools")
        .and_then(Value::as_object)
        .cloned()
        .unwrap_or_default();
    for hidden in policy
        .get("hide")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
    {
        tools.remove(hidden);
    }
    OwnGrant {
        allows_others: policy
            .get("default")
            .is_some_and(|action| action == "allow"),
        tools: tools.into_iter().collect(),
        keys,
        clients: client_config::lines(&usage.grant, system),
        usage,
    }
}

/// The `own:` credentials that a grant's server is called with.
fn key_names(state: &ClusterState, grant: &Grant) -> Vec<String> {
    let route = state
        .server(&grant.server)
        .filter(|_| grant.owner.is_some())
        .and_then(|server| Route::new(&server.upstream).ok());
    let own = route
        .iter()
        .flat_map(Route::references)
        .filter(|one| matches!(one, Reference::Own(_)));
    own.map(|one| one.name().to_owned()).collect()
}

async fn token(
    plane: State<Arc<Plane>>,
    visitor: Visitor,
    id: Path<String>,
) -> Result<Response, AdminRefusal> {
    let (_, actor) = visitor.grant(&plane, &id)?;
    grants::rotate(
        NamedChange::unconditional(plane.0, actor.0, id.0),
        JsonBody(GrantTurn {
            overlap: Some("0s".to_owned()),
        }),
    )
    .await
}

async fn give_back(
    plane: State<Arc<Plane>>,
    visitor: Visitor,
    id: Path<String>,
) -> Result<Response, AdminRefusal> {
    let (_, actor) = visitor.grant(&plane, &id)?;
    grants::revoke(NamedChange::unconditional(plane.0, actor.0, id.0)).await
}

async fn store_key(
    plane: State<Arc<Plane>>,
    visitor: Visitor,
    Path((id, name)): Path<(String, String)>,
    value: JsonBody<CredentialValue>,
) -> Result<Response, AdminRefusal> {
    let (grant, actor) = visitor.grant(&plane, &id)?;
    if !plane
        .replica
        .read(|state| key_names(state, &grant).contains(&name))
    {
        return Err(AdminRefusal::CredentialUnknown { name });
    }
    credentials::set(
        plane,
        actor,
        Path(name),
        Queried(credentials::OwnerFilter { owner: grant.owner }),
        value,
    )
    .await
}
