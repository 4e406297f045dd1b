//! `/api/v1/checks`: adds, shows, changes, tests and removes external checks.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{CheckConfig, CheckSamples, CheckStatus, ObjectName};
use tollbook_audit::actions::ObjectKind;
use tollbook_state::command::CheckCommand;
use tollbook_state::{ExternalCheck, State as ClusterState};

use super::operations::{self, find, unknown};
use super::samples;
use crate::AdminContext;
use crate::change::checks::listed;
use crate::web::named_change::NamedChange;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody};

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let mut all = Vec::new();
    let checks = context.replica.whole().read(|it| Vec::from_iter(it.checks.iter().cloned()));
    for check in checks {
        let mut status = status(&context, check).await;
        // A team's policies can name any check, but where it runs is the centre's business.
        if context.replica.team().is_some() {
            context
                .replica
                .read(|view| status.policies.retain(|name| view.policies.get(name).is_some()));
            let CheckConfig { timeout, max_size, record_only, .. } = status.settings;
            status.settings =
                CheckConfig { timeout, max_size, record_only, ..CheckConfig::default() };
        }
        all.push(status);
    }
    respond::object(StatusCode::OK, &all, None)
}

pub(super) async fn show(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    shown(&context, &name).await
}

async fn shown(context: &AdminContext, name: &str) -> Result<Response, AdminApiError> {
    let (check, revision) = context.replica.read(|state| find(state, name))?;
    respond::object(StatusCode::OK, &status(context, check).await, Some(revision))
}

async fn status(context: &AdminContext, check: ExternalCheck) -> CheckStatus {
    CheckStatus {
        policies: context.gateway.policies_naming(&check.name).await,
        settings: operations::config(&check.settings),
        name: check.name,
        revision: check.revision,
    }
}

pub(super) async fn put(
    change: NamedChange,
    JsonBody(config): JsonBody<CheckConfig>,
) -> Result<Response, AdminApiError> {
    let revision = |state: &ClusterState, name: &str| {
        Ok(((), state.checks.get(name).map_or(0, |check| check.revision)))
    };
    let ((), held_to) = change.target(revision).await?;
    let context = &change.context;
    let name = &*change.name;
    let put =
        context.replica.read(|state| operations::put(state, &change.actor.0, name, &config))?;
    if let Some(mut put) = put {
        if let (CheckCommand::Put { expected, .. }, Some(revision)) = (&mut put, held_to) {
            *expected = revision;
        }
        change.commit("set check", &put.into(), unknown, held_to).await?;
        context.probe.wait_until_applied().await;
    }
    shown(context, name).await
}

pub(super) async fn remove(change: NamedChange) -> Result<Response, AdminApiError> {
    let change = change.guarded(ObjectKind::Check, find).await?;
    let actor = change.actor.0.clone();
    let name = change.name.clone();
    let policies =
        listed(change.context.gateway.policies_naming(&name).await.iter().map(|it| &**it));
    if !policies.is_empty() {
        return Err(AdminApiError::Check(format!(
            "check `{name}` was not removed, because the calls of these policies would be denied: \
             {policies}; remove it from their rules first"
        )));
    }
    change
        .commit("remove check", &CheckCommand::Remove { actor, name }.into(), unknown, None)
        .await?;
    respond::object(StatusCode::OK, &ObjectName { name: change.name }, None)
}

pub(super) async fn test(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
    JsonBody(asked): JsonBody<CheckSamples>,
) -> Result<Response, AdminApiError> {
    let (check, _) = context.replica.read(|state| find(state, &name))?;
    respond::object(StatusCode::OK, &samples::send(&context.gateway, &check, &asked).await?, None)
}
