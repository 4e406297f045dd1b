//! `/me/confirmations`: a user confirms or rejects the calls of their own agents.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use uuid::Uuid;

use tollbook_api::{OwnerChoice, OwnerDecision};
use tollbook_audit::hex;
use tollbook_identity::sso::Reauthentication;
use tollbook_identity::tickets::TicketPurpose;
use tollbook_state::command::{CallReview, OwnerProof};
use tollbook_state::{ApprovalFailure, ApprovalRequest, ApprovalStatus, State as ClusterState};

use super::MyAccessCaller;
use crate::AdminContext;
use crate::approvals::handlers as approvals;
use crate::console::handlers::{ticket_holder, use_ticket};
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, JsonBody};

fn may_confirm(state: &ClusterState, user: &str, request: &ApprovalRequest) -> bool {
    let owner = state.grant(&request.grant).and_then(|grant| grant.owner.as_deref());
    approvals::owner_proof(state, request).is_some() && state.is_owned_by(owner, user)
}

/// The caller's name, and a request that they can confirm. Any other request is unknown to them.
async fn find(
    context: &AdminContext,
    visitor: &MyAccessCaller,
    id: &str,
) -> Result<(String, ApprovalRequest), AdminApiError> {
    let user =
        context.replica.read(|state| visitor.user(state)).ok_or(AdminApiError::SessionOver)?;
    let request = approvals::find(context, id).await?;
    if !context.replica.read(|state| may_confirm(state, user, &request)) {
        return Err(AdminApiError::RequestUnknown);
    }
    Ok((user.to_owned(), request))
}

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
) -> Result<Response, AdminApiError> {
    let now = respond::now(&context);
    let pending = context.replica.read(|state| {
        let user = visitor.user(state);
        let mut pending: Vec<_> = visitor
            .grants(state)
            .into_iter()
            .flat_map(|grant| state.requests_of(grant.id))
            .filter(|it| it.status == ApprovalStatus::Waiting && now < it.until)
            .filter(|it| user.is_some_and(|user| may_confirm(state, user, it)))
            .collect();
        pending.sort_by_key(|request| request.asked);
        Vec::from_iter(pending.into_iter().map(|it| approvals::shown(state, it)))
    });
    respond::object(StatusCode::OK, &pending, None)
}

pub(super) async fn show(
    State(context): State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
    Path(id): Path<String>,
) -> Result<Response, AdminApiError> {
    let (_, request) = find(&context, &visitor, &id).await?;
    let full = approvals::disclose(&context, &visitor.actor()?, &request).await?;
    respond::object(StatusCode::OK, &full, None)
}

pub(super) async fn sources(
    State(context): State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
    Path(id): Path<String>,
) -> Result<Response, AdminApiError> {
    let (user, request) = find(&context, &visitor, &id).await?;
    let found = super::sources::read_before(&context, user, request.asked).await?;
    respond::object(StatusCode::OK, &found, None)
}

/// If the rule needs fresh authentication, the page sends its decision twice: first to get the
/// identity provider's URL, and then with the code that it comes back with.
pub(super) async fn decide(
    State(context): State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
    Path(id): Path<String>,
    JsonBody(OwnerDecision { call, choice, code }): JsonBody<OwnerDecision>,
) -> Result<Response, AdminApiError> {
    let (user, request) = find(&context, &visitor, &id).await?;
    if call != Uuid::from_bytes(request.call.0).to_string() {
        return Err(AdminApiError::RequestUnknown);
    }
    let rejects = choice == OwnerChoice::Reject;
    let binding = format!("{} {call} {choice:?}", hex(&visitor.session.0));
    let proof = match code {
        Some(code) => {
            let code = TicketPurpose::Confirmation(&binding).hash(&code);
            if !ticket_holder(&context, code).is_ok_and(|holder| holder == visitor.holder) {
                return Err(AdminApiError::NotDecided(ApprovalFailure::NotFresh));
            }
            use_ticket(&context, code, None).await?;
            OwnerProof::Fresh
        }
        None if rejects || request.options.owner == Some(OwnerProof::Session) => {
            OwnerProof::Session
        }
        None => return Ok(Extension(Reauthentication { user, binding }).into_response()),
    };
    let review = CallReview {
        user,
        request: request.id.clone(),
        owner: Some(proof),
        rejects,
        reason: rejects.then(|| "rejected by the grant's owner".to_owned()),
        remember: Vec::new(),
    };
    approvals::commit_review(&context, request, review, choice == OwnerChoice::Remember).await
}
