//! Judges and forwards calls: the steps of one call, from its connection to its answer. Knows no
//! directory, no admin API and no change of members.
//!
//! Start with `request.rs`.

mod answer;
mod call;
pub mod commitments;
pub mod decide;
mod forward;
pub mod gate;
pub mod health;
pub mod inbound;
pub mod ingress;
mod inspect;
mod inventory;
pub mod limits;
pub mod listen;
pub mod maintenance;
mod metrics;
mod read;
mod readers;
mod record;
pub mod replay;
pub mod request;
pub mod scenario;
pub mod session_routing;
pub mod sessions;
mod tls;
pub mod token;
pub mod tool_poll;
pub mod units;
