//! Stores the arguments of the calls that this node has evaluated, for replay. They are encrypted
//! with a key derived from the grant's day key, so they cannot be read once that key is erased.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chacha20poly1305::aead::{Aead as _, KeyInit as _};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use parking_lot::Mutex;

use tollbook_gate::commitments::day_of;
use tollbook_gate::gate::Gate;
use tollbook_gate::replay::ArgumentKeeper;
use tollbook_raft::{AskHook, Replica};
use tollbook_state::command::{CallId, DayKey, GrantId};

use super::files::{ARGUMENTS_BYTES_MAX, KeptFiles, push_row};
use crate::identity::Identity;

/// First byte of a peer's question. Indexes of intents follow (u64, little endian); rows answer it.
pub(crate) const ASK: u8 = 6;
const WRITE_EVERY: Duration = Duration::from_millis(250);
/// If the disk is slower than the calls, arguments beyond this are not kept.
const QUEUE_BYTES_MAX: usize = 32 << 20;

struct UnsealedCall {
    index: u64,
    grant: GrantId,
    call: CallId,
    arguments: String,
}

/// See the module.
pub(crate) struct KeptArguments {
    replica: Replica,
    identity: Arc<Identity>,
    /// What is not written yet, and its bytes.
    queue: Mutex<(Vec<UnsealedCall>, usize)>,
    /// Read when they are first needed, so that no start waits for it.
    files: Mutex<Option<KeptFiles>>,
}

impl fmt::Debug for KeptArguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeptArguments(..)")
    }
}

impl ArgumentKeeper for KeptArguments {
    fn keep(&self, index: u64, grant: GrantId, call: CallId, arguments: &str) {
        let (calls, bytes) = &mut *self.queue.lock();
        if arguments.len() <= ARGUMENTS_BYTES_MAX && *bytes < QUEUE_BYTES_MAX {
            *bytes += size_of::<UnsealedCall>() + arguments.len();
            calls.push(UnsealedCall {
                index,
                grant,
                call,
                arguments: arguments.to_owned(),
            });
        }
    }
}

/// A call's id is used once, and so is the nonce.
fn cipher(key: &DayKey, call: CallId) -> (XChaCha20Poly1305, XNonce) {
    let mut nonce = [0; 24];
    nonce[..16].copy_from_slice(&call.0);
    (
        XChaCha20Poly1305::new(&blake3::derive_key("tollbook kept arguments 1", &key.0).into()),
        nonce.into(),
    )
}

pub(super) fn unseal(key: &DayKey, call: CallId, sealed: &[u8]) -> Option<String> {
    let (cipher, nonce) = cipher(key, call);
    String::from_utf8(cipher.decrypt(&nonce, sealed).ok()?).ok()
}

impl KeptArguments {
    pub(crate) fn new(replica: Replica, identity: Arc<Identity>) -> Arc<Self> {
        Arc::new(Self {
            replica,
            identity,
            queue: Mutex::default(),
            files: Mutex::default(),
        })
    }

    /// Writes what waits, deletes what is over, and answers as [`KeptFiles::find`] does.
    pub(super) fn find(&self, wanted: &[u64]) -> Vec<u8> {
        let mut files = self.files.lock();
        let files = files.get_or_insert_with(|| {
            KeptFiles::open(
                self.identity.dir.root().join("rehearsal"),
                &self.identity.config.rehearsal,
            )
        });
        let ((calls, _), mut rows) = (std::mem::take(&mut *self.queue.lock()), Vec::new());
        let keys: Vec<_> = self.replica.read(|state| {
            calls
                .iter()
                .map(|one| state.day_key(&one.grant, day_of(&one.call)).copied())
                .collect()
        });
        for (one, key) in calls.iter().zip(keys) {
            if let Some((cipher, nonce)) = key.map(|key| cipher(&key, one.call))
                && let Ok(sealed) = cipher.encrypt(&nonce, one.arguments.as_bytes())
            {
                push_row(&mut rows, one.index, &sealed);
            }
        }
        let now = self.identity.clock.wall().0;
        let written = if rows.is_empty() {
            Ok(())
        } else {
            files.append(&rows, now)
        };
        if let Err(error) = files.trim(now).and(written) {
            tracing::warn!(%error, "cannot store or delete the arguments for policy replay");
        }
        files.find(wanted)
    }

    /// Writes until the node stops. With `keep` off it only deletes what was kept before.
    pub(crate) async fn write_regularly(self: Arc<Self>, gate: Arc<Gate>) {
        let mut is_last = self.identity.config.rehearsal.keep.is_none();
        loop {
            let kept = Arc::clone(&self);
            drop(tokio::task::spawn_blocking(move || kept.find(&[])).await);
            if is_last {
                return;
            }
            is_last = gate.health.stops_within(WRITE_EVERY).await;
        }
    }

    /// Answers the node that rehearses.
    pub(crate) fn hook(self: Arc<Self>) -> AskHook {
        Arc::new(move |_from, message| {
            let kept = Arc::clone(&self);
            let wanted: Vec<_> = message
                .as_chunks()
                .0
                .iter()
                .copied()
                .map(u64::from_le_bytes)
                .collect();
            Box::pin(async move {
                tokio::task::spawn_blocking(move || kept.find(&wanted))
                    .await
                    .unwrap_or_default()
                    .into()
            })
        })
    }
}
