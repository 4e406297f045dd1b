//! Tests of tool control, with real nodes in front of scripted servers.

mod approvals;
mod calls;
mod capture;
mod chaos;
mod day_keys;
mod echoes;
mod exits;
mod inventory;
mod names;
pub(crate) mod office;
mod results;
mod roles;
mod stories;
