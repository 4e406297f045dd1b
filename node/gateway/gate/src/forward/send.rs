//! Builds and sends the upstream request to a grant's server.

use std::sync::Arc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use uuid::Uuid;

use tollbook_base::clock::Moment;
use tollbook_policy::{MethodDecision, PolicyStack};
use tollbook_state::command::{CallId, Handle};
use tollbook_state::{GATEWAY_ACTOR, State};
use tollbook_upstream::assertion::Assertion;
use tollbook_upstream::routes::{InFlightRequest, Route, RouteError, RouteUser};
use tollbook_upstream::secret::{SentCredentials, StoredCredential};
use tollbook_upstream::stdio::{ServerRequestFilter, SessionRequest};
use tollbook_upstream::{NotSent, Outgoing};

use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::sessions::callers::new_session_id;

/// The record and the times of one request.
#[derive(Clone, Copy)]
pub(super) struct SendTerms {
    /// The call's ID and the index of its intent record.
    pub(super) record: Option<(CallId, u64)>,
    /// The task ID or request state that it presents to a process.
    pub(super) handle: Option<Handle>,
    pub(super) received: Moment,
    /// The deadlines for its first byte, and for its response.
    pub(super) send_by: Moment,
    pub(super) deadline: Moment,
}

pub(super) fn route(gateway: &Gateway, grant: &Grant) -> Result<Arc<Route>, RouteError> {
    let resolved = grant.resolved(&gateway.replica);
    if let Some(route) = resolved.as_ref().and_then(|it| it.route.get()) {
        return Ok(Arc::clone(route));
    }
    let route = gateway.servers.route(grant.holder(), &grant.upstream)?;
    if let Some(resolved) = resolved {
        resolved.route.get_or_init(|| Arc::clone(&route));
    }
    Ok(route)
}

/// Adds the server's OAuth token to a request, and returns it. `None` if the server uses no OAuth.
pub(super) fn authorize(
    gateway: &Gateway,
    grant: &Grant,
    outgoing: &mut Outgoing,
) -> Result<Option<StoredCredential>, NotSent> {
    if !grant.is_connected {
        return Ok(None);
    }
    let url = grant.upstream.url().unwrap_or_default();
    let bearer = gateway.servers.broker.bearer(grant.holder(), url).map_err(NotSent::NoToken)?;
    outgoing.headers.insert(AUTHORIZATION, bearer.value.clone());
    Ok(Some(bearer))
}

/// Adds the assertion. `record` has the call's ID and the index of its intent record.
async fn sign(
    gateway: &Gateway,
    grant: &Grant,
    outgoing: &mut Outgoing,
    record: Option<(CallId, u64)>,
) -> Option<()> {
    let signer = gateway.signer();
    let url = grant.upstream.url()?;
    let key = signer.active().await?;
    let names = gateway.replica.read(|state| {
        if grant.is_own() {
            return None;
        }
        let stored = state.token_holder(state.grants.get(&grant.id)?);
        let user = state.acting_user(stored).map(str::to_owned);
        Some((stored.label.clone(), user))
    });
    let (name, user) = names.unzip();
    let call = record.map(|(call, _)| Uuid::from_bytes(call.0).to_string());
    let assertion = Assertion {
        iss: &signer.issuer,
        aud: url.split('?').next()?,
        sub: if grant.is_own() { GATEWAY_ACTOR } else { str::from_utf8(&grant.id.0).ok()? },
        grant: name.as_deref(),
        user: user.as_ref().and_then(Option::as_deref),
        call: call.as_deref(),
        record: record.map(|(_, index)| index),
        iat: signer.seconds(),
    };
    assertion.add_to(outgoing, &key)
}

pub(super) async fn send(
    gateway: &Gateway,
    grant: &Grant,
    route: &Route,
    mut outgoing: Outgoing,
    terms: SendTerms,
    carried: &mut SentCredentials,
) -> Result<InFlightRequest, NotSent> {
    if grant.upstream.signs_requests() {
        let signed = Box::pin(sign(gateway, grant, &mut outgoing, terms.record)).await;
        signed.ok_or(NotSent::NoSigningKey)?;
    }
    let context = || async {
        // Use the current policy. Without one that compiles, the server may request nothing.
        let policy = gateway.caches.policies.active_policy(grant).await.ok().flatten();
        SessionRequest {
            server_name: server_name(gateway, grant),
            may_ask: policy.map_or_else(ServerRequestFilter::nothing, may_ask),
            call: terms.record.map(|(call, _)| call),
            handle: terms.handle,
            is_stateless: grant.upstream.is_stateless(),
            new_session: new_session_id(gateway.clock.wall(), gateway.replica.read(State::version)),
            received: terms.received,
            deadline: terms.deadline,
        }
    };
    let resolved = grant.resolved(&gateway.replica);
    let filled = resolved.as_ref().map(|it| &it.filled_route);
    let user = RouteUser { owner: grant.holder(), filled };
    gateway.servers.send(route, user, context, outgoing, terms.send_by, carried).await
}

/// The server's name, or its ID if it no longer exists.
pub(super) fn server_name(gateway: &Gateway, grant: &Grant) -> String {
    let name = gateway.replica.read(|state| Some(state.servers.get(&grant.server)?.name.clone()));
    name.unwrap_or_else(|| Uuid::from_bytes(grant.server.0).to_string())
}

/// Rejects a call whose server needs a credential or a token that is not available. Returns the
/// time spent waiting for a token issuer.
pub(crate) async fn get_credentials(gateway: &Gateway, grant: &Grant) -> Result<Duration, Refusal> {
    // A locked grant gets no token renewed, and no advice to try again.
    let check_unlocked =
        || if !grant.is_locked(&gateway.replica, None) { Ok(()) } else { Err(Refusal::Locked) };
    let mut waited = Duration::ZERO;
    // An invalid server definition is reported when the call is sent.
    let Ok(route) = route(gateway, grant) else {
        return Ok(waited);
    };
    let audiences: Vec<&str> = route.audiences().collect();
    if grant.is_connected || !audiences.is_empty() {
        check_unlocked()?;
        let began = gateway.clock.moment();
        let prepared = gateway.servers.broker.prepare(grant.holder(), audiences);
        prepared.await.map_err(Refusal::NoToken)?;
        waited = gateway.clock.moment().left(began);
    }
    let is_filled =
        grant.resolved(&gateway.replica).is_some_and(|it| it.filled_route.get().is_some());
    if !is_filled && let Err(error) = gateway.servers.check_stored_credentials(&route, &grant.id) {
        check_unlocked()?;
        let server = Uuid::from_bytes(grant.server.0);
        tracing::warn!(%error, %server, "cannot call a server");
        return Err(Refusal::NoCredential);
    }
    if grant.upstream.signs_requests() {
        Box::pin(gateway.signer().active()).await.ok_or(Refusal::NoSigningKey)?;
    }
    Ok(waited)
}

fn may_ask(policy: PolicyStack) -> ServerRequestFilter {
    ServerRequestFilter::allowing(move |method| {
        matches!(policy.server_request(method), MethodDecision::Allow(_))
    })
}

/// Like [`get_credentials`], but a locked call needs none: admission must deny and record it.
pub(crate) async fn credentials_for(
    gateway: &Gateway,
    grant: &Grant,
    calls: &[&Call],
) -> Result<Duration, Refusal> {
    match get_credentials(gateway, grant).await {
        Err(_) if grant.has_locked_call(&gateway.replica, calls) => Ok(Duration::ZERO),
        result @ (Ok(_) | Err(_)) => result,
    }
}
