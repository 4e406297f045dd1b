//! Commands for grants and their tokens.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use super::{GrantId, Micros, ServerId, TokenHash};

/// Makes or changes a grant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GrantPut {
    /// Who: the public id of the admin token.
    pub actor: String,
    /// Which grant.
    pub grant: GrantId,
    /// What people call it.
    pub label: String,
    /// The person it belongs to.
    pub owner: Option<String>,
    /// The one server it is for.
    pub server: ServerId,
    /// Name of a policy; none denies all.
    pub policy: Option<String>,
    /// Hash of its token.
    pub token: TokenHash,
    /// Not valid before this.
    #[serde(with = "crate::times::micros_option")]
    pub not_before: Option<Micros>,
    /// Not valid from this on.
    #[serde(with = "crate::times::micros_option")]
    pub expires: Option<Micros>,
    /// The revision that the change was made on, 0 for a new grant.
    pub expected: u64,
}

/// Gives a grant a new token; the former one stays valid for a while. The same token again changes
/// nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GrantRotate {
    /// Who: the public id of the admin token.
    pub actor: String,
    /// Which grant.
    pub grant: GrantId,
    /// Hash of the new token.
    pub token: TokenHash,
    /// The former token is valid before this, by the log's time; a time that is past ends it at
    /// once. At most `limits::TOKEN_OVERLAP_US` ahead.
    #[serde(with = "crate::times::micros")]
    pub overlap_until: Micros,
    /// The revision that it was decided on; none: whatever it is.
    pub expected: Option<u64>,
}
