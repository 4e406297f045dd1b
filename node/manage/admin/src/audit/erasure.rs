//! Turns an erasure request into commands, with warnings about their effects.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use jiff::civil::Date;

use tollbook_api::Erasure;
use tollbook_audit::is_of_grant;
use tollbook_state::command::{Command, GrantId, Micros, SetHolder, User, UserCommand, UserId};
use tollbook_state::{State, limits};

use crate::change::checks;
use crate::web::problem::AdminApiError;

const DAY_US: u64 = 86_400_000_000;
/// How many grants of unknown users a warning names.
const NAMED_GRANTS: usize = 20;

/// The commands of one erasure. One approval covers them all.
pub(crate) struct ErasurePlan {
    /// Describes the erased data, such as `2026-12-31 of grant ci-bot`.
    pub(crate) subject: String,
    pub(crate) commands: Vec<Command>,
    pub(crate) warnings: Vec<String>,
}

pub(crate) fn plan(
    state: &State,
    actor: &str,
    asked: &Erasure,
    now: Micros,
) -> Result<ErasurePlan, AdminApiError> {
    let period = period(asked, day_of(now))?;
    let (user, whose, keys) = match (&asked.grant, &asked.user) {
        (Some(grant), None) => {
            let keys = state.erasable(grants_named(state, grant), &period);
            check_one_user(state, &keys)?;
            (None, format!("grant {}", checks::shortened(grant)), keys)
        }
        (None, Some(name)) => {
            let user = only_user(state, name)?;
            let keys = state.erasable(state.directory.grants_of_user(user.id), &period);
            (Some(user.id), format!("user {} ({})", user.name(), user.id), keys)
        }
        _ => return Err(AdminApiError::Erasure("give either `grant` or `user`")),
    };
    let subject = format!("{} of {whose}", period_text(&period));
    let values = user.and_then(|user| known_values_warning(state, user));
    if keys.is_empty() && values.is_none() {
        return Err(AdminApiError::NothingToErase(subject));
    }
    if keys.len() > user.map_or(limits::SET_COMMANDS, |_| limits::ERASED_KEYS) {
        return Err(AdminApiError::Erasure("the period has too many keys; erase it in parts"));
    }
    if let Some(hold) = keys.iter().find_map(|(id, day)| state.hold_on(id, *day)) {
        return Err(AdminApiError::Held(hold.name.clone()));
    }
    let mut warnings = Vec::from_iter(capture_warning(state, &keys, now));
    warnings.extend(marks_warning(state, user, &keys));
    let commands = if let Some(user) = user {
        warnings.extend(values);
        warnings.extend(related_users_warning(state, user, &period));
        warnings.extend(unknown_users_warning(state, &period));
        let actor = actor.to_owned();
        let (from, to) = period.into_inner();
        vec![UserCommand::Erase { actor, user, from, to }.into()]
    } else {
        let erase = |(grant, day)| Command::Erase { actor: actor.to_owned(), grant, day };
        keys.into_iter().map(erase).collect()
    };
    Ok(ErasurePlan { subject, commands, warnings })
}

/// A period ends today at the latest, so that an approval covers no day that has yet to begin.
fn period(asked: &Erasure, today: u32) -> Result<RangeInclusive<u32>, AdminApiError> {
    let read = |text: &Option<String>| text.as_deref().map(read_day).transpose();
    let period = match (read(&asked.day)?, read(&asked.from)?, read(&asked.to)?) {
        (Some(day), None, None) => day..=day,
        (None, None, None) | (Some(_), ..) => {
            return Err(AdminApiError::Erasure("give either `day`, or `from` and `to`"));
        }
        (None, from, to) => from.unwrap_or(0)..=to.map_or(today, |to| to.min(today)),
    };
    if period.is_empty() {
        return Err(AdminApiError::Erasure("`from` must not be after `to`, or in the future"));
    }
    Ok(period)
}

fn read_day(text: &str) -> Result<u32, AdminApiError> {
    let date: Date = text.parse().map_err(|_| AdminApiError::Day)?;
    let since = date.since(Date::constant(1970, 1, 1)).ok();
    let day = since.and_then(|since| since.get_days().try_into().ok());
    day.ok_or(AdminApiError::Day)
}

fn day_of(time: Micros) -> u32 {
    u32::try_from(time.0 / DAY_US).unwrap_or(u32::MAX)
}

pub(crate) fn period_text(period: &RangeInclusive<u32>) -> String {
    let date =
        |day: u32| tollbook_audit::time::day_of(Micros(u64::from(day).saturating_mul(DAY_US)));
    match (*period.start(), *period.end()) {
        (from, to) if from == to => date(to),
        (0, to) => format!("all days up to {}", date(to)),
        (from, to) => format!("{} to {}", date(from), date(to)),
    }
}

/// Every grant that has had this name or ID, and their parts.
fn grants_named(state: &State, name: &str) -> impl Iterator<Item = GrantId> {
    let present = state.grants.iter().map(|grant| (grant.id, &grant.label));
    let all = present.chain(state.directory.grant_histories().map(|it| (it.grant, &it.label)));
    let named = all.filter(|(_, label)| is_of_grant(label, name));
    let id = name.as_bytes().try_into().ok().map(GrantId);
    let ids = named.map(|(id, _)| id).chain(id);
    let parts = state.directory.grant_histories().filter(move |it| id.is_some() && it.parent == id);
    ids.flat_map(|id| state.ids_under(id)).chain(parts.map(|part| part.grant))
}

/// Over a period, a grant's name may have passed from one user to another.
fn check_one_user(state: &State, keys: &BTreeSet<(GrantId, u32)>) -> Result<(), AdminApiError> {
    let users = keys.iter().map(|(id, _)| state.directory.grant_history(id).and_then(|it| it.user));
    if users.collect::<BTreeSet<_>>().len() > 1 {
        return Err(AdminApiError::Erasure(
            "grants of several users have had this name in the period; give a grant's ID, or \
             erase by user",
        ));
    }
    Ok(())
}

/// Warns about other user IDs that may be the same individual, such as a user who was removed and
/// later returned.
fn related_users_warning(
    state: &State,
    id: UserId,
    period: &RangeInclusive<u32>,
) -> Option<String> {
    let user = state.directory.get(&id)?;
    let by_name = user.all_names().flat_map(|name| state.directory.ever_named(name));
    let related = by_name.chain(state.directory.with_account_of(user));
    let mut related: BTreeSet<_> = related.map(|other| other.id).collect();
    related.retain(|other| {
        *other != id && !state.erasable(state.directory.grants_of_user(*other), period).is_empty()
    });
    let related: Vec<_> = related.iter().map(UserId::to_string).collect();
    (!related.is_empty()).then(|| {
        format!(
            "other users have had the same name or SSO account, and keep their keys: {}; erase \
             them too if they are the same person",
            related.join(", ")
        )
    })
}

/// Erasure cannot be undone, so a name that several users have had selects none of them.
fn only_user<'s>(state: &'s State, name: &str) -> Result<&'s User, AdminApiError> {
    if state.directory.is_import_due() {
        return Err(AdminApiError::UsersMigrating);
    }
    match state.directory.ever_named(name).as_slice() {
        [user] => Ok(user),
        users => Err(crate::users::operations::not_selected(name, users)),
    }
}

/// Known values belong to no day, so each erasure by user deletes them all.
pub(crate) fn known_values_warning(state: &State, user: UserId) -> Option<String> {
    let holder = SetHolder::User(user);
    state.known.holder_key(holder)?;
    let mut warning =
        "the erasure includes all of the user's known values, whenever they were added".to_owned();
    if state.known.has_supplied(holder) {
        warning += "; results then add no known values for this user until `tollbook set reset`";
    }
    Some(warning)
}

/// Warns if an active grant loses the key that its calls use.
pub(crate) fn capture_warning(
    state: &State,
    keys: &BTreeSet<(GrantId, u32)>,
    now: Micros,
) -> Option<String> {
    let is_in_use =
        |(grant, day): &(GrantId, u32)| *day == day_of(now) && !state.grants.is_revoked(grant);
    keys.iter().any(is_in_use).then(|| {
        "without today's key, an active grant's calls have no commitments and are not captured \
         until 00:00 UTC; to resume capture sooner, replace the grant with a new one"
            .to_owned()
    })
}

fn unknown_users_warning(state: &State, period: &RangeInclusive<u32>) -> Option<String> {
    let has_key =
        |id: &GrantId| state.day_keys.days_with_keys(*id).any(|day| period.contains(&day));
    let grants: Vec<_> = state.grants_of_unknown_users().filter(has_key).collect();
    let named = grants.iter().take(NAMED_GRANTS);
    let named: Vec<_> = named.map(|id| String::from_utf8_lossy(&id.0)).collect();
    (!grants.is_empty()).then(|| {
        format!(
            "grants whose user is unknown keep their keys ({}): {}; if one was this user's, erase \
             it with `--grant`",
            grants.len(),
            named.join(", ")
        )
    })
}

/// Rules such as those against duplicate payments depend on marks, so an erasure keeps them.
fn marks_warning(
    state: &State,
    user: Option<UserId>,
    keys: &BTreeSet<(GrantId, u32)>,
) -> Option<String> {
    let holders = keys.iter().filter_map(|(grant, _)| state.directory.holder_of(grant));
    let holders = BTreeSet::from_iter(holders.chain(user.map(SetHolder::User)));
    let count: usize = holders.into_iter().map(|holder| state.marks.count_of(holder)).sum();
    (count > 0).then(|| {
        format!(
            "marks are kept until they expire ({count}), and their keyed hashes stay in the audit \
             log; whoever has the marks' key can test a guess against them"
        )
    })
}
