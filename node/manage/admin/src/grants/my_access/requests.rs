//! Access requests on the "My access" page: what a user can request, and requesting it.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{AccessRequestNew, RequestableAccess};
use tollbook_base::units::read_duration;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{AccessRequest, ChangeKind, GrantId, ProposedChange, ServerId};
use tollbook_state::errors::TeamFault;
use tollbook_state::{AccessOffer, ApprovalStatus, CommandResult, State as ClusterState};

use super::MyAccessCaller;
use crate::AdminContext;
use crate::change::{checks, submit};
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody};

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
) -> Result<Response, AdminApiError> {
    let offers: Vec<(ServerId, RequestableAccess)> = context.replica.read(|state| {
        let user = visitor.user(state).unwrap_or_default();
        let offers = state.access_offers(user).into_iter();
        offers.map(|offer| (offer.server.id, shown(state, user, offer))).collect()
    });
    let mut all = Vec::new();
    for (server, mut offer) in offers {
        if let Some(stack) = context.gateway.policy_stack(server, &offer.policy).await {
            offer.tools.retain(|tool| stack.shows(tool));
            all.push(offer);
        }
    }
    respond::object(StatusCode::OK, &all, None)
}

/// The offer with all accepted tools of its server.
fn shown(state: &ClusterState, user: &str, offer: AccessOffer<'_>) -> RequestableAccess {
    let server = offer.server.id;
    let held = state.requested_grant(user, server);
    let held = held.filter(|grant| grant.policy.as_deref() == Some(offer.policy));
    let own = state.changes.iter().filter(|request| {
        matches!(&request.change, ProposedChange::Access(it)
            if it.server == server && it.policy == offer.policy
                && state.is_same_user(&it.user, user))
    });
    let status = own.max_by_key(|request| request.asked).map(|request| request.status);
    let status =
        status.filter(|it| matches!(it, ApprovalStatus::Waiting | ApprovalStatus::Refused));
    let tools = state.tools.of_server(server).filter(|tool| tool.accepted.is_some());
    RequestableAccess {
        server: offer.server.name.clone(),
        policy: offer.policy.to_owned(),
        team: state.teams.team_of_server(server).map(str::to_owned),
        description: offer.description.map(str::to_owned),
        max: offer.max.to_owned(),
        tools: tools.map(|tool| tool.name.clone()).collect(),
        until: held.and_then(|grant| Some(tollbook_base::times::time(grant.requested()?.until))),
        status: status.map(|status| status.name().to_owned()),
    }
}

pub(super) async fn create(
    context: State<Arc<AdminContext>>,
    visitor: MyAccessCaller,
    JsonBody(asked): JsonBody<AccessRequestNew>,
) -> Result<Response, AdminApiError> {
    checks::reason(&asked.reason)?;
    let token = Token::generate(TokenClass::Grant).map_err(|_| AdminApiError::Random)?;
    let request = context.replica.read(|state| {
        let user = visitor.user(state).ok_or(AdminApiError::SessionOver)?;
        let mut offers = state.access_offers(user).into_iter();
        let offer = offers.find(|it| it.server.name == asked.server && it.policy == asked.policy);
        let offer = offer.ok_or(AdminApiError::TeamRule(TeamFault::NotOffered))?;
        let duration = read_duration(asked.duration.trim());
        let duration =
            duration.filter(|it| it.as_secs() > 0 && Some(*it) <= read_duration(offer.max));
        let too_long = || format!("give a duration of at most `{}`, such as `30m`", offer.max);
        let seconds = duration.and_then(|it| u32::try_from(it.as_secs()).ok());
        Ok::<_, AdminApiError>(AccessRequest {
            user: user.to_owned(),
            server: offer.server.id,
            server_name: asked.server,
            policy: asked.policy,
            seconds: seconds.ok_or_else(|| AdminApiError::Query { reason: too_long() })?,
            reason: asked.reason,
            grant: GrantId(token.id()),
        })
    })?;
    let change = ProposedChange::Access(Box::new(request));
    let (result, _) = submit::propose(&context, change, ChangeKind::Proposal).await?;
    if matches!(result, CommandResult::Unauthorised(_)) {
        let why = "your access to this server was revoked; ask an administrator to allow it again";
        return Err(AdminApiError::Team(why.to_owned()));
    }
    problem::done(result)?;
    list(context, visitor).await
}
