//! `/api/v1/issuers`: adds, shows, changes and removes trusted issuers.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{IssuerConfig, IssuerStatus, ObjectName};
use tollbook_audit::actions::ObjectKind;
use tollbook_state::command::IssuerCommand;
use tollbook_state::{State as ClusterState, TrustedIssuer};

use super::operations::{self, find, unknown};
use crate::AdminContext;
use crate::web::named_change::NamedChange;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody};

/// How long a response waits for a fetch of the issuer's keys, so that it can report an error.
const KEYS_WAIT: Duration = Duration::from_secs(3);

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let issuers = |state: &ClusterState| Vec::from_iter(state.issuers.iter().cloned());
    let all = context.replica.read(issuers);
    let all = Vec::from_iter(all.iter().map(|issuer| status(&context, issuer)));
    respond::object(StatusCode::OK, &all, None)
}

pub(crate) async fn show(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    shown(&context, &name).await
}

async fn shown(context: &AdminContext, name: &str) -> Result<Response, AdminApiError> {
    let (issuer, revision) = context.replica.read(|state| find(state, name))?;
    let gateway = Arc::clone(&context.gateway);
    let fetched = Arc::clone(&issuer);
    // The fetch outlasts the wait, so that a later response has its result.
    let refresh = context
        .gateway
        .tasks
        .spawn(async move { Box::pin(gateway.issuers.refresh(&fetched)).await });
    drop(tokio::time::timeout(KEYS_WAIT, refresh).await);
    respond::object(StatusCode::OK, &status(context, &issuer), Some(revision))
}

fn status(context: &AdminContext, issuer: &Arc<TrustedIssuer>) -> IssuerStatus {
    let keys = context.gateway.issuers.status(issuer);
    let warnings = context.replica.read(|state| {
        let rules = issuer.settings.rules.iter();
        let unusable = rules.filter(|rule| state.issuer_grant(&issuer.name, &rule.grant).is_none());
        let warnings = unusable.map(|rule| operations::no_grant(&issuer.name, rule));
        warnings.collect()
    });
    IssuerStatus {
        name: issuer.name.clone(),
        revision: issuer.revision,
        settings: operations::config(&issuer.settings),
        keys: keys.keys,
        error: keys.error,
        warnings,
    }
}

pub(crate) async fn put(
    change: NamedChange,
    JsonBody(config): JsonBody<IssuerConfig>,
) -> Result<Response, AdminApiError> {
    let revision = |state: &ClusterState, name: &str| {
        Ok(((), state.issuers.get(name).map_or(0, |issuer| issuer.revision)))
    };
    let ((), held_to) = change.target(revision).await?;
    let context = &change.context;
    let name = &*change.name;
    let put = context.replica.read(|state| {
        let others = state.issuers.iter().filter(|other| other.name != name);
        let others = others.map(|other| (&*other.name, operations::identity(&other.settings)));
        operations::check_distinct(&config, others)?;
        let has_grant = |grant: &str| state.issuer_grant(name, grant).is_some();
        operations::put(state, (&change.actor.0, name), &config, has_grant)
    })?;
    if let Some(mut put) = put {
        if let (IssuerCommand::Put { expected, .. }, Some(revision)) = (&mut put, held_to) {
            *expected = revision;
        }
        change.commit("set issuer", &put.into(), unknown, held_to).await?;
        context.probe.wait_until_applied().await;
    }
    shown(context, name).await
}

pub(crate) async fn remove(change: NamedChange) -> Result<Response, AdminApiError> {
    let change = change.guarded(ObjectKind::Issuer, find).await?;
    let actor = change.actor.0.clone();
    let name = change.name.clone();
    let remove = IssuerCommand::Remove { actor, name };
    change.commit("remove issuer", &remove.into(), unknown, None).await?;
    let name = change.name;
    respond::object(StatusCode::OK, &ObjectName { name }, None)
}
