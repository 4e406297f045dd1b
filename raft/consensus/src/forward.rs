//! Forwards a batch to the leader, which may be this node. It is retried at the current leader
//! until its result is known. Retries are safe: the state machine applies a batch only once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use tollbook_storage::Engine;

use crate::clocks;
use crate::error::CommitError;
use crate::limits::{COMMIT_WITHIN, COMMIT_WITHIN_STOP};
use crate::options::WallClock;
use crate::peers::Peers;
use crate::state_machine::ConsensusCore;
use crate::transport::Urgency;
use crate::types::{NodeId, Peer, Proposal, TypeConfig};
use crate::wire::{ForwardResult, PeerAnswer, PeerRequest};

/// Timeout for the leader's response to a forwarded batch.
const FORWARD_ANSWERED_WITHIN: Duration = Duration::from_secs(5);
/// Delay before a failed batch is retried.
const BATCH_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Routes batches to the current leader.
pub(crate) struct LeaderRoute<E: Engine> {
    pub(crate) me: NodeId,
    pub(crate) raft: ConsensusCore<E>,
    pub(crate) peers: Peers,
    pub(crate) clock: WallClock,
}

impl<E: Engine> Clone for LeaderRoute<E> {
    fn clone(&self) -> Self {
        Self {
            me: self.me,
            raft: self.raft.clone(),
            peers: self.peers.clone(),
            clock: Arc::clone(&self.clock),
        }
    }
}

impl<E: Engine> LeaderRoute<E> {
    /// Retries until the batch is applied locally or times out. After a timeout its outcome is
    /// unknown, unless it was never proposed anywhere.
    pub(crate) async fn drive(
        self,
        batch: Bytes,
        mut settled: oneshot::Receiver<()>,
        stop: CancellationToken,
    ) -> Result<(), CommitError> {
        let mut perhaps_proposed = false;
        let tries = async {
            loop {
                if self.try_once(&batch, &mut perhaps_proposed).await {
                    return;
                }
            }
        };
        let over = async {
            let end = Instant::now() + COMMIT_WITHIN;
            if timeout_at(end, stop.cancelled()).await.is_ok() {
                sleep(COMMIT_WITHIN_STOP).await;
            }
        };
        let ended = {
            let tries = std::pin::pin!(tries);
            let over = std::pin::pin!(over);
            tokio::select! {
                biased;
                // The sender signals completion by being dropped.
                _ = &mut settled => true,
                () = async {
                    // Applied at the leader. Keep waiting until it is applied locally too.
                    tries.await;
                    std::future::pending::<()>().await;
                } => true,
                () = over => false,
            }
        };
        if ended {
            Ok(())
        } else if perhaps_proposed {
            Err(CommitError::Unknown)
        } else {
            Err(CommitError::NoLeader)
        }
    }

    /// Proposes the batch at the current leader, and returns whether it was applied there. On
    /// failure the retry delay has already passed.
    async fn try_once(&self, batch: &Bytes, perhaps: &mut bool) -> bool {
        let Some((leader, remote)) = self.leader() else {
            self.leader_change().await;
            return false;
        };
        let before = *perhaps;
        // From here on, the batch may be proposed even if no response arrives.
        *perhaps = true;
        let forwarded = match remote {
            None => propose(&self.raft, &self.peers, &self.clock, batch.clone()).await,
            // Boxed, because it would make the future of every batch several times as large.
            Some(peer) => tokio::select! {
                biased;
                forwarded = Box::pin(self.forward(leader, peer, batch)) => forwarded,
                // A dead leader never responds, and its connection takes longer to time out than an
                // election does.
                () = self.another_leader(leader) => ForwardResult::Unknown,
            },
        };
        match forwarded {
            ForwardResult::Done => return true,
            ForwardResult::NotLeader { .. } => *perhaps = before,
            ForwardResult::Unknown => {}
        }
        sleep(BATCH_RETRY_PAUSE).await;
        false
    }

    async fn forward(&self, leader: NodeId, peer: Peer, batch: &Bytes) -> ForwardResult {
        let request = PeerRequest::Forward(batch.clone());
        let answer =
            self.peers.call(leader, peer, &request, Urgency::Usual, FORWARD_ANSWERED_WITHIN).await;
        match answer {
            Ok(PeerAnswer::Forwarded(forwarded)) => forwarded,
            Ok(_) => ForwardResult::Unknown,
            Err(error) => {
                tracing::debug!(
                    %error,
                    "a batch did not reach the leader, or the response was lost"
                );
                ForwardResult::Unknown
            }
        }
    }

    /// The leader, with its addresses unless it is this node.
    fn leader(&self) -> Option<(NodeId, Option<Peer>)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let peer = metrics.membership_config.membership().get_node(&leader)?;
        Some((leader, (leader != self.me).then(|| peer.clone())))
    }

    /// Resolves when this node learns of a leader other than `former`.
    async fn another_leader(&self, former: NodeId) {
        let mut metrics = self.raft.server_metrics();
        loop {
            let leader = metrics.borrow_and_update().current_leader;
            if leader.is_some_and(|leader| leader != former) {
                return;
            }
            if metrics.changed().await.is_err() {
                // The core has stopped, so this node will never learn of another leader.
                return std::future::pending().await;
            }
        }
    }

    /// Waits briefly until a leader and its address are known. A joining node learns of the leader
    /// before it has the membership entry.
    async fn leader_change(&self) {
        let is_known = |metrics: &openraft::RaftMetrics<TypeConfig>| {
            let members = metrics.membership_config.membership();
            metrics.current_leader.is_some_and(|leader| members.get_node(&leader).is_some())
        };
        let known = self.raft.wait(Some(BATCH_RETRY_PAUSE * 5)).metrics(is_known, "a leader").await;
        if known.is_err() {
            // Timed out, or the core has stopped and the wait failed immediately.
            sleep(BATCH_RETRY_PAUSE).await;
        }
    }
}

/// Proposes a batch here, stamped by this node's clock.
pub(crate) async fn propose<E: Engine>(
    raft: &ConsensusCore<E>,
    peers: &Peers,
    clock: &WallClock,
    batch: Bytes,
) -> ForwardResult {
    if clocks::is_ahead(raft, peers) {
        return ForwardResult::NotLeader { leader: None };
    }
    let proposal = Proposal { stamp: clock().0, batch };
    let (responder, done) = ProgressResponder::complete_only();
    let sent = raft.client_write_ff(proposal, Some(responder)).await;
    if sent.is_err() {
        return ForwardResult::Unknown;
    }
    match done.await {
        Ok(Ok(_)) => ForwardResult::Done,
        // Only a rejection before the entry was appended is definite.
        Ok(Err(ClientWriteError::ForwardToLeader(forward))) => {
            ForwardResult::NotLeader { leader: forward.leader_id }
        }
        Ok(Err(
            ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_),
        ))
        | Err(_) => ForwardResult::Unknown,
    }
}
