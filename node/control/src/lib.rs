//! A running node around its gate: configuration, directory, members, the signed log, the admin
//! API. Knows neither how a call is judged nor how it is sent.
//!
//! Start with `node.rs`.

pub mod admin;
mod audit_log;
mod background;
pub mod certificates;
pub mod cluster;
pub mod config;
mod counts;
pub mod dir;
pub mod doctor;
mod identity;
pub mod names;
pub mod node;
pub mod oauth;
pub mod offline;
pub mod process_log;
pub mod reload;
mod replay;
mod sso;
pub mod suggest;
mod tickets;
pub mod times;
mod vault;
pub mod version;
mod watchers;
pub mod witness;
