//! Decrypts captured payloads, on a running node or from a backup's state.

pub(crate) mod setup;

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use thiserror::Error;
use uuid::Uuid;

use tollbook_audit::commitment::{Openings, commit};
use tollbook_audit::read::RecordView;
use tollbook_gate::commitments::day_of;
use tollbook_gate::payload::{PayloadCipher, PayloadSecret, generation_of};
use tollbook_state::State;
use tollbook_state::command::{CallId, DayKey, GrantId};
use tollbook_upstream::vault::VaultError;

use crate::vault::Vault;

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
        Some(Self {
            grant: record.grant?.raw(),
            call: record.call?.raw(),
            path,
            commitment,
        })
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
    Node(Arc<Vault>),
    Backup(Vec<PayloadSecret>, HashMap<(GrantId, u32), DayKey>),
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeySource(..)")
    }
}

impl Decryptor {
    /// With the keys of a running node.
    pub(crate) const fn live(vault: Arc<Vault>) -> Self {
        Self(KeySource::Node(vault))
    }

    /// With the day keys in a backup's state.
    pub(crate) fn offline(state: &State, secrets: Vec<PayloadSecret>) -> Self {
        let day_keys = state
            .day_keys()
            .map(|(grant, day, key)| ((grant, day), key));
        Self(KeySource::Backup(secrets, day_keys.collect()))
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
        let day_key = self.day_key(grant, day_of(&call));
        let day_key = day_key.ok_or(NotDecrypted::Erased)?;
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

    fn day_key(&self, grant: GrantId, day: u32) -> Option<DayKey> {
        match &self.0 {
            KeySource::Node(vault) => vault.replica().read(|it| it.day_key(&grant, day).copied()),
            KeySource::Backup(_, day_keys) => day_keys.get(&(grant, day)).copied(),
        }
    }

    fn secret(&self, generation: u32) -> Option<Cow<'_, PayloadSecret>> {
        match &self.0 {
            KeySource::Node(vault) => vault.payload_secret(generation).map(Cow::Owned),
            KeySource::Backup(secrets, _) => {
                let found = secrets.iter().find(|it| it.generation == generation);
                found.map(Cow::Borrowed)
            }
        }
    }
}
