//! Plans grants.

use std::collections::BTreeMap;

use tollbook_api::{GrantConfig, IssuedGrant};
use tollbook_control::inherited;
use tollbook_gate::token::Token;
use tollbook_state::Grant;
use tollbook_state::command::TeamObject;
use tollbook_state::command::{Command, GrantId, ReachOrigin, RemovedAccess, ServerId};

use super::grant_servers::{PartPlan, PartTerms};
use super::operations::GrantTerms;
use super::{export, operations};
use crate::declarative::expiry::WantedExpiry;
use crate::declarative::plan::Planner;
use crate::policies;
use crate::servers::hooks;
use crate::web::problem::AdminApiError;

impl Planner<'_> {
    pub(crate) fn grants(&mut self) {
        self.unlisted_grants();
        for (name, wanted) in &self.wanted.grants {
            let servers = self.wanted_servers(name, wanted);
            let expiry = WantedExpiry::read(wanted.expires.as_deref(), self.context.now);
            let expiry = self.at(&["grants", name, "expires"], expiry);
            let Some((mut servers, expiry)) = servers.zip(expiry) else {
                continue;
            };
            let old = self.state.grants.by_label(name);
            if old.is_none() && expiry.at <= self.context.now {
                self.warn(format!("grant `{name}` is not created, because its date has passed"));
                continue;
            }
            if !self.may_have_grant(name, wanted, old, &mut servers) {
                continue;
            }
            match old {
                Some(old) => self.change_grant(old, wanted, &servers, expiry),
                None => self.create_grant(name, wanted, &servers, expiry),
            }
        }
        self.check_hook_policies();
    }

    /// Whether the grant can be planned. Takes out the servers that were removed from it.
    fn may_have_grant(
        &mut self,
        name: &str,
        wanted: &GrantConfig,
        old: Option<&Grant>,
        servers: &mut Vec<PartTerms<'_>>,
    ) -> bool {
        let state = self.state;
        if let Some(owner) = &wanted.owner
            && old.is_none_or(|old| !state.is_owned_by(old.owner.as_deref(), owner))
            && self.conflicts_with_offboarding(owner, &format!("grant `{name}`"))
        {
            return false;
        }
        if old.is_none() && self.conflicts_with_removal(RemovedAccess::Grant(name.to_owned())) {
            return false;
        }
        let had_servers = !servers.is_empty();
        servers.retain(|one| {
            let mut parts = old.into_iter().flat_map(|old| state.parts_of(old));
            let access = || RemovedAccess::Server { grant: name.into(), server: one.name.into() };
            parts.any(|(_, part)| part.server == one.server)
                || !self.conflicts_with_removal(access())
        });
        old.is_some() || !had_servers || !servers.is_empty()
    }

    /// Files that do not state an inherited isolation leave it as it is.
    fn isolate(&mut self, name: &str, grant: GrantId, old: Option<&Grant>, wanted: &GrantConfig) {
        if let Some(reach) = old.and_then(inherited::of_grant)
            && !wanted.isolated
        {
            return self.warn(reach.file_warning());
        }
        if wanted.isolated != (old.and_then(Grant::isolation) == Some(ReachOrigin::Stated)) {
            let owner = wanted.owner.as_deref();
            let command = operations::isolate(&self.context.actor, (grant, owner), wanted.isolated);
            let command = self.at(&["grants", name, "isolated"], command);
            self.planned.commands.extend(command);
        }
    }

    /// Checks each policy that a grant or an SSO rule gives a hooks server after the change.
    fn check_hook_policies(&mut self) {
        let state = self.state;
        let wanted = self.wanted;
        let stored = state.sso_rules.get().map(|rules| rules.text.to_string());
        let sso = wanted.sso.as_ref().map(ToString::to_string).or(stored);
        let of_sso = sso.as_deref().map(hooks::sso_grants).unwrap_or_default();
        let mut uses = BTreeMap::new();
        for (server, policy) in of_sso.iter().filter(|(server, _)| self.is_hooks(server)) {
            uses.insert(policy, (server, vec!["policies", policy]));
        }
        let hooks_servers = state.servers.iter().filter(|server| server.upstream.is_hooks());
        let granted = hooks_servers.flat_map(|server| state.grants.on_server(server.id));
        for grant in granted.filter(|grant| grant.revoked_at.is_none()) {
            let is_pruned = self.request.prune && export::is_active(grant, self.context.now);
            if let Some((policy, server)) =
                grant.policy.as_ref().zip(hooks::server(state, grant.server))
                && !is_pruned
                && !wanted.grants.contains_key(&grant.label)
            {
                uses.insert(policy, (&server.name, vec!["policies", policy]));
            }
        }
        for (name, grant) in &wanted.grants {
            if let Some(policy) = grant.policy.as_ref()
                && self.is_hooks(&grant.server)
            {
                uses.insert(policy, (&grant.server, vec!["grants", name, "policy"]));
            }
        }
        for (policy, (server, path)) in uses {
            let mut puts = self.planned.commands.iter().filter_map(policies::operations::put_by);
            let planned = puts.find(|put| put.name == *policy).map(|put| &put.text);
            if let Some(text) = planned.or_else(|| Some(&state.policies.get(policy)?.text)) {
                self.at(&path, hooks::check_policy(server, policy, text));
            }
        }
    }

    fn change_grant(
        &mut self,
        old: &Grant,
        wanted: &GrantConfig,
        servers: &[PartTerms<'_>],
        end: WantedExpiry,
    ) {
        let name = &old.label;
        if self.at(&["grants", name], operations::with_token(self.state, name)).is_none() {
            return;
        }
        let has_same_owner = match &wanted.owner {
            Some(owner) => {
                let present = self.renamed_to(owner);
                self.state.is_owned_by(old.owner.as_deref(), present.as_ref().unwrap_or(owner))
            }
            None => old.owner.is_none(),
        };
        // Replace the grant and its token if the owner or the only server changes. The token's
        // holder must not act as another user or reach a different server.
        let has =
            |one: &PartTerms<'_>| self.state.parts_of(old).any(|(_, it)| it.server == one.server);
        let keeps_servers = match wanted.servers {
            Some(_) => hooks::server(self.state, old.server).is_none(),
            None => servers.iter().all(has),
        };
        if !has_same_owner || !keeps_servers || old.issuer() != wanted.issuer.as_deref() {
            self.push(self.revocation(old.id));
            return self.create_grant(name, wanted, servers, end);
        }
        let expires = if end.is_fixed { Some(end.at) } else { old.expires };
        if !end.is_fixed && !export::is_active(old, self.context.now) {
            self.warn(format!(
                "grant `{name}` has expired; give it a date in `expires`, or run `tollbook grant \
                 extend {name}`"
            ));
        }
        self.change_policies(old, servers);
        let own = servers.iter().find(|one| one.server == old.server);
        let policy = own.map_or(old.policy.as_deref(), |own| own.policy);
        if (policy, expires) != (old.policy.as_deref(), old.expires) {
            self.push(operations::update(&self.context.actor, old, |put| {
                (put.policy, put.expires) = (policy.map(str::to_owned), expires);
            }));
        }
        self.change_servers(old, servers);
        self.bind(name, old.id, wanted);
        self.isolate(name, old.id, Some(old), wanted);
    }

    /// The current name of the user who was formerly called `name`, unless another user has that
    /// name now. Also warns, because the identity provider can rename a user without any change to
    /// the files.
    pub(crate) fn renamed_to(&mut self, name: &str) -> Option<String> {
        let is_free = self.state.user_named(name).is_none();
        let user = self.state.select_user(name).ok()?;
        if !is_free {
            return None;
        }
        let present = user.names.last()?.clone();
        self.warn(format!(
            "`{name}` is now named `{present}`; update the files, because a new grant or role for \
             `{name}` belongs to another user"
        ));
        Some(present)
    }

    fn bind(&mut self, name: &str, grant: GrantId, wanted: &GrantConfig) {
        let bind = operations::check_binds(wanted.binding.as_ref()).and_then(|()| {
            operations::bind(self.state, &self.context.actor, grant, wanted.binding.as_ref())
        });
        if let Some(command) = self.at(&["grants", name, "binding"], bind).flatten() {
            self.push(command);
        }
    }

    fn create_grant(
        &mut self,
        name: &str,
        wanted: &GrantConfig,
        servers: &[PartTerms<'_>],
        end: WantedExpiry,
    ) {
        let context = self.context;
        if end.at <= context.now {
            return self
                .warn(format!("grant `{name}` is not created, because its date has passed"));
        }
        let owner = wanted.owner.as_deref();
        if let Some(owner) = owner {
            self.renamed_to(owner);
        } else if self.is_hooks(&wanted.server) {
            self.warn(format!(
                "grant `{name}` has no `owner`, so it shares no data labels with an MCP grant"
            ));
        }
        let own = servers.first().filter(|first| first.prefix.is_none());
        let terms = GrantTerms {
            name,
            server: own.map_or(ServerId::ALL, |own| own.server),
            policy: own.and_then(|own| own.policy),
            owner,
            expires: end.at,
            issuer: wanted.issuer.as_deref(),
        };
        let created = operations::create(self.state, &context.actor, &terms);
        let Some((command, token)) = self.at(&["grants", name], created) else {
            return;
        };
        self.push(command);
        self.bind(name, GrantId(token.id()), wanted);
        self.isolate(name, GrantId(token.id()), None, wanted);
        let plan = PartPlan::of_new(&context.actor, GrantId(token.id()), owner, own);
        self.add_servers(name, plan, servers.iter().skip(own.iter().len()));
        if wanted.issuer.is_none() {
            self.hand_out(name, wanted, &token);
        }
    }

    /// Returns a new grant's token with the result, or a link for collecting it.
    fn hand_out(&mut self, name: &str, wanted: &GrantConfig, token: &Token) {
        let context = self.context;
        let collection = operations::collection(
            context.team.as_deref(),
            wanted.owner.as_deref(),
            context.sso_url.as_deref(),
        );
        match self.at(&["grants", name, "owner"], collection) {
            Some(None) => {}
            Some(Some(how)) => return self.warn(format!("grant `{name}`: {how}")),
            None => return,
        }
        let base = context.data_url.trim_end_matches('/');
        let mut issued = IssuedGrant {
            name: name.to_owned(),
            endpoint: match wanted.servers {
                Some(_) => format!("{base}/mcp/"),
                None if self.is_hooks(&wanted.server) => format!("{base}/hooks/"),
                None => format!("{base}/mcp/{}/", wanted.server),
            },
            token: (!self.request.collect).then(|| token.expose().to_owned()),
            link: None,
        };
        if self.request.collect {
            let url = context.sso_url.as_ref().ok_or(AdminApiError::SsoOff);
            let (command, path) = operations::link(GrantId(token.id()), context.now);
            issued.link = self.at(&["grants", name], url).map(|url| url.clone() + &path);
            self.push(command);
        }
        self.planned.issued.push(issued);
    }

    /// Handles grants that the files do not list. Expired grants and SSO grants are never listed,
    /// so they are pruned only with their server or policy.
    fn unlisted_grants(&mut self) {
        let state = self.state;
        let wanted = self.wanted;
        let is_unlisted = |grant: &&Grant| {
            grant.revoked_at.is_none()
                && (grant.has_token() || (self.request.prune && grant.is_of_sign_ins()))
                && !wanted.grants.contains_key(&grant.label)
        };
        let mut unlisted = Vec::from_iter(state.grants.iter().filter(is_unlisted));
        unlisted.sort_by_cached_key(|grant| grant.label.as_str());
        for grant in unlisted {
            if grant.has_token()
                && export::is_active(grant, self.context.now)
                && export::is_in_files_of(state, grant, self.context.team.as_deref())
            {
                self.unlisted("grant", &grant.label, self.revocation(grant.id));
                continue;
            } else if !self.request.prune {
                continue;
            }
            let own = state.parts_of(grant).map(|(_, part)| part);
            let own: Vec<_> = own.filter(|part| part.id == grant.id || part.is_part()).collect();
            let mut servers = own.iter().filter_map(|part| state.servers.get(&part.server));
            let keeps_server = servers.all(|one| {
                wanted.servers.contains_key(&one.name)
                    || self.is_foreign(&TeamObject::Server(one.id))
            });
            let mut policies = own.iter().filter_map(|part| part.policy.as_ref());
            let keeps_policy = policies.all(|name| {
                wanted.policies.contains_key(name)
                    || self.is_foreign(&TeamObject::Policy(name.clone()))
            });
            if keeps_server && keeps_policy {
                continue;
            }
            if grant.is_of_sign_ins() && keeps_server {
                // Revoking would lock its user out. The SSO rules assign a policy at the next
                // refresh.
                self.push(operations::update(&self.context.actor, grant, |put| {
                    put.policy = None;
                }));
            } else {
                self.push(self.revocation(grant.id));
            }
        }
    }

    fn revocation(&self, grant: GrantId) -> Command {
        Command::GrantRevoke { actor: self.actor(), grant, expected: None }
    }
}
