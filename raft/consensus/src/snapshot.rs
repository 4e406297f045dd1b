//! Raft snapshots, for a node that needs entries that are no longer in the log.
//!
//! The state is durable by itself, so snapshots are not stored. When openraft asks for one before
//! purging the log, only its position matters. For a peer, the state is streamed from a view of the
//! engine, and a received state is staged next to the current one. Neither runs on the consensus
//! thread, which must keep sending heartbeats.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use openraft::RaftSnapshotBuilder;
use tokio::sync::{mpsc, oneshot};

use tollbook_state::{DISK_ROWS, LoadError, State, StateLoader};
use tollbook_storage::{Engine, EngineError, StateWriter};

use crate::codec::{self, AppliedMark, StoredBytesError};
use crate::fatal::{Fatal, FatalFailure};
use crate::image::{ImageChunker, ImageDecoder, row_bytes};
use crate::limits::{SNAPSHOT_BYTES_LIMIT, SNAPSHOT_PIECE_BYTES};
use crate::log_retention::Retention;
use crate::types::{SnapshotMeta, TypeConfig};
use crate::workers::Offloader;

/// openraft's snapshot type, with [`SnapshotContent`] as its content.
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotContent>;

/// A snapshot's content.
#[derive(Debug)]
pub(crate) enum SnapshotContent {
    /// This node's state, for a peer.
    Copy(StateCopy),
    /// No content: only the snapshot's log position was needed.
    Later,
    /// A peer's state, staged next to this node's.
    Staged(Box<StagedSnapshot>),
}

/// Builds a snapshot that has only a log position.
#[derive(Debug)]
pub(crate) struct SnapshotBuilder {
    pub(crate) meta: SnapshotMeta,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotContent;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        Ok(Snapshot { meta: self.meta.clone(), snapshot: SnapshotContent::Later })
    }
}

/// A point-in-time copy of the state, read on demand. Clones share the reader, which stops when the
/// last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct StateCopy {
    asks: mpsc::Sender<PartRequest>,
    /// Retains the later Raft entries, so that the receiver can catch up from them.
    _hold: Arc<Retention>,
}

#[derive(Debug)]
struct PartRequest {
    at: u64,
    reply: oneshot::Sender<SnapshotChunk>,
}

/// A chunk of a [`StateCopy`].
#[derive(Clone, Debug)]
pub(crate) struct SnapshotChunk {
    /// Length of the whole copy.
    pub(crate) total: u64,
    pub(crate) bytes: Bytes,
}

impl StateCopy {
    /// Starts a copy of the stored state, and returns it with its mark. Only the state machine
    /// calls this, so no entry is applied meanwhile.
    pub(crate) async fn begin<E: Engine>(
        engine: &Arc<E>,
        away: &Offloader,
        fatal: &Fatal,
        hold: Retention,
    ) -> io::Result<(Self, AppliedMark)> {
        let (asks, asked) = mpsc::channel(1);
        let (begun, begins) = oneshot::channel();
        let engine = Arc::clone(engine);
        let failed = fatal.clone();
        away.spawn(async move {
            if let Err(error) = read_out(&*engine, begun, asked).await {
                drop(failed.fail(error));
            }
        });
        let gone = |_| io::Error::other("the state was not read");
        let mark = begins.await.map_err(gone)?;
        let _hold = Arc::new(hold);
        Ok((Self { asks, _hold }, mark))
    }

    /// The chunk at offset `at`, which is empty at the end. `None` if the node has failed.
    pub(crate) async fn read(&self, at: u64) -> Option<SnapshotChunk> {
        let (reply, part) = oneshot::channel();
        self.asks.send(PartRequest { at, reply }).await.ok()?;
        part.await.ok()
    }

    /// Reads all chunks.
    pub(crate) async fn pieces(&self) -> Option<Vec<Bytes>> {
        let mut pieces = Vec::new();
        let mut at = 0;
        loop {
            let SnapshotChunk { total: _, bytes } = self.read(at).await?;
            if bytes.is_empty() {
                return Some(pieces);
            }
            at += bytes.len() as u64;
            pieces.push(bytes);
        }
    }
}

async fn read_out<E: Engine>(
    engine: &E,
    begun: oneshot::Sender<AppliedMark>,
    mut asked: mpsc::Receiver<PartRequest>,
) -> Result<(), FatalFailure> {
    let view = engine.view()?;
    let applied = view.applied().ok_or(FatalFailure::Stored {
        reason: "the state does not record its last applied entry",
    })?;
    let mark = codec::decode_mark(&applied.mark)?;
    if begun.send(mark.clone()).is_err() {
        return Ok(());
    }
    let Some(mut ask) = asked.recv().await else {
        return Ok(());
    };
    let mut pages = ImageChunker::new(view, &mark, SNAPSHOT_PIECE_BYTES)?;
    loop {
        let part = SnapshotChunk { total: pages.bytes(), bytes: pages.read(ask.at)? };
        // The requester may be gone, but another one may follow.
        drop(ask.reply.send(part));
        match asked.recv().await {
            Some(next) => ask = next,
            None => return Ok(()),
        }
    }
}

/// A peer's state that is loaded and written to disk, but not yet adopted.
#[derive(Debug)]
pub(crate) struct StagedSnapshot {
    pub(crate) mark: AppliedMark,
    pub(crate) state: State,
    /// Identifies the staged state to [`Engine::adopt_state`].
    pub(crate) ticket: u64,
}

/// Why a snapshot could not be staged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StageError {
    /// The storage failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The bytes are not a valid state. The current state is unchanged.
    #[error("the snapshot does not contain a valid state")]
    Unfit,
    #[error("the snapshot has more than {limit} bytes, not counting its day keys")]
    TooLarge { limit: u64 },
}

impl From<LoadError> for StageError {
    fn from(_: LoadError) -> Self {
        Self::Unfit
    }
}

impl From<StoredBytesError> for StageError {
    fn from(_: StoredBytesError) -> Self {
        Self::Unfit
    }
}

impl StagedSnapshot {
    /// Stages an image that is already in memory.
    pub(crate) fn new<E: Engine>(engine: &E, pieces: Vec<Bytes>) -> Result<Self, StageError> {
        let mut stager = SnapshotStager::new(SNAPSHOT_BYTES_LIMIT);
        pieces.into_iter().try_for_each(|piece| stager.add(engine, &piece))?;
        stager.finish()
    }
}

/// Loads a state from an image's chunks, and writes its rows next to those of the current state.
/// Day keys only go to disk. Adding, finishing and dropping all block.
pub(crate) struct SnapshotStager {
    decoder: ImageDecoder,
    loader: Box<StateLoader>,
    /// `None` until the image's header has arrived.
    writer: Option<Box<dyn StateWriter>>,
    loaded_bytes: u64,
    limit: u64,
}

impl SnapshotStager {
    /// `limit` applies to the bytes that are held in memory.
    pub(crate) fn new(limit: u64) -> Self {
        let decoder = ImageDecoder::default();
        Self { decoder, loader: Box::default(), writer: None, loaded_bytes: 0, limit }
    }

    pub(crate) fn add(&mut self, engine: &impl Engine, piece: &[u8]) -> Result<(), StageError> {
        let rows = self.decoder.add(piece)?;
        let loaded = rows.iter().filter(|(key, _)| key.first() != Some(&DISK_ROWS));
        self.loaded_bytes += loaded.map(|(key, value)| row_bytes(key, value)).sum::<u64>();
        if self.loaded_bytes + self.decoder.pending_bytes() > self.limit {
            return Err(StageError::TooLarge { limit: self.limit });
        }
        let Some(mark) = self.decoder.mark() else {
            return Ok(());
        };
        let mut writer = match self.writer.take() {
            Some(writer) => writer,
            None => engine.stage_state(mark.applied.index, &codec::encode_mark(mark))?,
        };
        for (key, value) in rows {
            self.loader.add(&key, &value)?;
            writer.put(&key, &value)?;
        }
        // A crash here leaves a partial file, which the next start deletes.
        self.writer = Some(writer);
        Ok(())
    }

    /// Supersedes the snapshot that was staged before, so no installation may be running.
    pub(crate) fn finish(self) -> Result<StagedSnapshot, StageError> {
        let mark = self.decoder.finish()?;
        let state = self.loader.finish()?;
        let writer = if is_at(&state, &mark) { self.writer } else { None };
        let writer = writer.ok_or(StageError::Unfit)?;
        Ok(StagedSnapshot { mark, state, ticket: writer.finish()? })
    }
}

/// Whether the state's last applied entry matches the mark.
pub(crate) fn is_at(state: &State, mark: &AppliedMark) -> bool {
    let of_state = state.applied();
    let of_state = of_state.map(|applied| (applied.term, applied.log_index));
    of_state == Some((mark.applied.leader_id.term, mark.applied.index))
}
