//! Guardrails: central policies that apply to the calls of servers in addition to each grant's own.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use smallvec::SmallVec;

use tollbook_audit::actions::AdminAction;
use tollbook_audit::namespaces::Namespace;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{GuardrailScope, LimitRow, RuleRow, ServerId, split_row};
use crate::errors::TeamFault;
use crate::teams::table::TeamTables;
use crate::{CommandResult, Grant, Policy, State, limits};

/// The scope as the `target` of audit records.
pub(super) fn target_of(scope: &GuardrailScope) -> String {
    match scope {
        GuardrailScope::All => "all".into(),
        GuardrailScope::Team(team) => format!("team/{team}"),
        GuardrailScope::Server(id) => format!("server/{}", text::server(id)),
    }
}

/// The active policies that apply to a grant's calls.
#[derive(Clone, Debug)]
pub struct StoredStack<'s> {
    pub own: Option<&'s Policy>,
    /// The namespace of the team of the grant's own policy.
    pub namespace: Option<&'s str>,
    /// Ordered by name.
    pub guardrails: SmallVec<&'s Policy, 2>,
}

impl<'s> StoredStack<'s> {
    /// The policy in a layer: 0 is the grant's own.
    #[must_use]
    pub fn layer(&self, layer: u8) -> Option<(&'s Policy, Namespace<'s>)> {
        match usize::from(layer).checked_sub(1) {
            None => Some((self.own?, Namespace::of_team(self.namespace))),
            Some(at) => self.guardrails.get(at).map(|it| (*it, Namespace::Guardrail(&it.name))),
        }
    }

    /// A rule by the stack's number for it, with its policy.
    #[must_use]
    pub fn rule(&self, row: u32) -> Option<(&'s RuleRow, &'s Policy, Namespace<'s>)> {
        let (layer, row) = split_row(row);
        let (policy, namespace) = self.layer(layer)?;
        Some((policy.rules.get(row as usize)?, policy, namespace))
    }

    /// A limit by the stack's number for it, with its policy.
    #[must_use]
    pub fn limit(&self, row: u32) -> Option<(&'s LimitRow, &'s Policy, Namespace<'s>)> {
        let (layer, row) = split_row(row);
        let (policy, namespace) = self.layer(layer)?;
        Some((policy.limits.get(row as usize)?, policy, namespace))
    }
}

impl TeamTables {
    /// Where each guardrail applies, by the name of its policy.
    #[must_use]
    pub fn guardrails(&self) -> BTreeMap<&str, BTreeSet<GuardrailScope>> {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for (scope, policies) in self.guardrails.iter() {
            for policy in policies {
                all.entry(policy.as_str()).or_default().insert(scope.clone());
            }
        }
        all
    }

    #[must_use]
    pub fn is_guardrail(&self, policy: &str) -> bool {
        self.guardrails.values().any(|policies| policies.contains(policy))
    }

    /// Whether the policy would no longer apply somewhere with these scopes.
    #[must_use]
    pub fn detaches(&self, policy: &str, scopes: &BTreeSet<GuardrailScope>) -> bool {
        let mut old = self.guardrails.iter();
        !scopes.contains(&GuardrailScope::All)
            && old.any(|(scope, policies)| policies.contains(policy) && !scopes.contains(scope))
    }

    pub(super) fn guardrail_fields(&self, scope: &GuardrailScope) -> DescribedFields {
        let policies = self.guardrails.get(scope).into_iter().flatten();
        describe::single("policies", Vec::from_iter(policies.map(String::as_str)).join(", "))
    }
}

impl State {
    #[must_use]
    pub fn stack_of(&self, grant: &Grant) -> StoredStack<'_> {
        self.stack(grant.server, grant.policy.as_deref())
    }

    /// The policies that apply to a server's calls under the policy of this name.
    #[must_use]
    pub fn stack(&self, server: ServerId, policy: Option<&str>) -> StoredStack<'_> {
        StoredStack {
            own: policy.and_then(|name| self.policies.get(name)),
            namespace: policy.and_then(|name| self.teams.namespace_of_policy(name)),
            guardrails: self.guardrails_on(server),
        }
    }

    /// The guardrails that apply to a server, ordered by name.
    #[must_use]
    pub fn guardrails_on(&self, server: ServerId) -> SmallVec<&Policy, 2> {
        let mut found = SmallVec::<&Policy, 2>::new();
        if self.teams.guardrails.is_empty() {
            return found;
        }
        let mut add = |scope| {
            for name in self.teams.guardrails.get(&scope).into_iter().flatten() {
                found.extend(self.policies.get(name));
            }
        };
        add(GuardrailScope::All);
        add(GuardrailScope::Server(server));
        if let Some(team) = self.teams.team_of_server(server) {
            add(GuardrailScope::Team(team.into()));
        }
        if found.len() > 1 {
            found.sort_unstable_by_key(|policy| &policy.name);
            found.dedup_by_key(|policy| &policy.name);
        }
        found
    }

    pub(super) fn guardrail_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        policy: &str,
        scopes: &BTreeSet<GuardrailScope>,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("policy", policy.len(), tollbook_audit::limits::GUARDRAIL_BYTES_MAX)?;
        within("teams and servers", scopes.len(), limits::GUARDRAIL_SCOPES)?;
        let exists = |scope: &GuardrailScope| match scope {
            GuardrailScope::All => true,
            GuardrailScope::Team(team) => self.teams.contains(team),
            GuardrailScope::Server(id) => self.servers.get(id).is_some(),
        };
        if self.policies.get(policy).is_none() || !scopes.iter().all(exists) {
            return Err(CommandResult::NotFound);
        }
        if self.teams.team_of_policy(policy).is_some() && !scopes.is_empty() {
            return Err(TeamFault::TeamGuardrail.into());
        }
        let old = self.teams.guardrails().remove(policy).unwrap_or_default();
        for scope in scopes.difference(&old) {
            let others = self.teams.guardrails.get(scope).map_or(0, BTreeSet::len);
            let what = "guardrails in one place";
            within(what, others.saturating_add(1), limits::GUARDRAILS_PER_SCOPE)?;
        }
        for scope in scopes.symmetric_difference(&old) {
            let mut policies = self.teams.guardrails.get(scope).cloned().unwrap_or_default();
            if !policies.remove(policy) {
                policies.insert(policy.into());
            }
            self.set_guardrails(entry, actor, policy, scope, policies);
        }
        self.void_outdated_requests(entry);
        Ok(if old == *scopes { UNCHANGED } else { DONE })
    }

    /// `name` says in the record what has changed.
    pub(crate) fn set_guardrails(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
        scope: &GuardrailScope,
        policies: BTreeSet<String>,
    ) {
        let before = self.teams.guardrail_fields(scope);
        if policies.is_empty() {
            self.teams.guardrails.remove(entry, scope);
        } else {
            self.teams.guardrails.insert(entry, scope.clone(), policies);
        }
        let fields = (before, self.teams.guardrail_fields(scope));
        if fields.0 != fields.1 {
            let event = AdminEvent {
                actor,
                action: AdminAction::GuardrailsSet,
                target: &target_of(scope),
                name,
            };
            self.described_record(entry, event, &fields);
        }
    }
}
