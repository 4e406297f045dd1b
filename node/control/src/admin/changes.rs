//! `/api/v1/second-person`: the two-person approval setting, and approval requests for changes.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, State};
use axum::response::Response;
use axum::routing::get;
use http::StatusCode;

use tollbook_audit::hex;
use tollbook_state::command::{CONSOLE, ChangeKind, ConsoleCommand, ProposedChange, Staff};
use tollbook_state::{ApprovalStatus, ChangeRequest, CommandResult};

use super::api::{AskedCall, AskedCallInFull, SecondPersonNew, SecondPersonSetting};
use super::approvals::check_reason;
use super::credentials::check_version;
use super::guard::Actor;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, drafts, respond};
use crate::times;

/// The id of a change has 10 characters, and that of a call 6.
const ID_BYTES: usize = 5;

pub(super) fn routes() -> Router<Arc<Plane>> {
    Router::new().route("/second-person", get(setting).put(set))
}

async fn setting(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    answer(&plane, None)
}

async fn set(
    State(plane): State<Arc<Plane>>,
    Extension(Actor(actor)): Extension<Actor>,
    Extension(staff): Extension<Option<Staff>>,
    JsonBody(SecondPersonNew {
        setting,
        break_glass,
    }): JsonBody<SecondPersonNew>,
) -> Result<Response, AdminRefusal> {
    check_version(&plane, CONSOLE)?;
    respond::catch_up(&plane).await?;
    let (result, request) = match break_glass {
        Some(_) if staff.is_some() => return Err(AdminRefusal::BreakGlass),
        Some(reason) => {
            check_reason(&reason)?;
            tracing::error!(
                actor,
                reason,
                "two-person approval is being changed with break-glass access"
            );
            (
                plane
                    .replica
                    .commit(
                        &ConsoleCommand::Force {
                            actor,
                            setting,
                            reason: Some(reason),
                        }
                        .into(),
                    )
                    .await?,
                None,
            )
        }
        None => {
            propose(
                &plane,
                ProposedChange::Setting(actor, setting),
                ChangeKind::Change,
            )
            .await?
        }
    };
    if request.is_none() {
        problem::put(result, "", |_| AdminRefusal::Internal, None)?;
    }
    answer(&plane, request)
}

fn answer(plane: &Plane, request: Option<String>) -> Result<Response, AdminRefusal> {
    let status = request
        .as_ref()
        .map_or(StatusCode::OK, |_| StatusCode::ACCEPTED);
    let shown = plane.replica.read(|state| SecondPersonSetting {
        setting: state.second_person(),
        approvers: state.approvers().count(),
        glass_broken: state.broken_glass().map(|broken| times::time(broken.time)),
        reason: state.broken_glass().map(|broken| broken.reason.clone()),
        request,
    });
    respond::object(status, &shown, None)
}

/// The result, and the request's id if the change waits. The same change again is the same request.
pub(super) async fn propose(
    plane: &Plane,
    change: ProposedChange,
    kind: ChangeKind,
) -> Result<(CommandResult, Option<String>), AdminRefusal> {
    check_version(plane, CONSOLE)?;
    let mut random = [0; ID_BYTES];
    getrandom::fill(&mut random).map_err(|_| AdminRefusal::Random)?;
    let id = plane.replica.read(|state| {
        state
            .change_requests()
            .find(|one| one.status == ApprovalStatus::Waiting && one.change == change)
            .map_or_else(|| hex(&random), |same| same.id.clone())
    });
    let result = plane
        .replica
        .commit(&ConsoleCommand::Propose(id.clone(), change, kind).into())
        .await?;
    let waits = matches!(result, CommandResult::Recorded { .. });
    Ok((result, waits.then_some(id)))
}

pub(super) fn is_id(id: &str) -> bool {
    id.len() == 2 * ID_BYTES
}

fn find(plane: &Plane, id: &str) -> Result<ChangeRequest, AdminRefusal> {
    plane
        .replica
        .read(|state| {
            state
                .change_requests()
                .find(|one| one.id.eq_ignore_ascii_case(id))
                .cloned()
        })
        .ok_or(AdminRefusal::RequestUnknown)
}

pub(super) async fn show(plane: &Plane, id: &str) -> Result<Response, AdminRefusal> {
    respond::catch_up(plane).await?;
    let request = find(plane, id)?;
    let mut full = AskedCallInFull {
        request: shown(&request),
        ..AskedCallInFull::default()
    };
    if let Some(put) = request.change.policy() {
        (full.text, full.differences) =
            (Some(put.text.clone()), drafts::compare(plane, put).await?.0);
    }
    respond::object(StatusCode::OK, &full, None)
}

pub(super) async fn decide(
    plane: &Plane,
    person: String,
    id: &str,
    refusal: Option<String>,
) -> Result<Response, AdminRefusal> {
    let request = find(plane, id)?.id;
    let result = plane
        .replica
        .commit(
            &ConsoleCommand::Decide {
                person,
                request,
                refusal,
            }
            .into(),
        )
        .await?;
    if result == CommandResult::NotFound {
        return Err(AdminRefusal::RequestUnknown);
    }
    problem::recorded(result)?;
    respond::object(StatusCode::OK, &shown(&find(plane, id)?), None)
}

pub(super) fn shown(request: &ChangeRequest) -> AskedCall {
    AskedCall {
        id: request.id.clone(),
        status: request.status.name().to_owned(),
        owner: Some(request.change.actor().to_owned()),
        change: Some(match &request.change {
            ProposedChange::Policy(put) => format!("policy {}", put.name),
            ProposedChange::Setting(_, setting) => format!("second-person {}", setting.name()),
        }),
        digest: request.change.policy().map(|put| hex(&put.digest.0)),
        people: 1,
        approvers: request.approver.iter().cloned().collect(),
        asked: times::time(request.asked),
        until: times::time(request.until),
        ..AskedCall::default()
    }
}
