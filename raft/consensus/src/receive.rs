//! Receives a snapshot from a peer: stages its chunks as they arrive, takes the start of the open
//! segment, and then replaces this node's state.
//!
//! Received data survives a broken connection, so that the sender can resume the transfer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::sleep;

use tollbook_storage::Engine;

use crate::backfill::{Backfill, BackfillPeers, FetchError};
use crate::fatal::Fatal;
use crate::limits::SNAPSHOT_PIECE_BYTES;
use crate::snapshot::{Snapshot, SnapshotContent, SnapshotStager, StageError, StagedSnapshot};
use crate::state_machine::ConsensusCore;
use crate::types::{LogId, NodeId, SnapshotMeta, Vote};
use crate::wire::{PeerAnswer, PeerRefusal};
use crate::workers::Offloader;

/// How long the chunks of an interrupted transfer are retained.
const PIECES_KEPT_FOR: Duration = Duration::from_secs(60);

/// The receiving side of snapshot transfers. Clones share their state.
pub(crate) struct SnapshotReceiver<E: Engine> {
    pub(crate) raft: ConsensusCore<E>,
    pub(crate) engine: Arc<E>,
    pub(crate) backfill: Arc<Backfill<E>>,
    pub(crate) ways: BackfillPeers,
    pub(crate) away: Offloader,
    pub(crate) fatal: Fatal,
    /// See [`crate::ClusterOptions::snapshot_bytes_limit`].
    pub(crate) bytes_limit: u64,
    /// The chunks received before a transfer was interrupted.
    pub(crate) kept: Arc<Mutex<Option<SnapshotPieces>>>,
    /// Ensures that only one snapshot is finished and installed at a time.
    pub(crate) installs: Arc<tokio::sync::Mutex<()>>,
}

impl<E: Engine> Clone for SnapshotReceiver<E> {
    fn clone(&self) -> Self {
        Self {
            raft: self.raft.clone(),
            engine: Arc::clone(&self.engine),
            backfill: Arc::clone(&self.backfill),
            ways: self.ways.clone(),
            away: self.away.clone(),
            fatal: self.fatal.clone(),
            bytes_limit: self.bytes_limit,
            kept: Arc::clone(&self.kept),
            installs: Arc::clone(&self.installs),
        }
    }
}

/// Identifies a snapshot, so that its transfer can resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SnapshotName {
    from: NodeId,
    place: LogId,
    bytes: u64,
}

/// The chunks of a snapshot that are staged so far.
pub(crate) struct SnapshotPieces {
    name: SnapshotName,
    stager: Box<SnapshotStager>,
    /// Total size of the chunks.
    pub(crate) bytes: u64,
}

impl SnapshotPieces {
    pub(crate) const fn from(&self) -> NodeId {
        self.name.from
    }

    pub(crate) const fn is_whole(&self) -> bool {
        self.bytes == self.name.bytes
    }
}

impl<E: Engine> SnapshotReceiver<E> {
    /// Starts receiving a snapshot of `bytes` bytes. With `again`, resumes from the chunks of an
    /// interrupted transfer of the same snapshot.
    pub(crate) fn begin(
        &self,
        from: NodeId,
        vote: &Vote,
        meta: &SnapshotMeta,
        bytes: u64,
        again: bool,
    ) -> Result<SnapshotPieces, PeerRefusal> {
        let place = place_of(vote, meta).ok_or(PeerRefusal::Malformed)?;
        if bytes == 0 {
            return Err(PeerRefusal::Malformed);
        }
        let name = SnapshotName { from, place, bytes };
        let kept = self.kept.lock().take();
        Ok(match kept {
            Some(kept) if again && kept.name == name => kept,
            other => {
                self.discard(other);
                let stager = Box::new(SnapshotStager::new(self.bytes_limit));
                SnapshotPieces { name, stager, bytes: 0 }
            }
        })
    }

    /// Stages the next chunk. The sender waits for this, so chunks never queue up in memory.
    pub(crate) async fn add(
        &self,
        mut gathered: SnapshotPieces,
        piece: Bytes,
    ) -> Result<SnapshotPieces, PeerRefusal> {
        self.stage(move |engine| {
            let left = gathered.name.bytes - gathered.bytes;
            if piece.is_empty() || piece.len() > SNAPSHOT_PIECE_BYTES || piece.len() as u64 > left {
                return Err(StageError::Unfit);
            }
            gathered.stager.add(engine, &piece)?;
            gathered.bytes += piece.len() as u64;
            Ok(gathered)
        })
        .await
    }

    /// Runs a step of staging off the consensus thread.
    async fn stage<T: Send + 'static>(
        &self,
        step: impl FnOnce(&E) -> Result<T, StageError> + Send + 'static,
    ) -> Result<T, PeerRefusal> {
        let engine = Arc::clone(&self.engine);
        match self.away.run(move || step(&engine)).await {
            Some(Ok(done)) => Ok(done),
            Some(Err(error @ (StageError::Unfit | StageError::TooLarge { .. }))) => {
                tracing::error!(%error, "a snapshot from the leader was not installed");
                Err(PeerRefusal::Malformed)
            }
            Some(Err(StageError::Engine(error))) => {
                drop(self.fatal.fail(error));
                Err(PeerRefusal::Stopping)
            }
            None => Err(PeerRefusal::Stopping),
        }
    }

    /// Frees a transfer's rows and deletes its file, which is too slow for the consensus thread.
    fn discard(&self, gathered: Option<SnapshotPieces>) {
        if let Some(gathered) = gathered {
            self.away.spawn(async move { drop(gathered) });
        }
    }

    /// Retains the chunks of an interrupted transfer, and returns once they have expired.
    pub(crate) async fn keep(&self, gathered: SnapshotPieces) {
        let SnapshotPieces { name, bytes, .. } = gathered;
        self.discard(self.kept.lock().replace(gathered));
        sleep(PIECES_KEPT_FOR).await;
        self.discard(self.kept.lock().take_if(|kept| kept.name == name && kept.bytes == bytes));
    }

    /// Waits for any running installation, then returns whether this node no longer needs the
    /// snapshot.
    pub(crate) async fn is_already_applied(&self, meta: &SnapshotMeta) -> bool {
        let _none_on_its_way = self.installs.lock().await;
        self.has(meta)
    }

    fn has(&self, meta: &SnapshotMeta) -> bool {
        meta.last_log_id <= self.raft.metrics().borrow_watched().last_applied
    }

    /// Responds to a snapshot whose entries are already applied. They may not be synced yet, and
    /// the leader counts them as durable. openraft waits for the sync, and reads no content.
    pub(crate) async fn skip(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
    ) -> Result<PeerAnswer, PeerRefusal> {
        place_of(&vote, &meta).ok_or(PeerRefusal::Malformed)?;
        let snapshot = Snapshot { meta, snapshot: SnapshotContent::Later };
        let skipped = self.raft.install_full_snapshot(vote, snapshot).await;
        let response = skipped.map_err(|_| PeerRefusal::Stopping)?;
        Ok(PeerAnswer::Snapshot(response.vote))
    }

    /// Installs the received snapshot as this node's state.
    pub(crate) async fn install(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        gathered: SnapshotPieces,
    ) -> Result<PeerAnswer, PeerRefusal> {
        let _one_at_a_time = self.installs.lock().await;
        if self.has(&meta) {
            self.discard(Some(gathered));
            return self.skip(vote, meta).await;
        }
        let from = gathered.name.from;
        let staged = self.stage(move |_| gathered.stager.finish().map(Box::new)).await?;
        self.fetch_head(from, &meta, &staged).await?;
        if let Some(head) = staged.state.head() {
            self.backfill.doubt(head);
        }
        let snapshot = Snapshot { meta, snapshot: SnapshotContent::Staged(staged) };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        self.backfill.wake();
        let response = installed.map_err(|_| PeerRefusal::Stopping)?;
        Ok(PeerAnswer::Snapshot(response.vote))
    }

    /// Fetches the open segment up to the snapshot's head. The state must never be durable without
    /// it.
    async fn fetch_head(
        &self,
        from: NodeId,
        meta: &SnapshotMeta,
        staged: &StagedSnapshot,
    ) -> Result<(), PeerRefusal> {
        let Some(head) = staged.state.head() else {
            return Ok(());
        };
        self.ways.offer(meta.last_membership.membership());
        match self.backfill.fetch_head(from, head).await {
            Ok(()) => Ok(()),
            Err(FetchError::Engine(error)) => {
                drop(self.fatal.fail(error));
                Err(PeerRefusal::Stopping)
            }
            Err(error @ FetchError::NoSource { .. }) => {
                tracing::error!(from, %error, "a snapshot from the leader was not installed");
                Err(PeerRefusal::Stopping)
            }
        }
    }
}

/// The snapshot's log position. `None` if the leader of `vote` cannot have created it, which
/// openraft would treat as an internal bug.
fn place_of(vote: &Vote, meta: &SnapshotMeta) -> Option<LogId> {
    meta.last_log_id.filter(|last| vote.committed && last.leader_id <= vote.leader_id)
}
