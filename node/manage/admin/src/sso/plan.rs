//! Plans the SSO rules.

use serde_json::{Value, json};

use tollbook_state::command::OAuthCommand;
use tollbook_state::command::TeamCommand;

use super::operations;
use crate::change::keys::KeysNeeded;
use crate::declarative::plan::Planner;
use crate::web::problem::AdminApiError;

impl Planner<'_> {
    pub(crate) fn sso(&mut self) {
        let team = self.context.team.as_deref();
        let stored = operations::document(self.state, team);
        let Some(wanted) = &self.wanted.sso else {
            return self.unlisted_sso(stored);
        };
        let put = operations::put(self.state, &self.context.actor, team, &wanted.to_string());
        let Some((command, rules)) = self.at(&["sso"], put) else {
            return;
        };
        self.planned.plan.warnings.extend(operations::team_warning(self.state, team, &rules));
        for (at, rule) in rules.grants.iter().enumerate() {
            let path = ["sso", "grants", &at.to_string(), "server"];
            self.server(&path, &rule.server);

            self.policy(&["sso", "grants", &at.to_string(), "policy"], &rule.policy);
        }
        for (at, rule) in rules.roles.iter().enumerate() {
            if let Some(team) = &rule.team {
                self.team(&["sso", "roles", &at.to_string(), "team"], team);
            }
            for server in rule.servers.iter().flatten() {
                self.server(&["sso", "roles", &at.to_string(), "servers"], server);
            }
        }
        for (team, _) in rules.team_groups.iter().flatten() {
            self.team(&["sso", "team_groups", team], team);
        }
        if stored.map(|it| it.to_string()) != Some(wanted.to_string()) {
            let url = self.context.sso_url.as_ref().ok_or(AdminApiError::SsoOff);
            self.at(&["sso"], url);
            self.planned.keys.add(KeysNeeded::VAULT);
            self.planned.rules = Some(rules);
            self.push(command);
        }
    }

    /// Removes only the SSO rules. The identity provider stays, because stored accounts refer to
    /// it.
    fn unlisted_sso(&mut self, stored: Option<Value>) {
        let Some(Value::Object(mut document)) = stored else {
            return;
        };
        let lists = [document.insert("grants".to_owned(), json!([])), document.remove("roles")];
        if lists.iter().flatten().any(|list| *list != json!([])) {
            let actor = self.actor();
            let text = Value::Object(document).to_string();
            let command = match self.context.team.clone() {
                Some(team) => {
                    TeamCommand::SsoRulesPut { actor, team, rules: "[]".to_owned() }.into()
                }
                None => OAuthCommand::RulesPut { actor, text }.into(),
            };
            self.unlisted("SSO", "rules", command);
        }
    }
}
