//! `/api/v1/sign-in` and `/api/v1/sign-ins`: the SSO rules and users' sign-ins.

use std::sync::Arc;

use axum::extract::{Extension, Path, Request, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_state::command::{OAUTH, OAuthCommand, SignInEnd, SignInId};
use tollbook_state::{CommandResult, SignIn, State as ClusterState, limits};

use super::credentials::OwnerFilter;
use super::guard::Actor;
use super::operations::users;
use super::operations::{KeysNeeded, policies, servers, sso};
use super::problem::{self, AdminRefusal};
use super::respond::Queried;
use super::submit::{self, check_version};
use super::{Plane, api, respond};
use crate::oauth::error::OAuthError;
use crate::oauth::provider::Provider;
use crate::oauth::rules::Rules;
use crate::times::time;

pub(super) async fn show(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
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

pub(super) async fn apply(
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
    respond::catch_up(&plane).await?;
    let (put, rules) = plane.replica.read(|state| {
        let (put, rules) = sso::put(state, &admin.0, text)?;
        let limits = rules
            .roles
            .iter()
            .flat_map(|rule| rule.servers.iter().flatten());
        for name in rules.grants.iter().map(|rule| &rule.server).chain(limits) {
            let server = state.server_by_name(name);
            server.ok_or_else(|| servers::unknown(name.clone()))?;
        }
        for rule in &rules.grants {
            policies::check_exists(state, &rule.policy)?;
        }
        Ok::<_, AdminRefusal>((put, rules))
    })?;
    check_provider(&plane, rules).await?;
    submit::create_keys(&plane, &admin, KeysNeeded::VAULT).await?;
    let title = "change the SSO rules".to_owned();
    problem::done(submit::commit(&plane, &admin, title, &put).await?)?;
    plane.probe.wait_until_applied().await;
    show(State(plane)).await
}

/// Contacts the provider only if it is new, so that rules can be changed while the current one is
/// down.
pub(super) async fn check_provider(plane: &Plane, rules: Rules) -> Result<(), AdminRefusal> {
    let (broker, active) = (&plane.broker, plane.broker.provider());
    if !active.is_ok_and(|old| old.rules.provider == rules.provider) {
        let provider = Provider::new(rules, 0, &broker.provider_fetcher);
        broker.provider_client(&provider).await?;
    }
    Ok(())
}

pub(super) async fn list(
    State(plane): State<Arc<Plane>>,
    Queried(of): Queried<OwnerFilter>,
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

pub(super) async fn end(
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

pub(super) async fn allow(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, OAUTH)?;
    let name = plane
        .replica
        .read(|state| users::name_to_change(state, &name))?;
    let allow = OAuthCommand::OwnerAllow {
        actor: admin.0.clone(),
        owner: name.clone(),
    };
    let title = format!("allow user {name} to sign in");
    let result = submit::commit(&plane, &admin, title, &allow.into()).await?;
    if result == CommandResult::NotFound {
        return Err(AdminRefusal::OwnerNotBarred { name });
    }
    let record = problem::recorded(result)?;
    respond::object(StatusCode::OK, &api::UserChanged { name, record }, None)
}

fn shown(state: &ClusterState, sign_in: &SignIn) -> Option<api::SignIn> {
    let grant = state.grant(&sign_in.grant)?;
    Some(api::SignIn {
        id: String::from_utf8_lossy(&sign_in.id.0).into_owned(),
        owner: grant.owner.clone()?,
        server: match state.server(&grant.server) {
            Some(server) => server.name.clone(),
            None => {
                (grant.server == tollbook_state::command::ServerId::ALL).then(|| "*".to_owned())?
            }
        },
        grant: grant.label.clone(),
        client: sign_in.client_name.clone(),
        created: time(sign_in.created),
        refreshed: time(sign_in.used()),
        ends: time(sign_in.ends),
    })
}
