//! Plans trusted issuers, and describes their changes.

use std::collections::BTreeSet;

use tollbook_api::PlanAction::Remove;
use tollbook_api::PlanItem;
use tollbook_state::command::{IssuerCommand, IssuerUse};

use super::operations::{self, config};
use crate::declarative::describe::Describer;
use crate::declarative::items::{compared, item, unknown};
use crate::declarative::plan::Planner;

impl Planner<'_> {
    pub(crate) fn issuers(&mut self) {
        let state = self.state;
        let wanted = self.wanted;
        let prune = self.request.prune;
        let unlisted = || {
            let stored = state.issuers.iter();
            stored.filter(|one| !wanted.issuers.contains_key(&one.name))
        };
        for stored in unlisted() {
            let actor = self.actor();
            let name = stored.name.clone();
            let remove = IssuerCommand::Remove { actor, name };
            self.unlisted("issuer", &stored.name, remove.into());
        }
        for (name, issuer) in &wanted.issuers {
            let kept = if prune { Vec::new() } else { Vec::from_iter(unlisted()) };
            let kept =
                kept.into_iter().map(|one| (&*one.name, operations::identity(&one.settings)));
            let listed = wanted.issuers.iter().filter(|(other, _)| *other < name);
            let listed = listed.map(|(name, it)| (&**name, (&*it.issuer, it.usage, &*it.audience)));
            let has_grant = |grant: &str| match wanted.grants.get(grant) {
                Some(grant) => grant.issuer.as_ref() == Some(name),
                None => !prune && state.issuer_grant(name, grant).is_some(),
            };
            let put = operations::check_distinct(issuer, kept.chain(listed)).and_then(|()| {
                operations::put(state, (&self.context.actor, name), issuer, has_grant)
            });
            if let Some(Some(put)) = self.at(&["issuers", name], put) {
                self.push(put);
            }
        }
    }
}

impl Describer<'_> {
    /// Shows the policies of the grants that the rules name, because a change of the keys or the
    /// audience decides who gets all of them.
    pub(crate) fn issuer(&self, command: &IssuerCommand) -> PlanItem {
        match command {
            IssuerCommand::Put { name, settings, .. } => {
                let old = self.state.issuers.get(name).map(|old| config(&old.settings));
                let mut item = compared("issuer", name, old.as_ref(), &config(settings));
                item.widens = !self.state.issuers.is_narrowed_by(command);
                if item.widens && settings.usage == IssuerUse::IdJag {
                    let warning = "the holder of these keys can call as any SSO user and set their \
                                   groups; confirm that the keys are the identity provider's";
                    item.details.push(warning.to_owned());
                }
                let rules = if item.widens { &settings.rules[..] } else { &[] };
                let grants =
                    rules.iter().filter_map(|rule| self.state.issuer_grant(name, &rule.grant));
                let parts = grants.flat_map(|grant| self.state.parts_of(grant));
                let policies = parts.filter_map(|(_, part)| part.policy.as_ref());
                for policy in BTreeSet::from_iter(policies) {
                    self.policies.attach(&mut item, policy);
                }
                item
            }
            IssuerCommand::Remove { name, .. } => item(Remove, "issuer", name, Vec::new()),
            IssuerCommand::List(..) => unknown(),
        }
    }
}
