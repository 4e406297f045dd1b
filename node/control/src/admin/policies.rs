//! `/api/v1/policies`: applies, lists and removes policies.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_audit::hex;
use tollbook_gate::decide::policies::policy_put;
use tollbook_policy::check_among;
use tollbook_state::command::{
    ChangeKind, Command, PAYLOADS, PolicyPut, ProposedChange, TOOL_CONTROL,
};
use tollbook_state::{CommandResult, PastRevision, Policy};

use super::api::{self, PolicyApplied};
use super::credentials::{begin_vault, check_version};
use super::guard::Actor;
use super::named_change::NamedChange;
use super::problem::{self, AdminRefusal};
use super::{Plane, changes, drafts, respond};
use crate::times;

/// The cluster version from which every node can load a policy that names `secrets_v2` or
/// `approvers`.
const NEWER_POLICY_WORDS: u16 = 13;

pub(super) async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let policies = plane
        .replica
        .read(|state| state.policies().map(shown).collect::<Vec<_>>());
    respond::object(StatusCode::OK, &policies, None)
}

pub(super) async fn show(
    State(plane): State<Arc<Plane>>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    let found = plane.replica.read(|state| {
        let policy = state.policy(&name)?;
        Some(api::Policy {
            text: Some(policy.text.clone()),
            past: policy.past.iter().map(past).collect(),
            ..shown(policy)
        })
    });
    let policy = found.ok_or_else(|| unknown(name))?;
    respond::object(StatusCode::OK, &policy, Some(policy.revision))
}

pub(super) async fn apply(change: NamedChange, request: Request) -> Result<Response, AdminRefusal> {
    put(change, request, None).await
}

/// The same, but it waits for a second person under every setting.
pub(super) async fn propose(
    change: NamedChange,
    request: Request,
) -> Result<Response, AdminRefusal> {
    put(change, request, Some(ChangeKind::Proposal)).await
}

/// The policy that a request's body is.
pub(super) async fn read(
    plane: &Plane,
    admin: &Actor,
    name: &str,
    request: Request,
) -> Result<(PolicyPut, tollbook_policy::Policy), AdminRefusal> {
    respond::check_name("policy", name)?;
    let (limits, deadlines) = (&plane.gate.limits, &plane.gate.deadlines());
    let bytes = respond::body(request, limits.policy_bytes, deadlines.body).await?;
    let text = String::from_utf8(bytes.into()).map_err(|_| AdminRefusal::Utf8)?;
    let labels = plane.gate.labels_beside(name).await;
    compiled(admin.clone(), name.to_owned(), text, labels).await
}

async fn put(
    change: NamedChange,
    request: Request,
    mut kind: Option<ChangeKind>,
) -> Result<Response, AdminRefusal> {
    let (mut put, policy) = read(&change.plane, &change.actor, &change.name, request).await?;
    let warnings = findings(policy.warnings());
    let digest = hex(&put.digest.0);
    let target = change.target(|state, name| {
        let revision = state.policy(name).map_or(0, |policy| policy.revision);
        Ok((revision, revision))
    });
    let (revision, held_to) = target.await?;
    let (plane, name) = (change.plane, change.name);
    put.expected = held_to;
    if policy.controls_tools() {
        check_version(&plane, TOOL_CONTROL)?;
    }
    if policy.names_secrets_v2() || policy.names_approvers() {
        check_version(&plane, NEWER_POLICY_WORDS)?;
    }
    if policy.names_capture() {
        check_version(&plane, PAYLOADS)?;
    }
    // An older cluster accepts the level `sealed`, and captures from its upgrade on.
    if policy.captures() && check_version(&plane, PAYLOADS).is_ok() {
        let begun = plane.vault.begin_payloads(&plane.members, &change.actor.0);
        begun.await.map_err(AdminRefusal::Vault)?;
    }
    if policy.asks() {
        begin_vault(&plane, &change.actor).await?;
    }
    if kind.is_none()
        && plane
            .replica
            .read(|state| state.needs_second_person(&name, ChangeKind::Change))
    {
        kind = Some(drafts::compare(&plane, &put).await?.1);
    }
    let (result, request) = match kind {
        Some(kind) => changes::propose(&plane, ProposedChange::Policy(put), kind).await?,
        None => (plane.replica.commit(&Command::PolicyPut(put)).await?, None),
    };
    // The revision went along: what changed since is a conflict, wherever it was changed.
    let (status, (revision, changed)) = match request {
        Some(_) => (StatusCode::ACCEPTED, (revision, false)),
        None => (
            StatusCode::OK,
            problem::put(result, &name, unknown, held_to)?,
        ),
    };
    respond::object(
        status,
        &PolicyApplied {
            name,
            revision,
            digest,
            changed,
            warnings,
            request,
        },
        Some(revision),
    )
}

pub(super) async fn remove(change: NamedChange) -> Result<Response, AdminRefusal> {
    let target = change.target(|state, name| {
        let policy = state.policy(name).ok_or_else(|| unknown(name.to_owned()))?;
        Ok((shown(policy), policy.revision))
    });
    let (policy, held_to) = target.await?;
    let remove = Command::PolicyRemove {
        actor: change.actor.0,
        name: change.name.clone(),
        expected: held_to,
    };
    let result = change.plane.replica.commit(&remove).await?;
    if let CommandResult::InUse { grant, count } = result {
        let first = grant.0.iter().copied().map(char::from).collect();
        return Err(AdminRefusal::PolicyInUse { count, first });
    }
    problem::put(result, &change.name, unknown, held_to)?;
    respond::object(StatusCode::OK, &policy, None)
}

fn unknown(name: String) -> AdminRefusal {
    AdminRefusal::PolicyUnknown { name }
}

/// Checks a policy off the runtime's threads: automata take milliseconds to build.
async fn compiled(
    admin: Actor,
    name: String,
    text: String,
    labels: BTreeSet<String>,
) -> Result<(PolicyPut, tollbook_policy::Policy), AdminRefusal> {
    let check = move || {
        let policy = check_among(&text, &|label| labels.contains(label))
            .map_err(|found| AdminRefusal::Findings(findings(&found)))?;
        Ok((policy_put(&admin.0, &name, &text, &policy), policy))
    };
    tokio::task::spawn_blocking(check)
        .await
        .map_err(|_panicked| AdminRefusal::Internal)?
}

pub(super) fn findings(found: &[tollbook_policy::Finding]) -> Vec<api::Finding> {
    found.iter().map(api::Finding::from).collect()
}

fn shown(policy: &Policy) -> api::Policy {
    api::Policy {
        name: policy.name.clone(),
        revision: policy.revision,
        digest: hex(&policy.digest.0),
        applied: times::time(policy.applied),
        text: None,
        past: Vec::new(),
    }
}

fn past(revision: &PastRevision) -> api::PolicyRevision {
    api::PolicyRevision {
        revision: revision.revision,
        digest: hex(&revision.digest.0),
        applied: times::time(revision.applied),
    }
}
