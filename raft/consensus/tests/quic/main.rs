//! Tests the transport over real UDP sockets on loopback: delivery, rejections and their errors.
#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "helpers of tests stand outside of test functions"
)]

mod calls;
mod certificates;
mod channels;
mod common;
mod hostile;
mod joins;
mod restart;
