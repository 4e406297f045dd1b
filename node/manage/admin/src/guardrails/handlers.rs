//! `/api/v1/guardrails`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::GuardrailConfig;
use tollbook_state::command::{GuardrailScope, RELEASE_1_1, TeamCommand};
use tollbook_state::errors::TeamFault;

use super::operations;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody};
use crate::{AdminContext, policies, servers, teams};

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let team = context.replica.team();
    // A team reads the guardrails on its own servers, because they decide on its calls.
    let all = context.replica.whole().read(|state| {
        let is_visible = |scope: &GuardrailScope| match scope {
            GuardrailScope::Team(name) if team.is_some() => team == Some(name),
            GuardrailScope::Server(id) if team.is_some() => team == state.team_of_server(*id),
            GuardrailScope::All | GuardrailScope::Team(_) | GuardrailScope::Server(_) => true,
        };
        let visible = state.guardrails().into_iter().filter_map(|(policy, mut scopes)| {
            scopes.retain(is_visible);
            operations::shown(state, policy, &scopes).ok().filter(|_| !scopes.is_empty())
        });
        Vec::from_iter(visible)
    });
    respond::object(StatusCode::OK, &all, None)
}

pub(super) async fn put(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(policy): Path<String>,
    JsonBody(config): JsonBody<GuardrailConfig>,
) -> Result<Response, AdminApiError> {
    submit::check_version(&context, RELEASE_1_1)?;
    respond::catch_up(&context).await?;
    let scopes = context.replica.read(|state| {
        let stored = state.policy(&policy);
        let stored = stored.ok_or_else(|| policies::operations::unknown(policy.clone()))?;
        if state.team_of_policy(&policy).is_some() {
            return Err(AdminApiError::TeamRule(TeamFault::TeamGuardrail));
        }
        operations::check_policy(&policy, &stored.text)?;
        config.teams.iter().try_for_each(|team| teams::operations::check_exists(state, team))?;
        operations::scopes(&config, |name| Ok(servers::operations::find(state, name)?.id))
    })?;
    commit(&context, &admin, &policy, scopes).await
}

pub(super) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(policy): Path<String>,
) -> Result<Response, AdminApiError> {
    submit::check_version(&context, RELEASE_1_1)?;
    respond::catch_up(&context).await?;
    commit(&context, &admin, &policy, BTreeSet::new()).await
}

async fn commit(
    context: &AdminContext,
    admin: &Actor,
    policy: &str,
    scopes: BTreeSet<GuardrailScope>,
) -> Result<Response, AdminApiError> {
    let (shown, detaches) = context
        .replica
        .read(|state| (operations::shown(state, policy, &scopes), state.detaches(policy, &scopes)));
    let shown = shown?;
    let title = format!("{} guardrail {policy}", if detaches { "detach" } else { "attach" });
    let put = TeamCommand::GuardrailPut { actor: admin.0.clone(), policy: policy.into(), scopes };
    let result = submit::commit(context, admin, title, &put.into()).await;
    let result = result.map_err(|error| error.with_warnings(&shown.warnings))?;
    problem::put(result, policy, policies::operations::unknown, None)?;
    context.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &shown, None)
}
