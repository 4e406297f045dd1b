//! Grants without a user under policies with data labels. Labels are counted for each user, so what
//! an agent reads through one such grant does not count at another.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::policy_needs::uses_labels;
use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::entry::Entry;
use crate::command::{GrantId, GrantOption, ReachOrigin};
use crate::{CommandResult, GATEWAY_ACTOR, Grant, Policy, State, limits};

use tollbook_audit::actions::AdminAction;

impl Grant {
    /// Why the grant may use data labels without a user. Ask a part's token holder.
    #[must_use]
    pub fn isolation(&self) -> Option<ReachOrigin> {
        self.options.iter().find_map(|option| match option {
            GrantOption::Isolated(origin) => Some(*origin),
            GrantOption::Issuer(_) | GrantOption::Requested(_) => None,
        })
    }
}

impl State {
    /// Those of these grants that have no user and are not isolated, each with its first policy or
    /// guardrail that uses data labels.
    pub fn grants_needing_user<'s>(
        &'s self,
        grants: impl Iterator<Item = &'s Grant>,
    ) -> Vec<(&'s Grant, &'s Policy)> {
        // Many grants share a policy, and reading one takes long.
        let mut answers = BTreeMap::new();
        let mut has_labels = |policy: &&'s Policy| {
            *answers.entry(&policy.name).or_insert_with(|| uses_labels(&policy.text))
        };
        let alone = grants.filter(|grant| {
            grant.owner.is_none()
                && grant.revoked_at.is_none()
                && grant.has_token()
                && grant.isolation().is_none()
        });
        let with_policy = alone.filter_map(|grant| {
            let stacks = self.parts_of(grant).map(|(_, part)| self.stack_of(part));
            // Without a policy of its own, a part makes no call.
            let stacks = stacks.filter(|stack| stack.own.is_some());
            let mut policies = stacks.flat_map(|it| it.own.into_iter().chain(it.guardrails));
            Some((grant, policies.find(&mut has_labels)?))
        });
        with_policy.collect()
    }

    /// `Conflict`: the grant has a user, has no token of its own, or is revoked.
    pub(super) fn isolate(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: GrantId,
        isolation: Option<ReachOrigin>,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let mut grant = self.grants.get(&id).ok_or(CommandResult::NotFound)?.clone();
        let revision = grant.revision;
        if grant.isolation() == isolation {
            return Ok(CommandResult::Put { revision, changed: false });
        }
        let has_user = grant.owner.is_some() && isolation.is_some();
        if has_user || grant.revoked_at.is_some() || !grant.has_token() {
            return Err(CommandResult::Conflict { revision });
        }
        grant.options.retain(|option| !matches!(option, GrantOption::Isolated(_)));
        grant.options.extend(isolation.map(GrantOption::Isolated));
        grant.revision = revision.saturating_add(1);
        Ok(self.grant_change(entry, actor, AdminAction::GrantPut, grant))
    }

    pub(crate) fn inherit_isolation(&mut self, entry: &mut Entry) {
        let alone = self.grants_needing_user(self.grants.iter());
        for id in Vec::from_iter(alone.into_iter().map(|(grant, _)| grant.id)) {
            drop(self.isolate(entry, GATEWAY_ACTOR, id, Some(ReachOrigin::Inherited)));
        }
    }
}
