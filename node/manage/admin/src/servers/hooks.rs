//! Checks for hooks servers. Such a server has no upstream, and an agent's shell can read its
//! tokens, so several settings cannot apply to it.

use serde_json::Value;

use tollbook_audit::text_files::without_mark;
use tollbook_state::command::ServerId;
use tollbook_state::{Server, State};

use crate::change::checks;
use crate::web::problem::AdminApiError;

pub(crate) const NO_SETTINGS: &str = "it has no URL, command, headers, credentials or pinned \
                                      tools; remove all settings except its name";
pub(crate) const NO_OAUTH: &str = "the gateway never connects to it, and needs no upstream OAuth";
pub(crate) const NO_PINNING: &str = "its tools are fixed, and need no review";
pub(crate) const ONLY_SERVER: &str = "it must be the only server of its grant, whose token an \
                                      agent can read; create a separate grant for the same user";

/// The fields of a policy's tool that cannot apply to a hook call, and why.
pub(crate) const INAPPLICABLE_FIELDS: [(&str, &str); 4] = [
    ("results", "the gateway cannot filter a built-in tool's result"),
    ("wrap", "the gateway cannot change a built-in tool's result"),
    ("schema", "built-in tools have no pinned schema"),
    ("remember", "an agent can forge a reported result"),
];

pub(crate) fn refusal(server: &str, reason: &str) -> AdminApiError {
    AdminApiError::HooksServer { name: server.to_owned(), reason: reason.to_owned() }
}

/// The server with this ID, if it is a hooks server.
pub(crate) fn server(state: &State, id: ServerId) -> Option<&Server> {
    state.servers.get(&id).filter(|server| server.upstream.is_hooks())
}

/// Fails with `reason` if the server is a hooks server.
pub(crate) fn refuse(state: &State, id: ServerId, reason: &str) -> Result<(), AdminApiError> {
    server(state, id).map_or(Ok(()), |server| Err(refusal(&server.name, reason)))
}

/// Checks a stored policy that a grant of this server is about to get.
pub(crate) fn check_assigned_policy(
    state: &State,
    id: ServerId,
    policy: &str,
) -> Result<(), AdminApiError> {
    let both = server(state, id).zip(state.policies.get(policy));
    both.map_or(Ok(()), |(server, stored)| check_policy(&server.name, policy, &stored.text))
}

/// Checks a policy's new text, if a grant or an SSO rule gives it to a hooks server.
pub(crate) fn check_revision(state: &State, policy: &str, text: &str) -> Result<(), AdminApiError> {
    let mut grants = state.grants.with_policy(policy);
    let granted = grants.find_map(|grant| Some(server(state, grant.server)?.name.clone()));
    let is_hooks =
        |name: &str| state.servers.by_name(name).is_some_and(|it| it.upstream.is_hooks());
    let of_sso = || {
        let mut rules = state.sso_rules.targets();
        rules
            .find(|(server, named)| *named == policy && is_hooks(server))
            .map(|(it, _)| it.to_owned())
    };
    granted.or_else(of_sso).map_or(Ok(()), |server| check_policy(&server, policy, text))
}

/// The server and the policy of each grant rule in this text of the SSO rules.
pub(crate) fn sso_grants(text: &str) -> Vec<(String, String)> {
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let rules = document.get("grants").and_then(Value::as_array).into_iter().flatten();
    let name = |rule: &Value, field| Some(rule.get(field)?.as_str()?.to_owned());
    rules.filter_map(|rule| name(rule, "server").zip(name(rule, "policy"))).collect()
}

/// Rejects a valid policy that promises a control which hook calls would not get.
pub(crate) fn check_policy(server: &str, policy: &str, text: &str) -> Result<(), AdminApiError> {
    let document: Value = serde_json::from_str(without_mark(text)).map_err(AdminApiError::Json)?;
    for (field, why) in INAPPLICABLE_FIELDS {
        if let Some(tool) = tools_using(&document, field).next() {
            let reason = format!(
                "its policy `{policy}` cannot use `{field}`: {why}; remove that field from the \
                 tool `{}`, or use a separate policy",
                checks::shortened(tool)
            );
            return Err(refusal(server, &reason));
        }
    }
    Ok(())
}

/// The tools of a policy in which this field is set, and is not empty.
pub(crate) fn tools_using<'d>(policy: &'d Value, field: &str) -> impl Iterator<Item = &'d String> {
    let is_used = |value: &Value| {
        !value.is_null() && *value != false && value.as_array().is_none_or(|all| !all.is_empty())
    };
    let tools = policy.get("tools").and_then(Value::as_object).into_iter().flatten();
    tools.filter(move |(_, rules)| rules.get(field).is_some_and(is_used)).map(|(tool, _)| tool)
}
