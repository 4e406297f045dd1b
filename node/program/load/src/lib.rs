//! The load generator behind `tollbook load`, which measures any MCP endpoint from outside.
//!
//! Latency counts from the time a call was scheduled, not from when it could be sent. This avoids
//! coordinated omission: a one-second stall affects every call due in that second.
//!
//! A run has one stage, or one for each rate that it tries. `pace` chooses them, `run` and `worker`
//! make their calls, and `report` has the results.

mod calls;
pub mod chart;
mod clock;
pub mod compare;
mod connection;
mod endpoint;
mod fault;
mod histogram;
mod measure;
mod options;
mod pace;
pub mod page;
mod plan;
mod probe;
pub mod report;
mod requests;
mod results;
mod run;
pub mod sample;
pub mod show;
mod stats;
pub mod steps;
pub mod thresholds;
pub mod verdict;
mod wire;
mod worker;

pub use self::calls::{CallMix, CallMixBuilder};
pub use self::connection::ConnectionReuse;
pub use self::measure::{LoadProgress, measure};
pub use self::options::{BearerHeader, EndpointOptions, LoadCalls, LoadOptions, LoadTestError};
pub use self::pace::Pace;
pub use self::report::Shortfall;
