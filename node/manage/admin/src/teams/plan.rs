//! Plans teams, and keeps the files of teams and the central files apart.

use std::collections::BTreeMap;

use tollbook_api::TeamConfig;
use tollbook_control::inherited;
use tollbook_state::State;
use tollbook_state::command::{ReachOrigin, TeamCapture, TeamCommand, TeamObject, TeamReach};

use super::operations;
use crate::declarative::plan::Planner;
use crate::grants::export::is_in_files_of;

pub(crate) fn export(state: &State) -> Option<BTreeMap<String, TeamConfig>> {
    let teams = state
        .teams
        .iter()
        .map(|(name, it)| (name.clone(), operations::stated(it, state.access.team_reach(name))));
    Some(BTreeMap::from_iter(teams)).filter(|teams| !teams.is_empty())
}

impl Planner<'_> {
    pub(crate) fn teams(&mut self) {
        let stored = export(self.state).unwrap_or_default();
        for (name, config) in self.wanted.teams.iter().flatten() {
            if stored.get(name).is_none_or(|old| old.description != config.description) {
                let put = operations::put(&self.context.actor, name, config);
                if let Some(command) = self.at(&["teams", name], put) {
                    self.push(command);
                }
            }
            self.team_reach(name, config);
        }
    }

    /// Files that leave a field out withdraw what was stated, and keep what was inherited.
    fn team_reach(&mut self, name: &str, config: &TeamConfig) {
        let old = self.state.access.team_reach(name);
        let inherited = TeamReach {
            capture: if old.is_capture_inherited { old.capture } else { TeamCapture::Cluster },
            approves_guardrails: old.approves_guardrails.filter(|it| *it == ReachOrigin::Inherited),
            ..old
        };
        let mut reach = operations::with_settings(inherited, config);
        let put = operations::put_reach(self.state, &self.context.actor, name, reach);
        self.planned.commands.extend(put);
        let sso = self.wanted.sso.as_ref();
        reach.has_all_users &= sso.and_then(|it| it.get("team_groups")?.get(name)).is_none();
        for reach in inherited::of_team(name, reach) {
            self.warn(reach.file_warning());
        }
    }

    /// Call this after everything that can refer to a team.
    pub(crate) fn unlisted_teams(&mut self) {
        let Some(wanted) = &self.wanted.teams else {
            return;
        };
        for (name, _) in self.state.teams.iter().filter(|(name, _)| !wanted.contains_key(*name)) {
            if self.request.prune && self.state.teams.objects_of(name).next().is_some() {
                self.at(&["teams"], operations::check_empty(self.state, name));
            }
            let remove = TeamCommand::Remove { actor: self.actor(), name: name.clone() };
            self.unlisted("team", name, remove.into());
        }
    }

    /// Checks that a team exists after the change.
    pub(crate) fn team(&mut self, path: &[&str], name: &str) {
        let is_listed = self.wanted.teams.as_ref().map(|teams| teams.contains_key(name));
        let stays =
            self.state.teams.contains(name) && !(self.request.prune && is_listed == Some(false));
        if is_listed != Some(true) && !stays {
            self.error(path, format!("team `{name}` does not exist; add it under `teams`"));
        }
    }

    /// Whether these files leave an object alone, because a team's files describe it.
    pub(crate) fn is_foreign(&self, object: &TeamObject) -> bool {
        self.state.teams.team_of(object) != self.context.team.as_deref()
    }

    /// Reports what the files have, but may not describe.
    pub(crate) fn check_team_boundary(&mut self) {
        let state = self.state;
        let wanted = self.wanted;
        let team = self.context.team.as_deref();
        if wanted.team.as_deref() != team {
            let message = match team {
                Some(team) => format!("the files of team `{team}` must say `team: {team}`"),
                None => {
                    "these are a team's files; name that team in the header `Tollbook-Team`".into()
                }
            };
            return self.error(&["team"], message);
        }
        let servers = wanted.servers.keys().map(|name| {
            (
                "servers",
                name,
                state.servers.by_name(name).map(|it| state.teams.team_of_server(it.id)),
            )
        });
        let policies = wanted.policies.keys().map(|name| {
            ("policies", name, state.policies.get(name).map(|_| state.teams.team_of_policy(name)))
        });
        // Central files may have a grant for a team's servers, under a name that is not the team's.
        let grants = wanted.grants.keys().map(|name| {
            let stored = if team.is_none() { state.grants.by_label(name) } else { None };
            let of = |grant| {
                if is_in_files_of(state, grant, None) { None } else { state.team_of_grant(grant) }
            };
            ("grants", name, stored.map(of))
        });
        for (section, name, stored) in servers.chain(policies).chain(grants) {
            match stored {
                None => drop(self.at(&[section, name], operations::check_new_name(team, name))),
                Some(Some(other)) if team.is_none() => {
                    let message =
                        format!("`{name}` belongs to team `{other}`; move it to its files");
                    self.error(&[section, name], message);
                }
                Some(_) => {}
            }
        }
        let central = [
            ("teams", wanted.teams.is_some()),
            ("guardrails", wanted.guardrails.is_some()),
            ("issuers", !wanted.issuers.is_empty()),
            ("checks", !wanted.checks.is_empty()),
            ("roles", !wanted.roles.is_empty()),
            ("destinations", !wanted.destinations.is_empty()),
            ("scim", wanted.scim.is_some()),
            ("settings", wanted.settings.is_some()),
        ];
        for (section, _) in central.into_iter().filter(|(_, has)| *has && team.is_some()) {
            let message = format!("`{section}` belongs in the central files; remove it here");
            self.error(&[section], message);
        }
    }
}
