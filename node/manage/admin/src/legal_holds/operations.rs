//! The operation that places a legal hold, and the checks before anything is deleted.

use tollbook_api::HoldConfig;
use tollbook_state::command::{ExportCommand, LegalHold, Micros};
use tollbook_state::{State, limits};

use crate::change::checks;
use crate::web::problem::AdminApiError;

/// Builds the command that places a hold. A hold cannot be changed, so that it is never narrowed by
/// mistake.
pub(crate) fn hold(
    state: &State,
    actor: &str,
    new: &HoldConfig,
) -> Result<ExportCommand, AdminApiError> {
    checks::name("legal hold", &new.name)?;
    checks::reason(&new.reason)?;
    let wrong = |why: &str| Err(AdminApiError::Hold(why.to_owned()));
    if state.legal_holds.iter().any(|hold| hold.name == new.name) {
        return Err(name_taken());
    }
    let times = || new.from_us.iter().chain(&new.until_us);
    if !times().is_sorted_by(|from, until| from < until)
        || times().any(|it| *it > limits::TIME_US_MAX)
    {
        return wrong("its period must end after it begins");
    }
    if new.users.len() > limits::HOLD_USERS {
        return wrong("it can name at most 64 users; place several holds, or one for all users");
    }
    // With a mistyped name, the hold would not stop the erasure of the user that was meant.
    let is_known = |user: &&String| {
        state.knows_user(user)
            || !state.directory.ever_named(user).is_empty()
            || state.grants_of_owner(user).next().is_some()
    };
    if let Some(user) = new.users.iter().find(|user| !is_known(user)) {
        return wrong(&format!(
            "no user is named `{}`; see `tollbook user list`, or place a hold for all users",
            checks::shortened(user)
        ));
    }
    let hold = LegalHold {
        name: new.name.clone(),
        users: new.users.clone(),
        from: new.from_us.map(Micros),
        until: new.until_us.map(Micros),
        reason: new.reason.clone(),
    };
    let actor = actor.to_owned();
    Ok(ExportCommand::HoldPut { actor, hold })
}

pub(crate) fn name_taken() -> AdminApiError {
    AdminApiError::Hold("a hold of this name exists; choose another name".to_owned())
}

pub(crate) fn hold_config(hold: &LegalHold) -> HoldConfig {
    HoldConfig {
        name: hold.name.clone(),
        users: hold.users.clone(),
        from_us: hold.from.map(|time| time.0),
        until_us: hold.until.map(|time| time.0),
        reason: hold.reason.clone(),
    }
}

/// Fails with the hold or export because of which the state machine would reject pruning the
/// records below `before`. `since` is the time of the record at `before`.
pub(crate) fn check_prunable(
    state: &State,
    before: u64,
    since: Micros,
    skips_exports: bool,
) -> Result<(), AdminApiError> {
    if let Some((hold, _)) = state.legal_holds.earliest().filter(|(_, from)| *from <= since) {
        return Err(AdminApiError::Held(hold.name.clone()));
    }
    match state.destinations.slowest_export() {
        Some(export) if export.position.oldest_needed < before && !skips_exports => {
            Err(AdminApiError::NotExported(export.name.clone()))
        }
        Some(_) | None => Ok(()),
    }
}
