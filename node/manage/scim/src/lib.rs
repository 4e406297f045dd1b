//! SCIM 2.0 (RFC 7643 and RFC 7644), through which an identity provider provisions users and
//! groups. This crate has the protocol. The state machine decides what a change means for access.

mod discovery;
mod error;
mod filter;
mod groups;
mod patch;
mod query;
mod removals;
mod schema;
mod service;
mod users;

pub use self::service::ScimService;

/// The path of the service on the SSO listener.
pub const BASE_PATH: &str = "/scim/v2";
