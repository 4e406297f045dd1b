//! OAuth in both directions. In `oauth`, the gateway is a client of upstream servers and of the
//! identity provider. In `sso`, it is the authorization server for AI clients.

pub mod oauth;
pub mod sso;
pub mod tickets;
