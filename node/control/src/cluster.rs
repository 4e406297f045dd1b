//! This node among others: how it joins, what it shows them, and how they ask each other.

pub(crate) mod asks;
pub(crate) mod authority;
pub mod bootstrap;
pub mod join_token;
pub mod joining;
pub(crate) mod membership;
mod secret;
pub(crate) mod status;
