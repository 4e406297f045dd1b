//! `/api/v1/approvals` and `/api/v1/owners/{name}/review`: approving or rejecting requests, and
//! resetting a user's label counter.

mod canonical;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, Path, State};
use axum::response::Response;
use axum::routing::{get, post};
use http::StatusCode;

use tollbook_policy::is_label;
use tollbook_state::command::{APPROVAL_TERMS, Staff, TOOL_CONTROL, ToolCommand};
use tollbook_state::{ApprovalRequest, CommandResult, NotDecided, State as ClusterState, limits};

use self::canonical::canonical;
use super::api::{AskedCall, AskedCallInFull, RefusalReason, Review, Reviewed};
use super::credentials::{check_version, seen};
use super::guard::Actor;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, changes, evidence, respond};
use crate::times;

pub(super) fn routes() -> Router<Arc<Plane>> {
    Router::new()
        .route("/approvals", get(list))
        .route("/approvals/{id}", get(show))
        .route("/approvals/{id}/give", post(give))
        .route("/approvals/{id}/refuse", post(refuse))
        .route("/owners/{name}/review", post(review))
}

async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let now = respond::now(&plane);
    let all: Vec<_> = plane.replica.read(|state| {
        let mut live: Vec<_> = state
            .requests()
            .filter(|request| now < request.until && !request.is_in_use())
            .collect();
        live.sort_by_key(|request| request.asked);
        live.into_iter()
            .map(|request| shown(state, request))
            .chain(
                state
                    .change_requests()
                    .filter(|one| now < one.until)
                    .map(changes::shown),
            )
            .collect()
    });
    respond::object(StatusCode::OK, &all, None)
}

async fn show(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(id): Path<String>,
) -> Result<Response, AdminRefusal> {
    if changes::is_id(&id) {
        return changes::show(&plane, &id).await;
    }
    let request = find(&plane, &id).await?;
    let mut parts = plane
        .vault
        .open_parts(&request)
        .map_err(AdminRefusal::Sealed)?
        .into_iter()
        .map(canonical);
    if !request.parts.is_empty() {
        evidence::told(
            &plane,
            &admin,
            "disclose",
            format!("request={}", request.id),
        )
        .await?;
    }
    let now = respond::now(&plane);
    let full = plane.replica.read(|state| AskedCallInFull {
        request: shown(state, &request),
        text: None,
        differences: Vec::new(),
        arguments: parts.next(),
        other_params: parts.next().filter(|others| others != "{}"),
        seen: seen(
            state,
            state
                .grant(&request.grant)
                .map(|grant| state.account_of(grant))
                .as_ref(),
            now,
        ),
    });
    respond::object(StatusCode::OK, &full, None)
}

async fn give(
    State(plane): State<Arc<Plane>>,
    Extension(staff): Extension<Option<Staff>>,
    Path(id): Path<String>,
) -> Result<Response, AdminRefusal> {
    decide(&plane, staff, &id, None).await
}

async fn refuse(
    State(plane): State<Arc<Plane>>,
    Extension(staff): Extension<Option<Staff>>,
    Path(id): Path<String>,
    JsonBody(mut refusal): JsonBody<RefusalReason>,
) -> Result<Response, AdminRefusal> {
    check_reason(&refusal.reason)?;
    refusal.message.take_if(|message| message.is_empty());
    if let Some(message) = &refusal.message {
        check_reason(message)?;
        check_version(&plane, APPROVAL_TERMS)?;
    }
    decide(&plane, staff, &id, Some(refusal)).await
}

async fn decide(
    plane: &Plane,
    staff: Option<Staff>,
    id: &str,
    refusal: Option<RefusalReason>,
) -> Result<Response, AdminRefusal> {
    let person = staff
        .ok_or(AdminRefusal::NotDecided(NotDecided::NoRole))?
        .person;
    if changes::is_id(id) {
        return changes::decide(plane, person, id, refusal.map(|of| of.reason)).await;
    }
    let mut request = find(plane, id).await?;
    let decision = match refusal {
        Some(RefusalReason {
            reason,
            message: Some(message),
        }) => ToolCommand::Reject {
            person: person.clone(),
            request: request.id.clone(),
            reason,
            message,
        },
        Some(_) | None => ToolCommand::Decide {
            person: person.clone(),
            request: request.id.clone(),
            refusal: refusal.map(|of| of.reason),
        },
    };
    let result = plane.replica.commit(&decision.into()).await?;
    if result == CommandResult::NotFound {
        return Err(AdminRefusal::RequestUnknown);
    }
    problem::recorded(result)?;
    // An agent that tries often has used the approval up already.
    request.approvers.push(person);
    request.status = tollbook_state::ApprovalStatus::Approved;
    let decided = plane
        .replica
        .read(|state| shown(state, state.request(&request.id).unwrap_or(&request)));
    respond::object(StatusCode::OK, &decided, None)
}

async fn review(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(owner): Path<String>,
    JsonBody(Review { label, reason }): JsonBody<Review>,
) -> Result<Response, AdminRefusal> {
    check_reason(&reason)?;
    if !is_label(&label) {
        return Err(AdminRefusal::Label);
    }
    check_version(&plane, TOOL_CONTROL)?;
    respond::catch_up(&plane).await?;
    let unknown = |name| AdminRefusal::OwnerUnknown { name };
    let account = plane
        .replica
        .read(|state| state.account_named(&owner))
        .ok_or_else(|| unknown(owner.clone()))?;
    let review = ToolCommand::Review {
        actor: admin.0,
        account,
        label: label.clone(),
        reason,
    };
    let result = plane.replica.commit(&review.into()).await?;
    let (was, _) = problem::put(result, &owner, unknown, None)?;
    respond::object(StatusCode::OK, &Reviewed { owner, label, was }, None)
}

/// The book must have all of it.
pub(super) fn check_reason(reason: &str) -> Result<(), AdminRefusal> {
    let is_good = !reason.trim().is_empty() && tollbook_audit::fits(reason, limits::REASON_BYTES);
    is_good.then_some(()).ok_or(AdminRefusal::Reason)
}

async fn find(plane: &Plane, id: &str) -> Result<ApprovalRequest, AdminRefusal> {
    respond::catch_up(plane).await?;
    let request = plane
        .replica
        .read(|state| state.request(&id.to_ascii_lowercase()).cloned());
    request
        .filter(|request| respond::now(plane) < request.until)
        .ok_or(AdminRefusal::RequestUnknown)
}

fn shown(state: &ClusterState, request: &ApprovalRequest) -> AskedCall {
    let grant = state.grant(&request.grant);
    let policy = grant
        .and_then(|grant| state.policy(grant.policy.as_ref()?))
        .filter(|policy| policy.digest == request.policy);
    let rules = request
        .rules
        .iter()
        .filter_map(|row| policy?.rules.get(*row as usize));
    let server = grant.and_then(|grant| state.server(&grant.server));
    AskedCall {
        id: request.id.clone(),
        status: request.status.name().to_owned(),
        grant: grant.map(|grant| grant.label.clone()).unwrap_or_default(),
        owner: grant.and_then(|grant| grant.owner.clone()),
        server: server.map(|server| server.name.clone()).unwrap_or_default(),
        tool: request.tool.clone(),
        call: uuid::Uuid::from_bytes(request.call.0).to_string(),
        rules: rules
            .map(|row| match &row.message {
                Some(message) => format!("{}: {message}", row.rule),
                None => row.rule.clone(),
            })
            .collect(),
        people: request.people,
        change: None,
        digest: None,
        approvers: request.approvers.clone(),
        asked: times::time(request.asked),
        until: times::time(request.until),
    }
}
