//! Checkpoint cosigning. A checkpoint is valid once a majority of the voters have independently
//! computed its root and signed it. This module does no I/O itself: the node provides it.
//!
//! The leader signs the newest sealed size with the audit log's key and asks all voters in
//! parallel. A voter with the same root at that size persists a promise and cosigns. Given a
//! majority, the leader stores the signed checkpoint and sends it to all members, which verify and
//! store it. Leaders may change or overlap, and messages may be duplicated or delayed. Because the
//! promise is durable first, no node ever signs two roots for one size, or a size below one it has
//! promised.
//!
//! Only a node whose root diverges stops: a leader once no majority can have its root, a voter once
//! a majority has signed another. A disagreement between just two nodes stops neither.
//!
//! All signing and writing happens sequentially in the future that [`cosigner`] returns, so
//! cancelling a request cannot interrupt a promise halfway.

mod round;
mod seals;
mod signer;
pub(crate) mod wire;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot, watch};

use tollbook_audit::note::{Checkpoint, LogKey, NodeKey, NoteError, VerifierKey};
use tollbook_state::TreeHead;

use self::signer::Signer;
use self::wire::{CosignAnswer, CosignRequest};
use crate::backfill::BackfillProgress;
use crate::limits::COSIGN_REQUESTS_LIMIT;
use crate::members::MemberStatus;
use crate::options::WallClock;
use crate::transport::LinkError;
use crate::types::NodeId;

/// How long a voter waits for its own audit log to reach the requested size.
const SIZE_REACHED_WITHIN: Duration = Duration::from_secs(2);
/// Timeout of a cosigning request. Longer than the voter's own wait.
const COSIGN_ANSWERED_WITHIN: Duration = Duration::from_secs(3);
/// Retry interval while the newest size has no signed checkpoint, so that an idle cluster's last
/// records are signed once enough voters are back.
const COSIGN_RETRY_EVERY: Duration = Duration::from_secs(5);

/// The root hash of a Merkle tree.
pub type Root = [u8; 32];

/// Durable storage for a node's signing state. Each write is durable when its future resolves, and
/// survives snapshots, backups and restarts. Calls are sequential.
pub trait SigningStore: Send + Sync + 'static {
    /// Promises never to sign a smaller size, or another root at this size. The same size and root
    /// may be promised again. A node signs only what it has promised.
    fn promise(&self, size: u64, root: Root) -> BoxFuture<'static, Result<(), PromiseError>>;

    /// Stores a checkpoint that a majority has cosigned as the newest one. Sizes ascend.
    fn keep(&self, size: u64, note: String) -> BoxFuture<'static, Result<(), SigningStoreError>>;

    /// Stores the evidence of a divergence. A node that finds such evidence at startup must not
    /// cosign; see [`CosignOptions::diverged`].
    fn diverged(&self, divergence: Divergence)
    -> BoxFuture<'static, Result<(), SigningStoreError>>;
}

/// The audit log's signing key, which can change and can be in an HSM.
pub trait CheckpointSigner: Send + Sync + 'static {
    /// The key for a checkpoint of this size. It is certain once this node has applied that size.
    fn key_at(&self, size: u64) -> Option<VerifierKey>;

    /// Returns the signed checkpoint, or logs why there is none. Must finish within seconds.
    fn sign_note<'a>(&'a self, checkpoint: &'a Checkpoint) -> BoxFuture<'a, Option<String>>;
}

impl CheckpointSigner for LogKey {
    fn key_at(&self, _size: u64) -> Option<VerifierKey> {
        Some(self.verifier())
    }

    fn sign_note<'a>(&'a self, checkpoint: &'a Checkpoint) -> BoxFuture<'a, Option<String>> {
        Box::pin(std::future::ready(Some(self.sign(checkpoint))))
    }
}

/// Why a write to the [`SigningStore`] failed.
pub type SigningStoreError = Box<dyn std::error::Error + Send + Sync>;

/// Why a promise was not made.
#[derive(Debug, thiserror::Error)]
pub enum PromiseError {
    /// The [`SigningStore`] cannot be read or written. The promise may or may not be stored.
    #[error("cannot persist a cosigning promise")]
    Failed(#[source] SigningStoreError),
    /// Another root at this size has been promised.
    #[error("a different root has already been promised for this size")]
    OtherRoot { promised: Root },
    /// A larger size has been promised.
    #[error("the larger size {promised} has already been promised")]
    Smaller { promised: u64 },
}

/// Why cosigning stopped while the node was still running.
#[derive(Debug, thiserror::Error)]
pub enum CosignError {
    /// A node that cannot persist its signing state must not sign.
    #[error("cannot persist this node's signing state")]
    Notebook(#[source] SigningStoreError),
}

/// Two different roots for one tree size. The node's root differs from the cluster's, or from its
/// own earlier root. It stops signing until an operator investigates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The tree size.
    pub size: u64,
    /// The root of this node's audit log.
    pub own: Root,
    /// The conflicting root.
    pub other: Root,
    /// The node that reported `other`. This node, if it contradicts its own promise or earlier
    /// root.
    pub node: NodeId,
    /// The checkpoint that contains `other`, signed with the audit log's key, if there is one.
    pub note: Option<String>,
}

/// The cluster as this node sees it at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// Whether this node leads.
    pub leads: bool,
    /// The voters' cosigning keys. During a membership change, those of the old and new voters.
    pub voters: BTreeMap<NodeId, VerifierKey>,
    /// All members, voters or not.
    pub members: Vec<NodeId>,
}

impl ClusterView {
    /// Builds the view from a node's status. If any voter's key is invalid, the view has no voters
    /// and nothing is signed: omitting only that voter could make too few signatures a majority.
    #[must_use]
    pub fn of(status: &MemberStatus) -> Self {
        let voters = status.members.iter().filter(|(_, member)| member.voter);
        let keys: Result<BTreeMap<NodeId, VerifierKey>, NoteError> = voters
            .map(|(node, member)| Ok((*node, VerifierKey::parse(&member.peer.verifier_key)?)))
            .collect();
        Self {
            leads: status.leads,
            voters: keys.unwrap_or_default(),
            members: status.members.keys().copied().collect(),
        }
    }
}

/// Sends a request to a node and returns its response within the timeout. Every error is treated as
/// a missing signature.
pub type AskPeer = Arc<
    dyn Fn(NodeId, Bytes, Duration) -> BoxFuture<'static, Result<Bytes, LinkError>> + Send + Sync,
>;

/// Called once when this node diverges, after the divergence is persisted.
pub type DivergedHook = Arc<dyn Fn(&Divergence) + Send + Sync>;

/// The configuration and dependencies of a cosigner.
#[derive(Clone)]
pub struct CosignOptions {
    pub node: NodeId,
    /// The audit log's signing key, which all voters can use.
    pub log_key: Arc<dyn CheckpointSigner>,
    /// This node's cosigning key.
    pub node_key: Arc<NodeKey>,
    /// Stores signed checkpoints, and each size and root that this node has agreed to sign.
    pub notebook: Arc<dyn SigningStore>,
    /// Provides the timestamps of cosignatures.
    pub clock: WallClock,
    /// The newest seal that this node may sign: committed, applied, and synced locally.
    pub sealed: watch::Receiver<Option<TreeHead>>,
    /// How much of the audit log this node has. While there is a gap, its roots derive from another
    /// node's state. It then cosigns nothing until a majority-signed checkpoint past the gap
    /// matches its own root.
    pub reach: watch::Receiver<BackfillProgress>,
    /// Returns the current view of the cluster. Must not block.
    pub view: Arc<dyn Fn() -> ClusterView + Send + Sync>,
    /// Sends a request to another node's [`Cosigner::answer`].
    pub ask: AskPeer,
    /// Size of the newest checkpoint stored before this start, or 0 if there is none.
    pub kept: u64,
    /// Whether a divergence is stored. If so, this node signs nothing.
    pub diverged: bool,
    pub on_diverged: DivergedHook,
}

impl std::fmt::Debug for CosignOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CosignOptions")
            .field("node", &self.node)
            .field("kept", &self.kept)
            .field("diverged", &self.diverged)
            .finish_non_exhaustive()
    }
}

/// The handle that answers peers' cosigning requests. Clones refer to the same cosigner.
#[derive(Clone, Debug)]
pub struct Cosigner {
    requests: mpsc::Sender<QueuedRequest>,
    kept: watch::Receiver<u64>,
}

/// A peer's request and the channel for its response.
#[derive(Debug)]
struct QueuedRequest {
    from: NodeId,
    message: CosignRequest,
    reply: oneshot::Sender<CosignAnswer>,
}

/// Creates a cosigner and the future that runs it. The future ends when the `sealed` channel closes
/// or the [`SigningStore`] fails. Nothing is signed after it is dropped.
pub fn cosigner(
    options: CosignOptions,
) -> (Cosigner, impl Future<Output = Result<(), CosignError>> + Send + use<>) {
    let (sender, requests) = mpsc::channel(COSIGN_REQUESTS_LIMIT);
    let (kept_sender, kept) = watch::channel(options.kept);
    let cosigner = Cosigner { requests: sender, kept };
    let signer = Signer::new(options, requests, kept_sender);
    (cosigner, signer.run())
}

impl Cosigner {
    /// Answers a request from the peer `from`. Any input gets a response within seconds. Dropping
    /// the future does not undo the request.
    pub fn answer(&self, from: NodeId, message: &Bytes) -> BoxFuture<'static, Bytes> {
        let asked = CosignRequest::decode(message).map(|message| {
            let (reply, replied) = oneshot::channel();
            let request = QueuedRequest { from, message, reply };
            (self.requests.try_send(request), replied)
        });
        Box::pin(async move {
            let answer = match asked {
                Err(error) => {
                    tracing::warn!(from, %error, "cannot decode a cosigning message");
                    CosignAnswer::Refused
                }
                Ok((Err(mpsc::error::TrySendError::Full(_)), _)) => CosignAnswer::Behind,
                Ok((Err(mpsc::error::TrySendError::Closed(_)), _)) => CosignAnswer::Stopped,
                Ok((Ok(()), replied)) => {
                    match tokio::time::timeout(SIZE_REACHED_WITHIN, replied).await {
                        Ok(Ok(answer)) => answer,
                        Ok(Err(_)) => CosignAnswer::Stopped,
                        Err(_) => CosignAnswer::Behind,
                    }
                }
            };
            answer.encode()
        })
    }

    /// Subscribes to the size of the newest checkpoint stored on this node.
    #[must_use]
    pub fn kept(&self) -> watch::Receiver<u64> {
        self.kept.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Member;
    use crate::types::Peer;

    fn member(node: u8, voter: bool) -> Member {
        let key = NodeKey::from_seed(&format!("o.example/n{node}"), &[node; 32]).unwrap();
        Member {
            peer: Peer { verifier_key: key.verifier().to_string(), ..Peer::default() },
            voter,
            matched: None,
            heard: None,
        }
    }

    #[test]
    fn a_voter_without_a_valid_key_empties_the_voter_set() {
        let members =
            BTreeMap::from([(1, member(1, true)), (2, member(2, true)), (3, member(3, false))]);
        let mut status = MemberStatus {
            is_joint: false,
            committed: None,
            node: 1,
            term: 1,
            leader: Some(1),
            leads: true,
            last_log: None,
            applied: None,
            quorum: None,
            members,
        };
        let view = ClusterView::of(&status);
        assert!(view.leads);
        assert_eq!(view.voters.keys().collect::<Vec<_>>(), [&1, &2]);
        assert_eq!(view.members, [1, 2, 3]);
        let broken = |status: &mut MemberStatus, node| {
            let member = status.members.get_mut(&node).unwrap();
            member.peer.verifier_key.clear();
        };
        // A learner signs nothing, so it needs no key.
        broken(&mut status, 3);
        assert_eq!(ClusterView::of(&status).voters.len(), 2);
        broken(&mut status, 2);
        assert!(ClusterView::of(&status).voters.is_empty());
    }
}
