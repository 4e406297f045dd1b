//! Tests of searches, exports and rechecks.
#![cfg(test)]

mod calls;
mod package;
mod recheck;
