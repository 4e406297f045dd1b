//! A running node's payload files: their state, their expiry, and their repair from peers.
//!
//! A node writes a payload when it applies the entry that carries it. It must fetch the payloads
//! of records that it received through a snapshot or backfill, and those of a lost or damaged
//! file. Peers are not trusted: each payload is checked against the hash in its record.

mod checked;
mod repair;
mod sources;

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use tollbook_audit::payload::format_expired;
use tollbook_audit::record::PayloadRef;
use tollbook_storage::{Engine, PayloadNote};

use crate::backfill::{BackfillSources, Fetch, expired_before};

pub(crate) use self::repair::PayloadRepair;
use self::sources::PayloadSources;

/// Reports of damaged payloads that wait for the repair task. Further ones are dropped.
const RECHECKS_LIMIT: usize = 64;

/// Counts the snapshots that replaced the state. It changes only under the state's write lock.
pub(crate) type SnapshotCount = Arc<AtomicU64>;

/// Whether a node has the payloads that its retained records refer to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PayloadStatus {
    /// Every payload is on this node's disk, as of the last check.
    pub complete: bool,
    /// Payloads that are missing or damaged here, and that no peer has supplied.
    pub lacking: u64,
    /// Index of the first record with such a payload.
    pub first_lacking: Option<u64>,
}

/// A handle to a node's payload files. Clones share them.
#[derive(Clone)]
pub struct Payloads {
    shared: Arc<PayloadsShared>,
}

struct PayloadsShared {
    /// Weak, so that the engine is released when the node stops.
    engine: Weak<dyn Engine>,
    sources: PayloadSources,
    snapshots: SnapshotCount,
    /// The last status, and the number of snapshots at its time.
    status: Mutex<(PayloadStatus, u64)>,
    rechecks: Mutex<Vec<u64>>,
    wake: Notify,
    /// Held while the expiry mark is advanced.
    expiring: Mutex<()>,
}

impl fmt::Debug for Payloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Payloads").field("status", &self.status()).finish_non_exhaustive()
    }
}

impl Payloads {
    pub(crate) fn new<E: Engine>(
        engine: &Arc<E>,
        peers: (Fetch, BackfillSources),
        snapshots: SnapshotCount,
    ) -> Self {
        let (fetch, members) = peers;
        let shared = PayloadsShared {
            engine: Arc::<E>::downgrade(engine),
            sources: PayloadSources { fetch, members },
            snapshots,
            status: Mutex::default(),
            rechecks: Mutex::default(),
            wake: Notify::new(),
            expiring: Mutex::new(()),
        };
        let shared = Arc::new(shared);
        Self { shared }
    }

    /// The result of the last check.
    #[must_use]
    pub fn status(&self) -> PayloadStatus {
        let (mut status, snapshots) = *self.shared.status.lock();
        status.complete &= snapshots == self.shared.snapshots.load(Ordering::Relaxed);
        status
    }

    /// Reports that the payload of this record could not be read. The node then checks the
    /// payload's file and repairs it.
    pub fn recheck(&self, record: u64) {
        let mut rechecks = self.shared.rechecks.lock();
        if rechecks.len() < RECHECKS_LIMIT {
            rechecks.push(record);
        }
        self.shared.wake.notify_one();
    }

    /// Fetches one payload from a peer, without storing it. `None` if no peer has it intact.
    pub async fn fetch(&self, payload: PayloadRef) -> Option<Vec<u8>> {
        let sources = &self.shared.sources;
        for node in (sources.members)() {
            let length = u64::from(payload.bytes);
            let read = sources.read(node, payload.file, payload.at, length).await;
            if let Some(ciphertext) = read.filter(|ciphertext| payload.matches(ciphertext)) {
                return Some(ciphertext);
            }
        }
        None
    }

    /// Marks the payloads of the records below `before` as expired, durably: they are no longer
    /// read or repaired. The mark never moves back. Blocks.
    pub fn expire(&self, before: u64) -> io::Result<()> {
        let engine = self.shared.engine.upgrade();
        let engine = engine.ok_or(ErrorKind::NotConnected)?;
        let _one_at_a_time = self.shared.expiring.lock();
        if before <= expired_before(&*engine).map_err(io::Error::other)? {
            return Ok(());
        }
        let content = format_expired(before);
        let store = engine.payloads();
        let written = store.put_note(PayloadNote::Expired, content.as_bytes());
        written.map_err(io::Error::other)
    }

    /// Deletes a file whose payloads have all expired, unless it has grown beyond `bytes_max`.
    /// Returns whether it did. Blocks.
    pub fn remove(&self, file: u64, bytes_max: u64) -> io::Result<bool> {
        let engine = self.shared.engine.upgrade();
        let engine = engine.ok_or(ErrorKind::NotConnected)?;
        let removed = engine.payloads().remove(file, bytes_max);
        removed.map_err(io::Error::other)
    }
}
