//! The operations that set the audit log's retention and place legal holds, and the checks before
//! anything is deleted.

use std::ops::RangeInclusive;
use std::time::Duration;

use tollbook_api::HoldConfig;
use tollbook_base::units::{read_duration, write_duration};
use tollbook_state::command::{DESTINATIONS, ExportCommand, LegalHold, Micros};
use tollbook_state::{State, limits};

use crate::change::checks;
use crate::web::problem::AdminApiError;

const FOREVER: &str = "forever";
const RETENTION: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(36_500 * 24);

/// Builds the command; `None` if the setting already has this value.
pub(crate) fn put(
    state: &State,
    actor: &str,
    retention: &str,
) -> Result<Option<ExportCommand>, AdminApiError> {
    let retention_us = parse(retention).map_err(AdminApiError::Retention)?;
    if retention_us == state.retention_us() {
        return Ok(None);
    }
    checks::version(state, DESTINATIONS)?;
    let actor = actor.to_owned();
    Ok(Some(ExportCommand::RetentionPut {
        actor,
        retention_us,
    }))
}

fn parse(text: &str) -> Result<Option<u64>, &'static str> {
    if text.trim().eq_ignore_ascii_case(FOREVER) {
        return Ok(None);
    }
    // In `6m` or `1y6m` the user means months. Reading that as minutes would delete records too
    // early.
    let mut units = text.split(|letter: char| !letter.is_ascii_alphabetic());
    if units.any(|unit| unit.eq_ignore_ascii_case("m")) {
        return Err("`m` means minutes; for months, give days, such as `180d`");
    }
    let time = read_duration(text).filter(|time| RETENTION.contains(time));
    let time = time.ok_or("give `forever`, or a duration of at most 100 years, such as `365d`")?;
    Ok(Some(time.as_secs() * 1_000_000))
}

/// Formats the setting as a user would write it.
pub(crate) fn written(retention_us: Option<u64>) -> String {
    retention_us.map_or_else(
        || FOREVER.to_owned(),
        |us| write_duration(Duration::from_micros(us)),
    )
}

/// Builds the command that places a hold. A hold cannot be changed, so that it is never narrowed by
/// mistake.
pub(crate) fn hold(
    state: &State,
    actor: &str,
    new: &HoldConfig,
) -> Result<ExportCommand, AdminApiError> {
    checks::version(state, DESTINATIONS)?;
    checks::name("legal hold", &new.name)?;
    checks::reason(&new.reason)?;
    let wrong = |why: &str| Err(AdminApiError::Hold(why.to_owned()));
    if state.legal_holds().any(|hold| hold.name == new.name) {
        return wrong("a hold of this name exists; choose another name");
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
            || !state.users_ever_named(user).is_empty()
            || state
                .grants()
                .any(|it| state.is_owned_by(it.owner.as_deref(), user))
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
    (before, since): (u64, Micros),
    skips_exports: bool,
) -> Result<(), AdminApiError> {
    if let Some((hold, _)) = state.earliest_hold().filter(|(_, from)| *from <= since) {
        return Err(AdminApiError::Held(hold.name.clone()));
    }
    match state.slowest_export() {
        Some(export) if export.position.oldest_needed < before && !skips_exports => {
            Err(AdminApiError::NotExported(export.name.clone()))
        }
        Some(_) | None => Ok(()),
    }
}
