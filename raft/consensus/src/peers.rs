//! Peer state derived from message headers: when each peer was last heard from, its clock offset,
//! and which of two starts of one data directory is newer.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::fatal::{Fatal, FatalFailure};
use crate::options::WallClock;
use crate::state::SharedState;
use crate::transport::{Addressee, Channel, LinkError, PeerTransport, Urgency};
use crate::types::{NodeId, Peer};
use crate::wire::{PeerAnswer, PeerHeader, PeerRefusal, PeerRequest};

/// This node's identity in message headers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThisNode {
    pub(crate) cluster: [u8; 16],
    pub(crate) node: NodeId,
    pub(crate) start: u64,
    pub(crate) boot: u64,
}

/// The last known status of one peer.
#[derive(Clone, Copy, Debug)]
struct PeerState {
    start: u64,
    boot: u64,
    heard: Instant,
    /// How far the peer's wall clock was ahead of this node's at the last contact, in microseconds.
    ahead_us: i64,
}

/// The most recent contact with a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastContact {
    /// Time since the contact.
    pub ago: Duration,
    /// How far the peer's wall clock is ahead of this node's, in microseconds. The message's
    /// transit time is not corrected for.
    pub ahead_us: i64,
}

/// Peer transport and last known peer status. Clones share their state.
#[derive(Clone)]
pub(crate) struct Peers {
    me: ThisNode,
    clock: WallClock,
    transport: Arc<dyn PeerTransport>,
    /// The state lists removed members and start counts. `Fatal` stops this node if a peer reports
    /// that its disk was rolled back.
    state: Arc<OnceLock<(SharedState, Fatal)>>,
    known: Arc<Mutex<BTreeMap<NodeId, PeerState>>>,
}

impl Peers {
    pub(crate) fn new(me: ThisNode, clock: WallClock, transport: Arc<dyn PeerTransport>) -> Self {
        Self { me, clock, transport, state: Arc::default(), known: Arc::default() }
    }

    /// From now on, headers are also checked against the replicated state.
    pub(crate) fn know(&self, state: &SharedState, fatal: &Fatal) {
        self.state.get_or_init(|| (Arc::clone(state), fatal.clone()));
    }

    /// Whether `node` is a removed member. Its ID is never reused.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        let (Some((state, _)), Ok(node)) = (self.state.get(), u32::try_from(node)) else {
            return false;
        };
        let state = state.read();
        state.cluster.is_removed(node)
    }

    pub(crate) fn transport(&self) -> &Arc<dyn PeerTransport> {
        &self.transport
    }

    pub(crate) fn header(&self) -> PeerHeader {
        let ThisNode { cluster, node, start, boot } = self.me;
        PeerHeader { cluster, from: node, start, boot, wall: (self.clock)().0 }
    }

    /// Checks a message header from `from`, the peer that the transport authenticated, and records
    /// the contact.
    pub(crate) fn check(&self, from: NodeId, header: &PeerHeader) -> Result<(), PeerRefusal> {
        if header.cluster != self.me.cluster {
            return Err(PeerRefusal::OtherCluster);
        }
        if header.from != from {
            return Err(PeerRefusal::OtherNode);
        }
        self.check_state(header)?;
        let wall = (self.clock)().0;
        let mut known = self.known.lock();
        if let Some(before) = known.get(&from) {
            let older = header.start < before.start;
            if older || is_copy(header, before.start, before.boot) {
                return Err(PeerRefusal::RolledBack);
            }
        }
        let heard = PeerState {
            start: header.start,
            boot: header.boot,
            heard: Instant::now(),
            ahead_us: header.wall.cast_signed().wrapping_sub(wall.cast_signed()),
        };
        known.insert(from, heard);
        Ok(())
    }

    /// Checks the header against the removals and start counts in the replicated state.
    fn check_state(&self, header: &PeerHeader) -> Result<(), PeerRefusal> {
        let (Some((state, _)), Ok(node)) = (self.state.get(), u32::try_from(header.from)) else {
            return Ok(());
        };
        let state = state.read();
        if state.cluster.is_removed(node) {
            return Err(PeerRefusal::Removed);
        }
        match state.cluster.last_boot(node) {
            Some((start, boot)) if header.start < start || is_copy(header, start, boot) => {
                Err(PeerRefusal::RolledBack)
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(crate) fn heard(&self) -> BTreeMap<NodeId, LastContact> {
        let as_heard = |known: &PeerState| LastContact {
            ago: known.heard.elapsed(),
            ahead_us: known.ahead_us,
        };
        self.known.lock().iter().map(|(node, known)| (*node, as_heard(known))).collect()
    }

    /// Sends a request to a peer, and checks the header of its response.
    pub(crate) fn call(
        &self,
        node: NodeId,
        peer: Peer,
        request: &PeerRequest,
        urgency: Urgency,
        within: Duration,
    ) -> BoxFuture<'static, Result<PeerAnswer, LinkError>> {
        let message = request.encode(&self.header());
        let answer = self.transport.call(Addressee { node, peer }, message, urgency, within);
        let peers = self.clone();
        Box::pin(async move { peers.read(node, &answer.await?) })
    }

    pub(crate) fn open(
        &self,
        node: NodeId,
        peer: Peer,
        urgency: Urgency,
        within: Duration,
    ) -> BoxFuture<'static, Result<Channel, LinkError>> {
        self.transport.open(Addressee { node, peer }, urgency, within)
    }

    /// Decodes and checks a response from `node`.
    pub(crate) fn read(&self, node: NodeId, answer: &Bytes) -> Result<PeerAnswer, LinkError> {
        let broken = |reason: String| LinkError::Broken { node, reason };
        let (header, answer) = PeerAnswer::decode(answer)
            .map_err(|error| broken(format!("cannot decode its response: {error}")))?;
        // A node that has missed its removal would take the refusals for contact with its leader,
        // and stay ready.
        if !matches!(answer, PeerAnswer::Refused(PeerRefusal::Removed)) {
            self.check(node, &header).map_err(|refused| broken(refused.to_string()))?;
        }
        if let PeerAnswer::Refused(refused) = answer {
            if refused == PeerRefusal::RolledBack
                && let Some((_, fatal)) = self.state.get()
            {
                // This node may have forgotten entries and votes, so it must not retry.
                drop(fatal.fail(FatalFailure::RolledBack { by: node }));
            }
            return Err(broken(format!("it rejected the request: {refused}")));
        }
        Ok(answer)
    }
}

/// Whether two processes claim the same start count, which means a copied data directory.
const fn is_copy(header: &PeerHeader, start: u64, boot: u64) -> bool {
    header.start == start && header.boot != boot
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers")
            .field("me", &self.me)
            .field("known", &*self.known.lock())
            .finish_non_exhaustive()
    }
}
