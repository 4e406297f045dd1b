//! Connects to a node from outside: the client of the admin API, and the bridge between a stdio
//! client and the gateway.

pub mod browser;
pub mod client;
pub mod connect;
pub mod mcp_client;
pub mod token_file;
