//! Plans shadow policies. Files without a `shadows` section do not manage them.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::Finding;
use tollbook_state::ShadowPolicy;
use tollbook_state::command::{SHADOWS, ShadowCommand};

use super::operations;
use crate::change::checks;
use crate::declarative::plan::Planner;

impl Planner<'_> {
    /// Call this after the policies are planned, and before unlisted ones are removed.
    pub(crate) fn shadows(&mut self, labels: &BTreeSet<String>) {
        let Some(wanted) = &self.wanted.shadows else {
            return;
        };
        let mut remaining = BTreeMap::from_iter(self.state.shadows().map(|one| (&*one.name, one)));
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
            let remove = ShadowCommand::Remove {
                actor: self.actor(),
                name: name.to_owned(),
            };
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
        let admitted = checks::version(self.state, SHADOWS)
            .and_then(|()| operations::admit(self.state, &policy));
        self.at(&["shadows", name], admitted);
        self.push(ShadowCommand::Put {
            actor: put.actor,
            name: put.name,
            digest: put.digest,
            text: put.text,
        });
    }
}
