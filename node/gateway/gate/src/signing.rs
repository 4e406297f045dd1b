//! The keys that sign assertions and receipts, and their schedule.
//!
//! A new key is published before it signs, and an old one stays published after it has stopped. So
//! a server that caches the published keys rejects nothing during a rotation.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde_json::{Value, json};

use tollbook_raft::Replica;
use tollbook_state::{Credential, Micros, State};
use tollbook_upstream::jws::JwsKey;

/// How long a key stays published after its last signature.
const PUBLISHED_AFTER_US: u64 = 15 * 60 * 1_000_000;

/// Decrypts and creates signing keys.
pub trait SigningKeyStore: fmt::Debug + Send + Sync {
    /// None if this node cannot decrypt the credential of this name.
    fn open(&self, name: &str) -> Option<Arc<JwsKey>>;
    /// Creates the first key, unless there is one.
    fn create_first(&self) -> BoxFuture<'_, ()>;
}

/// The phase of a key's lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPhase {
    /// Published, but not signing yet.
    Pending,
    /// Published and signing.
    Active,
    /// No longer signing, but still published.
    Retiring,
    /// No longer published.
    Retired,
}

/// One stored key.
#[derive(Debug)]
pub struct ScheduledKey {
    /// The name of its credential.
    pub name: String,
    /// When it begins to sign.
    pub from: Micros,
    /// Its phase now.
    pub phase: KeyPhase,
}

/// Provides the keys that sign assertions and receipts.
#[derive(Debug)]
pub struct RequestSigner {
    pub replica: Replica,
    /// The private keys.
    pub store: Arc<dyn SigningKeyStore>,
    /// The issuer in all tokens: the log ID, which is the same on every node.
    pub issuer: Arc<str>,
}

/// The oldest key signs even before its time, since no other key can.
fn phase(is_oldest: bool, from: Micros, next: Option<Micros>, now: Micros) -> KeyPhase {
    match next.and_then(|next| now.0.checked_sub(next.0)) {
        Some(since) if since >= PUBLISHED_AFTER_US => KeyPhase::Retired,
        Some(_) => KeyPhase::Retiring,
        None if is_oldest || from <= now => KeyPhase::Active,
        None => KeyPhase::Pending,
    }
}

impl RequestSigner {
    /// All stored keys, oldest first.
    pub fn schedule(&self) -> Vec<ScheduledKey> {
        let now = self.replica.now();
        self.replica.read(|state| {
            let mut later = state.credentials.signing_keys().skip(1).map(|(from, _)| from);
            let one = |(at, (from, credential)): (usize, (Micros, &Credential))| ScheduledKey {
                name: credential.name.clone(),
                from: from.max(credential.set),
                phase: phase(at == 0, from, later.next(), now),
            };
            state.credentials.signing_keys().enumerate().map(one).collect()
        })
    }

    /// The key that signs now. The first one is created when it is needed.
    pub(crate) async fn active(&self) -> Option<Arc<JwsKey>> {
        let find = || self.schedule().into_iter().find(|key| key.phase == KeyPhase::Active);
        let mut key = find();
        if key.is_none() {
            self.store.create_first().await;
            key = find();
        }
        self.store.open(&key?.name)
    }

    /// The published keys as a JWKS. None if this node cannot decrypt one of them.
    pub(crate) async fn published(&self) -> Option<Value> {
        let is_awaited = |state: &State| {
            state.credentials.signing_keys().next().is_none()
                && state.servers.iter().any(|server| server.upstream.signs_requests())
        };
        // Another node may have created the first key, and signed with it, a moment ago.
        if self.replica.read(is_awaited) {
            self.replica.catch_up().await.ok()?;
        }
        let keys = self.schedule().into_iter().filter(|key| key.phase != KeyPhase::Retired);
        let keys = keys.map(|key| Some(self.store.open(&key.name)?.published()));
        Some(json!({"keys": keys.collect::<Option<Vec<_>>>()?}))
    }

    /// The current time for a token, in seconds since the Unix epoch.
    pub(crate) fn seconds(&self) -> u64 {
        self.replica.now().0 / 1_000_000
    }
}

#[cfg(test)]
mod tests {
    use super::KeyPhase::{Active, Pending, Retired, Retiring};
    use super::*;

    #[test]
    fn exactly_one_key_signs_and_it_is_published_before_and_after() {
        let first = Micros(10);
        let second = Micros(20);
        for (now, wanted) in [
            (9, [Active, Pending]),
            (19, [Active, Pending]),
            (20, [Retiring, Active]),
            (19 + PUBLISHED_AFTER_US, [Retiring, Active]),
            (20 + PUBLISHED_AFTER_US, [Retired, Active]),
        ] {
            let old = phase(true, first, Some(second), Micros(now));
            assert_eq!([old, phase(false, second, None, Micros(now))], wanted);
        }
    }
}
