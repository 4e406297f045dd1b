//! Says which key signs a checkpoint, and signs with it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use tollbook_audit::key_change;
use tollbook_audit::note::{Checkpoint, VerifierKey};
use tollbook_raft::{CheckpointSigner, Replica};
use tollbook_state::State;
use tollbook_upstream::with_causes;

use super::{LogKeyRef, LogKeyStore};

/// The key for a checkpoint of this size. `None` before the audit log exists.
fn key_at(state: &State, size: u64) -> Option<LogKeyRef> {
    let changes = state.cluster.log_key_changes();
    let (key, plugin_key) = match changes.iter().rfind(|change| change.index < size) {
        Some(change) => (&change.log_key, change.plugin_key.clone()),
        None => (&state.cluster.genesis()?.log_key, None),
    };
    let key = VerifierKey::parse(key).ok()?;
    Some(LogKeyRef { key, plugin_key })
}

/// The key that signs new checkpoints. `None` before the audit log exists.
pub fn current(state: &State) -> Option<LogKeyRef> {
    key_at(state, u64::MAX)
}

/// The keys for the node's trust file: the current one, and its predecessors back to the last leak.
pub fn trusted(state: &State) -> Option<Vec<VerifierKey>> {
    let newest_first = state.cluster.log_key_changes().iter().rev();
    let planned = newest_first.take_while(|change| change.is_planned);
    let formers = planned.filter_map(|change| VerifierKey::parse(&change.former).ok());
    let mut keys: Vec<_> = [current(state)?.key].into_iter().chain(formers).collect();
    keys.reverse();
    Some(keys)
}

/// Signs this node's checkpoints.
pub(crate) struct NodeCheckpointSigner {
    pub(crate) replica: Replica,
    pub(crate) keys: Arc<LogKeyStore>,
    /// Cancelled at shutdown, which must not wait for an HSM.
    pub(crate) ended: CancellationToken,
    pub(crate) is_failing: AtomicBool,
}

impl CheckpointSigner for NodeCheckpointSigner {
    fn key_at(&self, size: u64) -> Option<VerifierKey> {
        Some(self.replica.read(|state| key_at(state, size))?.key)
    }

    fn sign_note<'a>(&'a self, checkpoint: &'a Checkpoint) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let (key, lines) = self.replica.read(|state| {
                let changes = state.cluster.log_key_changes().iter();
                let covered = changes.filter(|change| change.index < checkpoint.size);
                let lines = covered.map(|change| key_change::line(&change.signatures));
                (key_at(state, checkpoint.size), lines.collect::<String>())
            });
            let key = key?;
            let body = checkpoint.body();
            let signing = self.keys.sign(&key, &body);
            let signed = self.ended.run_until_cancelled(signing).await?;
            match (&signed, self.is_failing.swap(signed.is_err(), Ordering::Relaxed)) {
                (Err(error), false) => tracing::error!(
                    error = %with_causes(error),
                    "cannot sign checkpoints; calls continue, and their records are signed later"
                ),
                (Ok(_), true) => tracing::info!("checkpoints are signed again"),
                (Ok(_), false) | (Err(_), true) => {}
            }
            Some(key.key.note(checkpoint, &signed.ok()?) + &lines)
        })
    }
}
