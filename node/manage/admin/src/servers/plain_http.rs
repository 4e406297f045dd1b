//! Decides whether a server may get its credentials over plain HTTP.

use url::Url;

use tollbook_state::State;
use tollbook_state::command::{ReachOrigin, ServerId, ServerOption, Upstream, is_plain_remote};

use crate::web::problem::{AdminApiError, SecretExposure};

/// Adds the permission to a new definition that needs it and may have it. `wanted` is the
/// request's `plain_http`.
pub(super) fn permitted(
    state: &State,
    server: ServerId,
    upstream: Upstream,
    wanted: Option<bool>,
) -> Result<Upstream, AdminApiError> {
    let is_needed = state.needs_plain_http(server, &upstream);
    let origin = match wanted {
        _ if !upstream.url().is_some_and(is_plain_remote) => None,
        Some(true) => Some(ReachOrigin::Stated),
        Some(false) => None,
        // What the upgrade has kept ends once the server can do without it.
        None => kept(state, server, &upstream).filter(|it| is_needed || *it == ReachOrigin::Stated),
    };
    match origin {
        None if is_needed => Err(SecretExposure::PlainHttp.into()),
        None => Ok(upstream),
        Some(origin) => Ok(upstream.with_option(ServerOption::PlainHttp(origin))),
    }
}

/// The stored server's permission. It was given for one host, and does not follow to another.
fn kept(state: &State, server: ServerId, upstream: &Upstream) -> Option<ReachOrigin> {
    let old = &state.servers.get(&server)?.upstream;
    let origin_of = |upstream: &Upstream| Some(Url::parse(upstream.url()?).ok()?.origin());
    if origin_of(old) != origin_of(upstream) {
        return None;
    }
    old.plain_http()
        .or_else(|| state.needs_plain_http(server, old).then_some(ReachOrigin::Inherited))
}
