//! Grants, their servers and their sender bindings.

pub(crate) mod indexes;
pub(crate) mod issuers;
pub(crate) mod lifecycle;
pub(crate) mod parts;
mod reviews;
pub(crate) mod senders;
