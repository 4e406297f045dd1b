//! Helpers for the routes that search the audit log: opening the log, and resolving a user filter.

use tollbook_audit::users::{AmbiguousUser, RecordedUser, SelectedUser};
use tollbook_evidence::calls::CallLog;
use tollbook_state::State;
use tollbook_state::command::{GrantId, User};

use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond;

/// Opens the part of the audit log that this node has, or can read from the archive.
pub(crate) async fn open(context: &AdminContext) -> Result<CallLog, AdminApiError> {
    let is_whole = context.audit_log.cluster.reach().borrow().whole;
    let log = open_local(context).await?;
    Ok(if is_whole { log.with_evicted(&context.audit_log.evicted) } else { log })
}

/// Opens the segments on this node's disk.
pub(super) async fn open_local(context: &AdminContext) -> Result<CallLog, AdminApiError> {
    let dir = &context.identity.dir;
    let folder = dir.log();
    let cache = dir.call_summaries();
    let log = respond::blocking(move || CallLog::open(&folder, Some(cache))).await?;
    let mut log = log.map_err(respond::unreadable)?;
    let reach = *context.audit_log.cluster.reach().borrow();
    if reach.whole {
        context.audit_log.refresh_evicted();
        log = log.starting_at(context.audit_log.evicted.range().end);
    } else {
        log = log.starting_at(reach.from);
    }
    if context.gateway.health.unready().contains(&"disk_full") {
        log = log.without_storing();
    }
    Ok(log)
}

/// The user whom a filter names, if it is set. An unknown user has no grants.
pub(crate) async fn select_user(
    context: &AdminContext,
    name: Option<&str>,
) -> Result<Option<SelectedUser>, AdminApiError> {
    let Some(name) = name else { return Ok(None) };
    let stored = context.replica.read(|state| {
        let is_complete = !state.directory.is_import_due();
        is_complete.then(|| stored_user(state, name))
    });
    let selected = if let Some(stored) = stored {
        stored
    } else {
        let mut log = open(context).await?;
        let users = respond::blocking(move || log.users(&mut |_| Ok(()))).await?;
        users.map_err(respond::unreadable)?.select(name)
    };
    let selected = selected.map_err(|error| AdminApiError::Query { reason: error.to_string() })?;
    Ok(Some(selected.unwrap_or_default()))
}

/// The owner of a grant, given the grant's ID as it appears in records.
pub(crate) fn owner_of<'s>(state: &'s State, grant: &str) -> Option<&'s User> {
    let history = state.directory.grant_history(&GrantId(grant.as_bytes().try_into().ok()?))?;
    state.directory.get(&history.user?)
}

fn stored_user(state: &State, name: &str) -> Result<Option<SelectedUser>, AmbiguousUser> {
    let user = match state.select_user(name) {
        Ok(user) => user,
        Err(former) if former.is_empty() => return Ok(None),
        Err(former) => return Err(AmbiguousUser(former.into_iter().map(recorded).collect())),
    };
    let grants = state.directory.grants_of_user(user.id);
    let others = state.directory.ever_named(name).into_iter();
    Ok(Some(SelectedUser {
        user: recorded(user),
        grants: grants.map(|id| String::from_iter(id.0.map(char::from))).collect(),
        others: others.filter(|it| it.id != user.id).map(recorded).collect(),
    }))
}

fn recorded(user: &User) -> RecordedUser {
    RecordedUser {
        id: user.id.to_string(),
        names: user.names.clone(),
        former_names: user.former_names.clone(),
    }
}
