//! Protects the Raft log's timestamps from clock skew. Log time never goes back, so one entry from
//! the future would freeze it there. A leader whose clock is far ahead of its quorum's therefore
//! proposes nothing and transfers leadership.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use tollbook_storage::Engine;

use crate::limits::CLOCK_AHEAD_LIMIT;
use crate::peers::{LastContact, Peers};
use crate::state_machine::ConsensusCore;
use crate::types::NodeId;

const CLOCK_CHECK_EVERY: Duration = Duration::from_secs(1);
/// Only a voter that was heard from within this time is offered leadership.
const SUCCESSOR_HEARD_WITHIN: Duration = Duration::from_secs(2);

/// Whether this node's clock is too far ahead of the median of the voters' clocks.
pub(crate) fn is_ahead<E: Engine>(raft: &ConsensusCore<E>, peers: &Peers) -> bool {
    let voters = voters(raft, peers);
    is_beyond(0, median(&voters))
}

/// Transfers leadership whenever this node is the leader and its clock is too far ahead.
pub(crate) async fn watch<E: Engine>(
    raft: ConsensusCore<E>,
    peers: Peers,
    stop: CancellationToken,
) {
    while timeout(CLOCK_CHECK_EVERY, stop.cancelled()).await.is_err() {
        if !raft.is_leader() || !is_ahead(&raft, &peers) {
            continue;
        }
        let Some(to) = successor(&raft, &peers) else {
            continue;
        };
        tracing::error!(
            to,
            "this node's clock is far ahead of the other nodes' clocks, so it gives up leadership"
        );
        if raft.trigger().transfer_leader(to).await.is_err() {
            return;
        }
    }
}

/// The most up-to-date voter whose clock is not too far ahead.
fn successor<E: Engine>(raft: &ConsensusCore<E>, peers: &Peers) -> Option<NodeId> {
    let voters = voters(raft, peers);
    let median = median(&voters);
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let matched = |node: &NodeId| metrics.replication.as_ref()?.get(node).copied().flatten();
    voters
        .iter()
        .filter(|(node, heard)| *node != metrics.id && heard.ago < SUCCESSOR_HEARD_WITHIN)
        .filter(|(_, heard)| !is_beyond(heard.ahead_us, median))
        .max_by_key(|(node, _)| matched(node).map(|log_id| log_id.index))
        .map(|(node, _)| *node)
}

/// This node and the voters that it has ever heard from, sorted by clock offset, slowest first.
fn voters<E: Engine>(raft: &ConsensusCore<E>, peers: &Peers) -> Vec<(NodeId, LastContact)> {
    let heard = peers.heard();
    let of = |node| {
        if node == *raft.node_id() {
            let ago = Duration::ZERO;
            let ahead_us = 0;
            return Some((node, LastContact { ago, ahead_us }));
        }
        heard.get(&node).map(|heard| (node, *heard))
    };
    let mut voters: Vec<_> = raft.voter_ids().filter_map(of).collect();
    voters.sort_unstable_by_key(|(_, heard)| heard.ahead_us);
    voters
}

/// The lower median: a log time that stalls for a while does less harm than one that jumps ahead.
fn median(voters: &[(NodeId, LastContact)]) -> i64 {
    let middle = voters.len().saturating_sub(1) / 2;
    voters.get(middle).map_or(0, |(_, heard)| heard.ahead_us)
}

fn is_beyond(ahead_us: i64, median_us: i64) -> bool {
    let limit = i64::try_from(CLOCK_AHEAD_LIMIT.as_micros()).unwrap_or(i64::MAX);
    ahead_us.saturating_sub(median_us) > limit
}
