//! Says what a change of teams affects.

use serde_json::json;

use tollbook_api::PlanItem;
use tollbook_control::doctor::teams::redacts_what_guardrails_check;
use tollbook_state::State;
use tollbook_state::command::{GuardrailScope, ServerId, TeamObject, TeamReach};

use crate::change::checks::listed;
use crate::declarative::items::compared;
use crate::servers;

pub(crate) fn holder(team: Option<&str>) -> String {
    team.map_or_else(|| "central administration".to_owned(), |team| format!("team {team}"))
}

/// A change of what a team may do beyond the default.
pub(crate) fn reach(state: &State, name: &str, new: TeamReach) -> PlanItem {
    let old = state.access.team_reach(name);
    let fields = |reach: TeamReach| {
        let approves = reach.approves_guardrails.is_some();
        json!({"capture": reach.capture, "approves_guardrails": approves})
    };
    let mut item = compared("reach of team", name, Some(&fields(old)), &fields(new));
    let approves_more = new.approves_guardrails.is_some() && old.approves_guardrails.is_none();
    item.only_weakens = new.capture > old.capture && !approves_more;
    item.widens = item.only_weakens || approves_more;
    item
}

/// One line for each object, and one for each consequence of its move that changes no row.
pub(crate) fn effects(state: &State, objects: &[TeamObject], to: Option<&str>) -> Vec<String> {
    let mut lines = Vec::new();
    for object in objects {
        let name = state.object_name(object).unwrap_or_default();
        let from = state.teams.team_of(object);
        let (kind, more) = match object {
            TeamObject::Server(id) => ("server", of_server(state, *id, objects, from, to)),
            TeamObject::Policy(_) => ("policy", of_policy(state, &name, objects, to)),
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

fn of_server(
    state: &State,
    id: ServerId,
    moved: &[TeamObject],
    from: Option<&str>,
    to: Option<&str>,
) -> Vec<String> {
    let active = state.grants.on_server(id).filter(|grant| grant.revoked_at.is_none());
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
    let present = state.guardrails_on(id);
    let of_team = to.map(|team| GuardrailScope::Team(team.to_owned()));
    for (policy, scopes) in state.teams.guardrails() {
        let is_new = present.iter().all(|it| it.name != policy);
        if is_new && of_team.as_ref().is_some_and(|scope| scopes.contains(scope)) {
            lines.push(format!("guardrail {policy} applies"));
        }
    }
    let upstream = state.servers.get(&id).map(|server| &server.upstream);
    for name in upstream.into_iter().flat_map(|it| servers::describe::stored_credentials(state, it))
    {
        let credential = TeamObject::Credential(name.clone());
        let team =
            if moved.contains(&credential) { None } else { state.teams.team_of(&credential) };
        lines.extend(team.filter(|team| Some(*team) != to).map(|team| {
            format!("it still gets the credential {name}, which team {team} can change or remove")
        }));
    }
    lines
}

fn of_policy(state: &State, name: &str, moved: &[TeamObject], to: Option<&str>) -> Vec<String> {
    let Some(policy) = state.policies.get(name) else {
        return Vec::new();
    };
    let ruled = state.sso_rules.targets().filter(|(_, of)| *of == name).map(|(server, _)| server);
    let ruled = listed(ruled);
    let marks = state.policies.declared_marks(name);
    let left = state.policies.iter().filter(|other| {
        !marks.is_empty()
            && state.teams.team_of_policy(&other.name) == state.teams.team_of_policy(name)
            && !moved.contains(&TeamObject::Policy(other.name.clone()))
            && state.policies.declared_marks(&other.name).iter().any(|mark| marks.contains(mark))
    });
    let left = listed(left.map(|other| &*other.name));
    let check_order = match (state.teams.team_of_policy(name), to) {
        (Some(_), None) => Some("its redactions then hide text from guardrails' external checks"),
        (None, Some(_)) => Some("guardrails' external checks then get the text that it redacts"),
        (Some(_), Some(_)) | (None, None) => None,
    };
    let lines = [
        if redacts_what_guardrails_check(state, policy) {
            check_order.map(str::to_owned)
        } else {
            None
        },
        (!left.is_empty()).then(|| format!("it no longer shares new marks with {left}")),
        (!policy.limits.is_empty()).then(|| "its counters begin at 0".to_owned()),
        policy.text.contains("\"sets\"").then(|| "it uses other sets of known values".to_owned()),
        (!ruled.is_empty()).then(|| {
            format!("SSO rules give it for {ruled}; a team's policy needs that team's server")
        }),
    ];
    lines.into_iter().flatten().collect()
}
