//! `/api/v1/locks`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{LockEnd, LockInfo, LockRemoval, NewLock};
use tollbook_base::times;
use tollbook_state::command::Permission;
use tollbook_state::command::{LockCommand, LockId, LockSource, LockTerms, RoleAssignment};
use tollbook_state::{ApprovalFailure, StoredLock};

use super::operations;
use crate::AdminContext;
use crate::change::{checks, submit};
use crate::web::guard;
use crate::web::guard::Actor;
use crate::web::paging::{self, PageParams};
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody, OptionalBody, QueryParams};

/// The longest lock that a responder can place.
const RESPONDER_MAX: Duration = Duration::from_hours(24);

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(asked): QueryParams<PageParams>,
) -> Result<Response, AdminApiError> {
    let now = respond::now(&context);
    let after = asked.parse_after(|id| LockId::parse(id).map(Some))?;
    paging::respond(&context, |state| {
        let locks = state.locks.active(now).skip_while(|lock| Some(lock.terms.id) <= after);
        let is_found = |lock: &LockInfo| asked.finds([&lock.id, &lock.target, &lock.reason]);
        asked.list(
            locks,
            |lock| lock.terms.id.to_string(),
            |lock| Some(operations::shown(state, lock)).filter(is_found),
        )
    })
}

/// Once this responds, no node admits a matching call: admission is ordered by the same Raft log.
pub(super) async fn add(
    State(context): State<Arc<AdminContext>>,
    Extension(Actor(actor)): Extension<Actor>,
    Extension(staff): Extension<Option<RoleAssignment>>,
    JsonBody(new): JsonBody<NewLock>,
) -> Result<Response, AdminApiError> {
    checks::reason(&new.reason)?;
    respond::catch_up(&context).await?;
    let is_of_team = context.replica.team().is_some();
    let (target, unseen) = context.replica.read(|state| {
        let unseen = operations::unseen_user(state, &new)?.map(str::to_owned);
        Ok::<_, AdminApiError>((operations::target(state, &new, is_of_team)?, unseen))
    })?;
    let now = respond::now(&context);
    let mut until = operations::end(new.duration.as_deref().unwrap_or("forever"), now)?;
    let mut source = LockSource::Administrator;
    // In an emergency, a shorter lock is better than an error.
    if guard::require(&context, staff.as_ref(), Permission::Administer).is_err() {
        let latest = times::after(now, RESPONDER_MAX);
        (source, until) = (LockSource::Responder, Some(until.map_or(latest, |it| it.min(latest))));
    }
    let terms = LockTerms {
        id: LockId(getrandom::u32().map_err(|_| AdminApiError::Random)?),
        target,
        reason: new.reason,
        source,
        author: actor.clone(),
        until,
    };
    let lock = StoredLock { terms: terms.clone(), placed: now };
    let add = match unseen {
        Some(user) => LockCommand::AddForName { actor, terms, user },
        None => LockCommand::Add { actor, terms },
    };
    problem::done(context.replica.commit(&add.into()).await?)?;
    let shown = context
        .replica
        .read(|state| operations::shown(state, state.locks.get(lock.terms.id).unwrap_or(&lock)));
    respond::object(StatusCode::CREATED, &shown, None)
}

pub(super) async fn set_end(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(id): Path<String>,
    JsonBody(LockEnd { duration }): JsonBody<LockEnd>,
) -> Result<Response, AdminApiError> {
    let (id, mut lock) = find(&context, &id).await?;
    let until = operations::end(&duration, respond::now(&context))?;
    let set = LockCommand::SetEnd { actor: admin.0.clone(), id, until };
    commit(&context, &admin, ("shorten", &lock), set).await?;
    lock.expires = until.map(times::time);
    respond::object(StatusCode::OK, &lock, None)
}

pub(super) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Extension(staff): Extension<Option<RoleAssignment>>,
    Path(id): Path<String>,
    OptionalBody(LockRemoval { break_glass }): OptionalBody<LockRemoval>,
) -> Result<Response, AdminApiError> {
    let (id, lock) = find(&context, &id).await?;
    let actor = admin.0.clone();
    let command = match break_glass {
        None => LockCommand::Remove { actor, id },
        Some(_) if staff.is_some() => return Err(AdminApiError::BreakGlass),
        Some(reason) => {
            checks::reason(&reason)?;
            tracing::error!(actor, reason, "a lock is being removed with break-glass access");
            LockCommand::BreakGlass { actor, id, reason }
        }
    };
    commit(&context, &admin, ("remove", &lock), command).await?;
    respond::object(StatusCode::OK, &lock, None)
}

async fn find(context: &AdminContext, id: &str) -> Result<(LockId, LockInfo), AdminApiError> {
    respond::catch_up(context).await?;
    let now = respond::now(context);
    context.replica.read(|state| operations::find(state, id, now))
}

/// `verb` begins the title of an approval request.
async fn commit(
    context: &AdminContext,
    admin: &Actor,
    title: (&str, &LockInfo),
    command: LockCommand,
) -> Result<(), AdminApiError> {
    let (verb, lock) = title;
    // The state refuses it too, but only after an approval that could not help.
    if context.replica.whole().read(|state| state.lifts_own_lock(&command)) {
        return Err(AdminApiError::NotDecided(ApprovalFailure::OwnLock));
    }
    let title = format!("{verb} lock {} ({})", lock.id, lock.target);
    let result = submit::commit(context, admin, title, &command.into()).await?;
    problem::put(result, &lock.id, AdminApiError::LockUnknown, None)?;
    // Each node checks locks before it sends a request.
    context.probe.wait_until_applied().await;
    Ok(())
}
