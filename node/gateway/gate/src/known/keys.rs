//! The key of each holder of sets. It is derived from the payload secret and from random bytes in
//! the state, so deleting those bytes erases the values and makes their hashes meaningless.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;
use zeroize::Zeroizing;

use tollbook_audit::commitment::{commit as keyed_hash, value_hash, value_key_id};
use tollbook_policy::ValueKind;
use tollbook_raft::Replica;
use tollbook_state::command::{
    CallId, DayKey, HolderKey, KnownCommand, Micros, SealedDayKey, SealedValues, SetHolder,
    ValueHash,
};

use crate::payload::{PayloadCipher, PayloadSecret, PayloadSecrets};

/// Domain separation: with the random bytes, the input is longer than for a day's or a call's key.
const PURPOSE: &[u8] = b"tollbook known values v1";
/// Takes the place of a payload's path in the cipher.
const VALUE_PATH: &str = "known value";

/// Why a holder's key is not available.
#[derive(Clone, Copy, Debug, Error)]
pub enum ValueKeyError {
    #[error("this node cannot decrypt the key of the known values; see `tollbook seal status`")]
    Sealed,
    #[error("cannot store a key for the known values; check `tollbook status`, and try again")]
    NotStored,
}

/// Opens and creates keys. Its methods read the state, so never call one inside [`Replica::read`].
#[derive(Clone, Debug)]
pub struct ValueKeys {
    pub replica: Replica,
    pub secrets: Arc<dyn PayloadSecrets>,
}

impl ValueKeys {
    /// `None` if the holder has no key, and so no values.
    pub fn open(&self, holder: SetHolder) -> Result<Option<ValueKey>, ValueKeyError> {
        let stored = self.replica.read(|state| state.known.holder_key(holder));
        let open = |stored: HolderKey| {
            let secret =
                self.secrets.secret(stored.sealed.generation).ok_or(ValueKeyError::Sealed)?;
            Ok(ValueKey::derive(holder, stored, secret))
        };
        stored.map(open).transpose()
    }

    /// Creates the key if it is missing. The first key that any node creates is used by all.
    pub async fn obtain(&self, holder: SetHolder) -> Result<ValueKey, ValueKeyError> {
        if let Some(key) = self.open(holder)? {
            return Ok(key);
        }
        let generation = self.secrets.create().await;
        let secret =
            generation.and_then(|it| self.secrets.secret(it)).ok_or(ValueKeyError::Sealed)?;
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map_err(|_no_randomness| ValueKeyError::NotStored)?;
        let put = KnownCommand::KeyPut(holder, ValueKey::new(holder, secret, bytes).stored);
        if let Err(error) = self.replica.commit(&put.into()).await {
            tracing::warn!(%error, "a key for known values was not committed");
        }
        self.open(holder)?.ok_or(ValueKeyError::NotStored)
    }
}

/// Hashes and encrypts the values of one holder. Values must be in their normal form.
#[derive(Clone)]
pub struct ValueKey {
    pub holder: SetHolder,
    pub stored: HolderKey,
    secret: PayloadSecret,
    hashing: Zeroizing<[u8; 32]>,
}

impl fmt::Debug for ValueKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ValueKey({:?}, ..)", self.holder)
    }
}

impl ValueKey {
    pub fn new(holder: SetHolder, secret: PayloadSecret, bytes: [u8; 32]) -> Self {
        let sealed = SealedDayKey { generation: secret.generation, bytes };
        let mut key = Self::derive(holder, HolderKey { id: [0; 16], sealed }, secret);
        key.stored.id = value_key_id(&key.hashing);
        key
    }

    /// `secret` must have the generation that the stored key names.
    pub fn derive(holder: SetHolder, stored: HolderKey, secret: PayloadSecret) -> Self {
        let hashing = keyed_hash(&secret.key, &[PURPOSE, &stored.sealed.bytes].concat());
        Self { holder, stored, secret, hashing: Zeroizing::new(hashing) }
    }

    /// The key of the hashes in the audit log, for auditors. It decrypts nothing.
    pub fn hashing_key(&self) -> &[u8; 32] {
        &self.hashing
    }

    pub fn hash(&self, kind: ValueKind, value: &str) -> ValueHash {
        ValueHash(value_hash(&self.hashing, kind.name(), value))
    }

    /// Encrypts values for a set that may have at most `max`.
    pub fn seal<'v>(
        &self,
        set: &str,
        kind: ValueKind,
        until: Option<Micros>,
        max: u32,
        values: impl IntoIterator<Item = &'v str>,
    ) -> SealedValues {
        let cipher = self.cipher();
        let seal = |value: &str| {
            let hash = self.hash(kind, value);
            Some((hash, cipher.encrypt(VALUE_PATH, &padded(&hash), value.as_bytes())?.0.into()))
        };
        SealedValues {
            holder: self.holder,
            key: self.stored.id,
            set: set.into(),
            kind: kind.name().into(),
            until,
            max,
            values: values.into_iter().filter_map(seal).collect(),
        }
    }

    /// `None` unless this key encrypted a value with this hash.
    pub fn decrypt(&self, hash: &ValueHash, sealed: &[u8]) -> Option<String> {
        String::from_utf8(self.cipher().decrypt(VALUE_PATH, &padded(hash), sealed.to_vec())?).ok()
    }

    fn cipher(&self) -> PayloadCipher {
        PayloadCipher::new(&self.secret, &DayKey(self.stored.sealed.bytes), CallId([0; 16]))
    }
}

/// The hash serves as the cipher's commitment to the plaintext.
fn padded(hash: &ValueHash) -> [u8; 32] {
    std::array::from_fn(|at| hash.0.get(at).copied().unwrap_or(0))
}

/// The expiry of a value that is added now. Records state it in whole seconds.
pub(super) fn expiry(now: Micros, seconds: u32) -> Micros {
    Micros((now.0 / 1_000_000 + u64::from(seconds)).saturating_mul(1_000_000))
}
