//! Commands for grants that cover several servers.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{GrantId, ServerId};

/// A change of a grant's servers. New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartCommand {
    /// Adds a server to a grant that has a token.
    Add {
        actor: String,
        grant: GrantId,
        /// The grant's owner, who may not approve this change.
        owner: Option<String>,
        /// The server and its policy. With the grant's own ID, only the prefix is set.
        part: NewPart,
        /// The prefix of the server's tool names.
        prefix: String,
    },
    /// Removes a server from a grant that has a token.
    Remove { actor: String, grant: GrantId, server: ServerId },
    /// Sets the servers of a user's SSO grant for all servers, and creates the grants that are
    /// missing. A server whose grant was revoked is left out.
    SsoServers {
        /// The user.
        owner: String,
        /// The revision of the rules that were evaluated.
        rules: u64,
        /// The ID of the grant for all servers, if the user has none yet.
        grant: GrantId,
        /// The servers and policies that the rules allow.
        parts: Vec<NewPart>,
    },
}

/// One server of a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewPart {
    /// The ID for the part, if it does not exist yet.
    pub id: GrantId,
    pub server: ServerId,
    /// The policy's name; none denies all.
    pub policy: Option<String>,
}
