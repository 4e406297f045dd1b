//! Says what a change of teams affects.

use tollbook_state::State;
use tollbook_state::command::{GuardrailScope, ServerId, TeamObject};

use super::operations::listed;
use crate::servers;

pub(crate) fn holder(team: Option<&str>) -> String {
    team.map_or_else(|| "central administration".to_owned(), |team| format!("team {team}"))
}

/// One line for each object, and one for each consequence of its move.
pub(crate) fn effects(state: &State, objects: &[TeamObject], to: Option<&str>) -> Vec<String> {
    let mut lines = Vec::new();
    for object in objects {
        let (name, from) = (state.object_name(object).unwrap_or_default(), state.team_of(object));
        let (kind, more) = match object {
            TeamObject::Server(id) => ("server", of_server(state, *id, (from, to))),
            TeamObject::Policy(_) => ("policy", of_policy(state, &name)),
            TeamObject::Credential(_) => {
                ("credential", servers::describe::credential_uses(state, &name, None))
            }
            TeamObject::Lock(_) => ("lock", Vec::new()),
        };
        if from == to {
            lines.push(format!("{kind} {name}: stays with {}", holder(to)));
        } else {
            lines.push(format!("{kind} {name}: from {} to {}", holder(from), holder(to)));
            lines.extend(more.iter().map(|line| format!("  {line}")));
        }
    }
    lines
}

fn of_server(state: &State, id: ServerId, (from, to): (Option<&str>, Option<&str>)) -> Vec<String> {
    let active = state.grants_on(id).filter(|grant| grant.revoked_at.is_none());
    let mut names = Vec::from_iter(active.map(|grant| &*grant.label));
    names.sort_unstable();
    let grants = listed(names);
    let mut lines =
        Vec::from_iter((!grants.is_empty()).then(|| format!("its grants move: {grants}")));
    lines.extend(
        to.map(|team| format!("team {team} can read its past calls, and approves new ones")),
    );
    lines.extend(
        from.map(|team| format!("team {team} loses its calls, and its SSO rules for it stop")),
    );
    for (policy, scopes) in state.guardrails() {
        let applies = |team: Option<&str>| {
            let own = team.map(|team| GuardrailScope::Team(team.to_owned()));
            let mut all = [GuardrailScope::All, GuardrailScope::Server(id)].into_iter().chain(own);
            all.any(|scope| scopes.contains(&scope))
        };
        match (applies(from), applies(to)) {
            (true, false) => lines.push(format!("guardrail {policy} no longer applies")),
            (false, true) => lines.push(format!("guardrail {policy} applies")),
            (true, true) | (false, false) => {}
        }
    }
    lines
}

fn of_policy(state: &State, name: &str) -> Vec<String> {
    let Some(policy) = state.policy(name) else {
        return Vec::new();
    };
    let ruled = state.sso_rule_targets().filter(|(_, of)| *of == name).map(|(server, _)| server);
    let ruled = listed(ruled);
    let lines = [
        (!policy.limits.is_empty()).then(|| "its counters begin at 0".to_owned()),
        policy.text.contains("\"sets\"").then(|| "it uses other sets of known values".to_owned()),
        (!ruled.is_empty()).then(|| {
            format!("SSO rules give it for {ruled}; a team's policy needs that team's server")
        }),
    ];
    lines.into_iter().flatten().collect()
}
