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

impl State {
    #[must_use]
    pub fn team_view(&self, team: &str) -> Self {
        let mut view = self.team_objects(team);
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
        view
    }

    /// A view without what grows with the team's users.
    fn team_objects(&self, team: &str) -> Self {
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
        view.teams.descriptions.share(&self.teams.descriptions, &team.into());
        view.teams.namespaces.share(&self.teams.namespaces, &team.into());
        view.access.team_reach.share(&self.access.team_reach, &team.into());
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
                        // The team has named this user, who need not have a grant of the team.
                        if let Some(user) = lock.terms.target.user.and_then(|id| self.user(&id)) {
                            view.directory.insert(user.clone());
                        }
                    }
                }
            }
        }
        if let Some((central, mut of_teams)) = self.sso_rule_parts() {
            let grants = of_teams.remove(team).unwrap_or_default();
            let provider = serde_json::json!({ "groups": central.pointer("/provider/groups") });
            let mut text = serde_json::json!({ "provider": provider, "grants": grants });
            if let Some((fields, groups)) = text.as_object_mut().zip(self.groups_of_team(team)) {
                fields.insert("team_groups".into(), serde_json::json!({ team: groups }));
            }
            let text = text.to_string();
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
        view.servers.share(&self.servers, &id);
        view.server_names.extend(self.server(&id).map(|server| (server.name.clone(), id)));
        view.software.share(&self.software, &id);
        view.oauth.connectors.share(&self.oauth.connectors, &id);
        view.tools.inventories.share(&self.tools.inventories, &id);
        view.tools.listed.share(&self.tools.listed, &id);
        view.tools.variants.share(&self.tools.variants, &id);
        view.tools.pinned.share(&self.tools.pinned, &id);
    }

    fn copy_policy(&self, view: &mut Self, name: &alloc::string::String) {
        view.policies.share(&self.policies, name);
        view.shadows.share(&self.shadows, name);
        view.console.authors.share(&self.console.authors, name);
        let former = self.console.former.range((name.clone(), 0)..=(name.clone(), u64::MAX));
        view.console.former.extend(former.map(|(key, text)| (key.clone(), text.clone())));
    }

    fn copy_grants(&self, view: &mut Self, team: &str) {
        let on_servers = view.servers.keys().flat_map(|server| self.grants_on(*server));
        let mut own = BTreeMap::from_iter(on_servers.map(|grant| (grant.id, grant)));
        // A grant whose servers are all in its parts is found through them.
        let holders = own.values().map(|grant| self.token_holder(grant));
        let holders = holders.filter(|holder| holder.server == ServerId::ALL);
        let mut holders = BTreeMap::from_iter(holders.map(|holder| (holder.id, holder)));
        holders.retain(|_, holder| self.team_of_grant(holder) == Some(team));
        own.append(&mut holders);
        for (id, grant) in &own {
            self.copy_grant(view, grant);
            if let Some(row) = self.parts.rows.get(id) {
                if self.team_of_grant(grant) != Some(team) {
                    view.teams.shared_grants.insert(*id);
                }
                view.parts.insert(row.only(|part| own.contains_key(part)));
            }
        }
    }

    fn copy_grant(&self, view: &mut Self, grant: &Grant) {
        view.grants.share(&self.grants, &grant.id);
        view.index_grant(grant, true);
        if let Some(binding) = self.binding(&grant.id) {
            view.senders.insert(StoredSender::Binding(grant.id, binding.clone()));
        }
        if let Some(history) = self.grant_history(&grant.id) {
            view.directory.insert_grant(history.clone());
            let missing = history.user.filter(|id| view.user(id).is_none());
            if let Some(user) = missing.and_then(|id| self.user(&id)) {
                view.directory.insert(user.clone());
            }
        }
        for request in self.requests_of(grant.id) {
            view.tools.insert_request(request.clone());
        }
        // The counters of a central policy may include other teams' calls.
        if grant.policy.as_ref().is_some_and(|name| view.policies.contains_key(name)) {
            for (_, key) in self.counter_keys(grant, self.now()) {
                view.counters.share(&self.counters, &key);
            }
        }
    }
}
