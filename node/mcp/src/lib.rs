//! Reads MCP on the wire, and writes it. Knows no socket, HTTP server, clock, thread or rule.
//!
//! From a client: [`Reader`] makes one [`Message`] of a body, [`Headers`] are held against it;
//! [`Glimpse`] finds whom a refusal is for where there is no message.
//! From an upstream: [`sse::Splitter`] cuts a stream into events, [`inspect::inspect`] says what a
//! message is, [`list::filter`] takes hidden tools out of a list. Our own answers: [`reply`]; what
//! we add to a server's: [`with_meta`], [`with_changing_tools`].

pub mod headers;
pub mod inspect;
pub mod limits;
pub mod list;
pub mod methods;
pub mod reply;
pub mod sse;
pub mod versions;

mod fold;
mod id;
mod malformed;
mod message;
mod meta;
mod params;
mod parse;
mod peek_id;

pub use crate::headers::{HeaderFault, Headers, Wire, check_method};
pub use crate::id::Id;
pub use crate::limits::MessageLimits;
pub use crate::malformed::{INVALID_REQUEST, Malformed, MalformedKind, PARSE_ERROR, RefusedBody};
pub use crate::message::{ArgumentKeys, Message, MessageHead, Reader, ToolCall, is_traceparent};
pub use crate::meta::{with_changing_tools, with_meta, with_notice};
pub use crate::params::ParamHeaders;
pub use crate::parse::Parser;
pub use crate::peek_id::Glimpse;
pub use crate::reply::JsonReply;
pub use crate::versions::{Era, Version};
