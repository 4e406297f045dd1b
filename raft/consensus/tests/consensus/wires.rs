//! A lossless in-memory network that can be partitioned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use tollbook_raft::{
    Addressee, CHANNEL_MESSAGES, Channel, LinkError, NodeId, PeerMessageHandler, PeerTransport,
    Urgency,
};

/// The network between a test's nodes.
#[derive(Clone, Default)]
pub(crate) struct InMemoryNetwork {
    services: Arc<Mutex<BTreeMap<NodeId, Arc<dyn PeerMessageHandler>>>>,
    /// Nodes that are partitioned from all others.
    pub(crate) cut: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Nodes that are silently dead: requests to them time out.
    pub(crate) dead: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Counts delivered snapshot chunks, which are recognized by their size.
    pub(crate) pieces: Arc<AtomicUsize>,
}

struct Wire {
    me: NodeId,
    wires: InMemoryNetwork,
}

impl InMemoryNetwork {
    /// The transport for one node.
    pub(crate) fn at(&self, me: NodeId) -> Arc<dyn PeerTransport> {
        let wires = self.clone();
        Arc::new(Wire { me, wires })
    }

    fn service(
        &self,
        from: NodeId,
        to: &Addressee,
    ) -> Result<Arc<dyn PeerMessageHandler>, LinkError> {
        let cut = self.cut.lock().unwrap();
        let services = self.services.lock().unwrap();
        let service =
            services.get(&to.node).filter(|_| !cut.contains(&from) && !cut.contains(&to.node));
        service.cloned().ok_or_else(|| LinkError::Unreachable {
            node: to.node,
            address: to.peer.peer_address.clone(),
            reason: "cut".into(),
        })
    }
}

impl InMemoryNetwork {
    fn is_dead(&self, from: NodeId, to: NodeId) -> bool {
        let dead = self.dead.lock().unwrap();
        dead.contains(&from) || dead.contains(&to)
    }

    /// Forwards messages until the link is partitioned.
    fn carry(
        &self,
        from: NodeId,
        to: &Addressee,
        mut messages: mpsc::Receiver<Bytes>,
    ) -> mpsc::Receiver<Bytes> {
        let (onward, carried) = mpsc::channel(CHANNEL_MESSAGES);
        let (wires, to) = (self.clone(), to.clone());
        tokio::spawn(async move {
            while let Some(message) = messages.recv().await {
                if wires.is_dead(from, to.node) {
                    continue;
                }
                let is_piece = message.len() > 1 << 20;
                if wires.service(from, &to).is_err() || onward.send(message).await.is_err() {
                    return;
                }
                wires.pieces.fetch_add(usize::from(is_piece), Ordering::Relaxed);
            }
        });
        carried
    }
}

impl PeerTransport for Wire {
    fn serve(&self, service: Arc<dyn PeerMessageHandler>) {
        self.wires.services.lock().unwrap().insert(self.me, service);
    }

    fn call(
        &self,
        to: Addressee,
        message: Bytes,
        _urgency: Urgency,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, LinkError>> {
        let service = self.wires.service(self.me, &to);
        let from = self.me;
        let dead = self.wires.is_dead(from, to.node);
        Box::pin(async move {
            if dead {
                sleep(within).await;
                return Err(LinkError::Late { node: to.node });
            }
            let answer = service?.call(from, message);
            timeout(within, answer).await.map_err(|_| LinkError::Late { node: to.node })
        })
    }

    fn open(
        &self,
        to: Addressee,
        _urgency: Urgency,
        _within: Duration,
    ) -> BoxFuture<'static, Result<Channel, LinkError>> {
        let service = self.wires.service(self.me, &to);
        let (from, wires) = (self.me, self.wires.clone());
        Box::pin(async move {
            let service = service?;
            let (send, sent) = mpsc::channel(CHANNEL_MESSAGES);
            let (answer, answered) = mpsc::channel(CHANNEL_MESSAGES);
            let receive = wires.carry(from, &to, answered);
            let channel = Channel { send: answer, receive: wires.carry(from, &to, sent) };
            tokio::spawn(service.open(from, channel));
            Ok(Channel { send, receive })
        })
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        self.wires.services.lock().unwrap().remove(&self.me);
        Box::pin(async {})
    }
}
