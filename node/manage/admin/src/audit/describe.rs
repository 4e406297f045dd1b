//! Describes an erasure: whose data it destroys, for which days, and its side effect.

use std::ops::RangeInclusive;

use tollbook_api::PlanAction::Remove;
use tollbook_api::PlanItem;
use tollbook_state::State;
use tollbook_state::command::{GrantId, UserId};

use super::erasure::{capture_warning, known_values_warning, period_text};
use crate::declarative::items::item;

pub(crate) fn of_grant(state: &State, grant: GrantId, day: u32) -> PlanItem {
    let details = effects(state, &[grant], &(day..=day));
    item(Remove, "day key of grant", &label(state, grant), details)
}

pub(crate) fn of_user(state: &State, user: UserId, period: &RangeInclusive<u32>) -> PlanItem {
    let grants: Vec<_> = state.directory.grants_of_user(user).collect();
    let mut details = effects(state, &grants, period);
    details.extend(known_values_warning(state, user));
    let names = state.directory.get(&user).into_iter().flat_map(|it| it.all_names());
    details.extend(names.rev().map(|name| format!("name: {name}")));
    details.extend(grants.iter().map(|id| format!("grant: {}", label(state, *id))));
    item(Remove, "day keys of user", &user.to_string(), details)
}

fn effects(state: &State, grants: &[GrantId], period: &RangeInclusive<u32>) -> Vec<String> {
    let days = period_text(period);
    let mut lines = vec![format!("the payloads of {days} become permanently unreadable")];
    let last_keys = grants.iter().map(|grant| (*grant, *period.end()));
    lines.extend(capture_warning(state, &last_keys.collect(), state.now()));
    lines
}

fn label(state: &State, id: GrantId) -> String {
    let label = state.grants.get(&id).map(|grant| &grant.label);
    let label = label.or_else(|| Some(&state.directory.grant_history(&id)?.label));
    label.map_or_else(|| String::from_utf8_lossy(&id.0).into(), String::clone)
}
