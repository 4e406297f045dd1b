//! Cluster management: joining, membership, status reports and requests between nodes.

pub mod bootstrap;
pub(crate) mod ca_rotation;
pub mod join_token;
pub mod joining;
pub(crate) mod membership;
pub(crate) mod rpc;
mod secret;
pub(crate) mod status;
