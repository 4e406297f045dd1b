//! Helps to write policies: classifies tools, recommends and learns policies, and translates to and
//! from Cedar. It uses no files, sockets, clocks or models, so the same input gives the same bytes.
//! It only writes policies; `tollbook-policy` checks and evaluates them.

pub mod cedar;
pub mod classify;
mod document;
pub mod facts;
pub mod fit;
mod labels;
pub mod learn;
pub mod library;
pub mod recommend;
pub mod roles;
mod sets;
pub mod tools;

pub use self::document::UnwritablePolicy;
