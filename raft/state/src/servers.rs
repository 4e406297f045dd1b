//! Upstream servers, their tool definitions and their credentials.

pub(crate) mod annotations;
pub(crate) mod connections;
pub(crate) mod credentials;
pub(crate) mod definitions;
mod first_lists;
pub(crate) mod inventory;
pub(crate) mod oauth_connections;
pub(crate) mod pinned_hashes;
pub(crate) mod software;
pub(crate) mod tool_table;
pub(crate) mod variants;
