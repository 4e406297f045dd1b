//! Background tasks that watch the node's cluster membership, clock and disk until it stops.

use std::sync::Arc;
use std::time::Duration;

use tollbook_gate::gate::Gate;
use tollbook_raft::{Member, NodeId};
use tollbook_state::CommandResult;
use tollbook_state::command::{Command, Micros};
use tollbook_upstream::clock::Stamps;

use crate::cluster::status::Probe;
use crate::identity::Identity;

/// The polling interval of each watcher.
const WATCHER_CHECK_EVERY: Duration = Duration::from_secs(1);

/// Asks the leader for its applied index once a second.
pub(crate) async fn watch_leader(probe: Arc<Probe>) {
    loop {
        let applied = probe.ask_leader().await;
        probe.gate.health.set_leader_applied(applied.unwrap_or(0));
        if probe.gate.health.stops_within(WATCHER_CHECK_EVERY).await {
            return;
        }
    }
}

/// Accepts the machine's clock again once it has been steady for a while after a jump. The leader,
/// whose clock sets the audit log's time, records that.
pub(crate) async fn follow_clock(gate: Arc<Gate>, stamps: Arc<Stamps>) {
    loop {
        if gate.health.stops_within(WATCHER_CHECK_EVERY).await {
            return;
        }
        if !stamps.follow() {
            continue;
        }
        if gate.members.status().leads {
            let actor = format!("node {}", gate.sessions.node);
            let accepted = gate.replica.commit(&Command::ClockAccept { actor }).await;
            if let Err(error) = accepted {
                tracing::warn!(%error, "the new time is not recorded yet; calls wait");
                continue;
            }
        }
        stamps.settled();
        tracing::warn!("the clock has been steady since it jumped; calls are accepted again");
    }
}

/// Closes intents as `unknown` once their outcome can no longer arrive.
pub(crate) async fn settle(gate: Arc<Gate>) {
    let mut deadline_us = 0;
    loop {
        // Never shortened by a reload: calls that began before it keep their longer deadline.
        let deadlines = gate.deadlines();
        let deadline = deadlines.longest_call().saturating_add(deadlines.settle);
        deadline_us = deadline_us.max(u64::try_from(deadline.as_micros()).unwrap_or(u64::MAX));
        if gate.health.stops_within(WATCHER_CHECK_EVERY).await {
            return;
        }
        // Only the leader, whose clock stamps the entries, decides which calls are overdue.
        if !gate.members.status().leads {
            continue;
        }
        let before = Micros(gate.replica.now().0.saturating_sub(deadline_us));
        let due = gate
            .replica
            .read(|state| state.open_calls().any(|call| call.admitted < before));
        if due && let Err(error) = gate.replica.commit(&Command::Settle { before }).await {
            tracing::warn!(%error, "cannot close in-flight calls that are past their timeout");
        }
    }
}

/// Raises the cluster version once all members support a newer one.
pub(crate) async fn keep_version(gate: Arc<Gate>) {
    loop {
        raise_version(&gate).await;
        if gate.health.stops_within(WATCHER_CHECK_EVERY).await {
            return;
        }
    }
}

/// On the leader, raises the cluster version to the highest that every member supports.
pub(crate) async fn raise_version(gate: &Gate) {
    let Some(version) = spoken_by_all(gate) else {
        return;
    };
    match gate.replica.commit(&Command::Version { version }).await {
        Ok(CommandResult::Put { changed: false, .. }) => {}
        Ok(CommandResult::Put { .. }) => tracing::info!(version, "raised the cluster version"),
        Ok(other) => tracing::warn!(version, result = %other, "cannot raise the cluster version"),
        Err(error) => tracing::warn!(version, %error, "cannot raise the cluster version"),
    }
}

/// The version to raise the cluster to. `None` if there is none, or if a member is silent, because
/// it may come back with an older version.
fn spoken_by_all(gate: &Gate) -> Option<u16> {
    let status = gate.members.status();
    let is_here = |(id, member): (&NodeId, &Member)| {
        *id == status.node
            || member
                .heard
                .is_some_and(|heard| heard.ago < WATCHER_CHECK_EVERY)
    };
    if !status.leads || !status.members.iter().all(is_here) {
        return None;
    }
    gate.replica.read(|state| {
        let speaks = |node| state.started(node).map_or(0, |started| started.speaks);
        let members = state.members().nodes.iter();
        let lowest = members.map(|member| speaks(member.node)).min()?;
        (lowest > state.version()).then_some(lowest)
    })
}

/// Rejects new intents while the free disk space is below the reserve.
pub(crate) async fn watch_disk(identity: Arc<Identity>, gate: Arc<Gate>) {
    loop {
        let dir = identity.dir.root().to_owned();
        let looked = tokio::task::spawn_blocking(move || rustix::fs::statvfs(&dir)).await;
        match looked {
            Ok(Ok(disk)) => {
                let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
                let reserve = gate.limits.reserve_of(bytes(disk.f_blocks));
                *identity.disk_free.lock() = Some(bytes(disk.f_bavail));
                gate.health.set_disk_low(bytes(disk.f_bavail) < reserve);
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot read the free disk space");
            }
            Err(error) => tracing::warn!(%error, "cannot read the free disk space"),
        }
        if gate.health.stops_within(WATCHER_CHECK_EVERY).await {
            return;
        }
    }
}
