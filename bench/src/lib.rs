//! Benchmarks of policy decisions, Tollbook's and others'. They report and enforce no threshold.
//!
//! Each [`Contender`] takes the raw body of a call and returns whether it is allowed. The
//! implementations in a table must agree on every decision, and are then timed in interleaved
//! rounds.

#![expect(clippy::print_stdout, reason = "tables are what its programs are for")]

pub mod body;
pub mod chart;
pub mod contenders;
pub mod large;
pub mod measure;
pub mod policy;
pub mod table;

pub use crate::measure::Contender;
