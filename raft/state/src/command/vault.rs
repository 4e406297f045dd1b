//! Commands for credentials and their encryption keys. Decrypting any of them needs a key that no
//! command contains.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

/// Random, for each time that a credential is made: a sealed value fits no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CredentialId(pub [u8; 16]);

/// Random, drawn with the first data key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct VaultId(pub [u8; 16]);

/// Gives a credential a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialPut {
    /// Who: the public id of the admin token.
    pub actor: String,
    /// Which one: a new id for a new credential, else the one that it has.
    pub credential: CredentialId,
    /// What servers name it by.
    pub name: String,
    /// The person it belongs to; none: it is everybody's.
    pub owner: Option<String>,
    /// The value, sealed for the version after `expected`.
    pub sealed: Vec<u8>,
    /// The version that it was sealed on, 0 for a new one.
    pub expected: u64,
}

/// Brings the next data key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaultKeyPut {
    /// Who: the public id of the admin token.
    pub actor: String,
    /// Which vault: a new id with the first key, else the one that there is.
    pub vault: VaultId,
    /// The key.
    pub key: WrappedDataKey,
    /// The key for emergencies, sealed by this data key.
    pub recovery: Vec<u8>,
    /// The recovery key is another one than before, which nobody was shown.
    pub leaked: bool,
}

/// A key that seals values, as others wrap it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedDataKey {
    /// 1, 2, 3, …
    pub number: u32,
    /// By the key of the nodes.
    pub wrapped: Vec<u8>,
    /// By the recovery key.
    pub recoverable: Vec<u8>,
}

/// One value sealed by another key, and else as it was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    /// Which credential.
    pub credential: CredentialId,
    /// Its version, which stays.
    pub version: u64,
    /// The value.
    pub sealed: Vec<u8>,
}

/// What changes credentials, or the keys that seal them. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VaultCommand {
    /// Gives a credential a value.
    CredentialPut(CredentialPut),
    /// Removes a credential.
    CredentialRemove {
        /// Who: the public id of the admin token.
        actor: String,
        /// Which one.
        name: String,
        /// The person it belongs to.
        owner: Option<String>,
    },
    /// Ends all grants of a person, and removes the person's credentials.
    OwnerRemove {
        /// Who: the public id of the admin token.
        actor: String,
        /// The person.
        owner: String,
    },
    /// Brings the next data key.
    KeyPut(VaultKeyPut),
    /// Values sealed by the newest data key in place of the one before.
    Reseal {
        /// At most `limits::RESEALED`.
        values: Vec<Resealed>,
    },
    /// Removes the data keys that seal nothing any more.
    Forget,
    /// The recovery key was shown to somebody.
    RecoveryShown {
        /// Who: the public id of the admin token.
        actor: String,
    },
}
