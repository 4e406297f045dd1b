//! Cluster management: joining, membership, status reports and requests between nodes.

pub mod bootstrap;
pub mod ca_rotation;
pub mod join_token;
pub mod joining;
pub mod membership;
pub mod rpc;
mod secret;
pub mod status;
