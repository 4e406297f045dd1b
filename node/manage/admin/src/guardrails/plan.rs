//! Plans guardrails. Files without a `guardrails` section do not manage them.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::GuardrailConfig;
use tollbook_state::State;
use tollbook_state::command::{Command, GuardrailScope, TeamCommand};

use super::operations;
use crate::declarative::plan::Planner;
use crate::{policies, servers};

pub(crate) fn export(state: &State) -> Option<BTreeMap<String, GuardrailConfig>> {
    let all = state.teams.guardrails().into_iter();
    let all =
        all.map(|(name, scopes)| (name.to_owned(), operations::stored_config(state, &scopes)));
    Some(BTreeMap::from_iter(all)).filter(|all| !all.is_empty())
}

impl Planner<'_> {
    /// Call this after the teams, servers and policies are planned.
    pub(crate) fn guardrails(&mut self) {
        let stored = self.state.teams.guardrails();
        let wanted = self.wanted.guardrails.as_ref();
        // Detach first, which makes room for the others.
        for name in stored.keys() {
            match wanted.map(|wanted| wanted.contains_key(*name)) {
                Some(true) => continue,
                Some(false) => self.unlisted("guardrail", name, self.attach(name, BTreeSet::new())),
                None => {}
            }
            if wanted.is_none() || !self.request.prune {
                self.check_guardrail(&["policies", name], name);
            }
        }
        for (name, config) in wanted.into_iter().flatten() {
            let path = ["guardrails", &**name];

            let text = self.check_guardrail(&path, name);
            config.teams.iter().for_each(|team| self.team(&path, team));
            let ids = BTreeMap::from_iter(
                config.servers.iter().map(|it| (&**it, self.server(&path, it))),
            );
            if ids.values().any(Option::is_none) {
                continue;
            }
            let unknown = |name: &str| servers::operations::unknown(name.to_owned());
            let id = |name: &str| ids.get(name).copied().flatten().ok_or_else(|| unknown(name));
            let scopes = self.at(&path, operations::scopes(config, id));
            if let Some(scopes) = scopes.filter(|it| stored.get(&**name) != Some(it)) {
                for warning in operations::warnings(self.state, &text.unwrap_or_default(), &scopes)
                {
                    self.warn(format!("guardrail `{name}`: {warning}"));
                }
                self.push(self.attach(name, scopes));
            }
        }
    }

    fn attach(&self, policy: &str, scopes: BTreeSet<GuardrailScope>) -> Command {
        TeamCommand::GuardrailPut { actor: self.actor(), policy: policy.to_owned(), scopes }.into()
    }

    /// Checks the text that a guardrail has after the change, and returns it.
    fn check_guardrail(&mut self, path: &[&str], name: &str) -> Option<String> {
        self.policy(path, name);
        let mut puts = self.planned.commands.iter().filter_map(policies::operations::put_by);
        let planned = puts.find(|put| put.name == name).map(|put| &put.text);
        let text = planned.or_else(|| Some(&self.state.policies.get(name)?.text))?.clone();
        self.at(path, operations::check_policy(name, &text));
        Some(text)
    }
}
