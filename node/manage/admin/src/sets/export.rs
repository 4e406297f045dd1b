//! Describes the shared sets in the form of configuration files.

use std::collections::BTreeMap;

use tollbook_api::{ExportedConfiguration, KnownSet, SetConfig};
use tollbook_gate::known::ValueKey;
use tollbook_policy::team_of_set;
use tollbook_state::State;
use tollbook_state::command::{Micros, SetHolder};

use super::operations::SetSnapshot;
use crate::web::problem::AdminApiError;

/// Without the key, the whole section is left out, so that applying the export changes no set.
pub(crate) fn add_to(
    exported: &mut ExportedConfiguration,
    state: &State,
    key: Result<Option<ValueKey>, AdminApiError>,
    now: Micros,
) {
    let mut sets = SetSnapshot::all(state, SetHolder::Shared, now);
    sets.retain(|set| team_of_set(&set.name).0 == exported.configuration.team.as_deref());
    if sets.is_empty() {
        return;
    }
    let section: Result<BTreeMap<_, _>, _> = key.and_then(|key| {
        let all = sets.iter().map(|set| config(set.decrypt(key.as_ref())?));
        all.collect()
    });
    match section {
        Ok(section) => exported.configuration.sets = Some(section),
        Err(why) => exported.warnings.push(format!("the shared sets are left out: {why}")),
    }
}

fn config(KnownSet { name, values }: KnownSet) -> Result<(String, SetConfig), AdminApiError> {
    let mut config = SetConfig::default();
    if let Some(first) = values.first() {
        config.kind.clone_from(&first.kind);
        if values.iter().all(|it| it.expires == first.expires) {
            config.expires.clone_from(&first.expires);
        }
    }
    for one in values {
        // Two additions that were pending at the same time can cause this.
        if one.kind != config.kind {
            return Err(AdminApiError::Set(format!(
                "`{name}` has values of several kinds; remove all but one kind"
            )));
        }
        match one.expires {
            Some(expires) if config.expires.is_none() => {
                drop(config.expiring.insert(one.value, expires));
            }
            _ => config.values.push(one.value),
        }
    }
    Ok((name, config))
}
