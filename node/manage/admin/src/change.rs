//! What all changes share: checks, the keys that they need, and how they are committed.
//!
//! The `operations` module of each resource turns the replicated state and a request into commands,
//! or says why it cannot. It knows no HTTP and commits nothing. The handlers and the planner of
//! `tollbook apply` both use it, so both make the same checks.

pub(crate) mod checks;
pub(crate) mod effects;
pub(crate) mod keys;
pub(crate) mod precondition;
pub(crate) mod revocation;
pub(crate) mod submit;
pub(crate) mod unstated;
