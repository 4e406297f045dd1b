//! Judges and forwards calls: the steps of one call, from its connection to its answer. Knows no
//! directory, no admin API and no change of members.
//!
//! Start with `request.rs`.

mod answer;
mod call;
pub mod commitments;
pub mod decide;
pub mod door;
pub mod elsewhere;
mod forward;
pub mod gate;
pub mod health;
pub mod inbound;
mod inspect;
mod inventory;
pub mod limits;
pub mod listen;
mod metrics;
mod read;
mod readers;
mod record;
pub mod rehearsal;
pub mod request;
pub mod sessions;
pub mod story;
pub mod survey;
mod tls;
pub mod token;
pub mod units;
pub mod upkeep;
