//! `/api/v1/policies`: applies, lists and removes policies.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{self as api, PolicyApplied, PolicyDifference};
use tollbook_audit::hex;
use tollbook_base::times;
use tollbook_state::command::{ChangeKind, Command, PolicyPut, ProposedChange};
use tollbook_state::{CommandResult, Policy, State as ClusterState};

use super::fit::{self, FitOptions, PolicyFit, Unlisted};
use super::operations::{self, unknown};
use crate::change::{checks, effects, submit, unstated};
use crate::servers::hooks;
use crate::web::guard::Actor;
use crate::web::named_change::NamedChange;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond;
use crate::{AdminContext, declarative};
use crate::{guardrails, teams};

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let policies = context
        .replica
        .read(|state| Vec::from_iter(state.policies.iter().map(|one| shown(state, one))));
    respond::object(StatusCode::OK, &policies, None)
}

pub(crate) async fn show(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    let found = context.replica.read(|state| {
        let policy = state.policies.get(&name)?;
        Some(api::Policy {
            text: Some(policy.text.clone()),
            past: past(state, policy),
            ..shown(state, policy)
        })
    });
    let policy = found.ok_or_else(|| unknown(name))?;
    respond::object(StatusCode::OK, &policy, Some(policy.revision))
}

pub(crate) async fn apply(
    change: NamedChange,
    unlisted: Unlisted,
    request: Request,
) -> Result<Response, AdminApiError> {
    put(change, unlisted, request, None).await
}

/// Like `apply`, but requires two-person approval regardless of the setting.
pub(crate) async fn propose(
    change: NamedChange,
    unlisted: Unlisted,
    request: Request,
) -> Result<Response, AdminApiError> {
    put(change, unlisted, request, Some(ChangeKind::Proposal)).await
}

/// Reads and compiles the policy in a request's body.
pub(crate) async fn read(
    context: &AdminContext,
    admin: &Actor,
    name: &str,
    request: Request,
) -> Result<(PolicyPut, tollbook_policy::Policy), AdminApiError> {
    checks::name("policy", name)?;
    if context.replica.read(|state| state.policies.get(name).is_none()) {
        teams::operations::check_new_name(context.replica.team(), name)?;
    }
    let limits = &context.gateway.limits;
    let deadlines = &context.gateway.deadlines();
    let bytes = respond::body(request, limits.policy_bytes, deadlines.body).await?;
    let text = String::from_utf8(bytes.into()).map_err(|_| AdminApiError::Utf8)?;
    let labels = context.gateway.labels_of_other_policies(name).await;
    let actor = admin.0.clone();
    let name = name.to_owned();
    let compile = move || operations::compile(&actor, &name, &text, &|one| labels.contains(one));
    respond::blocking(compile).await?
}

/// How a draft differs from the active revision.
pub(crate) async fn compare(
    context: &AdminContext,
    put: &PolicyPut,
) -> Result<Vec<PolicyDifference>, AdminApiError> {
    let active = context.replica.read(|state| operations::active(state, &put.name));
    let draft = put.text.clone();
    respond::blocking(move || operations::compare(active.as_deref(), &draft)).await
}

/// How a draft fits the tools of the servers that its policy governs.
pub(crate) async fn fit(
    context: &AdminContext,
    put: &PolicyPut,
    unlisted: Unlisted,
) -> Result<PolicyFit, AdminApiError> {
    let name = put.name.clone();
    let text = put.text.clone();
    let options = FitOptions::new(context, unlisted);
    fit::on_state(context, move |state| {
        let active = state.policies.get(&name).map(|policy| &*policy.text);
        PolicyFit::of_revision(state, &name, &text, active, &options)
    })
    .await
}

/// Rejects a draft that switches a control off unstated. Warns of the requests that it voids.
pub(crate) async fn check_effects(
    context: &AdminContext,
    put: &PolicyPut,
) -> Result<Option<api::Finding>, AdminApiError> {
    let command = Command::PolicyPut(put.clone());
    unstated::check(context, std::slice::from_ref(&command)).await?;
    let warning = effects::void_warning(context, &command);
    Ok(warning.map(|message| api::Finding {
        severity: api::Severity::Warning,
        ..declarative::plan::error_at("voids-requests", &[], message)
    }))
}

async fn put(
    change: NamedChange,
    unlisted: Unlisted,
    request: Request,
    mut kind: Option<ChangeKind>,
) -> Result<Response, AdminApiError> {
    let (mut put, policy) = read(&change.context, &change.actor, &change.name, request).await?;
    let mut warnings = super::approvers::warnings_for(&change.context, &policy, &put.text);
    let digest = hex(&put.digest.0);
    let target = change.target(|state, name| {
        let revision = state.policies.get(name).map_or(0, |policy| policy.revision);
        Ok((revision, revision))
    });
    let (revision, held_to) = target.await?;
    let context = change.context;
    let name = change.name;
    put.expected = held_to;
    context.replica.read(|state| {
        hooks::check_revision(state, &name, &put.text)?;
        guardrails::operations::check_revision(state, &name, &put.text)
    })?;
    let keys = operations::keys_needed(&policy);
    warnings.extend(operations::findings(
        &fit(&context, &put, unlisted).await?.unless_refused()?.findings,
    ));
    warnings.extend(check_effects(&context, &put).await?);
    submit::create_keys(&context, &change.actor, keys).await?;
    if kind.is_none()
        && context.replica.read(|state| state.needs_two_person_approval(&name, ChangeKind::Change))
    {
        let put = put.clone();
        let classify = move |state: &ClusterState| operations::change_kind(state, &put);
        kind = Some(declarative::handlers::on_copy(&context, classify).await?);
    }
    let (result, request) = match kind {
        Some(kind) => submit::propose(&context, ProposedChange::Policy(put), kind).await?,
        None => (context.replica.commit(&Command::PolicyPut(put)).await?, None),
    };
    // The command carried the `If-Match` revision, so a concurrent update through any node
    // conflicts.
    let (status, (revision, changed)) = match request {
        Some(_) => (StatusCode::ACCEPTED, (revision, false)),
        None => (StatusCode::OK, problem::put(result, &name, unknown, held_to)?),
    };
    respond::object(
        status,
        &PolicyApplied { name, revision, digest, changed, warnings, request },
        Some(revision),
    )
}

pub(crate) async fn remove(change: NamedChange) -> Result<Response, AdminApiError> {
    let target = change.target(|state, name| {
        let policy = state.policies.get(name).ok_or_else(|| unknown(name.to_owned()))?;
        Ok((shown(state, policy), policy.revision))
    });
    let (policy, held_to) = target.await?;
    let remove = Command::PolicyRemove {
        actor: change.actor.0.clone(),
        name: change.name.clone(),
        expected: held_to,
    };
    let result = change.context.replica.commit(&remove).await?;
    if let CommandResult::InUse { grant, count } = result {
        return Err(AdminApiError::PolicyInUse { count, first: change.grant_name(grant) });
    }
    problem::put(result, &change.name, unknown, held_to)?;
    respond::object(StatusCode::OK, &policy, None)
}

fn shown(state: &ClusterState, policy: &Policy) -> api::Policy {
    api::Policy {
        name: policy.name.clone(),
        revision: policy.revision,
        digest: hex(&policy.digest.0),
        applied: times::time(policy.applied),
        author: state.policy_history.author(&policy.name, policy.revision).map(str::to_owned),
        author_label: state
            .policy_history
            .author(&policy.name, policy.revision)
            .map(|it| state.shown_actor(it)),
        shadow: state.shadows.get(&policy.name).map(|it| hex(&it.digest.0)),
        text: None,
        past: Vec::new(),
        team: state.teams.team_of_policy(&policy.name).map(str::to_owned),
    }
}

fn past(state: &ClusterState, policy: &Policy) -> Vec<api::PolicyRevision> {
    let all = policy.past.iter().map(|one| api::PolicyRevision {
        revision: one.revision,
        digest: hex(&one.digest.0),
        applied: times::time(one.applied),
        author: state.policy_history.author(&policy.name, one.revision).map(str::to_owned),
        author_label: state
            .policy_history
            .author(&policy.name, one.revision)
            .map(|it| state.shown_actor(it)),
        is_text_dropped: state.policy_history.former_text(&policy.name, one.revision).is_none(),
    });
    all.collect()
}
