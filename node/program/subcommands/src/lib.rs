//! The commands of the `tollbook` binary, and its demo. The node itself is implemented in the other
//! crates.

pub mod backup;
mod call_details;
pub mod commands;
pub mod demo;
mod dev;
pub mod dev_gateway;
mod dev_home;
mod local_nodes;
mod sample_workload;
pub mod scenario;
pub mod serve;

use tollbook_connect::browser;
pub use tollbook_connect::client;
