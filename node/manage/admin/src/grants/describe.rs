//! Describes changes to grants, their servers and their bindings.

use serde_json::json;

use tollbook_api::PlanAction::{Add, Change, Remove};
use tollbook_api::{GrantBinding, GrantConfig, PlanItem};
use tollbook_base::times::time;
use tollbook_state::Grant;
use tollbook_state::catalog::GrantChange;
use tollbook_state::command::GrantOption;
use tollbook_state::command::{GrantPut, GrantRotate, ServerId};

use super::export;
use crate::declarative::describe::Describer;
use crate::declarative::items::{compared, field_lines, item, postponed, without_access};

impl Describer<'_> {
    pub(crate) fn grant_change(&self, change: GrantChange<'_>) -> PlanItem {
        let part_name =
            |grant, server| format!("{}: {}", self.grant_name(&grant), self.server_name(&server));
        match change {
            GrantChange::Put(put, options) => self.grant(put, options.unwrap_or_default()),
            GrantChange::Revoke { grant, .. } => {
                item(Remove, "grant", &self.grant_name(&grant), Vec::new())
            }
            GrantChange::EndRequested(grant) => {
                item(Remove, "requested access of grant", &self.grant_name(&grant), Vec::new())
            }
            GrantChange::Isolate(grant, true) => {
                let effect = "what its agent reads through other grants does not count".to_owned();
                let item = item(Add, "isolation of grant", &self.grant_name(&grant), vec![effect]);
                let was_isolated =
                    self.state.grants.get(&grant).and_then(Grant::isolation).is_some();
                without_access(PlanItem { widens: !was_isolated, ..item })
            }
            GrantChange::Isolate(grant, false) => {
                item(Remove, "isolation of grant", &self.grant_name(&grant), Vec::new())
            }
            GrantChange::Rotate(rotate) => self.rotation(rotate),
            GrantChange::Bind(grant, binding) => {
                let old = self.state.senders.binding(&grant).map(GrantBinding::from);
                let name = self.grant_name(&grant);
                let item = compared("binding of grant", &name, old.as_ref(), &binding.into());
                PlanItem { widens: old.is_some(), ..item }
            }
            GrantChange::AddServer { grant, owner, part, prefix } => {
                let action = if part.id == grant { Change } else { Add };
                let terms = json!({"owner": owner, "policy": part.policy, "prefix": prefix});
                let name = part_name(grant, part.server);
                let mut item = item(action, "server of grant", &name, field_lines(&terms));
                item.widens = action == Add && part.policy.is_some();
                if let Some(policy) = part.policy.as_ref()
                    && action == Add
                {
                    self.policies.attach(&mut item, policy);
                }
                item
            }
            GrantChange::RemoveServer(grant, server) => {
                item(Remove, "server of grant", &part_name(grant, server), Vec::new())
            }
        }
    }

    fn grant(&self, put: &GrantPut, options: &[GrantOption]) -> PlanItem {
        let old = self.state.grants.get(&put.grant);
        let new = GrantConfig {
            server: Some(&put.server)
                .filter(|id| **id != ServerId::ALL)
                .map_or("", |id| self.server_name(id))
                .to_owned(),
            servers: None,
            policy: put.policy.clone(),
            owner: put.owner.clone(),
            expires: put.expires.map(time),
            // A change of these is an item of its own.
            binding: None,
            isolated: false,
            issuer: GrantPut::issuer_in(&put.token, old.map_or(options, |old| &old.options))
                .map(str::to_owned),
        };
        let before = old.map(|old| GrantConfig {
            binding: None,
            isolated: false,
            ..export::own_terms(self.state, old)
        });
        let mut item = compared("grant", &put.label, before.as_ref(), &new);
        let is_wider = old.is_none_or(|old| old.policy != put.policy || put.expires > old.expires);
        item.widens = false;
        if let Some(policy) = put.policy.as_ref()
            && is_wider
        {
            item.widens = true;
            self.policies.attach(&mut item, policy);
            let former = old.and_then(|old| old.policy.as_ref());
            if let Some(former) = former.filter(|former| *former != policy) {
                self.policies.attach_differences(&mut item, former, policy);
            }
        }
        if let Some(old) = old.filter(|old| put.expires > old.expires) {
            self.further_servers(&mut item, old);
        }
        item
    }

    /// Adds the other servers that a grant's token gives access to, unless the plan has items for
    /// them.
    fn further_servers(&self, item: &mut PlanItem, grant: &Grant) {
        for (_, part) in self.state.parts_of(grant) {
            if part.id != grant.id
                && !self.new_grants.contains_key(&part.id)
                && !self.removed_parts.contains(&(grant.id, part.server))
                && let Some(policy) = &part.policy
            {
                let server = self.server_name(&part.server);
                item.details.push(format!("also for server {server}, under policy {policy}"));
                item.widens = true;
                self.policies.attach(item, policy);
            }
        }
    }

    fn rotation(&self, rotate: &GrantRotate) -> PlanItem {
        let details = vec![
            "a new token, which the author has".to_owned(),
            format!("the old token expires: {}", postponed(rotate.overlap_until)),
        ];
        let mut item = item(Change, "grant", &self.grant_name(&rotate.grant), details);
        if let Some(grant) = self.state.grants.get(&rotate.grant) {
            item.details.extend(field_lines(&export::grant(self.state, grant)));
            let parts = self.state.parts_of(grant);
            for policy in parts.filter_map(|(_, part)| part.policy.as_ref()) {
                self.policies.attach(&mut item, policy);
            }
        }
        item
    }
}
