//! Sends backfill requests to the members that have segments.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use crate::peers::Peers;
use crate::transport::Urgency;
use crate::types::{MetricsReceiver, NodeId, Peer, RaftMembership};
use crate::wire::{PeerAnswer, PeerRequest};

use super::limits::ANSWER_WAIT;
use super::{BackfillSources, Fetch};

/// The members known to this node. Clones share their state.
#[derive(Clone)]
pub(crate) struct BackfillPeers {
    me: NodeId,
    peers: Peers,
    metrics: MetricsReceiver,
    /// The members in the latest offered snapshot. A new node knows no others.
    offered: Arc<Mutex<BTreeMap<NodeId, Peer>>>,
}

impl BackfillPeers {
    pub(crate) fn new(me: NodeId, peers: Peers, metrics: MetricsReceiver) -> Self {
        Self { me, peers, metrics, offered: Arc::default() }
    }

    /// Records the members of an offered snapshot.
    pub(crate) fn offer(&self, members: &RaftMembership) {
        let members = members.nodes().map(|(node, peer)| (*node, peer.clone()));
        *self.offered.lock() = members.collect();
    }

    /// Requests are sent by tasks on the current runtime, which owns the connections. The responses
    /// may be awaited on another runtime.
    pub(crate) fn fetch(&self, tasks: TaskTracker) -> Fetch {
        let ways = self.clone();
        let runtime = Handle::current();
        Arc::new(move |node, message| {
            let sent = ways.send(node, message);
            let sent = tasks.spawn_on(sent, &runtime);
            Box::pin(async move { sent.await.ok().flatten() })
        })
    }

    /// Lists the other members, with the leader last.
    pub(crate) fn sources(&self) -> BackfillSources {
        let ways = self.clone();
        Arc::new(move || {
            let leader = ways.metrics.borrow_watched().current_leader;
            let mut nodes: Vec<NodeId> = ways.members().into_keys().collect();
            nodes.retain(|&node| node != ways.me);
            nodes.sort_by_key(|&node| (Some(node) == leader, node));
            nodes
        })
    }

    fn send(&self, node: NodeId, message: Bytes) -> BoxFuture<'static, Option<Bytes>> {
        let Some(peer) = self.members().remove(&node) else {
            return Box::pin(std::future::ready(None));
        };
        let request = PeerRequest::Segments(message);
        let answer = self.peers.call(node, peer, &request, Urgency::Bulk, ANSWER_WAIT);
        Box::pin(async move {
            match answer.await {
                Ok(PeerAnswer::Segments(answer)) => Some(answer),
                Ok(_) => None,
                Err(error) => {
                    tracing::debug!(
                        node,
                        %error,
                        "a member did not respond to a request for audit log segments"
                    );
                    None
                }
            }
        })
    }

    fn members(&self) -> BTreeMap<NodeId, Peer> {
        let mut members = self.offered.lock().clone();
        let metrics = self.metrics.borrow_watched();
        let known = metrics.membership_config.membership().nodes();
        members.extend(known.map(|(node, peer)| (*node, peer.clone())));
        members
    }
}
