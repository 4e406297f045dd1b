//! The program `tollbook`: its commands, and what they need to try it out. How a node works inside
//! stands in the crates below.

pub mod backup;
mod browser;
pub mod client;
pub mod commands;
mod connect;
pub mod demo;
pub mod dev;
pub mod dev_gateway;
pub mod load;
pub mod sample;
pub mod serve;
mod text;
