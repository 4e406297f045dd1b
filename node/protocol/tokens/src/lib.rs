//! The tokens that clients and administrators present.

pub mod client_token;
pub mod fault;
pub mod files;
pub mod jwt;
pub mod keys;
pub mod signature;
pub mod token;
