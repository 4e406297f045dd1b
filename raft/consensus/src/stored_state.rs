//! Reads the state's rows from the storage engine, including those that are not kept in memory.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use tollbook_state::codec::{encode_row_count, encode_rows};
use tollbook_state::command::{GrantId, SealedDayKey};
use tollbook_state::{DISK_ROWS, DiskDayKey};
use tollbook_storage::{Engine, EngineError, StateView, StoredRow};

use crate::image::row_bytes;
use crate::workers::Offloader;

/// How many bytes of rows are read at once.
const PAGE_BYTES: usize = 256 << 10;
/// The time between two measurements of the state's size. Each reads all rows but the day keys.
const MEASURE_EVERY: Duration = Duration::from_mins(15);

/// The state on this node's disk. Reading rows blocks, and fails once the node has stopped.
#[derive(Clone)]
pub struct StoredState {
    engine: Weak<dyn Engine>,
    snapshot_bytes: Arc<AtomicU64>,
    snapshot_bytes_limit: u64,
}

/// A point-in-time view of the state, which can be written in the backup format.
pub struct StateImage<'a>(&'a dyn StateView);

impl fmt::Debug for StoredState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoredState(..)")
    }
}

impl fmt::Debug for StateImage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StateImage(..)")
    }
}

impl StoredState {
    pub(crate) fn new<E: Engine>(engine: &Arc<E>, snapshot_bytes_limit: u64) -> Self {
        let engine = Arc::<E>::downgrade(engine);
        Self { engine, snapshot_bytes: Arc::default(), snapshot_bytes_limit }
    }

    /// How much of [`Self::snapshot_bytes_limit`] the state used when it was last measured, or 0
    /// just after a start. This does not block.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Ordering::Relaxed)
    }

    /// The size of the state, without its day keys, above which no node can join.
    #[must_use]
    pub const fn snapshot_bytes_limit(&self) -> u64 {
        self.snapshot_bytes_limit
    }

    /// Keeps [`Self::snapshot_bytes`] current until the node stops.
    pub(crate) async fn measure_regularly(self, away: Offloader, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let stored = self.clone();
            let stopping = stop.clone();
            if let Some(Err(error)) = away.run(move || stored.measure(&stopping)).await {
                tracing::warn!(%error, "cannot measure the size of the state");
            }
            stop.run_until_cancelled(tokio::time::sleep(MEASURE_EVERY)).await;
        }
    }

    fn measure(&self, stop: &CancellationToken) -> io::Result<()> {
        self.with_image(|image| {
            let mut bytes = 0;
            for page in memory_pages(image.0) {
                if stop.is_cancelled() {
                    return Ok(());
                }
                let page = page.map_err(io::Error::other)?;
                bytes += page.iter().map(|(key, value)| row_bytes(key, value)).sum::<u64>();
            }
            self.snapshot_bytes.store(bytes, Ordering::Relaxed);
            Ok(())
        })
    }

    /// Calls `read` with the present state. Entries are applied meanwhile, and do not change it.
    pub fn with_image<T>(
        &self,
        read: impl FnOnce(&StateImage<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let engine = self.engine.upgrade().ok_or(ErrorKind::NotConnected)?;
        let view = engine.view().map_err(io::Error::other)?;
        read(&StateImage(&*view))
    }

    /// The sealed key of a grant's day.
    pub fn day_key(&self, grant: GrantId, day: u32) -> io::Result<SealedDayKey> {
        // A view returns the rows after a key.
        let mut before = DiskDayKey::row_key(grant, day.saturating_sub(1));
        if day == 0 {
            before.pop();
        }
        let rows = self.with_image(|it| it.0.rows(Some(&before), 1).map_err(io::Error::other))?;
        let row = rows.first();
        let row = row.and_then(|(key, value)| DiskDayKey::decode(key, value));
        let row = row.filter(|row| (row.grant, row.day) == (grant, day));
        Ok(row.ok_or(ErrorKind::NotFound)?.sealed)
    }
}

impl StateImage<'_> {
    /// The rows with keys above `after`, in order: at least one if any remain, and about `bytes`.
    pub fn rows(&self, after: &[u8], bytes: usize) -> io::Result<Vec<StoredRow>> {
        self.0.rows(Some(after), bytes).map_err(io::Error::other)
    }

    /// Passes the bytes that `State::from_bytes` reads to `piece`, in chunks. Each call yields the
    /// same bytes.
    pub fn write(&self, mut piece: impl FnMut(Vec<u8>) -> io::Result<()>) -> io::Result<()> {
        let mut count = 0;
        for page in memory_pages(self.0) {
            count += page.map_err(io::Error::other)?.len();
        }
        piece(encode_row_count(count))?;
        let mut after = None;
        loop {
            let rows = self.0.rows(after.as_deref(), PAGE_BYTES);
            let rows = rows.map_err(io::Error::other)?;
            after = rows.last().map(|(key, _)| key.clone());
            if after.is_none() {
                return Ok(());
            }
            piece(encode_rows(&rows))?;
        }
    }
}

/// The rows that a node loads, a page at a time. The others sort after them, and are not read.
pub(crate) fn memory_pages(
    view: &dyn StateView,
) -> impl Iterator<Item = Result<Vec<StoredRow>, EngineError>> {
    let mut after: Option<Vec<u8>> = None;
    std::iter::from_fn(move || {
        let mut page = view.rows(after.as_deref(), PAGE_BYTES);
        if let Ok(rows) = &mut page {
            rows.retain(|(key, _)| key.first() != Some(&DISK_ROWS));
            after = Some(rows.last()?.0.clone());
        }
        Some(page)
    })
}
