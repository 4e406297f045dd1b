//! `/me/confirmations`: a user confirms or rejects the calls of their own agents.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use uuid::Uuid;

use tollbook_api::{
    AskedCall, DecidedCalls, OwnerChoice, OwnerDecision, OwnerDecisions, SelectedCall,
};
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

/// The most calls of one decision.
const SELECTED_MAX: usize = 64;

fn may_confirm(state: &ClusterState, user: &str, request: &ApprovalRequest) -> bool {
    let owner = state.grants.get(&request.grant).and_then(|grant| grant.owner.as_deref());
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
            .flat_map(|grant| state.requests.of_grant(grant.id))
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

pub(super) async fn decide(
    State(context): State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
    Path(id): Path<String>,
    JsonBody(OwnerDecision { call, choice, code }): JsonBody<OwnerDecision>,
) -> Result<Response, AdminApiError> {
    let selected = SelectedCall { id, call };
    let (user, request) = find_selected(&context, &visitor, &selected).await?;
    let binding = format!("{} {} {choice:?}", hex(&visitor.session.0), selected.call);
    let needs_fresh = needs_fresh(&request, choice);
    let Some(proof) = proof(&context, &visitor, &binding, code, needs_fresh).await? else {
        return Ok(Extension(Reauthentication { user, binding }).into_response());
    };
    let decided = commit(&context, user, proof, request, choice).await?;
    respond::object(StatusCode::OK, &decided, None)
}

/// One authentication covers exactly the calls in the body. A call that has expired meanwhile does
/// not hold up the others.
pub(super) async fn decide_all(
    State(context): State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
    JsonBody(OwnerDecisions { calls, choice, code }): JsonBody<OwnerDecisions>,
) -> Result<Response, AdminApiError> {
    if !(1..=SELECTED_MAX).contains(&calls.len()) {
        return Err(AdminApiError::Query { reason: format!("select 1 to {SELECTED_MAX} calls") });
    }
    let mut found = Vec::new();
    let mut result = DecidedCalls::default();
    for selected in &calls {
        match find_selected(&context, &visitor, selected).await {
            Ok(request) => found.push(request),
            Err(error @ AdminApiError::RequestUnknown) => {
                result.failed.push((selected.id.clone(), error.to_string()));
            }
            Err(error) => return Err(error),
        }
    }
    let user = found.first().ok_or(AdminApiError::RequestUnknown)?.0.clone();
    let selection = serde_json::to_vec(&calls).map_err(|_| AdminApiError::Internal)?;
    let selection = hex(&tollbook_audit::sha256(&[&selection]));
    let binding = format!("{} {selection} {choice:?}", hex(&visitor.session.0));
    let needs_fresh = found.iter().any(|(_, request)| needs_fresh(request, choice));
    let Some(proof) = proof(&context, &visitor, &binding, code, needs_fresh).await? else {
        return Ok(Extension(Reauthentication { user, binding }).into_response());
    };
    for (user, request) in found {
        let id = request.id.clone();
        match commit(&context, user, proof, request, choice).await {
            Ok(decided) => result.decided.push(decided),
            Err(error) => result.failed.push((id, error.to_string())),
        }
    }
    respond::object(StatusCode::OK, &result, None)
}

/// A request's short ID can be used again, so the call must be the one that was shown.
async fn find_selected(
    context: &AdminContext,
    visitor: &MyAccessCaller,
    selected: &SelectedCall,
) -> Result<(String, ApprovalRequest), AdminApiError> {
    let (user, request) = find(context, visitor, &selected.id).await?;
    let is_same = selected.call == Uuid::from_bytes(request.call.0).to_string();
    is_same.then_some((user, request)).ok_or(AdminApiError::RequestUnknown)
}

fn needs_fresh(request: &ApprovalRequest, choice: OwnerChoice) -> bool {
    choice != OwnerChoice::Reject && request.options.owner == Some(OwnerProof::Fresh)
}

/// `None` if the user must authenticate first. The page then sends its decision again, with the
/// code that it comes back with.
async fn proof(
    context: &AdminContext,
    visitor: &MyAccessCaller,
    binding: &str,
    code: Option<String>,
    needs_fresh: bool,
) -> Result<Option<OwnerProof>, AdminApiError> {
    let Some(code) = code else {
        return Ok((!needs_fresh).then_some(OwnerProof::Session));
    };
    let code = TicketPurpose::Confirmation(binding).hash(&code);
    if !ticket_holder(context, code).is_ok_and(|holder| holder == visitor.holder) {
        return Err(AdminApiError::NotDecided(ApprovalFailure::NotFresh));
    }
    use_ticket(context, code, None).await?;
    Ok(Some(OwnerProof::Fresh))
}

async fn commit(
    context: &AdminContext,
    user: String,
    proof: OwnerProof,
    request: ApprovalRequest,
    choice: OwnerChoice,
) -> Result<AskedCall, AdminApiError> {
    let rejects = choice == OwnerChoice::Reject;
    let review = CallReview {
        user,
        request: request.id.clone(),
        owner: Some(proof),
        rejects,
        reason: rejects.then(|| "rejected by the grant's owner".to_owned()),
        remember: Vec::new(),
    };
    approvals::commit_review(context, request, review, choice == OwnerChoice::Remember).await
}
