//! Parses and serializes MCP messages. Has no sockets, HTTP server, clock, threads or policy.
//!
//! - From clients: [`Reader`] parses a body into a [`Message`], [`Headers`] are validated against
//!   it, and [`RequestIdScanner`] finds the request ID in a body that is rejected.
//! - From servers: [`sse::Splitter`] splits a stream into events, [`inspect::inspect`] classifies a
//!   message, and [`list::filter`] removes hidden tools from a list.
//! - From the gateway: [`reply`] builds its own responses; [`with_meta`], [`DataMarkers`] and
//!   [`with_changing_tools`] add to a server's.
//! - As a client: [`client`] finds a server's era, pages through lists and resumes streams.
//! - For several servers behind one URL: [`names`] gives tools and resources their shown names,
//!   [`edit`] rewrites messages in place, [`links`] finds URIs in them, and [`search`] ranks tools.

pub mod client;
pub mod edit;
pub mod headers;
pub mod inspect;
pub mod limits;
pub mod links;
pub mod list;
pub mod methods;
pub mod names;
pub mod reply;
pub mod search;
pub mod skills;
pub mod sse;
pub mod versions;

mod capabilities;
mod decision;
mod fold;
mod id;
mod malformed;
mod message;
mod meta;
mod params;
mod parse;
mod parsed;
mod peek_id;
mod quote;
mod result_field;
mod server_info;
mod tool_schema;
mod wrap;

pub use crate::capabilities::ClientCapabilities;
pub use crate::decision::{CallFate, without_imitation};
pub use crate::headers::{HeaderFault, Headers, Wire, check_method};
pub use crate::id::Id;
pub use crate::limits::MessageLimits;
pub use crate::malformed::{INVALID_REQUEST, Malformed, MalformedKind, PARSE_ERROR, RejectedBody};
pub use crate::message::{ArgumentKeys, Message, MessageHead, Reader, ToolCall, is_traceparent};
pub use crate::meta::{with_changing_tools, with_meta, with_notice, without_blocked_extensions};
pub use crate::params::ParamHeaders;
pub use crate::parse::Parser;
pub use crate::parsed::ParsedMessage;
pub use crate::peek_id::RequestIdScanner;
pub use crate::reply::JsonReply;
pub use crate::result_field::ResultField;
pub use crate::server_info::ServerInfo;
pub use crate::tool_schema::schema_fault;
pub use crate::versions::{Era, Version};
pub use crate::wrap::DataMarkers;
