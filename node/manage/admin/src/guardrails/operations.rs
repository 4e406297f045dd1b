//! Checks a policy that is to be a guardrail, and converts between its scopes and their names.

use std::collections::BTreeSet;

use serde_json::Value;

use tollbook_api::{AttachedGuardrail, GuardrailConfig};
use tollbook_audit::hex;
use tollbook_audit::text_files::without_mark;
use tollbook_policy::guardrail_fault;
use tollbook_state::State;
use tollbook_state::command::{GuardrailScope, ServerId};

use crate::policies;
use crate::servers::hooks;
use crate::web::problem::AdminApiError;

/// Rejects a valid policy that cannot be a guardrail.
pub(crate) fn check_policy(name: &str, text: &str) -> Result<(), AdminApiError> {
    let refusal = |why| AdminApiError::Guardrail(format!("as a guardrail, policy `{name}` {why}"));
    guardrail_fault(text).map_or(Ok(()), |why| Err(refusal(why)))
}

/// Checks a policy's new text, if the policy is a guardrail.
pub(crate) fn check_revision(state: &State, name: &str, text: &str) -> Result<(), AdminApiError> {
    if state.teams.is_guardrail(name) { check_policy(name, text) } else { Ok(()) }
}

pub(crate) fn scopes(
    config: &GuardrailConfig,
    mut server: impl FnMut(&str) -> Result<ServerId, AdminApiError>,
) -> Result<BTreeSet<GuardrailScope>, AdminApiError> {
    let mut scopes = BTreeSet::from_iter(config.teams.iter().cloned().map(GuardrailScope::Team));
    scopes.extend(config.all.then_some(GuardrailScope::All));
    for name in &config.servers {
        scopes.insert(GuardrailScope::Server(server(name)?));
    }
    if scopes.is_empty() {
        let why = "the guardrail would apply nowhere; give `--all`, `--teams` or `--servers`";
        return Err(AdminApiError::Guardrail(why.to_owned()));
    }
    Ok(scopes)
}

pub(crate) fn config<'a>(
    scopes: &BTreeSet<GuardrailScope>,
    server_name: impl Fn(&ServerId) -> &'a str,
) -> GuardrailConfig {
    let mut config = GuardrailConfig::default();
    for scope in scopes {
        match scope {
            GuardrailScope::All => config.all = true,
            GuardrailScope::Team(team) => config.teams.push(team.clone()),
            GuardrailScope::Server(id) => config.servers.push(server_name(id).to_owned()),
        }
    }
    config.servers.sort();
    config
}

pub(crate) fn stored_config(state: &State, scopes: &BTreeSet<GuardrailScope>) -> GuardrailConfig {
    config(scopes, |id| state.servers.get(id).map_or("", |server| &server.name))
}

/// What a guardrail cannot enforce on the hooks servers that it covers, now or later.
pub(crate) fn warnings(
    state: &State,
    text: &str,
    scopes: &BTreeSet<GuardrailScope>,
) -> Vec<String> {
    let may_cover_hooks = scopes.iter().any(|scope| match scope {
        GuardrailScope::All | GuardrailScope::Team(_) => true,
        GuardrailScope::Server(id) => hooks::server(state, *id).is_some(),
    });
    let document: Value = serde_json::from_str(without_mark(text)).unwrap_or_default();
    let used = hooks::INAPPLICABLE_FIELDS.into_iter().filter(|(field, _)| {
        may_cover_hooks && hooks::tools_using(&document, field).next().is_some()
    });
    let warning = |(field, why)| match field {
        "schema" => format!("on a hooks server, `schema` denies the calls that it covers: {why}"),
        _ => format!("on a hooks server, `{field}` has no effect: {why}"),
    };
    used.map(warning).collect()
}

pub(crate) fn shown(
    state: &State,
    policy: &str,
    scopes: &BTreeSet<GuardrailScope>,
) -> Result<AttachedGuardrail, AdminApiError> {
    let stored =
        state.policies.get(policy).ok_or_else(|| policies::operations::unknown(policy.into()))?;
    Ok(AttachedGuardrail {
        policy: policy.to_owned(),
        applies_to: stored_config(state, scopes),
        revision: None,
        digest: hex(&stored.digest.0),
        text: stored.text.clone(),
        warnings: warnings(state, &stored.text, scopes),
    })
}
