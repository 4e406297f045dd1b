//! Exports grants to configuration files.

use tollbook_api::{GrantConfig, GrantServerConfig};
use tollbook_base::times;
use tollbook_state::command::{Micros, ReachOrigin, ServerId};
use tollbook_state::is_name_of_team;
use tollbook_state::{Grant, State, default_prefix};

/// The grants that configuration files manage: those that have a token and are not revoked.
pub(crate) fn managed_grants<'s>(
    state: &'s State,
    team: Option<&'s str>,
) -> impl Iterator<Item = &'s Grant> {
    state
        .grants
        .after_label("")
        .filter(move |one| one.has_token() && is_in_files_of(state, one, team))
}

/// Whether a grant is in a team's files or, for `None`, in the central ones. A team has those that
/// only cover its servers, and that it has named.
pub(crate) fn is_in_files_of(state: &State, grant: &Grant, team: Option<&str>) -> bool {
    // Only a name with a dot can be a team's, which saves looking up the grant's servers.
    if grant.has_token() && !grant.label.contains('.') {
        return team.is_none();
    }
    let is_named = |team: &&str| !grant.has_token() || is_name_of_team(team, &grant.label);
    let of = state.team_of_grant(grant).filter(is_named);
    of == team && !state.teams.is_shared_grant(&grant.id)
}

pub(crate) fn is_active(grant: &Grant, now: Micros) -> bool {
    grant.expires.is_none_or(|end| now < end)
}

/// A grant with all its servers.
pub(crate) fn grant(state: &State, grant: &Grant) -> GrantConfig {
    let servers = state.parts_of(grant).filter_map(|(prefix, part)| {
        let name = state.servers.get(&part.server)?.name.clone();
        let prefix = (prefix != default_prefix(&name)).then(|| prefix.into());
        let policy = part.policy.clone();
        Some((name, GrantServerConfig { policy, prefix }))
    });
    let own = own_terms(state, grant);
    if !state.parts.has_parts(&grant.id) && grant.server != ServerId::ALL {
        return own;
    }
    GrantConfig { server: String::new(), servers: Some(servers.collect()), policy: None, ..own }
}

/// A grant without its further servers.
pub(crate) fn own_terms(state: &State, grant: &Grant) -> GrantConfig {
    let server = state.servers.get(&grant.server);
    GrantConfig {
        server: server.map(|one| one.name.clone()).unwrap_or_default(),
        servers: None,
        policy: grant.policy.clone(),
        owner: grant.owner.clone(),
        expires: grant.expires.map(times::time),
        binding: state.senders.binding(&grant.id).map(Into::into),
        issuer: grant.issuer().map(str::to_owned),
        isolated: grant.isolation() == Some(ReachOrigin::Stated),
    }
}
