//! Describes the replicated state in the form of configuration files.

use std::collections::BTreeMap;

use tollbook_api::{Configuration, ExportedConfiguration, PolicyConfig};
use tollbook_audit::text_files::without_mark;
use tollbook_control::inherited;
use tollbook_state::State;
use tollbook_state::command::Micros;

use crate::grants::export::{grant, is_active, managed_grants};
use crate::roles::export::{assigned_roles, role};
use crate::{approvals, checks, destinations, issuers, servers, settings};

/// Expired grants and roles are left out, because applying them would create nothing.
/// With a team, `state` is its view. The central files leave out the objects of teams.
pub(crate) fn configuration(
    state: &State,
    team: Option<&str>,
    now: Micros,
) -> ExportedConfiguration {
    let mut warnings = Vec::new();
    let is_own = |name: &str| state.teams.team_of_policy(name) == team;
    let policies = state
        .policies
        .iter()
        .filter(|one| is_own(&one.name))
        .map(|one| policy(&one.name, &one.text));
    let shadows = BTreeMap::from_iter(
        state
            .shadows
            .iter()
            .filter(|one| is_own(&one.name))
            .map(|one| policy(&one.name, &one.text)),
    );
    let grants = Vec::from_iter(managed_grants(state, team).filter(|one| is_active(one, now)));
    let teams = if team.is_none() { Vec::from_iter(state.teams.iter()) } else { Vec::new() };
    let of_teams = teams
        .into_iter()
        .flat_map(|(name, _)| inherited::of_team(name, state.access.team_reach(name)));
    let reach = grants.iter().filter_map(|one| inherited::of_grant(one)).chain(of_teams);
    warnings.extend(reach.map(|reach| reach.file_warning()));
    let grants = grants.into_iter().map(|one| (one.label.clone(), grant(state, one)));
    let roles = assigned_roles(state).filter(|one| now < one.expires);
    let roles = roles.map(|one| {
        (one.user.clone(), role(one, state.role_servers(&one.user), state.further_roles(&one.user)))
    });

    let configuration = Configuration {
        schema: None,
        team: team.map(str::to_owned),
        teams: if team.is_none() { crate::teams::plan::export(state) } else { None },
        guardrails: crate::guardrails::plan::export(state),
        servers: servers::export::servers(state, team, &mut warnings),
        policies: policies.collect(),
        shadows: (!shadows.is_empty()).then_some(shadows),
        sets: None,
        grants: grants.collect(),
        issuers: state
            .issuers
            .iter()
            .map(|one| (one.name.clone(), issuers::operations::config(&one.settings)))
            .collect(),
        checks: state
            .checks
            .iter()
            .map(|one| (one.name.clone(), checks::operations::config(&one.settings)))
            .collect(),
        roles: roles.collect(),
        destinations: state
            .destinations
            .iter()
            .map(|one| (one.name.clone(), destinations::operations::config(&one.settings)))
            .collect(),
        sso: crate::sso::operations::document(state, team),
        scim: settings::scim::config(state),
        settings: team.is_none().then(|| settings::export(state)),
    };
    ExportedConfiguration { configuration, warnings }
}

/// Removes what `tollbook dev` has made for itself, which a real node must not get: its approver,
/// its capture of all results, and its grant, which is the only one that never expires.
pub(crate) fn leave_out_dev(exported: &mut ExportedConfiguration) {
    let configuration = &mut exported.configuration;
    configuration.roles.remove(approvals::dev::APPROVER);
    configuration.grants.retain(|_, grant| grant.expires.is_some());
    if let Some(settings) = &mut configuration.settings {
        settings.capture = None;
    }
    exported.warnings.push(
        "the grant, approver and capture setting of `tollbook dev` are left out; on a real node, \
         run `tollbook grant create` for each client"
            .to_owned(),
    );
}

/// Exports a policy's text with Unix line endings and without a byte order mark.
fn policy(name: &str, text: &str) -> (String, PolicyConfig) {
    let text = without_mark(text).trim();
    let config =
        PolicyConfig { text: Some(text.replace("\r\n", "\n") + "\n"), ..PolicyConfig::default() };
    (name.to_owned(), config)
}
