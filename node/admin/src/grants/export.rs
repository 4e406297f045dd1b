//! Exports grants to configuration files.

use tollbook_api::{GrantConfig, GrantServerConfig};
use tollbook_base::times;
use tollbook_state::command::{Micros, ServerId};
use tollbook_state::{Grant, State, default_prefix};

/// The grants that configuration files manage: those that have a token and are not revoked.
pub(crate) fn managed_grants(state: &State) -> impl Iterator<Item = &Grant> {
    state.grants_after("").filter(|one| one.has_token())
}

pub(crate) fn is_active(grant: &Grant, now: Micros) -> bool {
    grant.expires.is_none_or(|end| now < end)
}

/// A grant with all its servers.
pub(crate) fn grant(state: &State, grant: &Grant) -> GrantConfig {
    let servers = state.parts_of(grant).filter_map(|(prefix, part)| {
        let name = state.server(&part.server)?.name.clone();
        let prefix = (prefix != default_prefix(&name)).then(|| prefix.into());
        let policy = part.policy.clone();
        Some((name, GrantServerConfig { policy, prefix }))
    });
    let own = own_terms(state, grant);
    if !state.has_parts(&grant.id) && grant.server != ServerId::ALL {
        return own;
    }
    GrantConfig { server: String::new(), servers: Some(servers.collect()), policy: None, ..own }
}

/// A grant without its further servers.
pub(crate) fn own_terms(state: &State, grant: &Grant) -> GrantConfig {
    let server = state.server(&grant.server);
    GrantConfig {
        server: server.map(|one| one.name.clone()).unwrap_or_default(),
        servers: None,
        policy: grant.policy.clone(),
        owner: grant.owner.clone(),
        expires: grant.expires.map(times::time),
        binding: state.binding(&grant.id).map(Into::into),
        issuer: grant.issuer().map(str::to_owned),
    }
}
