//! A team's view: a state that has only the team's objects. The admin API answers a team from it,
//! so no list, lookup, suggestion or plan can reach another object. A table that this file does not
//! fill is empty in the view.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString as _;

use super::check::is_set_of_team;
use crate::audit::entry::Entry;
use crate::command::{GrantId, ServerId, SetHolder, TeamObject};
use crate::rows::SignInRules;
use crate::teams::table::TeamTables;
use crate::{Grant, State};

impl TeamTables {
    /// In a team's view: whether a grant has further servers that the view lacks.
    #[must_use]
    pub fn is_shared_grant(&self, grant: &GrantId) -> bool {
        self.shared_grants.contains(grant)
    }
}

impl State {
    #[must_use]
    pub fn team_view(&self, team: &str) -> Self {
        // The view is never stored.
        let entry = &mut Entry::uncommitted(self.now());
        let mut view = self.team_objects(entry, team);
        self.copy_grants(entry, &mut view, team);
        for request in self.changes.iter() {
            if self.team_of_request(&request.id) == Some(team) {
                view.changes.insert(entry, request.clone());
            }
        }
        let holders = view.directory.grants.values().map(|history| history.set_holder());
        let holders = BTreeSet::from_iter(holders.chain([SetHolder::Shared]));
        view.known = self.known.part(&holders, |set| is_set_of_team(team, set));
        view.annotations = self.annotations.within(&view);
        view
    }

    /// A view without what grows with the team's users.
    fn team_objects(&self, entry: &mut Entry, team: &str) -> Self {
        let mut view = Self {
            meta: self.meta.clone(),
            head: self.head.clone(),
            cluster: self.cluster.without_key_changes(),
            credentials: self.credentials.without_credentials(),
            changes: self.changes.without_requests(),
            settings: self.settings.clone(),
            ..Self::default()
        };
        view.teams.descriptions.share(&self.teams.descriptions, &team.into());
        view.teams.namespaces.share(&self.teams.namespaces, &team.into());
        view.access.team_reach.share(&self.access.team_reach, &team.into());
        for object in self.teams.objects_of(team) {
            view.teams.owners.insert(entry, object.clone(), team.into());
            match object {
                TeamObject::Server(id) => self.copy_server(&mut view, *id),
                TeamObject::Policy(name) => self.copy_policy(&mut view, name),
                TeamObject::Credential(name) => {
                    if let Some(credential) = self.credential(None, name) {
                        view.credentials.insert(entry, credential.clone());
                    }
                }
                TeamObject::Lock(id) => {
                    if let Some(lock) = self.locks.get(*id) {
                        view.locks.insert(entry, lock.clone());
                        // The team has named this user, who need not have a grant of the team.
                        if let Some(user) =
                            lock.terms.target.user.and_then(|id| self.directory.get(&id))
                        {
                            view.directory.insert(entry, user.clone());
                        }
                    }
                }
            }
        }
        if let Some((central, mut of_teams)) = self.sso_rules.parts() {
            let grants = of_teams.remove(team).unwrap_or_default();
            let provider = serde_json::json!({ "groups": central.pointer("/provider/groups") });
            let mut text = serde_json::json!({ "provider": provider, "grants": grants });
            if let Some((fields, groups)) =
                text.as_object_mut().zip(self.sso_rules.groups_of_team(team))
            {
                fields.insert("team_groups".into(), serde_json::json!({ team: groups }));
            }
            let text = text.to_string();
            // Other teams' changes must not make this team's plans stale.
            let revision = crate::command::UserId::derive(&[text.as_bytes()]).0 >> 16;
            view.sso_rules.set(entry, SignInRules { text, revision });
        }
        view
    }

    fn copy_server(&self, view: &mut Self, id: ServerId) {
        view.servers.share(&self.servers, id);
        view.software.share(&self.software, id);
        view.connectors.share(&self.connectors, id);
        view.tools.share(&self.tools, id);
    }

    fn copy_policy(&self, view: &mut Self, name: &alloc::string::String) {
        view.policies.share(&self.policies, name);
        view.shadows.share(&self.shadows, name);
        view.policy_history.share(&self.policy_history, name);
    }

    fn copy_grants(&self, entry: &mut Entry, view: &mut Self, team: &str) {
        let on_servers = view.servers.iter().flat_map(|server| self.grants.on_server(server.id));
        let mut own = BTreeMap::from_iter(on_servers.map(|grant| (grant.id, grant)));
        // A grant whose servers are all in its parts is found through them.
        let holders = own.values().map(|grant| self.token_holder(grant));
        let holders = holders.filter(|holder| holder.server == ServerId::ALL);
        let mut holders = BTreeMap::from_iter(holders.map(|holder| (holder.id, holder)));
        holders.retain(|_, holder| self.team_of_grant(holder) == Some(team));
        own.append(&mut holders);
        for (id, grant) in &own {
            self.copy_grant(entry, view, grant);
            if let Some(row) = self.parts.get(id) {
                if self.team_of_grant(grant) != Some(team) {
                    view.teams.shared_grants.insert(*id);
                }
                view.parts.insert(entry, row.only(|part| own.contains_key(part)));
            }
        }
    }

    fn copy_grant(&self, entry: &mut Entry, view: &mut Self, grant: &Grant) {
        view.grants.share(&self.grants, grant);
        view.senders.share_binding(&self.senders, grant.id);
        if let Some(history) = self.directory.grant_history(&grant.id) {
            view.directory.insert_grant(entry, history.clone());
            let missing = history.user.filter(|id| view.directory.get(id).is_none());
            if let Some(user) = missing.and_then(|id| self.directory.get(&id)) {
                view.directory.insert(entry, user.clone());
            }
        }
        for request in self.requests.of_grant(grant.id) {
            view.requests.insert(entry, request.clone());
        }
        // The counters of a central policy may include other teams' calls.
        if grant.policy.as_ref().is_some_and(|name| view.policies.get(name).is_some()) {
            for (_, key) in self.counter_keys(grant, self.now()) {
                view.counters.share(&self.counters, &key);
            }
        }
    }
}
