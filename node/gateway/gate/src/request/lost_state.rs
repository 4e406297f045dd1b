//! Refuses a tool call once if the process or session that served its caller before is lost. The
//! call may rely on a database, a page or a directory that an earlier one has selected.
//!
//! This detects losses across nodes and their restarts, and of the sessions that `/mcp/` opens. The
//! lifecycle of stdio processes detects the end of a process while its node runs.

use tollbook_mcp::methods::TOOLS_CALL;
use tollbook_state::command::{CallerKey, Command, StateHolder};
use tollbook_state::limits;

use crate::answer::refusal::Refusal;
use crate::answer::stdio::StdioRefusal;
use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::session_id::Session;
use crate::sessions::callers::LocalHolder;

/// How often a caller's row is written again, so that it does not expire while it is in use.
const RENEW_AFTER_US: u64 = 6 * 3_600_000_000;
const LOST: Refusal = Refusal::Stdio(StdioRefusal::StateLost);

pub(super) async fn check(gateway: &Gateway, grant: &Grant, call: &Call) -> Result<(), Refusal> {
    let callers = &gateway.sessions.callers;
    if call.unsendable.is_some() || call.method() != TOOLS_CALL || grant.upstream.is_stateless() {
        return Ok(());
    }
    let id = match call.session() {
        session if grant.is_served_here() => callers.process_id(session),
        Some(session) if call.merged.is_some() => session.hash(),
        // The server has no sessions, or the client holds its session itself.
        Some(_) | None => return Ok(()),
    };
    let key = callers.key(grant.id, client_session(call));
    let local = callers.find(key);
    let replica = &gateway.replica;
    let is_current = grant.stored_holder(replica, key).is_some_and(|(stored, written)| {
        stored == id && replica.applied_time().0.saturating_sub(written.0) < RENEW_AFTER_US
    });
    if local.and_then(|local| local.told).is_some_and(|told| call.received() <= told) {
        return Err(LOST);
    }
    if is_current { Ok(()) } else { Box::pin(store(gateway, grant, call, key, id)).await }
}

fn client_session(call: &Call) -> Option<&Session> {
    call.merged.as_ref().map(|merged| &merged.own).or_else(|| call.session())
}

/// Stores the caller's holder before its call is sent. Fails if that replaces a lost one.
async fn store(
    gateway: &Gateway,
    grant: &Grant,
    call: &Call,
    key: CallerKey,
    id: [u8; 16],
) -> Result<(), Refusal> {
    let callers = &gateway.sessions.callers;
    // Another node may have served the caller a moment ago.
    gateway.replica.catch_up().await.map_err(|_| Refusal::NoQuorum)?;
    let ended = call.merged.as_ref().and_then(|merged| merged.ended);
    let local = callers.find(key);
    let is_lost = gateway.replica.read(|state| {
        let stored = state.holders.holder_of(&key).map(|(holder, _)| holder.id);
        match stored.or_else(|| Some(local?.id)) {
            Some(former) => former != id && Some(former) != ended,
            None => !callers.is_new(state, client_session(call)),
        }
    });
    let told = if is_lost { Some(gateway.clock.moment()) } else { local.and_then(|it| it.told) };
    callers.put(key, LocalHolder { id, told });
    let holder = StateHolder { id, sealed_session: sealed_session(gateway, grant, call) };
    let stored = gateway.ledger.put(&Command::HolderPut(key, holder)).await;
    if is_lost {
        // The caller learns of the loss only now, and may have sent further calls meanwhile.
        callers.put(key, LocalHolder { id, told: Some(gateway.clock.moment()) });
        return Err(LOST);
    }
    if told.is_some_and(|told| call.received() <= told) {
        return Err(LOST);
    }
    stored.map_err(|_unsettled| Refusal::NoQuorum)
}

/// The session of an HTTP server, unless it is too long to store.
fn sealed_session(gateway: &Gateway, grant: &Grant, call: &Call) -> Option<String> {
    let session = call.session().filter(|session| session.owner.is_none())?;
    let sealed = gateway.sessions.key.seal(session, None, grant.id, grant.server)?;
    (sealed.len() <= limits::SEALED_SESSION_BYTES).then_some(sealed)
}
