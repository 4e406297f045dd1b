//! Data key rotation. Every member first proves that it can decrypt the new key. The key then
//! encrypts new values, and existing values are re-encrypted entry by entry. A node may die at any
//! point: the leader resumes from the stored rows.

use std::collections::HashSet;
use std::sync::Arc;

use thiserror::Error;

use tollbook_gate::gateway::Gateway;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_raft::{CommitError, LinkError, Members, NodeId};
use tollbook_state::command::{
    Command, CredentialId, Resealed, VaultCommand, VaultId, VaultKeyPut, WrappedDataKey,
};
use tollbook_state::{CommandResult, VaultRow, limits, sealed_by};
use tollbook_upstream::vault::{DataKey, SealContext, VaultError};

use super::keys::by;
use super::{VAULT_CHECK_EVERY, Vault, proof};
use crate::dir::DirError;
use crate::seal_plugin::SealPluginError;

/// Why a key was not created or rotated.
#[derive(Debug, Error)]
pub enum RotateError {
    #[error(
        "the key rotation was not confirmed and may or may not have happened; see `tollbook seal \
         status`"
    )]
    Commit(#[from] CommitError),
    #[error("credentials are still being re-encrypted with the newest key; try again later")]
    Busy,
    #[error("cannot store the key-encryption key")]
    Dir(#[from] DirError),
    #[error(
        "this node's key-encryption key comes from `[seal] key`; on each node, put a new key \
         before the current one there, restart the nodes one at a time, and run this again"
    )]
    KeyGiven,
    #[error(
        "cannot store the secret that encrypts payloads; if the credential store is full, remove a \
         credential, then try again"
    )]
    PayloadSecret,
    /// The signing key was not stored.
    #[error("the signing key was not stored; check the credential limits, and try again")]
    SigningKey,
    #[error("`[seal] program` did not return a wrapped key")]
    Plugin(#[from] SealPluginError),
    #[error("node {node} cannot decrypt the new data key: {reason}")]
    Refused { node: NodeId, reason: String },
    #[error("node {node} is not responding; try again when it is back, or remove it")]
    Silent { node: NodeId, source: LinkError },
    #[error("this node cannot use the data keys for credentials")]
    Vault(#[from] VaultError),
}

/// The encryption context of the recovery key, which is encrypted like a credential.
pub(super) const fn recovery_place(vault: VaultId) -> SealContext {
    SealContext { vault, credential: CredentialId([0; 16]), version: 0 }
}

/// Activates a new data key, or the first one. With `leaked`, no current key may give access to the
/// new one, so the key-encryption key and the recovery key are replaced too.
pub async fn rotate(
    vault: &Vault,
    members: &Members,
    actor: String,
    leaked: bool,
) -> Result<u32, RotateError> {
    let row = vault.replica.read(|state| state.credentials.vault().cloned());
    if row.as_ref().is_some_and(|row| row.keys.len() > 1) {
        return Err(RotateError::Busy);
    }
    let former = row.as_ref().map(|row| vault.former(row)).transpose()?;
    let next = former.as_ref().map_or(1, |(key, _)| key.number.saturating_add(1));
    let recovery = match former {
        Some((_, recovery)) if !leaked => recovery,
        Some(_) | None => Token::generate(TokenClass::Recovery).map_err(|_| VaultError::Random)?,
    };
    if leaked {
        vault.keys.replace(row.as_ref())?;
    }
    let id = match row {
        Some(row) => row.id,
        None => new_id()?,
    };
    let key = DataKey::generate(next)?;
    let wrapped = vault.keys.wrap(&id, &key).await?;
    let seal_key = vault.keys.key_for_peers();
    proof::ask_all(members, &id, &wrapped, &key, seal_key.as_ref()).await?;
    vault.remember(&wrapped, &key);
    let put = key_put(actor, id, &key, wrapped, &recovery, leaked)?;
    let put = Command::Vault(VaultCommand::KeyPut(put));
    let result = vault.replica.commit(&put).await?;
    // Any other result means that a concurrent rotation came first.
    let is_put = matches!(result, CommandResult::Put { .. });
    is_put.then_some(next).ok_or(RotateError::Busy)
}

pub fn new_id() -> Result<VaultId, VaultError> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|_| VaultError::Random)?;
    Ok(VaultId(id))
}

/// Builds the command that activates a data key.
pub fn key_put(
    actor: String,
    vault: VaultId,
    key: &DataKey,
    wrapped: Vec<u8>,
    recovery: &Token,
    leaked: bool,
) -> Result<VaultKeyPut, VaultError> {
    Ok(VaultKeyPut {
        actor,
        vault,
        key: WrappedDataKey {
            number: key.number,
            wrapped,
            recoverable: by(recovery).wrap(&vault, key)?,
        },
        recovery: key.seal(&recovery_place(vault), recovery.expose().as_bytes())?,
        leaked,
    })
}

impl Vault {
    /// The recovery key, which unwraps the data key without a key-encryption key.
    pub fn recovery_key(&self) -> Result<String, VaultError> {
        let row = self.replica.read(|state| state.credentials.vault().cloned());
        let (_, recovery) = self.former(&row.ok_or(VaultError::Closed)?)?;
        Ok(recovery.expose().to_owned())
    }

    /// The newest data key, and the recovery key.
    fn former(&self, row: &VaultRow) -> Result<(DataKey, Token), VaultError> {
        let newest = row.newest().ok_or(VaultError::Closed)?;
        let key = self.unwrapped(row, newest)?;
        let text = key.open(&recovery_place(row.id), &row.recovery)?;
        let text = std::str::from_utf8(&text).map_err(|_| VaultError::Closed)?;
        let recovery = Token::parse_as(TokenClass::Recovery, text);
        Ok((key, recovery.map_err(|_| VaultError::Closed)?))
    }

    /// Re-encrypts the next batch of values that an older key encrypts. Values that cannot be
    /// decrypted are logged once and added to `damaged`, so that they do not block the others.
    fn next_values(&self, damaged: &mut UndecryptableValues) -> Result<Vec<Resealed>, VaultError> {
        let (row, newest) = self.sealing()?;
        for key in &row.keys {
            self.unwrapped(&row, key.number)?;
        }
        let old: Vec<_> = self.replica.read_copy(|state| {
            let old = state.sealed_values();
            let old = old.filter(|(.., sealed)| sealed_by(sealed) != Some(newest.number));
            let old = old.filter(|(id, version, _)| !damaged.contains(&(*id, *version)));
            let mut bytes = 0;
            old.take(limits::RESEALED)
                .take_while(|(.., sealed)| {
                    let has_room = bytes < limits::APPROVAL_BYTES;
                    bytes += sealed.len();
                    has_room
                })
                .map(|(id, version, sealed)| (id, version, sealed.to_vec()))
                .collect()
        });
        let mut renewed = Vec::new();
        for (credential, version, sealed) in old {
            let place = SealContext { vault: row.id, credential, version };
            let key = self.unwrapped(&row, sealed_by(&sealed).unwrap_or_default());
            let Ok(value) = key.and_then(|key| key.open(&place, &sealed)) else {
                let one = self.replica.read(|state| state.credentials.get(&credential).cloned());
                let (name, owner) = one.map(|one| (one.name, one.owner)).unzip();
                tracing::warn!(
                    credential = name,
                    owner = owner.flatten(),
                    "a damaged credential keeps the previous data key in use; set it again or \
                     remove it"
                );
                damaged.insert((credential, version));
                continue;
            };
            renewed.push(Resealed {
                credential,
                version,
                sealed: newest.seal_large(&place, &value)?,
            });
        }
        Ok(renewed)
    }

    /// The next command of a key rotation, if there is one.
    fn next_step(
        &self,
        damaged: &mut UndecryptableValues,
    ) -> Result<Option<VaultCommand>, VaultError> {
        let values = self.next_values(damaged)?;
        if !values.is_empty() {
            return Ok(Some(VaultCommand::Reseal { values }));
        }
        let is_done = self.replica.read_copy(|state| {
            let newest = state.credentials.vault().and_then(VaultRow::newest);
            state.sealed_values().all(|(.., sealed)| sealed_by(sealed) == newest)
        });
        Ok(is_done.then_some(VaultCommand::Forget))
    }
}

/// Values that cannot be decrypted, by credential and version.
type UndecryptableValues = HashSet<(CredentialId, u64)>;

/// On the leader, re-encrypts all values with the newest data key, and then removes the previous
/// key. Runs until the node stops.
pub async fn reencrypt_after_rotation(vault: Arc<Vault>, gateway: Arc<Gateway>) {
    let mut damaged = UndecryptableValues::new();
    loop {
        let is_changing = gateway
            .replica
            .read(|state| state.credentials.vault().is_some_and(|row| row.keys.len() > 1));
        if is_changing && gateway.members.status().leads {
            match vault.next_step(&mut damaged) {
                Ok(Some(step)) => match gateway.replica.commit(&Command::Vault(step)).await {
                    Ok(_) => continue,
                    Err(error) => tracing::warn!(%error, "cannot re-encrypt the credentials yet"),
                },
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "this node cannot re-encrypt the credentials"),
            }
        }
        if gateway.health.stops_within(VAULT_CHECK_EVERY).await {
            return;
        }
    }
}
