//! `/api/v1/guardrails`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{AttachedGuardrail, GuardrailConfig};
use tollbook_audit::actions::ObjectKind;
use tollbook_state::NamedObject;
use tollbook_state::command::{Command, GuardrailScope, TeamCommand};
use tollbook_state::errors::TeamFault;

use super::operations;
use crate::change::{effects, precondition, submit};
use crate::policies::fit::{self, FitOptions, PolicyFit, Unlisted};
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, IfMatch, JsonBody};
use crate::{AdminContext, policies, servers, teams};

fn object(policy: &str) -> NamedObject {
    NamedObject::new(ObjectKind::Guardrails, policy)
}

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let team = context.replica.team();
    // A team reads the guardrails on its own servers, because they decide on its calls.
    let all = context.replica.whole().read(|state| {
        let is_visible = |scope: &GuardrailScope| match scope {
            GuardrailScope::Team(name) if team.is_some() => team == Some(name),
            GuardrailScope::Server(id) if team.is_some() => team == state.teams.team_of_server(*id),
            GuardrailScope::All | GuardrailScope::Team(_) | GuardrailScope::Server(_) => true,
        };
        let visible = state.teams.guardrails().into_iter().filter_map(|(policy, mut scopes)| {
            scopes.retain(is_visible);
            if scopes.is_empty() {
                return None;
            }
            // The revision covers all places, and a team does not see those.
            let revision = team.is_none().then(|| state.revision_of(&object(policy)));
            Some(AttachedGuardrail { revision, ..operations::shown(state, policy, &scopes).ok()? })
        });
        Vec::from_iter(visible)
    });
    respond::object(StatusCode::OK, &all, None)
}

pub(super) async fn put(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(policy): Path<String>,
    if_match: IfMatch,
    unlisted: Unlisted,
    JsonBody(config): JsonBody<GuardrailConfig>,
) -> Result<Response, AdminApiError> {
    let context = precondition::check(&context, &if_match, &object(&policy)).await?;
    let scopes = checked_scopes(&context, &policy, &config)?;
    replace(&context, &admin, &policy, scopes, unlisted).await
}

/// Two requests that attach a guardrail in different places can wait side by side.
pub(super) async fn attach(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(policy): Path<String>,
    unlisted: Unlisted,
    JsonBody(config): JsonBody<GuardrailConfig>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let scopes = checked_scopes(&context, &policy, &config)?;
    let stored = context.replica.read(|state| state.teams.guardrails().remove(&*policy));
    let all = stored.into_iter().flatten().chain(scopes.iter().cloned()).collect();

    let actor = admin.0.clone();
    let name = policy.clone();
    let attach = TeamCommand::GuardrailAttach { actor, policy: name, scopes };
    commit(&context, &admin, &policy, &all, attach.into(), unlisted).await
}

fn checked_scopes(
    context: &AdminContext,
    policy: &str,
    config: &GuardrailConfig,
) -> Result<BTreeSet<GuardrailScope>, AdminApiError> {
    context.replica.read(|state| {
        let stored = state.policies.get(policy);
        let stored = stored.ok_or_else(|| policies::operations::unknown(policy.to_owned()))?;
        if state.teams.team_of_policy(policy).is_some() {
            return Err(AdminApiError::TeamRule(TeamFault::TeamGuardrail));
        }
        operations::check_policy(policy, &stored.text)?;
        config.teams.iter().try_for_each(|team| teams::operations::check_exists(state, team))?;
        operations::scopes(config, |name| Ok(servers::operations::find(state, name)?.id))
    })
}

pub(super) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(policy): Path<String>,
    if_match: IfMatch,
) -> Result<Response, AdminApiError> {
    let context = precondition::check(&context, &if_match, &object(&policy)).await?;
    replace(&context, &admin, &policy, BTreeSet::new(), Unlisted(false)).await
}

async fn replace(
    context: &AdminContext,
    admin: &Actor,
    policy: &str,
    scopes: BTreeSet<GuardrailScope>,
    unlisted: Unlisted,
) -> Result<Response, AdminApiError> {
    let actor = admin.0.clone();
    let put = TeamCommand::GuardrailPut { actor, policy: policy.into(), scopes: scopes.clone() };
    commit(context, admin, policy, &scopes, put.into(), unlisted).await
}

/// `scopes` are all places where the guardrail applies after the command.
async fn commit(
    context: &AdminContext,
    admin: &Actor,
    policy: &str,
    scopes: &BTreeSet<GuardrailScope>,
    command: Command,
    unlisted: Unlisted,
) -> Result<Response, AdminApiError> {
    let (shown, detaches) = context.replica.read(|state| {
        (operations::shown(state, policy, scopes), state.teams.detaches(policy, scopes))
    });
    let mut shown = shown?;
    let name = policy.to_owned();
    let wanted = scopes.clone();
    let options = FitOptions::new(context, unlisted);
    let fit = move |state: &_| PolicyFit::of_guardrail(state, state, &name, &wanted, &options);
    if let Some(fit) = fit::on_state(context, fit).await? {
        shown.warnings.extend(fit.unless_refused()?.sentences());
    }
    let title = format!("{} guardrail {policy}", if detaches { "detach" } else { "attach" });
    shown.warnings.extend(effects::void_warning(context, &command));
    let result = submit::commit(context, admin, title, &command).await;
    let result = result.map_err(|error| error.with_warnings(&shown.warnings))?;
    problem::put(result, policy, policies::operations::unknown, None)?;
    context.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &shown, None)
}
