//! Operations on policies.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::{Finding, PolicyDifference};
use tollbook_audit::text_files::without_mark;
use tollbook_gate::decide::policies::policy_put;
use tollbook_policy::json::{Json, ProfileLimits, parse};
use tollbook_policy::{Policy, check_among, diff, only_restricts, redacts_before_check};
use tollbook_state::State;
use tollbook_state::catalog::StateChange;
use tollbook_state::command::{ChangeKind, Command, PolicyPut};

use crate::change::checks;
use crate::change::keys::KeysNeeded;
use crate::web::problem::AdminApiError;

/// The deny-all policy that applies to a grant without a policy.
const NOTHING_ALLOWED: &str = r#"{"version":"1"}"#;

/// Checks and compiles a policy, which takes milliseconds. `is_label` says whether another policy
/// assigns a label.
pub(crate) fn compile(
    actor: &str,
    name: &str,
    text: &str,
    is_label: &dyn Fn(&str) -> bool,
) -> Result<(PolicyPut, Policy), AdminApiError> {
    checks::name("policy", name)?;
    let policy = check_among(text, is_label);
    let policy = policy.map_err(|found| AdminApiError::Findings(findings(&found)))?;
    Ok((policy_put(actor, name, text, &policy), policy))
}

/// The keys that must exist before the policy is stored.
pub(crate) fn keys_needed(policy: &Policy) -> KeysNeeded {
    KeysNeeded { vault: policy.asks(), payloads: policy.captures() || policy.reads_claims() }
}

/// The policy revision that a command applies.
pub(crate) fn put_by(command: &Command) -> Option<&PolicyPut> {
    StateChange::of(command).policy_put()
}

/// The text of a policy's active revision.
pub(crate) fn active(state: &State, name: &str) -> Option<String> {
    state.policies.get(name).map(|old| old.text.clone())
}

/// The differences between the active revision, if there is one, and a draft.
pub(crate) fn compare(old: Option<&str>, draft: &str) -> Vec<PolicyDifference> {
    let [old, new] = [old.unwrap_or(NOTHING_ALLOWED), draft].map(parsed);
    let both = old.as_ref().zip(new.as_ref());
    let changes = both.map_or_else(Vec::new, |(old, new)| diff(old.root(), new.root()));
    let shown = changes.into_iter().map(|one| PolicyDifference {
        direction: one.direction.name().to_owned(),
        tool: one.tool,
        pointer: one.new,
        text: one.text,
    });
    shown.collect()
}

/// Classifies a new revision for two-person approval. Parsing takes milliseconds.
pub(crate) fn change_kind(state: &State, put: &PolicyPut) -> ChangeKind {
    let Some((digest, old)) = state.policies.get(&put.name).map(|it| (it.digest, &it.text)) else {
        return ChangeKind::Change;
    };
    let Some((old, new)) = parsed(old).zip(parsed(&put.text)) else {
        return ChangeKind::Change;
    };
    // SSO rules create grants without approval, for any server that they name.
    let is_of_sso = state.sso_rules.targets().any(|(_, policy)| policy == put.name);
    let grants = state.grants.with_policy(&put.name);
    let mut servers = BTreeSet::from_iter(grants.map(|grant| grant.server));
    if is_of_sso {
        servers.extend(state.servers.iter().map(|server| server.id));
    }
    // A guardrail's check gets a result after a central policy's redactions, and before a team's.
    let is_central = state.teams.team_of_policy(&put.name).is_none();
    let guarded = if is_central { Vec::from_iter(servers.iter()) } else { Vec::new() };
    let guardrails = guarded.into_iter().flat_map(|id| state.guardrails_on(*id));
    let guardrails = BTreeMap::from_iter(guardrails.map(|it| (&it.name, &it.text)));
    let hides_from = |text: &&String| {
        parsed(text).is_none_or(|it| redacts_before_check(Some(old.root()), new.root(), it.root()))
    };
    if guardrails.values().any(hides_from) {
        return ChangeKind::Change;
    }
    let named = only_restricts(old.root(), new.root());
    let is_listed = |tool: &String| servers.iter().all(|id| state.tools.get(*id, tool).is_some());
    if named.is_some_and(|tools| tools.iter().all(is_listed)) {
        ChangeKind::Restricting(digest)
    } else {
        ChangeKind::Change
    }
}

pub(crate) fn parsed(text: &str) -> Option<Json> {
    parse(without_mark(text).to_owned(), &ProfileLimits::CALL).ok()
}

pub(crate) fn findings(found: &[tollbook_policy::Finding]) -> Vec<Finding> {
    found.iter().map(Finding::from).collect()
}

pub(crate) fn unknown(name: String) -> AdminApiError {
    AdminApiError::PolicyUnknown { name }
}

/// Rejects the name of a policy that does not exist.
pub(crate) fn check_exists(state: &State, name: &str) -> Result<(), AdminApiError> {
    let policy = state.policies.get(name);
    policy.map(drop).ok_or_else(|| unknown(name.to_owned()))
}
