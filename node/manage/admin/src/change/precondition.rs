//! `If-Match` for the objects whose commands have no expected revision.
//!
//! The node checks the header first, to refuse early. The state machine then checks that the object
//! has not changed since, so that only one of several simultaneous requests succeeds.

use tollbook_state::{NamedObject, State};

use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, IfMatch};

/// Catches up with the leader and checks the header. Commit through the context that it returns.
pub(crate) async fn check(
    context: &AdminContext,
    if_match: &IfMatch,
    object: &NamedObject,
) -> Result<AdminContext, AdminApiError> {
    check_against(context, if_match, object, |state| state.revision_of(object)).await
}

/// Like [`check`], for an object that is shown with another revision than `State::revision_of`.
pub(crate) async fn check_against(
    context: &AdminContext,
    if_match: &IfMatch,
    object: &NamedObject,
    shown_revision: impl FnOnce(&State) -> u64,
) -> Result<AdminContext, AdminApiError> {
    respond::catch_up(context).await?;
    if *if_match == IfMatch::Absent {
        return Ok(context.clone());
    }
    guard(context, if_match, object, shown_revision)
}

/// Like [`check`], for a request whose absent fields keep their values. Its command repeats those
/// values, so the object must stay unchanged even without the header.
pub(crate) async fn check_partial(
    context: &AdminContext,
    if_match: &IfMatch,
    object: &NamedObject,
) -> Result<AdminContext, AdminApiError> {
    respond::catch_up(context).await?;
    guard(context, if_match, object, |state| state.revision_of(object))
}

fn guard(
    context: &AdminContext,
    if_match: &IfMatch,
    object: &NamedObject,
    shown_revision: impl FnOnce(&State) -> u64,
) -> Result<AdminContext, AdminApiError> {
    context.replica.read_with_whole(|view, whole| {
        if if_match.check(shown_revision(view)).is_ok() {
            Ok(while_unchanged(context, whole, object))
        } else if if_match.only_creates() {
            Err(AdminApiError::AlreadyExists)
        } else {
            Err(AdminApiError::Changed)
        }
    })
}

/// A context whose commands are rejected once the object differs from what it is in `state`.
pub(crate) fn while_unchanged(
    context: &AdminContext,
    state: &State,
    object: &NamedObject,
) -> AdminContext {
    let precondition = state.unchanged(object);
    AdminContext { replica: context.replica.with_precondition(precondition), ..context.clone() }
}
