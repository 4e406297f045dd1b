//! Reports in the process log when a member stops responding, and when it is back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tollbook_gate::gateway::Gateway;
use tollbook_raft::NodeId;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A member that is silent for this many checks is down. The leader normally hears from each member
/// several times a second.
const SILENT_CHECKS: u32 = 5;

/// Runs until the node stops.
pub async fn watch(gateway: Arc<Gateway>) {
    // For how many checks each member has been silent. A new leader starts from zero.
    let mut silent: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut had_quorum = None;
    while !gateway.health.stops_within(CHECK_EVERY).await {
        let status = gateway.members.status();
        silent.retain(|id, _| status.leads && status.members.contains_key(id));
        let others = status.members.iter().filter(|(id, _)| **id != status.node);
        if status.leads {
            for (id, member) in others {
                let checks = silent.entry(*id).or_default();
                let node = &*member.peer.name;
                if member.heard.is_some_and(|heard| heard.ago < CHECK_EVERY) {
                    if std::mem::take(checks) >= SILENT_CHECKS {
                        tracing::info!(node, "a member is responding again");
                    }
                    continue;
                }
                *checks = checks.saturating_add(1);
                if *checks == SILENT_CHECKS {
                    let address = &*member.peer.peer_address;
                    tracing::warn!(
                        node,
                        address,
                        "a member is not responding; see `tollbook status`"
                    );
                }
            }
        }
        let has_quorum = !gateway.health.unready().contains(&"no_quorum");
        match (had_quorum.replace(has_quorum), has_quorum) {
            (Some(true), false) => tracing::warn!("this node has no quorum, and rejects calls"),
            (Some(false), true) => tracing::info!("this node has a quorum again"),
            _ => {}
        }
    }
}
