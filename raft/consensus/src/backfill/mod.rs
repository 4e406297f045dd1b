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
    ChainPlace, Engine, EngineError, HeadPlace, Incoming, Missing, TakeError, Unfit,
};

use crate::types::NodeId;

use self::limits::{LIST_ENTRIES_LIMIT, LISTS_LIMIT, READ_BYTES_LIMIT, RETRY_PAUSE};
pub use self::messages::answer;
pub(crate) use self::messages::expired_before;
use self::messages::{ListedSegment, SegmentsAnswer, SegmentsRequest};
pub(crate) use self::sources::BackfillPeers;

/// Named limits of this module.
pub mod limits {
    use std::time::Duration;

    /// Bytes of a segment in one message. Who answers reads them on the thread that commits go
    /// through: a tenth of a millisecond from memory, one or two from a disk.
    pub const READ_BYTES_LIMIT: u32 = 256 << 10;
    /// Segments named in one message.
    pub const LIST_ENTRIES_LIMIT: u32 = 4096;
    /// Messages with segments' names that are read of one peer at a time: a petabyte of them, and
    /// a hundred megabytes of names.
    pub const LISTS_LIMIT: u32 = 1024;
    /// Bytes of closed segments that are fetched in a second, at most: half of what a gigabit link
    /// carries. Where they take long, less, so that half of the time is left to others.
    pub const BYTES_PER_SECOND: u64 = 64 << 20;
    /// How long nobody is asked when nobody had what is missing.
    pub const RETRY_PAUSE: Duration = Duration::from_secs(5);
    /// How long one peer is waited for.
    pub const ANSWER_WAIT: Duration = Duration::from_secs(10);
}

/// Sends a message of this module to a node, whose [`answer`] to it comes back; none when the node
/// cannot be reached.
pub type Fetch = Arc<dyn Fn(NodeId, Bytes) -> BoxFuture<'static, Option<Bytes>> + Send + Sync>;

/// Whom to ask, in that order: who leads comes last, since it has the most to do.
pub type BackfillSources = Arc<dyn Fn() -> Vec<NodeId> + Send + Sync>;

/// Index of the first record that the cluster keeps: nobody misses what is below.
pub type Floor = Arc<dyn Fn() -> u64 + Send + Sync>;

/// How far down the book reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reach {
    /// All of it is here, checked against the head.
    pub whole: bool,
    /// Index of the first record from which on nothing is missing.
    pub from: u64,
    /// What must still come, as far as a peer has said; none before one has.
    pub bytes_missing: Option<u64>,
}

/// Fills the holes of an engine's book.
pub struct Backfill<E> {
    engine: Arc<E>,
    fetch: Fetch,
    sources: BackfillSources,
    bytes_per_second: u64,
    pruned: Floor,
    reach: watch::Sender<Reach>,
    wake: Notify,
    /// One head at a time.
    heads: Mutex<()>,
}

impl<E: Engine> std::fmt::Debug for Backfill<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backfill")
            .field("reach", &*self.reach.borrow())
            .finish_non_exhaustive()
    }
}

/// Why a peer's segment did not come.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The storage failed, or this node holds another frame than the cluster. It must stop.
    #[error(transparent)]
    Engine(EngineError),
    /// Nobody who was asked has it.
    #[error("no member has a copy of audit log segment {segment} that matches the snapshot")]
    Nobody {
        /// Index of its first record.
        segment: u64,
    },
}

/// A node's segments, by the first record of the next.
type SegmentList = BTreeMap<u64, ListedSegment>;

/// What came of asking everyone once.
enum Filled {
    Nothing,
    Some,
    Whole,
}

/// Why one peer was of no use.
enum BackfillTrouble {
    Engine(EngineError),
    /// No answer, or one that cannot be read.
    Silent,
    Unfit(Unfit),
}

impl From<TakeError> for BackfillTrouble {
    fn from(error: TakeError) -> Self {
        match error {
            TakeError::Engine(error) => Self::Engine(error),
            TakeError::Unfit(unfit) => Self::Unfit(unfit),
        }
    }
}

impl<E: Engine> Backfill<E> {
    /// Looks at what is missing. `bytes_per_second`: [`limits::BYTES_PER_SECOND`] but for tests.
    #[must_use]
    pub fn new(
        engine: Arc<E>,
        fetch: Fetch,
        sources: BackfillSources,
        bytes_per_second: u64,
        pruned: Floor,
    ) -> Self {
        let reach = watch::Sender::new(reach_of(&missing(&*engine, pruned()), None));
        Self {
            engine,
            fetch,
            sources,
            bytes_per_second: bytes_per_second.max(1),
            pruned,
            reach,
            wake: Notify::new(),
            heads: Mutex::new(()),
        }
    }

    /// How far the book reaches, and when that changes.
    #[must_use]
    pub fn reach(&self) -> watch::Receiver<Reach> {
        self.reach.subscribe()
    }

    /// The way to ask peers, and whom to ask.
    pub(crate) fn peers(&self) -> (Fetch, BackfillSources) {
        (Arc::clone(&self.fetch), Arc::clone(&self.sources))
    }

    /// A snapshot was installed: there may be more to fetch.
    pub fn wake(&self) {
        self.look(None);
        self.wake.notify_one();
    }

    /// A state that another made is about to count here: whatever the book holds, nobody takes it
    /// for whole before [`Backfill::wake`] has looked.
    pub(crate) fn doubt(&self, head: &Head) {
        let (from, _) = head.segment();
        self.reach.send_replace(Reach {
            whole: false,
            from,
            bytes_missing: None,
        });
    }

    /// `bytes`: how much must still come, as far as that is known.
    fn look(&self, bytes: Option<u64>) {
        self.reach.send_replace(reach_of(&self.missing(), bytes));
    }

    fn missing(&self) -> Vec<Missing> {
        missing(&*self.engine, (self.pruned)())
    }

    /// Answers a peer's question from this node's book: see [`answer`].
    #[must_use]
    pub fn answer(&self, message: &[u8]) -> Bytes {
        answer(&*self.engine, message)
    }

    /// Fetches what is missing, until `stop`. An error is the end of the node: its storage failed,
    /// or its own frames are others than the cluster's. Blocks where the engine does.
    pub async fn run(&self, stop: CancellationToken) -> Result<(), EngineError> {
        let work = async {
            let mut due = Instant::now();
            loop {
                match self.round(&mut due).await? {
                    Filled::Whole => self.wake.notified().await,
                    // What one peer gave may end where another can go on.
                    Filled::Some => {}
                    Filled::Nothing => drop(timeout(RETRY_PAUSE, self.wake.notified()).await),
                }
            }
        };
        tokio::select! {
            () = stop.cancelled() => Ok(()),
            failed = work => failed,
        }
    }

    /// Before a snapshot is installed: fetches the open segment's beginning up to the head of the
    /// snapshot's state, from the node that sent it or another, and leaves it beside the book,
    /// durably. Nothing to do when the book holds it. At the full speed of the link.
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
            // First on top of what is here, so that a node that lags fetches the difference only.
            for with_ours in [true, false] {
                match self.bring_head(node, head, with_ours).await {
                    Ok(()) => return Ok(()),
                    Err(BackfillTrouble::Engine(error)) => return Err(FetchError::Engine(error)),
                    Err(BackfillTrouble::Silent) => break,
                    Err(BackfillTrouble::Unfit(unfit)) => {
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
        Err(FetchError::Nobody { segment })
    }

    async fn bring_head(
        &self,
        node: NodeId,
        head: &Head,
        with_ours: bool,
    ) -> Result<(), BackfillTrouble> {
        let HeadPlace { segment, bytes, .. } = head_place(head);
        let mut incoming = Incoming::head(segment, bytes, chain_place(head));
        while !incoming.is_whole() {
            let at = incoming.bytes();
            let length = bytes.saturating_sub(at).min(READ_BYTES_LIMIT.into());
            let length = u32::try_from(length).unwrap_or(READ_BYTES_LIMIT);
            let ours = if with_ours {
                self.read_ours(segment, at, length)?
            } else {
                Bytes::new()
            };
            let chunk = if ours.is_empty() {
                self.read(node, segment, at, length).await?
            } else {
                ours
            };
            if chunk.is_empty() {
                break;
            }
            self.engine.take_in(&mut incoming, &chunk)?;
        }
        Ok(self.engine.put_in(incoming)?)
    }

    fn read_ours(&self, segment: u64, at: u64, length: u32) -> Result<Bytes, BackfillTrouble> {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let ours = self.engine.read_segment(segment, at, length);
        ours.map(Bytes::from).map_err(BackfillTrouble::Engine)
    }

    /// Asks each source once for all that it has. `due`: when the next bytes may be asked for.
    async fn round(&self, due: &mut Instant) -> Result<Filled, EngineError> {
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
            return Ok(Filled::Whole);
        }
        Ok(if filled {
            Filled::Some
        } else {
            Filled::Nothing
        })
    }

    /// Deletes what this node held when it fell behind, if after it is a hole that nobody can fill
    /// any more.
    fn forget_lost(&self) -> Result<(), EngineError> {
        let pruned = (self.pruned)();
        let is_lost = |hole: &Missing| hole.below.is_some() && hole.until.records <= pruned;
        match self.engine.missing().into_iter().rfind(is_lost) {
            Some(hole) => self.engine.forget(hole.until.records),
            None => Ok(()),
        }
    }

    /// Whether anything came.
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
            // What it lacks here it may have further down.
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
                Err(BackfillTrouble::Engine(error)) => return Err(error),
                Err(BackfillTrouble::Silent) => break,
                Err(BackfillTrouble::Unfit(unfit)) => {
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
        hole: &Missing,
        due: &mut Instant,
    ) -> Result<(), BackfillTrouble> {
        let mut incoming = Incoming::segment(segment, hole);
        while !incoming.is_whole() {
            sleep_until(*due).await;
            let (at, begun) = (incoming.bytes(), Instant::now());
            let chunk = self.read(node, segment, at, READ_BYTES_LIMIT).await?;
            if chunk.is_empty() {
                break;
            }
            let taken = self.engine.take_in(&mut incoming, &chunk);
            // Bytes that do not fit have their cost too.
            let rest = self.time_of(chunk.len()).max(begun.elapsed());
            *due = begun.max(*due) + rest;
            taken?;
        }
        Ok(self.engine.put_in(incoming)?)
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
    ) -> Result<Bytes, BackfillTrouble> {
        let request = SegmentsRequest::Read {
            segment,
            offset,
            length,
        };
        match ask(&self.fetch, node, request).await {
            Some(SegmentsAnswer::Bytes(bytes)) if bytes.len() as u64 <= u64::from(length) => {
                Ok(bytes)
            }
            Some(SegmentsAnswer::Bytes(_) | SegmentsAnswer::List(_) | SegmentsAnswer::Refused)
            | None => Err(BackfillTrouble::Silent),
        }
    }

    /// What of these segments is not here.
    fn bytes_missing(&self, list: &SegmentList) -> u64 {
        let (holes, held) = (self.missing(), self.engine.segments());
        let missing = list.values().map(|listed| {
            let hole = holes.partition_point(|hole| hole.until.records <= listed.segment);
            let is_missing = holes
                .get(hole)
                .is_some_and(|hole| hole.below.is_none_or(|below| below <= listed.segment));
            let ours = held.binary_search_by_key(&listed.segment, |held| held.segment);
            let ours = ours.ok().and_then(|at| held.get(at));
            let ours = ours.map_or(0, |held| held.bytes);
            if is_missing {
                listed.bytes.saturating_sub(ours)
            } else {
                0
            }
        });
        missing.fold(0, u64::saturating_add)
    }

    /// The whole segments of a node below the newest hole.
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
        tracing::warn!(
            node,
            "cannot decode a member's response to a segment request"
        );
    }
    read
}

/// The holes of a book but for those in what was pruned.
fn missing<E: Engine>(engine: &E, pruned: u64) -> Vec<Missing> {
    let mut holes = engine.missing();
    holes.retain(|hole| hole.until.records > pruned);
    holes
}

/// The newest hole that ends below.
fn newest_hole(holes: Vec<Missing>, below: u64) -> Option<Missing> {
    holes
        .into_iter()
        .rev()
        .find(|hole| hole.until.records < below)
}

fn reach_of(holes: &[Missing], bytes: Option<u64>) -> Reach {
    Reach {
        whole: holes.is_empty(),
        from: holes.last().map_or(0, |hole| hole.until.records),
        bytes_missing: if holes.is_empty() { Some(0) } else { bytes },
    }
}

/// Where the head of a state ends in its segment.
pub(crate) fn head_place(head: &Head) -> HeadPlace {
    let (segment, bytes) = head.segment();
    HeadPlace {
        segment,
        bytes,
        hash: head.chain(),
    }
}

fn chain_place(head: &Head) -> ChainPlace {
    ChainPlace {
        log_id: head.log_id(),
        frames: head.frames(),
        records: head.size(),
        hash: head.chain(),
    }
}

/// Whether the book holds the frame that the head ends with, or the head's beginning waits.
pub(crate) fn is_here<E: Engine>(engine: &E, head: &HeadPlace) -> Result<bool, EngineError> {
    Ok(is_held(engine, head)? || engine.staged_head()? == Some(*head))
}

/// Whether the book holds the frame that the head ends with.
pub(crate) fn is_held<E: Engine>(engine: &E, head: &HeadPlace) -> Result<bool, EngineError> {
    let length = head.hash.len();
    let Some(at) = head.bytes.checked_sub(length as u64) else {
        return Ok(false);
    };
    Ok(engine.read_segment(head.segment, at, length)? == head.hash)
}

/// After a snapshot's state, or at a start behind one: makes the head's beginning that waits beside
/// the book its end, if this state goes on from it. One that waits for another state came with a
/// snapshot that was not installed.
pub(crate) fn settle_head<E: Engine>(engine: &E, head: Option<&Head>) -> Result<(), EngineError> {
    let Some(staged) = engine.staged_head()? else {
        return Ok(());
    };
    match head.map(head_place) {
        Some(head) if head == staged && !is_held(engine, &head)? => engine.adopt_head(),
        Some(_) | None => engine.discard_head(),
    }
}
