//! Decrypts captured payloads, on a running node or from a backup's state.

pub mod day_key_encryption;
pub mod setup;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use thiserror::Error;
use uuid::Uuid;

use tollbook_audit::commitment::{Openings, commit};
use tollbook_audit::read::RecordView;
use tollbook_gate::commitments::day_of;
use tollbook_gate::day_keys;
use tollbook_gate::known::ValueKey;
use tollbook_gate::payload::{PayloadCipher, PayloadSecret, generation_of};
use tollbook_state::command::{CallId, DayKey, GrantId, SealedDayKey, SetHolder};
use tollbook_state::{State, StoredDayKey};
use tollbook_upstream::vault::VaultError;

use crate::vault::Vault;

/// How many keys of past days a decryptor remembers.
const CACHED_KEYS: usize = 65_536;

/// What a record says about its payload.
#[derive(Clone, Copy, Debug)]
pub struct PayloadOf<'a> {
    /// The grant's ID, as records spell it.
    pub grant: &'a str,
    /// The call's ID, as records spell it.
    pub call: &'a str,
    /// `args`, `params` or `reply`.
    pub path: &'a str,
    /// The record's commitment under that path.
    pub commitment: [u8; 32],
}

impl<'a> PayloadOf<'a> {
    /// None if the record commits to no payload.
    #[must_use]
    pub fn of(record: &RecordView<'a>) -> Option<Self> {
        let (path, commitment) = record.payload_commitment()?;
        Some(Self { grant: record.grant?.raw(), call: record.call?.raw(), path, commitment })
    }
}

/// A decrypted payload that matches its record's commitment.
pub struct Plaintext {
    /// Its exact bytes.
    pub value: Vec<u8>,
    /// Lets anyone check the value against the commitment.
    pub opening: [u8; 32],
}

impl fmt::Debug for Plaintext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Plaintext(..)")
    }
}

/// Why a payload cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NotDecrypted {
    /// The grant's key for that day is gone.
    #[error("the key for this grant and day was erased")]
    Erased,
    /// The payload secret is missing, or its data key is.
    #[error("the key that decrypts payloads is not available; see `tollbook seal status`")]
    NoKey,
    /// The ciphertext is not the one of this record.
    #[error("the payload was changed, or belongs to another record")]
    Changed,
    /// Its format is unknown.
    #[error("the payload was written by a newer version of Tollbook")]
    Newer,
}

impl NotDecrypted {
    /// The name in JSON output.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Erased => "erased",
            Self::NoKey => "no_key",
            Self::Changed => "changed",
            Self::Newer => "newer",
        }
    }
}

/// Holds, or looks up, the two keys that a payload needs.
#[derive(Debug)]
pub struct Decryptor(KeySource);

enum KeySource {
    /// Day keys are looked up for each payload, so that an erasure also stops a running reader.
    Node(Arc<Vault>, Mutex<HashMap<(GrantId, u32), SealedDayKey>>),
    Backup(Vec<PayloadSecret>, Box<State>),
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeySource(..)")
    }
}

impl Decryptor {
    /// With the keys of a running node.
    pub fn live(vault: Arc<Vault>) -> Self {
        Self(KeySource::Node(vault, Mutex::default()))
    }

    /// Decrypts without a node, from a backup's keys and the payload secrets that unlock them.
    pub fn offline(state: &State, secrets: Vec<PayloadSecret>) -> Self {
        Self(KeySource::Backup(secrets, Box::new(state.clone())))
    }

    /// Decrypts a payload, and checks it against the record's commitment.
    pub fn decrypt(
        &self,
        of: &PayloadOf<'_>,
        ciphertext: Vec<u8>,
    ) -> Result<Plaintext, NotDecrypted> {
        let grant = of.grant.as_bytes().try_into().ok().map(GrantId);
        let call = Uuid::try_parse(of.call).map(|call| CallId(call.into_bytes()));
        let (grant, call) = grant.zip(call.ok()).ok_or(NotDecrypted::Changed)?;
        let day_key = self.day_key(grant, day_of(&call))?;
        let generation = match generation_of(&ciphertext) {
            Ok(generation) => generation,
            Err(VaultError::Newer) => return Err(NotDecrypted::Newer),
            Err(_) => return Err(NotDecrypted::Changed),
        };
        let secret = self.secret(generation).ok_or(NotDecrypted::NoKey)?;
        let cipher = PayloadCipher::new(&secret, &day_key, call);
        let opening = Openings::new(&day_key.0, of.call).of(of.path);
        let value = cipher.decrypt(of.path, &of.commitment, ciphertext);
        let value = value.filter(|value| commit(&opening, value) == of.commitment);
        let value = value.ok_or(NotDecrypted::Changed)?;
        Ok(Plaintext { value, opening })
    }

    /// Blocks while it reads the key of a past day from disk.
    pub fn day_key(&self, grant: GrantId, day: u32) -> Result<DayKey, NotDecrypted> {
        let stored = self.read(|state| state.day_keys.get(&grant, day));
        let mut stored = stored.ok_or(NotDecrypted::Erased)?;
        if stored == StoredDayKey::OnDisk {
            let sealed = self.read_from_disk(grant, day);
            stored = StoredDayKey::Sealed(sealed.ok_or(NotDecrypted::NoKey)?);
        }
        let key = day_keys::open(stored, (grant, day), |generation| self.secret(generation));
        key.ok_or(NotDecrypted::NoKey)
    }

    /// Reads the node's or the backup's state.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        match &self.0 {
            KeySource::Node(vault, _) => vault.replica().read(read),
            KeySource::Backup(_, state) => read(state),
        }
    }

    /// The key of a holder's known values. `None` if it was erased or cannot be opened.
    pub(crate) fn value_key(&self, holder: SetHolder) -> Option<ValueKey> {
        let stored = self.read(|state| state.known.holder_key(holder))?;
        Some(ValueKey::derive(holder, stored, self.secret(stored.sealed.generation)?))
    }

    fn read_from_disk(&self, grant: GrantId, day: u32) -> Option<SealedDayKey> {
        let KeySource::Node(vault, cache) = &self.0 else {
            return None;
        };
        if let Some(sealed) = cache.lock().get(&(grant, day)) {
            return Some(*sealed);
        }
        let read = vault.replica().stored().day_key(grant, day);
        let read = read.inspect_err(|error| tracing::warn!(%error, "cannot read a day key"));
        let sealed = read.ok()?;
        let mut cache = cache.lock();
        if cache.len() >= CACHED_KEYS {
            cache.clear();
        }
        cache.insert((grant, day), sealed);
        Some(sealed)
    }

    fn secret(&self, generation: u32) -> Option<PayloadSecret> {
        match &self.0 {
            KeySource::Node(vault, _) => vault.payload_secret(generation),
            KeySource::Backup(all, _) => all.iter().find(|it| it.generation == generation).cloned(),
        }
    }
}
