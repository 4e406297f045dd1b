//! End-to-end tests of the cluster commands and the admin API. Each node is a real process with its
//! own data directory.
#![expect(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "a test that cannot set itself up must stop, and its files need no durability"
)]

#[cfg(test)]
mod aggregate;
#[cfg(test)]
mod authoring;
#[cfg(test)]
mod backups;
#[path = "../binary/mod.rs"]
mod binary;
#[cfg(test)]
mod canaries;
#[cfg(test)]
mod captured_node;
#[cfg(test)]
mod console;
#[cfg(test)]
mod declarative;
#[cfg(test)]
mod destinations;
#[cfg(test)]
mod grants;
#[cfg(test)]
mod help;
#[cfg(test)]
mod members;
#[path = "../cli_node/node.rs"]
mod node;
#[cfg(test)]
mod oauth;
#[cfg(test)]
mod outages;
#[cfg(test)]
mod payload_files;
#[cfg(test)]
mod prune;
#[cfg(test)]
mod retention;
#[cfg(test)]
mod senders;
#[cfg(test)]
mod sessions;
#[cfg(test)]
mod tools;
#[cfg(test)]
mod vault;
#[cfg(test)]
mod web;
