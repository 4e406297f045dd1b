//! The keys that sign assertions and receipts. Each is an internal stored credential.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use tollbook_gate::signing::SigningKeyStore;
use tollbook_raft::Members;
use tollbook_state::command::{Command, CredentialId, GrantId, VaultCommand, signing_key_name};
use tollbook_state::{GATEWAY_ACTOR, Micros};
use tollbook_upstream::jws::JwsKey;
use tollbook_upstream::secret::Reference;
use tollbook_upstream::vault::VaultError;
use tollbook_upstream::with_causes;

use super::{RotateError, Vault};

/// Attempts to store a new key, which must be encrypted again if the data key changes meanwhile.
const TRIES: usize = 3;

/// The gateway's access to the signing keys.
#[derive(Debug)]
pub struct VaultSigningKeys {
    vault: Arc<Vault>,
    members: Members,
    parsed: Mutex<BTreeMap<CredentialId, Arc<JwsKey>>>,
    creating: tokio::sync::Mutex<()>,
}

impl VaultSigningKeys {
    pub fn new(vault: Arc<Vault>, members: Members) -> Self {
        Self { vault, members, parsed: Mutex::default(), creating: tokio::sync::Mutex::default() }
    }
}

impl SigningKeyStore for VaultSigningKeys {
    fn open(&self, name: &str) -> Option<Arc<JwsKey>> {
        let id = self.vault.version(name, None)?.id;
        if let Some(key) = self.parsed.lock().get(&id) {
            return Some(Arc::clone(key));
        }
        let stored = self.vault.value(&GrantId([0; 12]), &Reference::Stored(name.to_owned()));
        let key = Arc::new(JwsKey::parse(str::from_utf8(stored.ok()??.value.as_bytes()).ok()?)?);
        self.parsed.lock().insert(id, Arc::clone(&key));
        Some(key)
    }

    fn create_first(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let _alone = self.creating.lock().await;
            if self.vault.replica.read(|state| state.credentials.signing_keys().next().is_some()) {
                return;
            }
            // All nodes give the first key the same name, so only one of them stores it.
            if let Err(error) =
                self.vault.add_signing_key(&self.members, GATEWAY_ACTOR, Micros(0)).await
            {
                tracing::warn!(error = %with_causes(&error), "cannot create the signing key");
            }
        })
    }
}

impl Vault {
    /// Stores a new key that signs from this time on, unless there is one.
    pub async fn add_signing_key(
        &self,
        members: &Members,
        actor: &str,
        from: Micros,
    ) -> Result<(), RotateError> {
        self.begin_data_key(members, actor).await?;
        let name = signing_key_name(from);
        let key = JwsKey::generate().ok_or(VaultError::Random)?;
        for _ in 0..TRIES {
            let put = self.seal(actor, &name, None, key.as_bytes(), None)?;
            self.replica.commit(&Command::Vault(VaultCommand::CredentialPut(put))).await?;
            if self.version(&name, None).is_some() {
                return Ok(());
            }
        }
        Err(RotateError::SigningKey)
    }
}
