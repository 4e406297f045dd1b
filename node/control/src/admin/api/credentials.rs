//! Admin API types for stored credentials, their owners and their encryption keys.

use serde::{Deserialize, Serialize};
use zeroize::Zeroize as _;

use super::{Grant, NotRevoked, OwnerAccount};

/// A credential that the gate keeps, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    /// What servers name it by.
    pub name: String,
    /// The person it belongs to; none: it is everybody's.
    pub owner: Option<String>,
    /// 1, 2, 3, …
    pub version: u64,
    /// When it got this value.
    pub set: String,
    /// From whom: the public id of an admin token.
    pub actor: String,
}

/// A value to be kept.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CredentialValue {
    /// The secret.
    pub value: String,
}

impl std::fmt::Debug for CredentialValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CredentialValue(..)")
    }
}

impl Drop for CredentialValue {
    fn drop(&mut self) {
        self.value.zeroize();
    }
}

/// A value that is kept from here on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialSet {
    /// What servers name it by.
    pub name: String,
    /// The person it belongs to.
    pub owner: Option<String>,
    /// 1, 2, 3, …
    pub version: u64,
    /// Index of its record: calls whose intent stands behind it are sent with this value.
    pub record: u64,
    /// Nodes that have not applied it yet.
    pub not_yet: Vec<String>,
}

/// What a person has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// Who.
    pub name: String,
    /// Their grants, ended ones included.
    pub grants: Vec<Grant>,
    /// Their credentials.
    pub credentials: Vec<Credential>,
    /// The bytes that the person has received in the last day, by label.
    #[serde(default)]
    pub seen: std::collections::BTreeMap<String, u64>,
    /// The person's role on the admin plane.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<super::StaffRole>,
    /// None: the person has never signed in, and was not removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<OwnerAccount>,
}

/// A person who is cut off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRemoved {
    /// Who.
    pub name: String,
    /// How many grants were revoked.
    pub grants: usize,
    /// How many credentials were removed.
    pub credentials: usize,
    /// Tokens that are deleted here, and may still be valid at their issuers.
    #[serde(default)]
    pub not_revoked: NotRevoked,
    /// Index of the record behind which no call of theirs is admitted.
    pub record: u64,
    /// Nodes that have not applied it yet.
    pub not_yet: Vec<String>,
}

/// What seals credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealStatus {
    /// Whether this node opens them.
    pub opens: bool,
    /// Numbers of the data keys; two while values are sealed anew.
    pub keys: Vec<u32>,
    /// How many credentials there are.
    pub credentials: usize,
    /// Whether somebody has the recovery key.
    pub recovery_shown: bool,
}

/// The key for emergencies.
#[derive(Serialize, Deserialize)]
pub struct RecoveryKey {
    /// The secret.
    pub key: String,
}

impl std::fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RecoveryKey(..)")
    }
}
