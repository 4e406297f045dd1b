//! The payload secret. Each generation is an internal stored credential, so key rotation
//! re-encrypts it and a restore with keys carries it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use zeroize::Zeroizing;

use tollbook_gate::payload::{PayloadSecret, PayloadSecrets};
use tollbook_raft::Members;
use tollbook_state::command::{Command, VaultCommand};
use tollbook_state::{GATEWAY_ACTOR, payload_secret, sealed_by};
use tollbook_upstream::vault::{SealContext, VaultError};

use super::{RotateError, Vault, rotate};

/// Attempts to store a new secret, which must be encrypted again if the data key changes meanwhile.
const TRIES: usize = 3;

/// The generations that were decrypted, and the lock for creating the first.
#[derive(Default)]
pub(super) struct SecretCache {
    decrypted: RwLock<Vec<PayloadSecret>>,
    creating: tokio::sync::Mutex<()>,
}

/// The gateway's access to the payload secret.
#[derive(Debug)]
pub struct VaultSecrets {
    pub vault: Arc<Vault>,
    pub members: Members,
}

impl PayloadSecrets for VaultSecrets {
    fn secret(&self, generation: u32) -> Option<PayloadSecret> {
        self.vault.payload_secret(generation)
    }

    fn create(&self) -> BoxFuture<'_, Option<u32>> {
        Box::pin(async {
            // The node's background task reports a failure, once and not for each call.
            let created = self.vault.begin_payloads(&self.members, GATEWAY_ACTOR).await;
            created.ok()
        })
    }
}

/// The secret that a decrypted credential holds.
pub fn read_secret(generation: u32, value: &[u8]) -> Option<PayloadSecret> {
    let key = Zeroizing::new(value.try_into().ok()?);
    Some(PayloadSecret { generation, key })
}

impl Vault {
    /// `None` if there is no such generation, or this node cannot decrypt it.
    pub(crate) fn payload_secret(&self, generation: u32) -> Option<PayloadSecret> {
        let cache = &self.payload_secrets.decrypted;
        let is_it = |secret: &&PayloadSecret| secret.generation == generation;
        if let Some(secret) = cache.read().iter().rfind(is_it) {
            return Some(secret.clone());
        }
        let (row, credential) = self.replica.read(|state| {
            let credential = state.credential(None, &payload_secret(generation))?;
            Some((state.credentials.vault()?.clone(), credential.clone()))
        })?;
        let place =
            SealContext { vault: row.id, credential: credential.id, version: credential.version };
        let key = self.unwrapped(&row, sealed_by(&credential.sealed)?).ok()?;
        let secret = read_secret(generation, &key.open(&place, &credential.sealed).ok()?)?;
        cache.write().push(secret.clone());
        Some(secret)
    }

    /// Creates the data key and the payload secret where they are missing. Returns the newest
    /// generation.
    pub async fn begin_payloads(&self, members: &Members, actor: &str) -> Result<u32, RotateError> {
        let _alone = self.payload_secrets.creating.lock().await;
        if let Some(generation) = self.replica.read(|state| state.credentials.payload_generation())
        {
            return Ok(generation);
        }
        self.begin_data_key(members, actor).await?;
        self.put_payload_secret(1, actor).await
    }

    /// Creates the first data key, unless there is one.
    pub(crate) async fn begin_data_key(
        &self,
        members: &Members,
        actor: &str,
    ) -> Result<(), RotateError> {
        let is_missing = || self.replica.read(|state| state.credentials.vault().is_none());
        if is_missing()
            && let Err(error) = rotate(self, members, actor.to_owned(), false).await
            && is_missing()
        {
            return Err(error);
        }
        Ok(())
    }

    /// Starts a new generation, if there is one, so that leaked keys decrypt no later payload.
    pub async fn renew_payload_secret(&self, actor: &str) -> Result<(), RotateError> {
        if let Some(generation) = self.replica.read(|state| state.credentials.payload_generation())
        {
            self.put_payload_secret(generation.saturating_add(1), actor).await?;
        }
        Ok(())
    }

    /// It also succeeds if another node stores this generation first.
    async fn put_payload_secret(&self, generation: u32, actor: &str) -> Result<u32, RotateError> {
        let mut key = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *key).map_err(|_| VaultError::Random)?;
        for _ in 0..TRIES {
            let put = self.seal(actor, &payload_secret(generation), None, &*key, None)?;
            let put = Command::Vault(VaultCommand::CredentialPut(put));
            let result = self.replica.commit(&put).await?;
            let newest = self.replica.read(|state| state.credentials.payload_generation());
            if let Some(newest) = newest.filter(|newest| *newest >= generation) {
                return Ok(newest);
            }
            tracing::debug!(?result, "the payload secret was not stored");
        }
        Err(RotateError::PayloadSecret)
    }
}
