//! Commands for grants and their tokens.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::{GrantId, Micros, RELEASE_1_1, RELEASE_2_0, ReachOrigin, ServerId, TokenHash};

/// Creates or updates a grant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GrantPut {
    pub actor: String,
    pub grant: GrantId,
    /// The grant's name.
    pub label: String,
    /// The user to whom the grant belongs.
    pub owner: Option<String>,
    pub server: ServerId,
    /// The name of a policy; `None` denies all calls.
    pub policy: Option<String>,
    pub token: TokenHash,
    #[serde(with = "crate::times::micros_option")]
    pub not_before: Option<Micros>,
    /// The grant is invalid from this time on.
    #[serde(with = "crate::times::micros_option")]
    pub expires: Option<Micros>,
    /// The expected current revision; 0 for a new grant.
    pub expected: u64,
}

/// Gives a grant a new token; the former one stays valid for a while. The same token again changes
/// nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GrantRotate {
    pub actor: String,
    pub grant: GrantId,
    /// Hash of the new token.
    pub token: TokenHash,
    /// When the former token expires, in replicated time. A past time invalidates it at once. At
    /// most `limits::TOKEN_OVERLAP_US` ahead.
    #[serde(with = "crate::times::micros")]
    pub overlap_until: Micros,
    /// The expected current revision; `None` skips the check.
    pub expected: Option<u64>,
}

/// An optional field of a grant. Variants are only appended, each with a cluster version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantOption {
    /// The trusted issuer whose JWTs are used in place of a token.
    Issuer(String),
    Requested(RequestedAccess),
    /// The grant has no user although its policies use data labels, so it counts them alone.
    Isolated(ReachOrigin),
}

impl GrantOption {
    pub(super) const fn version(&self) -> u16 {
        match self {
            Self::Issuer(_) | Self::Requested(_) => RELEASE_1_1,
            Self::Isolated(_) => RELEASE_2_0,
        }
    }
}

/// The approved access request from which an SSO grant has its policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestedAccess {
    pub reason: String,
    pub approver: String,
    /// From then on, the grant has only what the SSO rules give without a request.
    #[serde(with = "crate::times::micros")]
    pub until: Micros,
}

impl GrantPut {
    /// The issuer whose JWTs use the grant. Before [`super::RELEASE_1_1`], its name was stored in
    /// place of the token's hash.
    #[must_use]
    pub fn issuer_in<'a>(token: &'a TokenHash, options: &'a [GrantOption]) -> Option<&'a str> {
        let named = options.iter().find_map(|option| match option {
            GrantOption::Issuer(name) => Some(name.as_str()),
            GrantOption::Requested(_) | GrantOption::Isolated(_) => None,
        });
        named.or_else(|| token.issuer())
    }
}

impl TokenHash {
    /// What a grant with [`GrantOption::Issuer`] stores. No token hashes to it.
    pub const NONE_FOR_ISSUER: Self = Self(*b"tollbook: JWTs replace a token\0\0");

    /// The number of leading zero bytes that mark a placeholder, which only identifies a role.
    pub const UNUSABLE_ZEROS: usize = 16;

    /// Whether this can be the hash of a real token of a role, and not a placeholder.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        !self.0.starts_with(&[0; Self::UNUSABLE_ZEROS])
    }
}
