//! Plans the SSO rules.

use serde_json::{Value, json};

use tollbook_state::command::OAuthCommand;
use tollbook_state::command::RELEASE_1_1;

use super::operations;
use crate::change::checks;
use crate::change::keys::KeysNeeded;
use crate::declarative::plan::Planner;
use crate::web::problem::AdminApiError;

impl Planner<'_> {
    pub(crate) fn sso(&mut self) {
        let stored = self.state.sign_in_rules().map(|rules| &*rules.text);
        let Some(wanted) = &self.wanted.sso else {
            return self.unlisted_sso(stored);
        };
        let put = operations::put(self.state, &self.context.actor, &wanted.to_string());
        let Some((command, rules)) = self.at(&["sso"], put) else {
            return;
        };
        for (at, rule) in rules.grants.iter().enumerate() {
            let path = ["sso", "grants", &at.to_string(), "server"];
            self.server(&path, &rule.server);
            if self.is_hooks(&rule.server) {
                self.at(&path, checks::version(self.state, RELEASE_1_1));
            }
            self.policy(&["sso", "grants", &at.to_string(), "policy"], &rule.policy);
        }
        for (at, rule) in rules.roles.iter().enumerate() {
            for server in rule.servers.iter().flatten() {
                self.server(&["sso", "roles", &at.to_string(), "servers"], server);
            }
        }
        if stored != Some(&wanted.to_string()) {
            let url = self.context.sso_url.as_ref().ok_or(AdminApiError::SsoOff);
            self.at(&["sso"], url);
            self.planned.keys.add(KeysNeeded::VAULT);
            self.planned.rules = Some(rules);
            self.push(command);
        }
    }

    /// Removes only the SSO rules. The identity provider stays, because stored accounts refer to
    /// it.
    fn unlisted_sso(&mut self, stored: Option<&str>) {
        let Some(Ok(Value::Object(mut document))) = stored.map(serde_json::from_str) else {
            return;
        };
        let lists = [document.insert("grants".to_owned(), json!([])), document.remove("roles")];
        if lists.iter().flatten().any(|list| *list != json!([])) {
            let (actor, text) = (self.actor(), Value::Object(document).to_string());
            self.unlisted("SSO", "rules", OAuthCommand::RulesPut { actor, text }.into());
        }
    }
}
