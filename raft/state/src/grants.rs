//! Grants, their servers and their sender bindings.

pub(crate) mod lifecycle;
pub(crate) mod parts;
pub(crate) mod senders;
