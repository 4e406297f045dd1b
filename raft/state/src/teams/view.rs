//! A team's view: a state that has only the team's objects. The admin API answers a team from it,
//! so no list, lookup, suggestion or plan can reach another object. A table that this file does not
//! fill is empty in the view.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString as _;

use super::check::is_set_of_team;
use crate::command::{GrantId, ServerId, SetHolder, TeamObject};
use crate::grants::senders::StoredSender;
use crate::rows::SignInRules;
use crate::{Grant, State};

/// Copies one row, if it exists.
fn copy<K: Ord + Clone, V: Clone>(from: &BTreeMap<K, V>, to: &mut BTreeMap<K, V>, key: &K) {
    to.extend(from.get(key).map(|value| (key.clone(), value.clone())));
}

impl State {
    #[must_use]
    pub fn team_view(&self, team: &str) -> Self {
        let mut view = Self {
            meta: self.meta.clone(),
            cluster: self.cluster.clone(),
            starts: self.starts.clone(),
            origin: self.origin.clone(),
            head: self.head.clone(),
            vault: self.vault.clone(),
            settings: self.settings.clone(),
            ..Self::default()
        };
        view.console.control = self.console.control.clone();
        copy(&self.teams.descriptions, &mut view.teams.descriptions, &team.into());
        for object in self.objects_of(team) {
            view.teams.owners.insert(object.clone(), team.into());
            match object {
                TeamObject::Server(id) => self.copy_server(&mut view, *id),
                TeamObject::Policy(name) => self.copy_policy(&mut view, name),
                TeamObject::Credential(name) => {
                    if let Some(credential) = self.credential(None, name) {
                        view.credentials.insert(credential.clone());
                    }
                }
                TeamObject::Lock(id) => {
                    if let Some(lock) = self.lock(*id) {
                        view.locks.insert(lock.clone());
                    }
                }
            }
        }
        self.copy_grants(&mut view, team);
        for request in self.change_requests() {
            if self.team_of_request(&request.id) == Some(team) {
                view.console.insert_change(request.clone());
            }
        }
        let holders = view.directory.grants.values().map(|history| history.set_holder());
        let holders = BTreeSet::from_iter(holders.chain([SetHolder::Shared]));
        view.known = self.known.part(&holders, |set| is_set_of_team(team, set));
        view.annotations = self.annotations.within(&view);
        if let Some((central, mut of_teams)) = self.sso_rule_parts() {
            let grants = of_teams.remove(team).unwrap_or_default();
            let provider = serde_json::json!({ "groups": central.pointer("/provider/groups") });
            let text = serde_json::json!({ "provider": provider, "grants": grants }).to_string();
            // Other teams' changes must not make this team's plans stale.
            let revision = crate::command::UserId::derive(&[text.as_bytes()]).0 >> 16;
            view.oauth.set_rules(SignInRules { text, revision });
        }
        view
    }

    /// In a team's view: whether a grant has further servers that the view lacks.
    #[must_use]
    pub fn is_shared_grant(&self, grant: &GrantId) -> bool {
        self.teams.shared_grants.contains(grant)
    }

    fn copy_server(&self, view: &mut Self, id: ServerId) {
        copy(&self.servers, &mut view.servers, &id);
        view.server_names.extend(self.server(&id).map(|server| (server.name.clone(), id)));
        copy(&self.software, &mut view.software, &id);
        copy(&self.oauth.connectors, &mut view.oauth.connectors, &id);
        copy(&self.tools.inventories, &mut view.tools.inventories, &id);
        copy(&self.tools.listed, &mut view.tools.listed, &id);
        copy(&self.tools.variants, &mut view.tools.variants, &id);
        copy(&self.tools.pinned, &mut view.tools.pinned, &id);
    }

    fn copy_policy(&self, view: &mut Self, name: &alloc::string::String) {
        copy(&self.policies, &mut view.policies, name);
        copy(&self.shadows, &mut view.shadows, name);
        copy(&self.console.authors, &mut view.console.authors, name);
        let former = self.console.former.range((name.clone(), 0)..=(name.clone(), u64::MAX));
        view.console.former.extend(former.map(|(key, text)| (key.clone(), text.clone())));
    }

    fn copy_grants(&self, view: &mut Self, team: &str) {
        for grant in self.grants() {
            let is_own = view.servers.contains_key(&grant.server)
                || (grant.server == ServerId::ALL && self.team_of_grant(grant) == Some(team));
            if is_own {
                self.copy_grant(view, grant);
            }
        }
        for (id, row) in &self.parts.rows {
            if let Some(grant) = view.grants.get(id) {
                if self.team_of_grant(grant) != Some(team) {
                    view.teams.shared_grants.insert(*id);
                }
                view.parts.insert(row.only(|part| view.grants.contains_key(part)));
            }
        }
    }

    fn copy_grant(&self, view: &mut Self, grant: &Grant) {
        view.insert_grant(grant.clone());
        if let Some(binding) = self.binding(&grant.id) {
            view.senders.insert(StoredSender::Binding(grant.id, binding.clone()));
        }
        if let Some(history) = self.grant_history(&grant.id) {
            view.directory.insert_grant(history.clone());
            if let Some(user) = history.user.and_then(|id| self.user(&id)) {
                view.directory.insert(user.clone());
            }
        }
        for request in self.requests_of(grant.id) {
            view.tools.insert_request(request.clone());
        }
        // The counters of a central policy may include other teams' calls.
        if grant.policy.as_ref().is_some_and(|name| view.policies.contains_key(name)) {
            for (_, key) in self.counter_keys(grant, self.now()) {
                copy(&self.counters, &mut view.counters, &key);
            }
        }
    }
}
