//! Prepares a server that runs on this node for a request.

use std::sync::Arc;

use http::HeaderMap;

use tollbook_mcp::Era;

use crate::answer::refusal::Refusal;
use crate::call::{Call, CallKind};
use crate::forward::reopen;
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::tool_poll::era_of;

/// Starts the server of a session again if it has ended. A probe of an older stdio server is
/// answered without a process, which could lock the files that the client's real one needs.
pub(super) async fn prepare_session(gateway: &Arc<Gateway>, grant: &Grant, call: &mut Call) {
    if call.session().is_some_and(|session| session.owner.is_some()) {
        if call.kind() == CallKind::Dropped || call.method() == "initialize" {
            return;
        }
        match Box::pin(reopen(gateway, grant, call)).await {
            Ok(claim) => call.claim = claim.map(Box::new),
            Err(refusal) => call.unsendable = Some(Box::new(refusal)),
        }
    } else if grant.upstream.stdio().is_some()
        && call.method() == "server/discover"
        && Box::pin(era_of(gateway, grant, HeaderMap::new)).await == Some(Era::Legacy)
    {
        let text = "Bad Request: this server needs a session; send `initialize`";
        call.unsendable = Some(Box::new(Refusal::Unheard { status: 400, text }));
    }
}
