//! Starts a session's stdio or HTTP+SSE server again, after a restart, a crash or an idle time. The
//! client cannot know of these, and some clients never initialize twice.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use http::Method;
use http::header::{ACCEPT, CONTENT_TYPE};

use tollbook_mcp::Era;
use tollbook_upstream::headers::LAST_EVENT_ID;

use super::exchange::negotiated;
use super::send::route;
use super::{BEGINS, pass};
use crate::answer::refusal::Refusal;
use crate::answer::reply::{JSON, ResponseSender};
use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::own_requests::{notification, own_request};
use crate::read::{self, RequestFacts};
use crate::sessions::session::Session;

/// Makes sure that the server of the call's session runs. This happens before the call is sent, so
/// no call is ever sent twice.
pub(crate) async fn reopen(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    call: &Call,
) -> Result<(), Refusal> {
    let (Some(session), Ok(route)) = (call.session(), route(gateway, grant)) else {
        return Ok(());
    };
    let held = gateway.sessions.hold(grant.id, session);
    held.is_deleted.fetch_or(call.ends_session(), Ordering::Relaxed);
    let _turn = held.reopening.lock().await;
    if held.is_deleted.load(Ordering::Relaxed) {
        return Ok(());
    }
    if gateway.servers.has_session(&route, grant.holder(), &session.upstream_id) {
        return Ok(());
    }
    gateway.health.check_quorum()?;
    let mut headers = call.headers().clone();
    headers.remove(LAST_EVENT_ID);
    headers.insert(ACCEPT, JSON);
    headers.insert(CONTENT_TYPE, JSON);
    let facts = RequestFacts {
        headers: &headers,
        era: Era::Legacy,
        from: call.from(),
        received: call.received(),
    };
    let hello = call.hello.clone().filter(|_| call.takes_requests).unwrap_or_default();
    let begun =
        initialize(gateway, grant, facts, (session, hello.greeting(&session.protocol))).await;
    if begun.is_err() {
        // A process that is not initialized would reject all further calls.
        let end = read::bodiless(gateway, grant, facts, (&Method::DELETE, Some(session.clone())))?;
        drop(pass(gateway, grant, end, &mut ResponseSender::pair().0).await);
    }
    begun
}

async fn initialize(
    gateway: &Arc<Gateway>,
    grant: &Grant,
    facts: RequestFacts<'_>,
    (session, greeting): (&Session, String),
) -> Result<(), Refusal> {
    let send = async |body: String| {
        let call = read::rewritten(gateway, grant, facts, (body, Some(session.clone()))).await?;
        let (mut answer, _pending) = ResponseSender::pair();
        Box::pin(pass(gateway, grant, call, &mut answer)).await
    };
    let reply = send(own_request("initialize", &greeting)).await?;
    negotiated(&reply.body).ok_or(Refusal::SessionUnknown)?;
    send(notification(BEGINS)).await.map(drop)
}
