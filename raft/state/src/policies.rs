//! Policies: active revisions, earlier revisions and shadow policies.

pub(crate) mod active;
pub(crate) mod history;
pub(crate) mod shadows;
