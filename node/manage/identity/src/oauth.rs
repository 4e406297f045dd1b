//! The gateway as an OAuth client, of the identity provider and of upstream servers' issuers.
//!
//! `tollbook-oauth` implements the protocol. `store` holds tokens as encrypted credentials, and
//! `broker` renews them and supplies them to calls.

pub(crate) mod asserted;
pub mod broker;
mod claims;
pub mod dpop;
pub(crate) mod id_token;
pub mod provider;
pub(crate) mod redirects;
pub mod rules;
pub mod store;
