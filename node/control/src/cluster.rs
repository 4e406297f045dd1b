//! This node among others: how it joins, what it shows them, and how they ask each other.

pub mod bootstrap;
pub(crate) mod ca_rotation;
pub mod join_token;
pub mod joining;
pub(crate) mod membership;
pub(crate) mod rpc;
mod secret;
pub(crate) mod status;
