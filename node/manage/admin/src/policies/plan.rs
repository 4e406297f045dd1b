//! Plans policies and shadow policies. Files without a `shadows` section do not manage shadows.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::{Finding, PolicyConfig};
use tollbook_state::ShadowPolicy;
use tollbook_state::command::TeamObject;
use tollbook_state::command::{Command, ConsoleCommand, ProposedChange, ShadowCommand};

use super::operations;
use crate::declarative::plan::{Planner, pointer};
use crate::web::problem::AdminApiError;

impl Planner<'_> {
    /// Returns the data labels that the stored and the wanted policies assign.
    pub(crate) fn policies(&mut self) -> BTreeSet<String> {
        let mut labels = self.context.labels.clone();
        let mut changed = Vec::new();
        for (name, wanted) in &self.wanted.policies {
            let Some(text) = self.policy_text("policies", name, wanted) else {
                continue;
            };
            let stored = self.state.policies.get(name);
            if stored.is_some_and(|old| old.text.trim() == text.trim()) {
                continue;
            }
            match operations::compile(&self.context.actor, name, &text, &|_| true) {
                Ok((put, _)) if stored.is_some_and(|old| old.digest == put.digest) => {}
                Ok((put, policy)) => {
                    labels.extend(policy.labels().map(str::to_owned));
                    changed.push((put, policy));
                }
                Err(refusal) => self.policy_errors("policies", name, refusal),
            }
        }
        for (put, mut policy) in changed {
            // Compile again, because the full set of assigned labels is known only now.
            if put.text.contains("seen.") {
                match operations::compile(&put.actor, &put.name, &put.text, &|l| labels.contains(l))
                {
                    Ok((_, again)) => policy = again,
                    Err(refusal) => self.policy_errors("policies", &put.name, refusal),
                }
            }
            for warning in super::approvers::warnings(self.state, &policy, &put.text) {
                let name = &put.name;
                let Finding { line, message, .. } = warning;
                self.warn(format!("policy `{name}`, line {line}: {message}"));
            }
            self.planned.keys.add(operations::keys_needed(&policy));
            let kind = operations::change_kind(self.state, &put);
            let change = ProposedChange::Policy(put);
            self.push(ConsoleCommand::Propose(String::new(), change, kind));
        }
        labels
    }

    fn policy_text(&mut self, section: &str, name: &str, wanted: &PolicyConfig) -> Option<String> {
        match (&wanted.file, &wanted.text, &wanted.document) {
            (None, Some(text), None) => Some(text.clone()),
            (None, None, Some(document)) => Some(format!("{document:#}")),
            _ => {
                let message = "a policy needs exactly one of `file`, `text` and `document`, and \
                               the admin API takes no `file`";
                self.error(&[section, name], message.to_owned());
                None
            }
        }
    }

    /// A policy's errors keep their lines, which count from the start of its text.
    fn policy_errors(&mut self, section: &str, name: &str, refusal: AdminApiError) {
        let AdminApiError::Findings(findings) = refusal else {
            return self.at::<()>(&[section, name], Err(refusal)).unwrap_or_default();
        };
        let before = pointer(&[section, name, "document"]);
        self.errors.extend(
            findings
                .into_iter()
                .map(|one| Finding { pointer: before.clone() + &one.pointer, ..one }),
        );
    }

    pub(crate) fn unlisted_policies(&mut self) {
        for policy in self.state.policies.iter() {
            let is_foreign = self.is_foreign(&TeamObject::Policy(policy.name.clone()));
            if !self.wanted.policies.contains_key(&policy.name) && !is_foreign {
                let remove = Command::PolicyRemove {
                    actor: self.actor(),
                    name: policy.name.clone(),
                    expected: Some(policy.revision),
                };
                self.unlisted("policy", &policy.name, remove);
            }
        }
    }

    /// Call this after the policies are planned, and before unlisted ones are removed.
    pub(crate) fn shadows(&mut self, labels: &BTreeSet<String>) {
        let Some(wanted) = &self.wanted.shadows else {
            return;
        };
        let mut remaining =
            BTreeMap::from_iter(self.state.shadows.iter().map(|one| (&*one.name, one)));
        remaining.retain(|name, _| !self.is_foreign(&TeamObject::Policy((*name).to_owned())));
        // A shadow is removed automatically when its text becomes the active policy.
        for put in self.planned.commands.iter().filter_map(operations::put_by) {
            if remaining.get(&*put.name).map(|one| &one.digest) == Some(&put.digest) {
                remaining.remove(&*put.name);
            }
        }
        for (name, config) in wanted {
            self.policy(&["shadows", name], name);
            let stored = remaining.remove(&**name);
            if let Some(text) = self.policy_text("shadows", name, config) {
                self.shadow(name, &text, stored, labels);
            }
        }
        for name in remaining.into_keys() {
            let remove = ShadowCommand::Remove { actor: self.actor(), name: name.to_owned() };
            self.unlisted("shadow of policy", name, remove.into());
        }
    }

    fn shadow(
        &mut self,
        name: &str,
        text: &str,
        stored: Option<&ShadowPolicy>,
        labels: &BTreeSet<String>,
    ) {
        if stored.is_some_and(|old| old.text.trim() == text.trim()) {
            return;
        }
        let is_label = |label: &str| labels.contains(label);
        let (put, policy) = match operations::compile(&self.context.actor, name, text, &is_label) {
            Ok((put, _)) if stored.is_some_and(|old| old.digest == put.digest) => return,
            Ok(compiled) => compiled,
            Err(refusal) => return self.policy_errors("shadows", name, refusal),
        };
        for Finding { line, message, .. } in operations::findings(policy.warnings()) {
            self.warn(format!("shadow of policy `{name}`, line {line}: {message}"));
        }
        self.push(ShadowCommand::Put {
            actor: put.actor,
            name: put.name,
            digest: put.digest,
            text: put.text,
        });
    }
}
