//! Whether audit events and notifications arrive, from what all nodes report.

use std::collections::BTreeMap;

use tollbook_api::Diagnosis;
use tollbook_raft::NodeId;
use tollbook_state::{Destination, Micros, State};

use crate::cluster::status::NodeReport;

pub(super) enum DeliveryState {
    Failing(String),
    Delivered(Micros),
    /// No running node has sent anything with the present settings.
    Untried,
}

pub(super) fn delivery_state(
    destination: &Destination,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> DeliveryState {
    let name = &destination.name;
    if let Some(why) = reports.values().find_map(|node| node.failing_destinations.get(name)) {
        return DeliveryState::Failing(why.clone());
    }
    let attempts = reports.values().filter_map(|node| node.delivery_attempts.get(name));
    let attempts = attempts.filter(|attempt| attempt.revision == destination.revision);
    match attempts.max_by_key(|attempt| attempt.time_us) {
        None => DeliveryState::Untried,
        Some(last) => match &last.error {
            Some(why) => DeliveryState::Failing(format!(
                "{why}; then repeat `tollbook destination test {name}`"
            )),
            None => DeliveryState::Delivered(Micros(last.time_us)),
        },
    }
}

pub(super) fn check(state: &State, reports: &BTreeMap<NodeId, NodeReport>) -> Vec<Diagnosis> {
    let finding = |destination: &Destination| match delivery_state(destination, reports) {
        DeliveryState::Failing(why) => {
            let message = format!("destination `{}` is failing: {why}", destination.name);
            Some(Diagnosis::warning("destination", message))
        }
        DeliveryState::Delivered(_) | DeliveryState::Untried => None,
    };
    state.destinations.iter().filter_map(finding).collect()
}
