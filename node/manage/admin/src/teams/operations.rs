//! Operations on teams.

use tollbook_api::{Team, TeamConfig, TeamMove};
use tollbook_audit::actions::ObjectKind;
use tollbook_control::inherited::{self, InheritedReach};
use tollbook_state::command::{
    AccessCommand, Command, GuardrailScope, ReachOrigin, TeamCapture, TeamCommand, TeamObject,
    TeamReach,
};
use tollbook_state::errors::TeamFault;
use tollbook_state::{NamedObject, State, is_name_of_team, is_team_name};

use crate::change::checks::{self, listed};
use crate::web::problem::AdminApiError;
use crate::web::team_choice::TEAM_NAME_RULE;
use crate::{policies, servers};

pub(crate) fn unknown(name: &str) -> AdminApiError {
    AdminApiError::TeamUnknown(checks::shortened(name))
}

pub(crate) fn object(name: &str) -> NamedObject {
    NamedObject::new(ObjectKind::Team, name)
}

pub(crate) fn check_exists(state: &State, name: &str) -> Result<(), AdminApiError> {
    if state.teams.contains(name) { Ok(()) } else { Err(unknown(name)) }
}

/// Rejects the name of a team's new object, unless it is in the team's namespace.
pub(crate) fn check_new_name(team: Option<&str>, name: &str) -> Result<(), AdminApiError> {
    match team.filter(|team| !is_name_of_team(team, name)) {
        None => Ok(()),
        Some(team) => Err(AdminApiError::Team(format!(
            "team `{team}` has nothing named `{0}`, and its new names must begin with `{team}.`; \
             use `{team}.{0}`",
            checks::shortened(name)
        ))),
    }
}

pub(crate) fn put(actor: &str, name: &str, config: &TeamConfig) -> Result<Command, AdminApiError> {
    if !is_team_name(name) {
        return Err(AdminApiError::Team(TEAM_NAME_RULE.to_owned()));
    }
    let description = config.description.clone();
    if !description.is_empty() && checks::reason(&description).is_err() {
        return Err(AdminApiError::Team("a team's description has at most 200 bytes".to_owned()));
    }
    Ok(TeamCommand::Put { actor: actor.to_owned(), name: name.to_owned(), description }.into())
}

/// A team's settings as files have them: without what it has only inherited.
pub(crate) fn stated(description: &str, reach: TeamReach) -> TeamConfig {
    let is_stated = reach.capture != TeamCapture::Cluster && !reach.is_capture_inherited;
    TeamConfig {
        description: description.to_owned(),
        capture: is_stated.then_some(reach.capture),
        approves_guardrails: (reach.approves_guardrails == Some(ReachOrigin::Stated))
            .then_some(true),
    }
}

/// `reach` with the fields that the settings have.
pub(crate) fn with_settings(mut reach: TeamReach, config: &TeamConfig) -> TeamReach {
    if let Some(capture) = config.capture {
        reach.capture = capture;
        reach.is_capture_inherited = false;
    }
    if let Some(approves) = config.approves_guardrails {
        reach.approves_guardrails = approves.then_some(ReachOrigin::Stated);
    }
    reach
}

/// Builds the command that gives a team this reach; `None` if it has that.
pub(crate) fn put_reach(
    state: &State,
    actor: &str,
    name: &str,
    reach: TeamReach,
) -> Option<Command> {
    if reach == state.access.team_reach(name) {
        return None;
    }
    let put = AccessCommand::TeamReachPut { actor: actor.to_owned(), team: name.to_owned(), reach };
    Some(put.into())
}

pub(crate) fn shown(state: &State, name: &str) -> Result<Team, AdminApiError> {
    let (_, description) =
        state.teams.iter().find(|(it, _)| *it == name).ok_or_else(|| unknown(name))?;
    let reach = state.access.team_reach(name);
    let mut team = Team {
        name: name.to_owned(),
        description: description.clone(),
        revision: Some(state.revision_of(&object(name))),
        groups: match state.sso_rules.groups_of_team(name) {
            None if reach.has_all_users => vec!["*".to_owned()],
            listed => listed.unwrap_or_default().to_vec(),
        },
        capture: reach.capture,
        approves_guardrails: reach.approves_guardrails.is_some(),
        warnings: inherited::of_team(name, reach).iter().map(InheritedReach::finding).collect(),
        ..Team::default()
    };
    for object in state.teams.objects_of(name) {
        let list = match object {
            TeamObject::Server(_) => &mut team.servers,
            TeamObject::Policy(_) => &mut team.policies,
            TeamObject::Credential(_) => &mut team.credentials,
            TeamObject::Lock(_) => continue,
        };
        list.extend(state.object_name(object));
    }
    team.servers.sort();
    for staff in state.roles.iter().filter(|staff| state.now() < staff.expires) {
        let roles = Vec::from_iter(state.teams.roles_in(staff, Some(name)).map(|role| role.name()));
        if !roles.is_empty() {
            team.members.push(format!("{} ({})", staff.user, roles.join(", ")));
        }
    }
    Ok(team)
}

/// Rejects the removal of a team that anything refers to, and names all of that.
pub(crate) fn check_empty(state: &State, name: &str) -> Result<(), AdminApiError> {
    let team = shown(state, name)?;
    let locks = state.teams.objects_of(name).filter_map(|object| {
        if let TeamObject::Lock(id) = object { Some(id.to_string()) } else { None }
    });
    let members = state.teams.team_members(name).filter(|user| !state.is_sso_role(user)).cloned();
    let scope = GuardrailScope::Team(name.to_owned());
    let guardrails =
        state.teams.guardrails().into_iter().filter(|(_, scopes)| scopes.contains(&scope));
    let kinds = [
        ("servers", team.servers),
        ("policies", team.policies),
        ("credentials", team.credentials),
        ("locks", locks.collect()),
        ("roles of", members.collect()),
        ("guardrails", guardrails.map(|(policy, _)| policy.to_owned()).collect()),
    ];
    let kinds = kinds.iter().filter(|(_, names)| !names.is_empty());
    let mut left = Vec::from_iter(
        kinds.map(|(kind, names)| format!("{kind} {}", listed(names.iter().map(String::as_str)))),
    );
    left.extend(state.sso_rules.mention_team(name).then(|| "SSO rules".to_owned()));
    if left.is_empty() {
        return Ok(());
    }
    Err(AdminApiError::Team(format!(
        "team `{name}` still has: {}; move its objects with `tollbook team move`, and remove the \
         rest",
        left.join("; ")
    )))
}

/// Finds the objects of a move, and checks that it can be applied.
pub(crate) fn objects_to_move(
    state: &State,
    asked: &TeamMove,
) -> Result<Vec<TeamObject>, AdminApiError> {
    let to = asked.to.as_deref();
    to.map_or(Ok(()), |team| check_exists(state, team))?;
    let mut objects = Vec::new();
    for name in &asked.servers {
        objects.push(TeamObject::Server(servers::operations::find(state, name)?.id));
    }
    for name in &asked.policies {
        policies::operations::check_exists(state, name)?;
        if to.is_some() && state.teams.is_guardrail(name) {
            return Err(AdminApiError::TeamRule(TeamFault::TeamGuardrail));
        }
        objects.push(TeamObject::Policy(name.clone()));
    }
    for name in &asked.credentials {
        let object = TeamObject::Credential(name.clone());
        let unknown = || AdminApiError::CredentialUnknown { name: checks::shortened(name) };
        state.object_name(&object).ok_or_else(unknown)?;
        objects.push(object);
    }
    if objects.is_empty() {
        let why = "name at least one server, policy or credential to move";
        return Err(AdminApiError::Team(why.to_owned()));
    }
    let grants = listed(state.grants_blocking_move(&objects, to).map(|grant| &*grant.label));
    if !grants.is_empty() {
        return Err(AdminApiError::Team(format!(
            "a team's policy can be used only on that team's servers, and the move would separate \
             them in these grants: {grants}; move their servers and policies together"
        )));
    }
    Ok(objects)
}
