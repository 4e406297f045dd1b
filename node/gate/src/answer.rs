//! What goes back to the client: a server's reply, or why there is none.

pub(crate) mod denial;
pub(crate) mod position;
pub(crate) mod refusal;
pub(crate) mod reply;
pub(crate) mod upstream_error;
