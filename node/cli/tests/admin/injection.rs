//! Defences against prompt injection: known values, owner confirmation and waiting calls.

mod client_dialog;
pub(crate) mod confirmation;
pub(crate) mod recheck;
mod rules;
mod sets;
mod waiting;
mod wrapping;
