//! A simulated node's cosigning key, promises and signed checkpoints.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use tollbook_audit::note::NodeKey;
use tollbook_raft::{
    Cosigner, Divergence, MaxSigned, PeerRequestHandler, PromiseError, Root, SigningStore,
    SigningStoreError,
};

use crate::invariants::InvariantMonitor;

/// A node's own key.
pub(crate) fn node_key(node: u64) -> NodeKey {
    let mut seed = [3; 32];
    seed.iter_mut().zip(node.to_le_bytes()).for_each(|(to, from)| *to = from);
    NodeKey::from_seed(&format!("n{node}.sim.example"), &seed).expect("the name is a key's")
}

/// A machine's promises and checkpoints, which outlive its processes. Writes are durable at once.
#[derive(Clone, Debug)]
pub(crate) struct SimSigningStore {
    node: u64,
    witness: InvariantMonitor,
    inner: Arc<Mutex<Signed>>,
}

#[derive(Debug, Default)]
struct Signed {
    promised: Option<MaxSigned>,
    notes: BTreeMap<u64, String>,
}

impl SimSigningStore {
    pub(crate) fn new(node: u64, witness: InvariantMonitor) -> Self {
        Self { node, witness, inner: Arc::default() }
    }

    pub(crate) fn promised(&self) -> Option<MaxSigned> {
        self.inner.lock().promised
    }

    /// The stored checkpoints, by size.
    pub(crate) fn notes(&self) -> BTreeMap<u64, String> {
        self.inner.lock().notes.clone()
    }

    pub(crate) fn has_notes(&self) -> bool {
        !self.inner.lock().notes.is_empty()
    }

    fn promise(&self, size: u64, root: Root) -> Result<(), PromiseError> {
        let mut signed = self.inner.lock();
        match signed.promised {
            Some(before) if before.size > size => {
                Err(PromiseError::Smaller { promised: before.size })
            }
            Some(before) if before.size == size && before.root != root => {
                Err(PromiseError::OtherRoot { promised: before.root })
            }
            Some(_) | None => {
                signed.promised = Some(MaxSigned { size, root });
                Ok(())
            }
        }
    }
}

impl SigningStore for SimSigningStore {
    fn promise(&self, size: u64, root: Root) -> BoxFuture<'static, Result<(), PromiseError>> {
        let promised = self.promise(size, root);
        if promised.is_ok() {
            self.witness.promised(self.node, size, root);
        }
        Box::pin(ready(promised))
    }

    fn keep(&self, size: u64, note: String) -> BoxFuture<'static, Result<(), SigningStoreError>> {
        self.inner.lock().notes.insert(size, note);
        Box::pin(ready(Ok(())))
    }

    fn diverged(
        &self,
        divergence: Divergence,
    ) -> BoxFuture<'static, Result<(), SigningStoreError>> {
        let Divergence { size, node, .. } = divergence;
        self.witness.violate(
            "cosigned",
            format!("node {} and node {node} have two roots of {size}", self.node),
        );
        Box::pin(ready(Ok(())))
    }
}

/// Holds a process's cosigner once it has been created.
#[derive(Clone, Debug, Default)]
pub(crate) struct CosignerSlot {
    cosigner: Arc<Mutex<Option<Cosigner>>>,
}

impl CosignerSlot {
    pub(crate) fn open(&self, cosigner: Cosigner) {
        *self.cosigner.lock() = Some(cosigner);
    }

    /// The handler for peer requests, all of which are for the cosigner. It holds a weak reference,
    /// because the cosigner holds the node, and the node holds this handler.
    pub(crate) fn answers(&self) -> PeerRequestHandler {
        let cosigner = Arc::downgrade(&self.cosigner);
        Arc::new(move |from, message| {
            let desk = cosigner.upgrade().map(|cosigner| Self { cosigner });
            let answer = desk.and_then(|desk| {
                let cosigner = desk.cosigner.lock();
                Some(cosigner.as_ref()?.answer(from, &message))
            });
            answer.unwrap_or_else(|| Box::pin(ready(Bytes::new())))
        })
    }
}
