//! Everything that manages a node: configuration, data directory, cluster membership, audit log
//! signing and the admin API. Policy evaluation and call forwarding are in other crates.
//!
//! Start with `node.rs`.

pub mod admin;
mod audit_log;
mod background;
pub mod certificates;
pub mod client_certificates;
pub mod cluster;
pub mod config;
mod counts;
mod deliveries;
pub mod dir;
pub mod doctor;
mod identity;
mod monitoring;
pub mod names;
pub mod node;
pub mod oauth;
pub mod offline;
pub mod payload;
pub mod payload_reader;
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
