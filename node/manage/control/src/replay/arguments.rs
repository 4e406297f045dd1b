//! The node-local store in which releases before payload capture kept arguments for replay.
//! Nothing is added to it. What it holds stays readable until it expires, and is then deleted.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chacha20poly1305::aead::{Aead as _, KeyInit as _};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use parking_lot::Mutex;

use tollbook_gate::gateway::Gateway;
use tollbook_raft::PeerRequestHandler;
use tollbook_state::command::{CallId, DayKey};

use super::files::LegacyArgumentFiles;
use crate::identity::Identity;

/// The first byte of a peer's request. Intent indexes follow (u64, little endian), and the response
/// is their rows.
pub const ASK: u8 = 6;
const EXPIRE_EVERY: Duration = Duration::from_secs(60);

/// The legacy node-local store of arguments for replay.
pub struct LegacyArgumentStore {
    identity: Arc<Identity>,
    /// Loaded on first use, so that startup does not wait for them.
    files: Mutex<Option<LegacyArgumentFiles>>,
}

impl fmt::Debug for LegacyArgumentStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeptArguments(..)")
    }
}

pub(super) fn unseal(key: &DayKey, call: CallId, sealed: &[u8]) -> Option<String> {
    let mut nonce = [0; 24];
    nonce[..16].copy_from_slice(&call.0);
    let key = blake3::derive_key("tollbook kept arguments 1", &key.0);
    let plain = XChaCha20Poly1305::new(&key.into()).decrypt(&XNonce::from(nonce), sealed);
    String::from_utf8(plain.ok()?).ok()
}

impl LegacyArgumentStore {
    pub fn new(identity: Arc<Identity>) -> Arc<Self> {
        Arc::new(Self { identity, files: Mutex::default() })
    }

    /// Deletes what has expired, and then reads the files.
    fn with_files<T>(&self, read: impl FnOnce(&LegacyArgumentFiles) -> T) -> T {
        let mut files = self.files.lock();
        let files = files.get_or_insert_with(|| {
            let folder = self.identity.dir.root().join("rehearsal");
            LegacyArgumentFiles::open(folder, &self.identity.config.replay)
        });
        if let Err(error) = files.trim(self.identity.clock.wall().0) {
            tracing::warn!(%error, "cannot delete the expired arguments for policy replay");
        }
        read(files)
    }

    /// See [`LegacyArgumentFiles::find`].
    pub(super) fn find(&self, wanted: &[u64]) -> Vec<u8> {
        self.with_files(|files| files.find(wanted))
    }

    /// Deletes the files as they expire, until none is left or the node stops.
    pub async fn expire(self: Arc<Self>, gateway: Arc<Gateway>) {
        loop {
            let kept = Arc::clone(&self);
            let is_empty =
                tokio::task::spawn_blocking(move || kept.with_files(LegacyArgumentFiles::is_empty));
            if is_empty.await.unwrap_or(true) || gateway.health.stops_within(EXPIRE_EVERY).await {
                return;
            }
        }
    }

    /// The handler for requests from the node that runs a replay.
    pub fn hook(self: Arc<Self>) -> PeerRequestHandler {
        Arc::new(move |_from, message| {
            let kept = Arc::clone(&self);
            let wanted: Vec<_> =
                message.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
            Box::pin(async move {
                tokio::task::spawn_blocking(move || kept.find(&wanted))
                    .await
                    .unwrap_or_default()
                    .into()
            })
        })
    }
}
