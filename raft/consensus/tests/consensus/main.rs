//! Tests of consensus through its public API: on simulated disks and networks, and on real ones.
#![cfg(test)]
#![expect(clippy::disallowed_methods, reason = "a test's tasks end with its runtime")]

mod backfill;
mod common;
mod cosign;
mod cosigners;
mod divergence;
mod late_join;
mod power;
#[cfg(feature = "rocksdb")]
mod process_kills;
mod quic;
mod refusals;
mod three_nodes;
mod wires;
