//! Runs the tasks that send data to other systems. `tollbook_export` has the formats and protocols.
//!
//! Each destination has one task. The leader runs those of exports and webhooks, and commits their
//! positions, so that the next leader continues there. Every node asks the witnesses itself. No
//! call ever waits for these tasks.

mod exports;
pub mod metrics;
pub mod peers;
mod sender;
pub mod traces;
mod webhooks;
mod witnesses;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use tollbook_state::Destination;

pub use self::sender::Senders;
use self::webhooks::SharedScan;

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Starts and stops the tasks as destinations and leadership change, until the node stops.
pub async fn run_destinations(senders: Arc<Senders>, tasks: TaskTracker) {
    let audit_log = &senders.audit_log;
    let deliveries = &senders.audit_log.identity.deliveries;
    let mut running: BTreeMap<String, (u64, AbortOnDropHandle<()>)> = BTreeMap::new();
    let scan = SharedScan::default();
    while !audit_log.gateway.health.stops_within(CHECK_EVERY).await {
        let leads = audit_log.cluster.status().leads;
        let is_ours = |one: &&Destination| {
            leads || !(one.settings.kind.is_export() || one.settings.kind.is_webhook())
        };
        let new: Vec<Destination> = audit_log.cluster.read(|state| {
            running.retain(|name, (revision, _)| {
                let stored = state.destinations.get(name).filter(is_ours);
                let stays = stored.is_some_and(|one| one.revision == *revision);
                if !stays {
                    deliveries.stop(name);
                }
                stays
            });
            let ours = state.destinations.iter().filter(is_ours);
            ours.filter(|one| !running.contains_key(&one.name)).cloned().collect()
        });
        for destination in new {
            let name = destination.name.clone();
            let revision = destination.revision;
            deliveries.start(&name);
            let task = tasks.spawn(serve(Arc::clone(&senders), destination, scan.clone()));
            running.insert(name, (revision, AbortOnDropHandle::new(task)));
        }
    }
}

async fn serve(senders: Arc<Senders>, destination: Destination, scan: SharedScan) {
    if destination.settings.kind.is_export() {
        Box::pin(exports::run(&senders, &destination)).await;
    } else if destination.settings.kind.is_webhook() {
        Box::pin(webhooks::run(&senders, &destination, &scan)).await;
    } else {
        Box::pin(witnesses::run(&senders, &destination)).await;
    }
}
