//! What the benchmarks in `bin` share.

pub mod measure;
