//! Trusted issuers, whose JWTs authenticate workloads, OAuth clients or SSO users.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use tollbook_audit::record::RecordedWorkload;

use super::{List, Micros, TokenHash};
use crate::limits::ISSUER_NAME_BYTES;

/// The start of the placeholder token hash of a grant for an issuer. The issuer's name follows.
const PLACEHOLDER_PREFIX: &[u8; 32 - ISSUER_NAME_BYTES] = b"\0issuer:";

/// A command about trusted issuers. New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum IssuerCommand {
    /// Adds an issuer, or replaces its settings.
    Put {
        actor: String,
        name: String,
        settings: IssuerSettings,
        /// The expected current revision; 0 for a new issuer.
        expected: u64,
    },
    /// Removes an issuer. Its grants stay, but nothing can use them.
    Remove { actor: String, name: String },
    /// As [`super::Command::List`], for a caller that an issuer vouches for.
    List(List, IssuerProof),
}

/// What an issuer's JWTs are accepted for. Append variants, never reorder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IssuerUse {
    /// Bearer tokens on the data listener.
    #[default]
    Workload,
    /// The `private_key_jwt` assertions of one OAuth client, whose ID is their `iss` and `sub`.
    Client,
    /// An identity provider's ID-JAGs, which stand for SSO users. Such an issuer has no rules.
    IdJag,
}

/// Where an issuer's public keys come from. Append variants, never reorder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IssuerKeys {
    /// The `jwks_uri` of the issuer's `OpenID` Connect discovery document.
    Discovery,
    /// The URL of a JWKS.
    Url(String),
    /// Each key as the JSON of a JWK.
    Inline(Vec<String>),
}

/// Which JWTs of an issuer are accepted, and for which grants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuerSettings {
    /// The exact value of `iss`.
    pub issuer: String,
    #[serde(rename = "use")]
    pub usage: IssuerUse,
    /// `aud` must be, or contain, this value.
    pub audience: String,
    pub keys: IssuerKeys,
    /// The only CAs that are trusted when keys are fetched, as PEM.
    pub ca: Option<String>,
    /// The private networks from which keys may be fetched.
    pub networks: Vec<String>,
    /// The longest time from `iat` to `exp`.
    pub max_lifetime_seconds: u32,
    /// The first rule that matches decides.
    pub rules: Vec<IssuerRule>,
}

/// Gives one subject a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuerRule {
    /// The exact value of `sub`.
    pub subject: String,
    /// Further claims, by name or JSON Pointer, and the exact values that they must have.
    pub claims: BTreeMap<String, String>,
    /// The name of a grant that was created for this issuer.
    pub grant: String,
}

/// States that an issuer vouches for a caller, however the caller has proven that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuerProof {
    /// The trusted issuer's name.
    pub issuer: String,
    /// The issuer's revision when its rules were evaluated.
    pub revision: u64,
    pub subject: String,
    /// When the caller's token expires.
    #[serde(with = "crate::times::micros")]
    pub until: Micros,
}

/// How often one second's JWTs of a subject were rejected, although their issuer had signed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedWorkload {
    pub source: String,
    pub reason: String,
    /// The issuer's name.
    pub issuer: String,
    pub subject: String,
    pub count: u64,
}

impl IssuerUse {
    pub const ALL: [Self; 3] = [Self::Workload, Self::Client, Self::IdJag];

    /// The word in the API and in audit records.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Workload => "workload",
            Self::Client => "client",
            Self::IdJag => "id_jag",
        }
    }
}

impl IssuerSettings {
    /// The rules for one subject, in order.
    pub fn rules_of<'s>(&'s self, subject: &str) -> impl Iterator<Item = &'s IssuerRule> {
        self.rules.iter().filter(move |rule| rule.subject == subject)
    }
}

impl IssuerProof {
    /// What audit records say about the caller.
    #[must_use]
    pub fn recorded(&self) -> RecordedWorkload<'_> {
        RecordedWorkload { issuer: &self.issuer, subject: &self.subject }
    }
}

impl TokenHash {
    /// What a grant for this issuer stores in place of a token's hash. No token hashes to it.
    /// `None` if the name is empty or too long.
    #[must_use]
    pub fn of_issuer(name: &str) -> Option<Self> {
        let mut hash = [0; 32];
        let bytes = PLACEHOLDER_PREFIX.iter().chain(name.as_bytes());
        for (slot, byte) in hash.iter_mut().zip(bytes) {
            *slot = *byte;
        }
        Some(Self(hash)).filter(|hash| !name.is_empty() && hash.issuer() == Some(name))
    }

    /// The name from which [`Self::of_issuer`] made this value, if it did.
    #[must_use]
    pub fn issuer(&self) -> Option<&str> {
        let padded = self.0.strip_prefix(PLACEHOLDER_PREFIX)?;
        str::from_utf8(padded.split(|byte| *byte == 0).next()?).ok()
    }
}
