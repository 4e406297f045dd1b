//! The shared harness of the end-to-end tests. It uses no shipped crate, and sees Tollbook only
//! through its binary, its files and its sockets. A helper that cannot do its job panics, which
//! fails the test.
#![expect(
    clippy::disallowed_methods,
    clippy::missing_panics_doc,
    reason = "a test that cannot set itself up must stop, and it needs no durability or node clock"
)]

pub mod browser;
mod command;
pub mod http;
pub mod issuer;
pub mod manual;
pub mod mock;
mod node;
mod wait;

pub use command::{
    Process, assert_has, assert_refused, binary, code, commit, output_of, output_with, policy,
    repository, run, run_with, stderr, stdout, text, tollbook,
};
pub use node::{Node, NodeBuilder};
pub use wait::{eventually, retry};

/// How many cases a test tries: `quick` in `make test`, and `thorough` in `make nightly`.
pub fn cases(quick: usize, thorough: usize) -> usize {
    if std::env::var_os("TOLLBOOK_THOROUGH").is_some() { thorough } else { quick }
}
