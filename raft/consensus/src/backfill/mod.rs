//! Backfill: fetches from peers the audit log segments that this node cannot rebuild from its Raft
//! log, because they precede a snapshot that it installed.
//!
//! Peers are not trusted. The engine accepts a segment only if it is one hash chain that ends with
//! the hash from which a local frame continues, and the state's head identifies the newest such
//! frame. So an accepted segment is the one that the cluster committed, whichever peer sent it.
//! Gaps are filled from newest to oldest, one segment at a time, and a restart resumes at the
//! current segment.

pub(crate) mod messages;
mod sources;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use tollbook_audit::Head;
use tollbook_storage::{
    ChainPosition, Engine, EngineError, HeadPosition, Incoming, ReceiveSegmentError, SegmentGap,
    SegmentMismatch,
};

use crate::types::NodeId;

use self::limits::{LIST_ENTRIES_LIMIT, LISTS_LIMIT, READ_BYTES_LIMIT, RETRY_PAUSE};
pub use self::messages::answer;
pub(crate) use self::messages::expired_before;
use self::messages::{ListedSegment, SegmentsAnswer, SegmentsRequest};
pub(crate) use self::sources::BackfillPeers;

/// Backfill limits.
pub mod limits {
    use std::time::Duration;

    /// Segment bytes per message. The peer reads them on its consensus thread, which takes about
    /// 0.1 ms from memory and 1 to 2 ms from disk.
    pub const READ_BYTES_LIMIT: u32 = 256 << 10;
    /// Segments listed per message.
    pub const LIST_ENTRIES_LIMIT: u32 = 4096;
    /// List responses read from one peer per round. This covers a petabyte of segments, with about
    /// 100 MB of list entries.
    pub const LISTS_LIMIT: u32 = 1024;
    /// Maximum rate for fetching closed segments: half of a gigabit link. If requests are slow, the
    /// rate drops so that backfill is idle half of the time.
    pub const BYTES_PER_SECOND: u64 = 64 << 20;
    /// Delay before the next attempt when no peer had the missing segments.
    pub const RETRY_PAUSE: Duration = Duration::from_secs(5);
    /// Timeout of one request to a peer.
    pub const ANSWER_WAIT: Duration = Duration::from_secs(10);
}

/// Sends a backfill request to a node and returns its [`answer`], or `None` if the node is
/// unreachable.
pub type Fetch = Arc<dyn Fn(NodeId, Bytes) -> BoxFuture<'static, Option<Bytes>> + Send + Sync>;

/// Returns the nodes to ask, in order. The leader comes last, because it is the busiest.
pub type BackfillSources = Arc<dyn Fn() -> Vec<NodeId> + Send + Sync>;

/// Returns the index of the first record that the cluster retains. Earlier records are not fetched.
pub type FirstRetainedFn = Arc<dyn Fn() -> u64 + Send + Sync>;

/// How much of the audit log this node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackfillProgress {
    /// The audit log is complete, and verified against the head.
    pub whole: bool,
    /// No record from this index on is missing.
    pub from: u64,
    /// Bytes still to fetch, according to a peer's list. `None` until a peer has sent one.
    pub bytes_missing: Option<u64>,
}

/// Fills the gaps in an engine's audit log.
pub struct Backfill<E> {
    engine: Arc<E>,
    fetch: Fetch,
    sources: BackfillSources,
    bytes_per_second: u64,
    pruned: FirstRetainedFn,
    /// Segments before a gap are deleted only if the gap ends at or before this record.
    deletable: FirstRetainedFn,
    reach: watch::Sender<BackfillProgress>,
    wake: Notify,
    /// Serializes calls of `fetch_head`.
    heads: Mutex<()>,
}

impl<E: Engine> std::fmt::Debug for Backfill<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backfill").field("reach", &*self.reach.borrow()).finish_non_exhaustive()
    }
}

/// Why a segment could not be fetched.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// Storage failed, or a local frame differs from the cluster's. The node must stop.
    #[error(transparent)]
    Engine(EngineError),
    /// No peer has a matching segment.
    #[error("no member has a copy of audit log segment {segment} that matches the snapshot")]
    NoSource {
        /// Index of its first record.
        segment: u64,
    },
}

/// A peer's segments, keyed by the first record index of the following segment.
type SegmentList = BTreeMap<u64, ListedSegment>;

/// The result of asking every peer once.
enum BackfillRoundResult {
    Nothing,
    Some,
    Whole,
}

/// Why fetching from one peer failed.
enum PeerFetchError {
    Engine(EngineError),
    /// The peer sent no usable response.
    Silent,
    Unfit(SegmentMismatch),
}

impl From<ReceiveSegmentError> for PeerFetchError {
    fn from(error: ReceiveSegmentError) -> Self {
        match error {
            ReceiveSegmentError::Engine(error) => Self::Engine(error),
            ReceiveSegmentError::Unfit(unfit) => Self::Unfit(unfit),
        }
    }
}

impl<E: Engine> Backfill<E> {
    /// Computes which segments are missing. `bytes_per_second` is [`limits::BYTES_PER_SECOND`]
    /// except in tests.
    #[must_use]
    pub fn new(
        engine: Arc<E>,
        fetch: Fetch,
        sources: BackfillSources,
        bytes_per_second: u64,
        pruned: FirstRetainedFn,
    ) -> Self {
        let reach = watch::Sender::new(reach_of(&missing(&*engine, pruned()), None));
        Self {
            engine,
            fetch,
            sources,
            bytes_per_second: bytes_per_second.max(1),
            deletable: Arc::clone(&pruned),
            pruned,
            reach,
            wake: Notify::new(),
            heads: Mutex::new(()),
        }
    }

    /// Deletes no record from this index on. A node deletes evicted records only after it has
    /// compared them with the archive.
    #[must_use]
    pub(crate) fn deleting_only_before(self, deletable: FirstRetainedFn) -> Self {
        Self { deletable, ..self }
    }

    /// Subscribes to changes in how much of the audit log this node has.
    #[must_use]
    pub fn reach(&self) -> watch::Receiver<BackfillProgress> {
        self.reach.subscribe()
    }

    /// The functions that send a request and list the peers to ask.
    pub(crate) fn peers(&self) -> (Fetch, BackfillSources) {
        (Arc::clone(&self.fetch), Arc::clone(&self.sources))
    }

    /// Looks for new gaps. Call this after installing a snapshot.
    pub fn wake(&self) {
        self.look(None);
        self.wake.notify_one();
    }

    /// Marks the audit log as incomplete until the next [`Backfill::wake`]. Called before another
    /// node's state is installed.
    pub(crate) fn doubt(&self, head: &Head) {
        let (from, _) = head.segment();
        self.reach.send_replace(BackfillProgress { whole: false, from, bytes_missing: None });
    }

    /// Publishes the current [`BackfillProgress`]. `bytes` is the amount still to fetch, if known.
    fn look(&self, bytes: Option<u64>) {
        self.reach.send_replace(reach_of(&self.missing(), bytes));
    }

    fn missing(&self) -> Vec<SegmentGap> {
        missing(&*self.engine, (self.pruned)())
    }

    /// Answers a peer's request from this node's audit log; see [`answer`].
    #[must_use]
    pub fn answer(&self, message: &[u8]) -> Bytes {
        answer(&*self.engine, message)
    }

    /// Fetches missing segments until `stop` is cancelled. An error is fatal to the node: its
    /// storage failed, or its frames differ from the cluster's. May block on storage I/O.
    pub async fn run(&self, stop: CancellationToken) -> Result<(), EngineError> {
        let work = async {
            let mut due = Instant::now();
            loop {
                match self.round(&mut due).await? {
                    BackfillRoundResult::Whole => self.wake.notified().await,
                    // Another peer may be able to continue where this one stopped.
                    BackfillRoundResult::Some => {}
                    BackfillRoundResult::Nothing => {
                        drop(timeout(RETRY_PAUSE, self.wake.notified()).await);
                    }
                }
            }
        };
        tokio::select! {
            () = stop.cancelled() => Ok(()),
            failed = work => failed,
        }
    }

    /// Fetches the open segment up to a snapshot's head, from the snapshot's sender or another
    /// peer, and stages it durably. Call this before installing the snapshot. Does nothing if the
    /// audit log already contains the head. Not rate limited.
    pub async fn fetch_head(&self, sender: NodeId, head: &Head) -> Result<(), FetchError> {
        let place = head_place(head);
        let _one_at_a_time = self.heads.lock().await;
        if is_here(&*self.engine, &place).map_err(FetchError::Engine)? {
            return Ok(());
        }
        let mut sources = (self.sources)();
        sources.retain(|&node| node != sender);
        sources.insert(0, sender);
        for node in sources {
            // Try the local prefix first, so that a lagging node fetches only the difference.
            for with_ours in [true, false] {
                match self.bring_head(node, head, with_ours).await {
                    Ok(()) => return Ok(()),
                    Err(PeerFetchError::Engine(error)) => return Err(FetchError::Engine(error)),
                    Err(PeerFetchError::Silent) => break,
                    Err(PeerFetchError::Unfit(unfit)) => {
                        tracing::warn!(
                            node,
                            %unfit,
                            with_ours,
                            "a member's copy of the newest segment does not match this node's \
                             audit log"
                        );
                    }
                }
            }
        }
        let segment = place.segment;
        Err(FetchError::NoSource { segment })
    }

    async fn bring_head(
        &self,
        node: NodeId,
        head: &Head,
        with_ours: bool,
    ) -> Result<(), PeerFetchError> {
        let HeadPosition { segment, bytes, .. } = head_place(head);
        let mut incoming = Incoming::head(segment, bytes, chain_place(head));
        while !incoming.is_whole() {
            let at = incoming.bytes();
            let length = bytes.saturating_sub(at).min(READ_BYTES_LIMIT.into());
            let length = u32::try_from(length).unwrap_or(READ_BYTES_LIMIT);
            let ours = if with_ours { self.read_ours(segment, at, length)? } else { Bytes::new() };
            let chunk =
                if ours.is_empty() { self.read(node, segment, at, length).await? } else { ours };
            if chunk.is_empty() {
                break;
            }
            self.engine.receive_segment_chunk(&mut incoming, &chunk)?;
        }
        Ok(self.engine.install_received_segment(incoming)?)
    }

    fn read_ours(&self, segment: u64, at: u64, length: u32) -> Result<Bytes, PeerFetchError> {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let ours = self.engine.read_segment(segment, at, length);
        ours.map(Bytes::from).map_err(PeerFetchError::Engine)
    }

    /// Fetches all available segments from each peer once. `due` is the earliest time of the next
    /// read.
    async fn round(&self, due: &mut Instant) -> Result<BackfillRoundResult, EngineError> {
        let mut filled = false;
        for node in (self.sources)() {
            if self.missing().is_empty() {
                break;
            }
            if let Some(list) = self.list(node).await {
                filled |= self.fill_from(node, &list, due).await?;
            }
        }
        self.forget_lost()?;
        if self.missing().is_empty() {
            self.look(None);
            return Ok(BackfillRoundResult::Whole);
        }
        Ok(if filled { BackfillRoundResult::Some } else { BackfillRoundResult::Nothing })
    }

    /// Deletes the local segments before a gap that has been pruned, and so can no longer be
    /// filled.
    fn forget_lost(&self) -> Result<(), EngineError> {
        let pruned = (self.deletable)();
        let is_lost = |hole: &SegmentGap| hole.below.is_some() && hole.until.records <= pruned;
        match self.engine.missing().into_iter().rfind(is_lost) {
            Some(hole) => self.engine.forget(hole.until.records),
            None => Ok(()),
        }
    }

    /// Fills gaps from one peer. Returns whether any segment was fetched.
    async fn fill_from(
        &self,
        node: NodeId,
        list: &SegmentList,
        due: &mut Instant,
    ) -> Result<bool, EngineError> {
        let mut filled = false;
        let mut below = u64::MAX;
        let mut bytes = self.bytes_missing(list);
        self.look(Some(bytes));
        while let Some(hole) = newest_hole(self.missing(), below) {
            // If the peer cannot fill this gap, it may still fill an older one.
            below = hole.until.records;
            let Some(listed) = list.get(&hole.until.records) else {
                continue;
            };
            match self.bring(node, listed.segment, &hole, due).await {
                Ok(()) => {
                    filled = true;
                    below = u64::MAX;
                    bytes = bytes.saturating_sub(listed.bytes);
                    self.look(Some(bytes));
                }
                Err(PeerFetchError::Engine(error)) => return Err(error),
                Err(PeerFetchError::Silent) => break,
                Err(PeerFetchError::Unfit(unfit)) => {
                    tracing::error!(
                        node,
                        %unfit,
                        "a member sent a segment that the cluster did not commit; its audit log \
                         is damaged or was tampered with"
                    );
                }
            }
        }
        Ok(filled)
    }

    async fn bring(
        &self,
        node: NodeId,
        segment: u64,
        hole: &SegmentGap,
        due: &mut Instant,
    ) -> Result<(), PeerFetchError> {
        let mut incoming = Incoming::segment(segment, hole);
        while !incoming.is_whole() {
            sleep_until(*due).await;
            let at = incoming.bytes();
            let begun = Instant::now();
            let chunk = self.read(node, segment, at, READ_BYTES_LIMIT).await?;
            if chunk.is_empty() {
                break;
            }
            let taken = self.engine.receive_segment_chunk(&mut incoming, &chunk);
            // Rejected bytes also count against the rate limit.
            let rest = self.time_of(chunk.len()).max(begun.elapsed());
            *due = begun.max(*due) + rest;
            taken?;
        }
        Ok(self.engine.install_received_segment(incoming)?)
    }

    fn time_of(&self, bytes: usize) -> Duration {
        let micros = (bytes as u64).saturating_mul(1_000_000) / self.bytes_per_second;
        Duration::from_micros(micros)
    }

    async fn read(
        &self,
        node: NodeId,
        segment: u64,
        offset: u64,
        length: u32,
    ) -> Result<Bytes, PeerFetchError> {
        let request = SegmentsRequest::Read { segment, offset, length };
        match ask(&self.fetch, node, request).await {
            Some(SegmentsAnswer::Bytes(bytes)) if bytes.len() as u64 <= u64::from(length) => {
                Ok(bytes)
            }
            Some(SegmentsAnswer::Bytes(_) | SegmentsAnswer::List(_) | SegmentsAnswer::Refused)
            | None => Err(PeerFetchError::Silent),
        }
    }

    /// The number of bytes of the listed segments that this node lacks.
    fn bytes_missing(&self, list: &SegmentList) -> u64 {
        let holes = self.missing();
        let held = self.engine.segments();
        let missing = list.values().map(|listed| {
            let hole = holes.partition_point(|hole| hole.until.records <= listed.segment);
            let is_missing = holes
                .get(hole)
                .is_some_and(|hole| hole.below.is_none_or(|below| below <= listed.segment));
            let ours = held.binary_search_by_key(&listed.segment, |held| held.segment);
            let ours = ours.ok().and_then(|at| held.get(at));
            let ours = ours.map_or(0, |held| held.bytes);
            if is_missing { listed.bytes.saturating_sub(ours) } else { 0 }
        });
        missing.fold(0, u64::saturating_add)
    }

    /// Lists a peer's complete segments.
    async fn list(&self, node: NodeId) -> Option<SegmentList> {
        let mut list = SegmentList::new();
        let mut below = u64::MAX;
        for _ in 0..LISTS_LIMIT {
            let Some(SegmentsAnswer::List(some)) =
                ask(&self.fetch, node, SegmentsRequest::List { below }).await
            else {
                return None;
            };
            let last = some.last().map(|listed| listed.segment);
            let more = some.len() as u64 >= u64::from(LIST_ENTRIES_LIMIT);
            list.extend(some.into_iter().map(|listed| (listed.next, listed)));
            match last {
                Some(last) if more && last < below => below = last,
                Some(_) | None => break,
            }
        }
        Some(list)
    }
}

/// Sends a request to a member. `None` if it does not answer in time.
pub(crate) async fn ask(
    fetch: &Fetch,
    node: NodeId,
    request: SegmentsRequest,
) -> Option<SegmentsAnswer> {
    let answer = fetch(node, request.encode());
    let answer = timeout(limits::ANSWER_WAIT, answer).await.ok()??;
    let read = SegmentsAnswer::decode(&answer);
    if read.is_none() {
        tracing::warn!(node, "cannot decode a member's response to a segment request");
    }
    read
}

/// The gaps in the audit log, except those in the pruned range.
fn missing<E: Engine>(engine: &E, pruned: u64) -> Vec<SegmentGap> {
    let mut holes = engine.missing();
    holes.retain(|hole| hole.until.records > pruned);
    holes
}

/// The newest gap that ends before the record index `below`.
fn newest_hole(holes: Vec<SegmentGap>, below: u64) -> Option<SegmentGap> {
    holes.into_iter().rev().find(|hole| hole.until.records < below)
}

fn reach_of(holes: &[SegmentGap], bytes: Option<u64>) -> BackfillProgress {
    BackfillProgress {
        whole: holes.is_empty(),
        from: holes.last().map_or(0, |hole| hole.until.records),
        bytes_missing: if holes.is_empty() { Some(0) } else { bytes },
    }
}

/// The position in its segment at which `head` ends.
pub(crate) fn head_place(head: &Head) -> HeadPosition {
    let (segment, bytes) = head.segment();
    HeadPosition { segment, bytes, hash: head.chain() }
}

fn chain_place(head: &Head) -> ChainPosition {
    ChainPosition {
        log_id: head.log_id(),
        frames: head.frames(),
        records: head.size(),
        hash: head.chain(),
    }
}

/// Whether the head's last frame is in the audit log or in the staged segment.
pub(crate) fn is_here<E: Engine>(engine: &E, head: &HeadPosition) -> Result<bool, EngineError> {
    Ok(is_held(engine, head)? || engine.staged_head()? == Some(*head))
}

/// Whether the head's last frame is in the audit log.
pub(crate) fn is_held<E: Engine>(engine: &E, head: &HeadPosition) -> Result<bool, EngineError> {
    let length = head.hash.len();
    let Some(at) = head.bytes.checked_sub(length as u64) else {
        return Ok(false);
    };
    Ok(engine.read_segment(head.segment, at, length)? == head.hash)
}

/// Called after a snapshot is installed, and at startup. Makes the staged segment the end of the
/// audit log if it matches `head`. Otherwise discards it: it belongs to a snapshot that was never
/// installed.
pub(crate) fn resolve_staged_head<E: Engine>(
    engine: &E,
    head: Option<&Head>,
) -> Result<(), EngineError> {
    let Some(staged) = engine.staged_head()? else {
        return Ok(());
    };
    match head.map(head_place) {
        Some(head) if head == staged && !is_held(engine, &head)? => engine.adopt_head(),
        Some(_) | None => engine.discard_head(),
    }
}
