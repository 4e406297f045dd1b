//! Plans the servers of a grant.

use tollbook_api::GrantConfig;
use tollbook_state::Grant;

use super::grant_servers::{PartPlan, PartTerms};
use super::operations;
use crate::declarative::plan::Planner;
use crate::servers::hooks;

impl Planner<'_> {
    /// Resolves the servers that the files give a grant. `None` if there is an error.
    pub(crate) fn wanted_servers<'w>(
        &mut self,
        name: &str,
        wanted: &'w GrantConfig,
    ) -> Option<Vec<PartTerms<'w>>> {
        let usual = wanted.policy.as_deref();
        usual.inspect(|policy| self.policy(&["grants", name, "policy"], policy));
        if wanted.server.is_empty() == wanted.servers.is_none() {
            self.error(&["grants", name], "a grant needs either `server` or `servers`".to_owned());
            return None;
        }
        let Some(servers) = &wanted.servers else {
            let server = self.server(&["grants", name, "server"], &wanted.server)?;
            return Some(vec![PartTerms {
                server,
                name: &wanted.server,
                policy: usual,
                prefix: None,
            }]);
        };
        let each = servers.iter().map(|(server, one)| {
            let policy = one.policy.as_deref();
            let prefix = one.prefix.as_deref();
            policy.inspect(|it| self.policy(&["grants", name, "servers", server, "policy"], it));
            let path = ["grants", name, "servers", server];
            let id = self.server(&path, server)?;
            self.refuse_hooks(&path, server, hooks::ONLY_SERVER)?;
            Some(PartTerms { server: id, name: server, policy: policy.or(usual), prefix })
        });
        each.collect::<Vec<_>>().into_iter().collect()
    }

    /// Changes the policies of a grant's further servers. This must precede a change of the grant
    /// itself, which gives its parts new revisions.
    pub(crate) fn change_policies(&mut self, grant: &Grant, wanted: &[PartTerms<'_>]) {
        for (_, part) in self.state.parts_of(grant).filter(|(_, part)| part.is_part()) {
            let same = wanted.iter().find(|one| one.server == part.server);
            if let Some(same) = same.filter(|same| same.policy != part.policy.as_deref()) {
                let policy = same.policy.map(str::to_owned);
                self.push(operations::update(&self.context.actor, part, |put| {
                    put.policy = policy;
                }));
            }
        }
    }

    /// A further server that gets another prefix is removed and added again.
    pub(crate) fn change_servers(&mut self, grant: &Grant, wanted: &[PartTerms<'_>]) {
        let state = self.state;
        let path = ["grants", &grant.label];
        let mut plan = PartPlan::of(state, &self.context.actor, grant);
        let mut kept = Vec::new();
        let mut renamed = None;
        for (prefix, part) in state.parts_of(grant) {
            match wanted.iter().find(|one| one.server == part.server) {
                Some(same) if same.prefix() == prefix => kept.push(part.server),
                Some(same) if part.id == grant.id => renamed = Some(same),
                Some(_) | None => {
                    let removed = self.at(&path, plan.remove(state, part.server));
                    self.planned.commands.extend(removed);
                }
            }
        }
        if let Some(own) = renamed {
            kept.push(own.server);
            let command = self.at(&path, plan.rename_own(state, own));
            self.planned.commands.extend(command);
        }
        self.add_servers(
            &grant.label,
            plan,
            wanted.iter().filter(|one| !kept.contains(&one.server)),
        );
    }

    pub(crate) fn add_servers<'t>(
        &mut self,
        name: &str,
        mut plan: PartPlan<'_>,
        new: impl Iterator<Item = &'t PartTerms<'t>>,
    ) {
        for one in new {
            let added = self.at(&["grants", name, "servers", one.name], plan.add(self.state, one));
            self.planned.commands.extend(added);
        }
    }
}
