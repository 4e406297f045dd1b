//! Restores credentials: decrypts them with the lost cluster's keys and encrypts them with the new
//! cluster's.

use zeroize::Zeroizing;

use tollbook_control::payload::Decryptor;
use tollbook_control::vault::{by, key_put, new_id, read_secret};
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{Command, CredentialId, CredentialPut, VaultCommand};
use tollbook_state::{Credential, State, sealed_by};
use tollbook_upstream::vault::{DataKey, SealContext, VaultError};

use super::ACTOR;

/// A key that decrypts a backup's credentials.
#[derive(Clone, Debug)]
pub enum RestoreKey {
    /// The recovery key.
    Recovery(Token),
    /// The keys from a lost node's `keys/seal.key`.
    Seal(Vec<Token>),
}

/// A decrypted credential.
pub(super) struct OpenedCredential {
    name: String,
    owner: Option<String>,
    value: Zeroizing<Vec<u8>>,
}

/// Decrypts all credentials.
pub(super) fn open(state: &State, opens: &RestoreKey) -> Result<Vec<OpenedCredential>, VaultError> {
    open_some(state, opens, state.credentials.iter().filter(|one| one.has_value()))
}

impl RestoreKey {
    /// Decrypts payloads with the keys in a backup's state. Fails for another cluster's key.
    pub fn decryptor(&self, state: &State) -> Result<Decryptor, VaultError> {
        let mut secrets = Vec::new();
        for one in state.credentials.iter().filter(|one| one.has_value()) {
            if let Some(generation) = one.payload_generation() {
                let opened = open_some(state, self, [one].into_iter())?.pop();
                let secret = opened.and_then(|opened| read_secret(generation, &opened.value));
                secrets.push(secret.ok_or(VaultError::Closed)?);
            }
        }
        Ok(Decryptor::offline(state, secrets))
    }
}

fn open_some<'s>(
    state: &State,
    opens: &RestoreKey,
    credentials: impl Iterator<Item = &'s Credential>,
) -> Result<Vec<OpenedCredential>, VaultError> {
    let Some(row) = state.credentials.vault() else {
        return Ok(Vec::new());
    };
    let unwrapped = |number| {
        let key = row.keys.iter().find(|key| Some(key.number) == number)?;
        match opens {
            RestoreKey::Recovery(token) => by(token).unwrap(&row.id, &key.recoverable).ok(),
            RestoreKey::Seal(tokens) => {
                let mut opened = tokens.iter().map(|token| by(token).unwrap(&row.id, &key.wrapped));
                opened.find_map(Result::ok)
            }
        }
    };
    let keys: Vec<DataKey> =
        row.keys.iter().filter_map(|key| unwrapped(Some(key.number))).collect();
    let opened = credentials.map(|one| {
        let by = sealed_by(&one.sealed);
        let key = keys.iter().find(|key| Some(key.number) == by);
        let place = SealContext { vault: row.id, credential: one.id, version: one.version };
        Ok(OpenedCredential {
            name: one.name.clone(),
            owner: one.owner.clone(),
            value: key.ok_or(VaultError::Closed)?.open(&place, &one.sealed)?,
        })
    });
    opened.collect()
}

/// Commands that give a new cluster its first data key, and these credentials encrypted with it.
pub(super) fn seal(all: &[OpenedCredential], seal_key: &Token) -> Result<Vec<Command>, VaultError> {
    let vault = new_id()?;
    let key = DataKey::generate(1)?;
    let recovery = Token::generate(TokenClass::Recovery).map_err(|_| VaultError::Random)?;
    let wrapped = by(seal_key).wrap(&vault, &key)?;
    let put = key_put(ACTOR.to_owned(), vault, &key, wrapped, &recovery, false)?;
    let mut commands = vec![Command::Vault(VaultCommand::KeyPut(put))];
    for one in all {
        let credential = CredentialId(new_id()?.0);
        let place = SealContext { vault, credential, version: 1 };
        commands.push(Command::Vault(VaultCommand::CredentialPut(CredentialPut {
            actor: ACTOR.to_owned(),
            credential,
            name: one.name.clone(),
            owner: one.owner.clone(),
            sealed: key.seal(&place, &one.value)?,
            expected: 0,
        })));
    }
    Ok(commands)
}

/// The names of the credentials that users have set, as `name` or `user/name`.
pub(super) fn names(state: &State, is_wanted: impl Fn(&Credential) -> bool) -> Vec<String> {
    let names =
        state.credentials.iter().filter(|one| !one.is_internal() && is_wanted(one)).map(|one| {
            match &one.owner {
                Some(owner) => format!("{owner}/{}", one.name),
                None => one.name.clone(),
            }
        });
    let mut names: Vec<String> = names.collect();
    names.sort_unstable();
    names
}
