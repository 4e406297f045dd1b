//! End-to-end tests of the cluster commands and the admin API. Each node is a real process with its
//! own data directory.
#![expect(
    clippy::disallowed_methods,
    reason = "a test's files and waits need no durability or node clock"
)]

#[cfg(test)]
mod aggregate;
#[cfg(test)]
mod authoring;
#[cfg(test)]
mod backups;
#[cfg(test)]
mod canaries;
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
mod secrets;
#[cfg(test)]
mod senders;
#[cfg(test)]
mod sessions;
#[cfg(test)]
mod tools;
#[cfg(test)]
mod vault;
