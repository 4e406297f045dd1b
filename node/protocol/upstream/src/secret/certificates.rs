//! Client certificates in the credential store.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use tollbook_commands::command::GrantId;

use super::{Reference, SecretError, Secrets, SentCredentials};
use crate::tls::ClientIdentity;

/// Parsed certificates by the name of their credential, each with the hash of its text. Parsing an
/// RSA key takes far longer than a call.
pub(super) type ParsedIdentities = Mutex<BTreeMap<String, (blake3::Hash, ClientIdentity)>>;

impl Secrets {
    /// The client certificate in a stored credential, which is added to `carried`.
    pub fn client_identity(
        &self,
        grant: &GrantId,
        reference: &Reference,
        carried: &mut SentCredentials,
    ) -> Result<ClientIdentity, SecretError> {
        let stored = self.kept(grant, reference)?;
        let name = reference.name();
        carried.push((name.to_owned(), stored.version));
        let hash = blake3::hash(stored.value.as_bytes());
        let mut parsed = self.identities.lock();
        if let Some((_, identity)) = parsed.get(name).filter(|(of, _)| *of == hash) {
            return Ok(identity.clone());
        }
        let identity = ClientIdentity::parse(stored.value.as_bytes());
        let identity = identity.map_err(|source| SecretError::Certificate(name.into(), source))?;
        parsed.insert(name.to_owned(), (hash, identity.clone()));
        Ok(identity)
    }
}
