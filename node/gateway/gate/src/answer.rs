//! Responses to MCP clients: the upstream server's response, or an error that explains its absence.

pub(crate) mod content;
pub(crate) mod denial;
mod fate;
pub(crate) mod hook;
pub(crate) mod position;
pub(crate) mod receipt;
pub(crate) mod refusal;
pub(crate) mod reply;
pub(crate) mod stdio;
pub(crate) mod timing;
mod unauthenticated;
pub(crate) mod upstream_error;
