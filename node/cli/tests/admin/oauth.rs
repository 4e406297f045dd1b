//! OAuth with real nodes. The identity provider, issuers, servers and browser are local mocks.
//! `make interop` tests real ones.

mod all_servers;
mod caller_rules;
mod chaos;
mod client_credentials;
mod clients;
mod documents;
mod dpop;
pub(crate) mod fixture;
mod id_jag;
mod issuers;
pub(crate) mod login;
mod providers;
mod refusals;
mod registration;
mod scim;
mod servers;
mod users;
