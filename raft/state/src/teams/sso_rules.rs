//! Teams' SSO grant rules. They are stored in the one document of SSO rules, after the central
//! ones, and each has a field `team`. So everything that reads the rules needs only that document.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde_json::Value;

use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::entry::Entry;
use crate::command::RELEASE_1_1;
use crate::errors::TeamFault;
use crate::users::token_access::SsoRuleTables;
use crate::{CommandResult, State, limits};

const TEAM_FIELD: &str = "team";

/// The central document, and each team's grant rules without their field `team`.
#[must_use]
pub fn split_sso_rules(text: &str) -> Option<(Value, BTreeMap<String, Vec<Value>>)> {
    let mut central: Value = serde_json::from_str(text).ok()?;
    let mut of_teams = BTreeMap::<String, Vec<Value>>::new();
    central.get_mut("grants")?.as_array_mut()?.retain_mut(|rule| {
        let Some(Value::String(team)) = rule.get(TEAM_FIELD).cloned() else {
            return true;
        };
        let fields = rule.as_object().into_iter().flatten().filter(|(name, _)| *name != TEAM_FIELD);
        let untagged = fields.map(|(name, value)| (name.clone(), value.clone()));
        of_teams.entry(team).or_default().push(untagged.collect());
        false
    });
    Some((central, of_teams))
}

/// The reverse of [`split_sso_rules`].
#[must_use]
pub fn join_sso_rules(
    mut central: Value,
    of_teams: BTreeMap<String, Vec<Value>>,
) -> Option<String> {
    let grants = central.get_mut("grants")?.as_array_mut()?;
    for (team, rules) in of_teams {
        for mut rule in rules {
            rule.as_object_mut()?.insert(TEAM_FIELD.into(), team.clone().into());
            grants.push(rule);
        }
    }
    Some(central.to_string())
}

impl SsoRuleTables {
    /// See [`split_sso_rules`].
    #[must_use]
    pub fn parts(&self) -> Option<(Value, BTreeMap<String, Vec<Value>>)> {
        split_sso_rules(&self.get()?.text)
    }

    /// Whether the team has grant rules, or a role rule names it.
    #[must_use]
    pub fn mention_team(&self, team: &str) -> bool {
        self.parts().is_some_and(|(central, of_teams)| {
            let mut roles = central.get("roles").and_then(Value::as_array).into_iter().flatten();
            of_teams.contains_key(team)
                || roles.any(|rule| rule.get(TEAM_FIELD).is_some_and(|it| it == team))
        })
    }
}

impl State {
    /// Adds the teams' rules to a new central document. One that has rules of teams comes from a
    /// restore, and is complete.
    #[must_use]
    pub fn with_team_rules(&self, text: String) -> String {
        let joined = || {
            let (_, stored) = self.sso_rules.parts().filter(|(_, stored)| !stored.is_empty())?;
            let (central, _) = split_sso_rules(&text).filter(|(_, given)| given.is_empty())?;
            join_sso_rules(central, stored)
        };
        (self.version() >= RELEASE_1_1).then(joined).flatten().unwrap_or(text)
    }

    pub(super) fn team_rules_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        team: &str,
        rules: &str,
    ) -> CommandStepResult {
        within("rules", rules.len(), limits::TEAM_RULES_BYTES)?;
        let parts = if self.teams.contains(team) { self.sso_rules.parts() } else { None };
        let (central, mut of_teams) = parts.ok_or(CommandResult::NotFound)?;
        of_teams.insert(team.into(), serde_json::from_str(rules).or(Err(TeamFault::Central))?);
        let text = join_sso_rules(central, of_teams).ok_or(TeamFault::Central)?;
        self.store_rules(entry, actor, Some(team), text)
    }
}
