//! Describes the policies that a plan changes or assigns.
//!
//! A list of differences cannot show the unchanged rules that begin to apply, so each such policy
//! is also shown whole. It is shown once, because thousands of grants can share it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::PlanAction::{Add, Change, Remove};
use tollbook_api::{PlanItem, PolicyDifference};
use tollbook_audit::text_files::without_mark;
use tollbook_base::text::escape_line;
use tollbook_state::catalog::{GivenPolicies, PolicyChange, StateChange};
use tollbook_state::command::PolicyPut;
use tollbook_state::{State, policies_in};

use super::operations;
use crate::declarative::items::item;

pub(crate) struct PolicyTexts<'a> {
    state: &'a State,
    /// The revisions that the plan applies, by name.
    planned: BTreeMap<&'a str, &'a PolicyPut>,
    /// The policies that the stored SSO rules name, or that the plan assigns.
    used: BTreeSet<String>,
    /// The titles of the documents that earlier items already include.
    shown: RefCell<BTreeSet<String>>,
}

impl<'a> PolicyTexts<'a> {
    pub(crate) fn new(state: &'a State, changes: &[StateChange<'a>]) -> Self {
        let puts = changes.iter().filter_map(|change| change.policy_put());
        let used_by_sso = state.sso_rules.get().map(|rules| sso_policies(&rules.text));
        let mut used = used_by_sso.unwrap_or_default();
        used.extend(changes.iter().copied().flat_map(given_by));
        Self {
            state,
            planned: puts.map(|put| (&*put.name, put)).collect(),
            used,
            shown: RefCell::default(),
        }
    }

    pub(crate) fn put(&self, put: &PolicyPut) -> PlanItem {
        let active = operations::active(self.state, &put.name);
        let action = if active.is_some() { Change } else { Add };
        let differences = operations::compare(active.as_deref(), &put.text);
        let is_safe = |direction: &str| ["tightens", "neutral"].contains(&direction);
        let widens = differences.iter().any(|one| !is_safe(&one.direction));
        // The differences of a new policy would only repeat its text.
        let details = if action == Add { Vec::new() } else { lines(&differences) };
        let mut item = item(action, "policy", &put.name, details);
        // A policy decides nothing until a grant, an SSO rule or a guardrail names it. A team's
        // view lacks only central policies.
        let is_used = self.used.contains(&put.name)
            || self.state.teams.is_guardrail(&put.name)
            || self.state.grants.with_policy(&put.name).next().is_some();
        item.widens = is_used && (widens || differences.is_empty());
        self.attach(&mut item, &put.name);
        item
    }

    fn removal(&self, name: &str) -> PlanItem {
        let shadow = self.state.shadows.get(name).map(|_| "its shadow is removed too".to_owned());
        item(Remove, "policy", name, Vec::from_iter(shadow))
    }

    pub(crate) fn change(&self, change: PolicyChange<'_>) -> PlanItem {
        let kind = "shadow of policy";
        match change {
            PolicyChange::Put(put) => self.put(put),
            PolicyChange::Remove(name) => self.removal(name),
            PolicyChange::PutShadow { name, text } => {
                let differences = operations::compare(self.afterwards(name).as_deref(), text);
                let action = self.state.shadows.get(name).map_or(Add, |_| Change);
                PlanItem {
                    widens: false,
                    documents: [(format!("{kind} {name}"), formatted(text))].into(),
                    ..item(action, kind, name, lines(&differences))
                }
            }
            PolicyChange::RemoveShadow(name) => item(Remove, kind, name, Vec::new()),
        }
    }

    /// Adds the text that a policy has after the plan.
    pub(crate) fn attach(&self, item: &mut PlanItem, name: &str) {
        self.once(item, format!("policy {name}"), || Some(formatted(&self.afterwards(name)?)));
    }

    /// Adds what changes for a grant that moves from one policy to another.
    pub(crate) fn attach_differences(&self, item: &mut PlanItem, old: &str, new: &str) {
        self.once(item, format!("differences from policy {old} to {new}"), || {
            let active = operations::active(self.state, old);
            let differences = operations::compare(active.as_deref(), &self.afterwards(new)?);
            let all = lines(&differences);
            let all = all.iter().map(|line| escape_line(line));
            Some(Vec::from_iter(all).join("\n")).filter(|text| !text.is_empty())
        });
    }

    fn once(&self, item: &mut PlanItem, title: String, text: impl FnOnce() -> Option<String>) {
        if self.shown.borrow_mut().insert(title.clone()) {
            item.documents.extend(text().map(|text| (title, text)));
        }
    }

    fn afterwards(&self, name: &str) -> Option<String> {
        let planned = self.planned.get(name).map(|put| put.text.clone());
        planned.or_else(|| operations::active(self.state, name))
    }
}

/// The policies that a change gives to a grant or to users.
pub(crate) fn given_by(change: StateChange<'_>) -> BTreeSet<String> {
    change.given_policies().map(policies_in).unwrap_or_default()
}

/// The policies that SSO rules give to users. The rules were checked when they were submitted.
pub(crate) fn sso_policies(rules: &str) -> BTreeSet<String> {
    policies_in(GivenPolicies::InSsoRules(rules))
}

/// Formats a policy like `tollbook policy fmt`. A text too large for the formatter is unchanged.
fn formatted(text: &str) -> String {
    let text = without_mark(text);
    tollbook_policy::layout(text).unwrap_or_else(|_| text.to_owned())
}

fn lines(differences: &[PolicyDifference]) -> Vec<String> {
    let line = |one: &PolicyDifference| {
        let tool = one.tool.as_deref().unwrap_or("policy");
        format!("{} {tool}: {}", one.direction, one.text)
    };
    differences.iter().map(line).collect()
}
