//! Users: names, IDs, roles and SSO sign-ins.

mod access_requests;
mod asserted;
pub(crate) mod directory;
pub(crate) mod groups;
pub(crate) mod import;
pub(crate) mod names;
pub(crate) mod rename;
pub(crate) mod roles;
pub(crate) mod sign_ins;
pub(crate) mod sso_users;
pub(crate) mod tickets;
pub(crate) mod token_access;
