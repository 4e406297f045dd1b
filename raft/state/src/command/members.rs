//! Commands for cluster membership: founding nodes and joining nodes.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{JoinTokenId, Micros, TokenHash};

/// First command of a cluster. A second one is refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Genesis {
    /// C2SP origin line.
    pub origin: String,
    /// C2SP verifier key of the log.
    pub log_key: String,
    /// (node, C2SP verifier key of its cosigning key).
    pub members: Vec<(u32, String)>,
    /// Version of the program.
    pub software: String,
    /// Body of the last note of the log that this one continues.
    pub prior: Option<String>,
}

/// A token that one node may join with, once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JoinTokenPut {
    /// Who: the public id of the admin token.
    pub actor: String,
    /// Public id of the token.
    pub id: JoinTokenId,
    /// Hash of the token.
    pub hash: TokenHash,
    /// Not valid from this on, by the log's time. At most `limits::JOIN_TOKEN_US` ahead.
    #[serde(with = "crate::times::micros")]
    pub expires: Micros,
}

/// What a node says of itself to join.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Join {
    /// Public id of its token.
    pub id: JoinTokenId,
    /// Hash of its token.
    pub hash: TokenHash,
    /// What people call it; no two members share one.
    pub name: String,
    /// Where its peers reach it.
    pub peer_address: String,
    /// Where clients reach it.
    pub data_address: String,
    /// C2SP verifier key of its cosigning key; no two members share one.
    pub verifier_key: String,
    /// What its certificate is known by.
    pub certificate: [u8; 32],
}
