//! Commands that tie a token to its sender, and the names of the keys that sign requests.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use tollbook_audit::record::RecordedSender;

use super::{GrantId, Micros, SignInId, SignInTerms, TokenHash};

const SIGNING_PREFIX: &str = "signing:";

/// A command about sender-constrained tokens. New variants go at the end: the order is part of the
/// format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SenderCommand {
    /// Replaces the binding of a grant that has a token. Safe to repeat.
    Bind {
        actor: String,
        grant: GrantId,
        /// An empty binding lets the token work from anywhere.
        binding: SenderBinding,
    },
    /// As [`super::OAuthCommand::Redeem`], for a sign-in whose tokens work only with this key.
    Redeem {
        /// The JWK thumbprint of the client's key.
        key: String,
        /// The authorization code.
        id: SignInId,
        /// Must equal [`super::AuthorizationCode::proof`].
        proof: TokenHash,
        /// The ID of the grant, if there is none yet.
        grant: GrantId,
        /// The policy and the tokens.
        terms: SignInTerms,
    },
    /// Uses up a proof of possession. The result is `Conflict` if it is used or has expired.
    UseProof(UsedProof),
}

/// What the sender of a grant's token must prove. All conditions that are set must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SenderBinding {
    /// The client certificate's subject as in RFC 4514, or its SPIFFE ID.
    pub certificate: Option<String>,
    /// The client's address must be in one of these networks.
    pub networks: Vec<String>,
}

/// Identifies a proof of possession (RFC 9449). Both fields follow from its signed content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct UsedProof {
    /// When the proof expires, and can be garbage-collected.
    #[serde(with = "crate::times::micros")]
    pub until: Micros,
    /// A hash of the proof's key and ID.
    pub hash: [u8; 16],
}

/// What an intent records about its sender, beyond the token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SenderEvidence {
    /// The identity in the verified client certificate.
    pub certificate: Option<String>,
    /// The client's address was checked against the grant's networks.
    pub network: bool,
    /// The JWK thumbprint of the key that signed the proof of possession.
    pub dpop_key: Option<String>,
    /// The JWK thumbprint of the key that signs the call's receipt.
    pub receipt_key: Option<String>,
}

impl SenderBinding {
    /// Whether no condition is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.certificate.is_none() && self.networks.is_empty()
    }
}

impl SenderEvidence {
    pub fn recorded<'a>(&'a self, checks: Option<&'a str>) -> RecordedSender<'a> {
        RecordedSender {
            checks,
            certificate: self.certificate.as_deref(),
            dpop_key: self.dpop_key.as_deref(),
            receipt_key: self.receipt_key.as_deref(),
        }
    }

    /// The checks that the sender passed, joined by `+`.
    pub fn checks(&self) -> Option<String> {
        let all = [
            ("certificate", self.certificate.is_some()),
            ("dpop", self.dpop_key.is_some()),
            ("network", self.network),
        ];
        let passed = Vec::from_iter(all.into_iter().filter_map(|(name, is)| is.then_some(name)));
        (!passed.is_empty()).then(|| passed.join("+"))
    }
}

/// The name of the internal credential that holds the key which signs from this time on. Names
/// sort by time.
#[must_use]
pub fn signing_key_name(from: Micros) -> String {
    format!("{SIGNING_PREFIX}{:020}", from.0)
}

/// The time from which the key in the credential of this name signs.
pub fn signing_start(name: &str) -> Option<Micros> {
    name.strip_prefix(SIGNING_PREFIX)?.parse().ok().map(Micros)
}
