//! Describes the replicated state in the form of configuration files.

use std::collections::BTreeMap;

use tollbook_api::{Configuration, ExportedConfiguration, PolicyConfig};
use tollbook_state::State;
use tollbook_state::command::Micros;

use crate::grants::export::{grant, is_active, managed_grants};
use crate::roles::export::{assigned_roles, role};
use crate::{destinations, issuers, servers, settings};

/// Expired grants and roles are left out, because applying them would create nothing.
pub(crate) fn configuration(state: &State, now: Micros) -> ExportedConfiguration {
    let mut warnings = Vec::new();
    let policies = state.policies().map(|one| policy(&one.name, &one.text));
    let shadows = BTreeMap::from_iter(state.shadows().map(|one| policy(&one.name, &one.text)));
    let grants = managed_grants(state).filter(|one| is_active(one, now));
    let grants = grants.map(|one| (one.label.clone(), grant(state, one)));
    let roles = assigned_roles(state).filter(|one| now < one.expires);
    let roles = roles.map(|one| (one.user.clone(), role(one, state.role_servers(&one.user))));
    let sso = state.sign_in_rules();
    let configuration = Configuration {
        schema: None,
        servers: servers::export::servers(state, &mut warnings),
        policies: policies.collect(),
        shadows: (!shadows.is_empty()).then_some(shadows),
        sets: None,
        grants: grants.collect(),
        issuers: state
            .issuers()
            .map(|one| (one.name.clone(), issuers::operations::config(&one.settings)))
            .collect(),
        roles: roles.collect(),
        destinations: state
            .destinations()
            .map(|one| (one.name.clone(), destinations::operations::config(&one.settings)))
            .collect(),
        sso: sso.and_then(|rules| serde_json::from_str(&rules.text).ok()),
        scim: settings::scim::config(state),
        settings: Some(settings::export(state)),
    };
    ExportedConfiguration { configuration, warnings }
}

/// Exports a policy's text with Unix line endings and without a byte order mark.
fn policy(name: &str, text: &str) -> (String, PolicyConfig) {
    let text = text.trim_start_matches('\u{feff}').trim();
    let config =
        PolicyConfig { text: Some(text.replace("\r\n", "\n") + "\n"), ..PolicyConfig::default() };
    (name.to_owned(), config)
}
