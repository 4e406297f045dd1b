//! Selects the user that a request names.

use tollbook_state::State;
use tollbook_state::command::User;

use crate::change::checks;
use crate::web::problem::AdminApiError;

/// The error for a name that no user, or more than one user, has had.
pub(crate) fn not_selected(name: &str, holders: &[&User]) -> AdminApiError {
    let name = checks::shortened(name);
    if holders.is_empty() {
        return AdminApiError::OwnerUnknown { name };
    }
    let holders = holders.iter().map(|user| match user.names.last() {
        Some(present) => format!("{} (now `{present}`)", user.id),
        None => format!("{} (removed)", user.id),
    });
    let holders = holders.collect::<Vec<_>>().join(", ");
    AdminApiError::UserAmbiguous { name, holders }
}

/// The name under which the user with this ID or name is stored now. `None` for a removed user
/// whose most recent name now belongs to another user.
pub(crate) fn stored_name(state: &State, asked: &str) -> Result<Option<String>, AdminApiError> {
    if state.knows_user(asked) {
        return Ok(Some(asked.to_owned()));
    }
    match state.select_user(asked) {
        Ok(user) => {
            let holder = state.user_named(user.name());
            let is_theirs = holder.is_none_or(|holder| holder.id == user.id);
            Ok(is_theirs.then(|| user.name().to_owned()))
        }
        Err(holders) if holders.is_empty() => Ok(Some(asked.to_owned())),
        Err(holders) => Err(not_selected(asked, &holders)),
    }
}

/// The name by which to change the user with this ID or name.
pub(crate) fn name_to_change(state: &State, asked: &str) -> Result<String, AdminApiError> {
    stored_name(state, asked)?.ok_or_else(|| not_selected(asked, &[]))
}
