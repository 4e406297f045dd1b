//! `/api/v1/sign-in` and `/api/v1/sign-ins`: the SSO rules and users' sign-ins.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, Path, Query, Request, State};
use axum::response::Response;
use axum::routing::{delete, get, post};
use http::StatusCode;
use serde_json::{Value, json};

use tollbook_state::command::{OAUTH, OAuthCommand, SignInEnd, SignInId};
use tollbook_state::{CommandResult, SignIn, State as ClusterState, limits};

use super::credentials::{OwnerFilter, begin_vault, check_version};
use super::guard::Actor;
use super::problem::{self, AdminRefusal};
use super::{Plane, api, respond, servers};
use crate::oauth::error::OAuthError;
use crate::oauth::provider::Provider;
use crate::oauth::rules::Rules;
use crate::times::time;

pub(super) fn routes() -> Router<Arc<Plane>> {
    Router::new()
        .route("/sign-in", get(show).put(apply))
        .route("/sign-ins", get(list))
        .route("/sign-ins/{id}", delete(end))
        .route("/owners/{name}/allow", post(allow))
}

async fn show(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let row = plane
        .replica
        .read(|state| state.sign_in_rules().cloned())
        .ok_or(OAuthError::NoRules)?;
    let shown = api::RulesInForce {
        revision: row.revision,
        redirect: plane.broker.url("/signed-in"),
        rules: serde_json::from_str(&row.text).map_err(|_| AdminRefusal::Internal)?,
    };
    respond::object(StatusCode::OK, &shown, Some(row.revision))
}

async fn apply(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    request: Request,
) -> Result<Response, AdminRefusal> {
    let body = respond::body(
        request,
        limits::OAUTH_TEXT_BYTES,
        plane.gate.deadlines().body,
    )
    .await?;
    let broker = &plane.broker;
    broker.people.url.as_ref().ok_or(AdminRefusal::PeopleOff)?;
    let text = str::from_utf8(&body).map_err(|_| AdminRefusal::Utf8)?;
    let rules = Rules::parse(text)?;
    rules.check_new()?;
    check_version(&plane, rules.cluster_version())?;
    respond::catch_up(&plane).await?;
    plane.replica.read(|state| {
        rules.grants.iter().try_for_each(|rule| {
            state
                .server_by_name(&rule.server)
                .ok_or_else(|| servers::unknown(rule.server.clone()))?;
            state
                .policy(&rule.policy)
                .map(drop)
                .ok_or_else(|| AdminRefusal::PolicyUnknown {
                    name: rule.policy.clone(),
                })
        })
    })?;
    // Only a new provider is asked: rules must be changeable while the old one is down.
    if !broker
        .provider()
        .is_ok_and(|old| old.rules.provider == rules.provider)
    {
        broker
            .provider_client(&Provider::new(rules, 0, &broker.provider_fetcher))
            .await?;
    }
    begin_vault(&plane, &admin).await?;
    // Laid out in one way, so that other blanks alone end nobody's tokens.
    let text = serde_json::from_str::<Value>(text)
        .map_err(AdminRefusal::Json)?
        .to_string();
    let put = OAuthCommand::RulesPut {
        actor: admin.0,
        text,
    };
    problem::put(
        plane.replica.commit(&put.into()).await?,
        "",
        |_| AdminRefusal::Internal,
        None,
    )?;
    plane.probe.wait_until_applied().await;
    show(State(plane)).await
}

async fn list(
    State(plane): State<Arc<Plane>>,
    Query(of): Query<OwnerFilter>,
) -> Result<Response, AdminRefusal> {
    let now = respond::now(&plane);
    let mut all: Vec<api::SignIn> = plane.replica.read(|state| {
        let is_theirs = |one: &SignIn| {
            let both = state.grant(&one.grant).zip(of.owner.as_ref());
            both.is_some_and(|(grant, user)| state.is_owned_by(grant.owner.as_deref(), user))
        };
        let wanted = state
            .sign_ins()
            .filter(|one| now < one.ends && (of.owner.is_none() || is_theirs(one)));
        wanted.filter_map(|one| shown(state, one)).collect()
    });
    all.sort_by(|one, other| (&one.owner, &one.created).cmp(&(&other.owner, &other.created)));
    respond::object(StatusCode::OK, &all, None)
}

async fn end(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(id): Path<String>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let id = SignInId(
        id.as_bytes()
            .try_into()
            .map_err(|_| AdminRefusal::SignInUnknown)?,
    );
    let ended = plane
        .replica
        .read(|state| shown(state, state.sign_in(&id)?))
        .ok_or(AdminRefusal::SignInUnknown)?;
    let end = OAuthCommand::End {
        actor: admin.0,
        id,
        why: SignInEnd::Asked,
    };
    plane.replica.commit(&end.into()).await?;
    plane.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &ended, None)
}

async fn allow(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, OAUTH)?;
    let allow = OAuthCommand::OwnerAllow {
        actor: admin.0,
        owner: name.clone(),
    };
    let result = plane.replica.commit(&allow.into()).await?;
    if result == CommandResult::NotFound {
        return Err(AdminRefusal::OwnerNotBarred { name });
    }
    let allowed = json!({ "name": name, "record": problem::recorded(result)? });
    respond::object(StatusCode::OK, &allowed, None)
}

fn shown(state: &ClusterState, sign_in: &SignIn) -> Option<api::SignIn> {
    let grant = state.grant(&sign_in.grant)?;
    Some(api::SignIn {
        id: String::from_utf8_lossy(&sign_in.id.0).into_owned(),
        owner: grant.owner.clone()?,
        server: state.server(&grant.server)?.name.clone(),
        grant: grant.label.clone(),
        client: sign_in.client_name.clone(),
        created: time(sign_in.created),
        refreshed: time(sign_in.used()),
        ends: time(sign_in.ends),
    })
}
