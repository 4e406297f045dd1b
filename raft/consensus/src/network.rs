//! Implements openraft's network on a [`crate::PeerTransport`]. Appends are pipelined on one
//! ordered stream; every other message is a separate call.

use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tokio::time::{Instant, sleep, sleep_until};

use crate::limits::SNAPSHOT_BYTES_PER_SECOND;
use crate::peers::Peers;
use crate::snapshot::{Snapshot, SnapshotChunk, SnapshotContent, StateCopy};
use crate::transport::{Channel, LinkError, Urgency};
use crate::types::{MetricsReceiver, NodeId, Peer, SnapshotMeta, TypeConfig, Vote};
use crate::wire::{self, PeerAnswer, PeerRequest};

/// Timeout for the response to an append. A follower responds after its sync, and a slow sync must
/// not look like a dead peer.
const APPEND_ANSWERED_WITHIN: Duration = Duration::from_secs(2);
/// The slowest link that appends allow for. Without the extra time, an entry with a large payload
/// would be sent again for ever, and no later entry would reach that peer.
const APPEND_BYTES_PER_SECOND_MIN: u64 = 2 << 20;
/// Timeouts for the response to a snapshot chunk, and to the last chunk, which installs it.
const PIECE_ANSWERED_WITHIN: Duration = Duration::from_secs(10);
const SNAPSHOT_INSTALLED_WITHIN: Duration = Duration::from_secs(60);
/// A transfer without progress for this long is abandoned, and restarts with a new snapshot.
const TRANSFER_STALLED_AFTER: Duration = Duration::from_secs(50);
/// Delay before a peer is retried after a failure.
const PEER_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Creates a [`PeerNetwork`] for each peer.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) peers: Peers,
    /// Set as soon as openraft has started.
    pub(crate) metrics: Arc<OnceLock<MetricsReceiver>>,
}

/// openraft's client for one peer.
#[derive(Clone)]
pub(crate) struct PeerNetwork {
    peers: Peers,
    metrics: Arc<OnceLock<MetricsReceiver>>,
    node: NodeId,
    peer: Peer,
    /// A heartbeat client sends one message at a time, with the highest priority.
    heartbeat: bool,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: NodeId, node: &Peer) -> PeerNetwork {
        PeerNetwork {
            peers: self.peers.clone(),
            metrics: Arc::clone(&self.metrics),
            node: target,
            peer: node.clone(),
            heartbeat: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Peer) -> PeerNetwork {
        PeerNetwork { heartbeat: true, ..self.new_client(target, node).await }
    }
}

type NetworkFailure = RPCError<TypeConfig>;
type Appended = Result<AppendResult<TypeConfig>, NetworkFailure>;

impl PeerNetwork {
    async fn ask(
        &self,
        request: PeerRequest,
        urgency: Urgency,
        within: Duration,
    ) -> Result<PeerAnswer, LinkError> {
        self.peers.call(self.node, self.peer.clone(), &request, urgency, within).await
    }

    async fn append(
        &self,
        append: AppendEntriesRequest<TypeConfig>,
        within: Duration,
    ) -> Result<AppendResult<TypeConfig>, LinkError> {
        let request = PeerRequest::Append(append);
        self.appended(self.ask(request, Urgency::Urgent, within).await?)
    }

    /// openraft must not see a conflict below what the peer has acknowledged, which would break
    /// its record of that peer. The peer learns of its loss from the next heartbeat.
    fn appended(&self, answer: PeerAnswer) -> Result<AppendResult<TypeConfig>, LinkError> {
        let PeerAnswer::Appended(result) = answer else {
            return Err(unexpected(self.node));
        };
        if let Err(AppendError::Conflict { log_id, .. }) = &result
            && self.acknowledged().is_some_and(|index| log_id.index <= index)
        {
            return Err(LinkError::Unreachable {
                node: self.node,
                address: self.peer.peer_address.clone(),
                reason: "it has lost entries that it had acknowledged".to_owned(),
            });
        }
        Ok(result)
    }

    /// The last entry that the peer has acknowledged to this leader.
    fn acknowledged(&self) -> Option<u64> {
        let metrics = self.metrics.get()?.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&self.node)?;
        matched.map(|matched| matched.index)
    }

    #[expect(clippy::result_large_err, reason = "openraft chooses the type, and votes are rare")]
    async fn vote_on(
        &self,
        request: PeerRequest,
        within: Duration,
    ) -> Result<VoteResponse<TypeConfig>, NetworkFailure> {
        match self.ask(request, Urgency::Urgent, within).await {
            Ok(PeerAnswer::Vote(response)) => Ok(response),
            Ok(_) => Err(failed(&unexpected(self.node))),
            Err(error) => Err(failed(&error)),
        }
    }

    /// Sends a snapshot, and resumes on a new connection after an interruption. It keeps the same
    /// copy of the state, because a new copy would take as long again.
    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, LinkError> {
        let SnapshotContent::Copy(copy) = snapshot.snapshot else {
            return Err(broken(self.node, "the snapshot has no content"));
        };
        // The first read counts all rows, so no timeout may run yet.
        let total = copy.read(0).await.ok_or_else(|| stopping(self.node))?.total;
        let mut transfer = SnapshotTransfer {
            vote,
            meta: snapshot.meta,
            copy,
            total,
            moves: false,
            goes_on: true,
        };
        let mut moved = Instant::now();
        let mut again = false;
        loop {
            let error = match self.transfer(&mut transfer, again).await {
                Ok(vote) => return Ok(vote),
                Err(error) => error,
            };
            if transfer.moves {
                moved = Instant::now();
            }
            // Also after a rejection, because openraft may begin the next transfer at once.
            sleep(PEER_RETRY_PAUSE).await;
            if !transfer.goes_on || moved.elapsed() > TRANSFER_STALLED_AFTER {
                return Err(error);
            }
            tracing::info!(
                node = self.node,
                %error,
                "a snapshot transfer was interrupted; it will resume on a new connection"
            );
            again = true;
        }
    }

    async fn transfer(
        &self,
        transfer: &mut SnapshotTransfer,
        again: bool,
    ) -> Result<Vote, LinkError> {
        transfer.moves = false;
        let ends = || stopping(self.node);
        let total = transfer.total;
        let begin = PeerRequest::Snapshot {
            vote: transfer.vote,
            meta: transfer.meta.clone(),
            bytes: total,
            again,
        };
        let channel = self
            .peers
            .open(self.node, self.peer.clone(), Urgency::Bulk, PIECE_ANSWERED_WITHIN)
            .await?;
        let Channel { send, mut receive } = channel;
        let mut request = begin;
        let mut at = 0;
        loop {
            let due = Instant::now() + time_of(&request);
            let sent = send.send(request.encode(&self.peers.header())).await;
            sent.map_err(|_| ended(self.node))?;
            let within =
                if at == total { SNAPSHOT_INSTALLED_WITHIN } else { PIECE_ANSWERED_WITHIN };
            let answer = tokio::time::timeout(within, receive.recv()).await;
            let answer = answer.map_err(|_| LinkError::Late { node: self.node })?;
            let answer = answer.ok_or_else(|| ended(self.node))?;
            match self.peers.read(self.node, &answer) {
                Ok(PeerAnswer::Piece) if at < total => transfer.moves = at > 0,
                Ok(PeerAnswer::Gathered(bytes)) if again && at == 0 && bytes < total => at = bytes,
                Ok(PeerAnswer::Snapshot(vote)) => return Ok(vote),
                Ok(_) => return Err(unexpected(self.node)),
                Err(error) => {
                    // If the peer rejected a chunk, a retry would fail too.
                    transfer.goes_on = at == 0;
                    return Err(error);
                }
            }
            sleep_until(due).await;
            let SnapshotChunk { bytes, .. } = transfer.copy.read(at).await.ok_or_else(ends)?;
            at += bytes.len() as u64;
            request = PeerRequest::SnapshotPiece(bytes);
        }
    }
}

/// An in-flight snapshot transfer.
struct SnapshotTransfer {
    vote: Vote,
    meta: SnapshotMeta,
    copy: StateCopy,
    /// Length of the whole copy.
    total: u64,
    /// The peer has acknowledged a chunk on the current connection.
    moves: bool,
    /// Whether to retry on a new connection.
    goes_on: bool,
}

/// The minimum time between this chunk and the next, given the rate limit.
fn time_of(request: &PeerRequest) -> Duration {
    let bytes =
        if let PeerRequest::SnapshotPiece(piece) = request { piece.len() as u64 } else { 0 };
    Duration::from_micros(bytes.saturating_mul(1_000_000) / SNAPSHOT_BYTES_PER_SECOND)
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotContent;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Appended {
        let within = option.hard_ttl().max(APPEND_ANSWERED_WITHIN);
        self.append(rpc, within).await.map_err(|error| failed(&error))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, NetworkFailure>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.heartbeat {
                let within = option.hard_ttl();
                let beat = stream::once(async move {
                    match input.next().await {
                        Some(append) => {
                            Some(self.append(append, within).await.map_err(|error| failed(&error)))
                        }
                        None => None,
                    }
                });
                return Ok(beat.filter_map(std::future::ready).boxed());
            }
            let network: &'s Self = self;
            // Open the stream only for the first message, which openraft may hold back or not send.
            let opened = stream::once(async move {
                let Some(first) = input.next().await else {
                    return stream::empty().boxed();
                };
                let opened = network
                    .peers
                    .open(
                        network.node,
                        network.peer.clone(),
                        Urgency::Usual,
                        APPEND_ANSWERED_WITHIN,
                    )
                    .await;
                match opened {
                    Ok(opened) => pipelined(network, opened, stream::iter([first]).chain(input)),
                    Err(error) => stream::iter([Err(failed(&error))]).boxed(),
                }
            });
            Ok(opened.flatten().boxed())
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, NetworkFailure> {
        self.vote_on(PeerRequest::Vote(rpc.into()), option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, NetworkFailure> {
        self.vote_on(PeerRequest::PreVote(rpc.into()), option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot) => match sent {
                Ok(vote) => Ok(wire::snapshot_response(vote)),
                Err(error) => Err(match failed(&error) {
                    RPCError::Unreachable(error) => StreamingError::Unreachable(error),
                    RPCError::Network(error) => StreamingError::Network(error),
                    RPCError::Timeout(error) => StreamingError::Timeout(error),
                    RPCError::RemoteError(error) => {
                        StreamingError::Network(NetworkError::new(&error))
                    }
                }),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, NetworkFailure> {
        let request = PeerRequest::Transfer(req);
        match self.ask(request, Urgency::Urgent, option.hard_ttl()).await {
            Ok(PeerAnswer::Transfer(response)) => Ok(response),
            Ok(_) => Err(failed(&unexpected(self.node))),
            Err(error) => Err(failed(&error)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(PEER_RETRY_PAUSE)))
    }
}

/// Sends appends from `input` without waiting, and yields their responses in the same order.
fn pipelined<'s, S>(network: &'s PeerNetwork, opened: Channel, input: S) -> BoxStream<'s, Appended>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
{
    let Channel { send, receive } = opened;
    // The timeout of each outstanding append. Responses are awaited only for these.
    let (sent, unanswered) = tokio::sync::mpsc::channel(crate::transport::CHANNEL_MESSAGES);
    let peers = network.peers.clone();
    let pump = async move {
        let mut input = input;
        while let Some(append) = input.next().await {
            let message = PeerRequest::Append(append).encode(&peers.header());
            let within = append_timeout(message.len());
            if sent.send(within).await.is_err() || send.send(message).await.is_err() {
                break;
            }
        }
    };
    let answers = stream::unfold(Some((receive, unanswered)), move |state| async move {
        let (mut receive, mut unanswered) = state?;
        let within = unanswered.recv().await?;
        let answer = tokio::time::timeout(within, receive.recv()).await;
        let node = network.node;
        let read = match answer {
            Err(_) => Err(LinkError::Late { node }),
            Ok(None) => Err(ended(node)),
            Ok(Some(answer)) => network.peers.read(node, &answer),
        };
        match read.and_then(|answer| network.appended(answer)) {
            Ok(result) => Some((Ok(result), Some((receive, unanswered)))),
            Err(error) => Some((Err(failed(&error)), None)),
        }
    });
    // openraft reads a cancelled stream to its end, so a pump that is blocked by a dead peer must
    // not outlive the responses.
    let pump = pump.then(|()| std::future::pending::<()>());
    answers.take_until(pump).boxed()
}

/// Timeout for sending an append of this size and receiving its response.
fn append_timeout(bytes: usize) -> Duration {
    APPEND_ANSWERED_WITHIN + Duration::from_secs(bytes as u64 / APPEND_BYTES_PER_SECOND_MIN)
}

fn stopping(node: NodeId) -> LinkError {
    broken(node, "this node is stopping")
}

fn ended(node: NodeId) -> LinkError {
    broken(node, "it closed the stream")
}

fn broken(node: NodeId, reason: &str) -> LinkError {
    LinkError::Broken { node, reason: reason.to_owned() }
}

/// The error for a peer that violates the protocol.
pub(crate) fn unexpected(node: NodeId) -> LinkError {
    broken(node, "its response does not match the request")
}

/// Converts to openraft's error type. openraft backs off from an unreachable peer.
fn failed(error: &LinkError) -> NetworkFailure {
    match error {
        LinkError::Unreachable { .. } => RPCError::Unreachable(Unreachable::new(error)),
        LinkError::Broken { .. } | LinkError::Late { .. } => {
            RPCError::Network(NetworkError::new(error))
        }
    }
}

#[cfg(test)]
mod tests {
    use tollbook_state::limits::PAYLOAD_BYTES;

    use super::{Duration, append_timeout};

    #[test]
    fn an_append_with_the_largest_payload_has_time_to_cross_a_slow_link() {
        assert_eq!(append_timeout(48 << 10), Duration::from_secs(2));
        assert_eq!(append_timeout(PAYLOAD_BYTES), Duration::from_secs(10));
    }
}
