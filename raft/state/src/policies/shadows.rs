//! Shadow policies: a draft beside an active policy, whose decisions are recorded but not enforced.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::record::ShadowDecision;

use crate::StoredStack;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::command::{Micros, PolicyDigest, ShadowCommand, ShadowRule, ShadowRuling};
use crate::effects::CommandResult;
use crate::rows::encoding::raw_key;
use crate::rows::{Grant, Rows, row, table};
use crate::times::micros;
use crate::{State, limits};

/// A shadow policy as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShadowPolicy {
    /// The name of the active policy.
    pub name: String,
    /// The digest of the shadow's canonical form.
    pub digest: PolicyDigest,
    /// The document as it was applied.
    pub text: String,
    pub author: String,
    #[serde(with = "micros")]
    pub applied: Micros,
    /// The index of the audit record that set the shadow. Earlier calls were not evaluated under
    /// it.
    pub index: u64,
}

/// The shadow policies, by the name of the active one.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShadowTable {
    rows: Rows<row::Shadow>,
}

table! {
    Shadow: String => ShadowPolicy, in shadows.rows;
    key: b"0" + raw_key;
    codec: value(|shadow| shadow.name.clone());
    kind: Shadow;
    archive: WriteOnce;
}

impl ShadowTable {
    pub(crate) fn share(&mut self, from: &Self, name: &String) {
        self.rows.share(&from.rows, name);
    }

    /// The one shadow that a call is evaluated under, with its layer. A guardrail's comes before
    /// that of the grant's policy.
    #[must_use]
    pub fn evaluated_for(&self, stack: &StoredStack<'_>) -> Option<(u8, &ShadowPolicy)> {
        self.rows.first_key_value()?;
        let guardrails = (1..=u8::MAX).zip(stack.guardrails.iter().copied());
        let mut layers = guardrails.chain(stack.own.map(|own| (0, own)));
        layers.find_map(|(layer, policy)| Some((layer, self.get(&policy.name)?)))
    }

    /// All shadow policies, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &ShadowPolicy> {
        self.rows.values()
    }

    /// The shadow of the policy of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&ShadowPolicy> {
        self.rows.get(name)
    }

    pub(crate) fn fields(&self, name: &str) -> DescribedFields {
        describe::digest(self.get(name).map(|shadow| &shadow.digest.0))
    }
}

impl State {
    pub(crate) fn shadow_command(
        &mut self,
        entry: &mut Entry,
        command: ShadowCommand,
    ) -> CommandResult {
        let (Ok(result) | Err(result)) = match command {
            ShadowCommand::Put { actor, name, digest, text } => {
                let shadow = ShadowPolicy {
                    name,
                    digest,
                    text,
                    author: actor,
                    applied: entry.t,
                    index: self.next_index(entry),
                };
                self.shadow_put(entry, &shadow)
            }
            ShadowCommand::Remove { actor, name } => {
                within("actor", actor.len(), limits::NAME_BYTES).and_then(|()| {
                    let removed = self.shadow_remove(entry, &actor, &name);
                    removed.then_some(DONE).ok_or(CommandResult::NotFound)
                })
            }
        };
        result
    }

    fn shadow_put(&mut self, entry: &mut Entry, shadow: &ShadowPolicy) -> CommandStepResult {
        let name = &*shadow.name;
        within("actor", shadow.author.len(), limits::NAME_BYTES)?;
        within("text", shadow.text.len(), limits::POLICY_BYTES)?;
        let active = self.policies.get(name).ok_or(CommandResult::NotFound)?;
        // The same text starts a new comparison if the active policy has changed since.
        let is_same =
            |old: &ShadowPolicy| old.digest == shadow.digest && old.applied >= active.applied;
        if self.shadows.get(name).is_some_and(is_same) {
            return Ok(UNCHANGED);
        }
        let old = self.shadows.fields(name);
        self.shadows.rows.insert(entry, name.into(), shadow.clone());
        let fields = (old, self.shadows.fields(name));
        let event = AdminEvent {
            actor: &shadow.author,
            action: AdminAction::ShadowPut,
            target: name,
            name,
        };
        self.described_record(entry, event, &fields);
        self.record_text(entry, "policy", &shadow.digest.0, &shadow.text);
        Ok(DONE)
    }

    /// Returns whether there was a shadow.
    pub(crate) fn shadow_remove(&mut self, entry: &mut Entry, actor: &str, name: &str) -> bool {
        let fields = (self.shadows.fields(name), DescribedFields::new());
        if self.shadows.rows.remove(entry, name).is_none() {
            return false;
        }
        let event = AdminEvent { actor, action: AdminAction::ShadowRemove, target: name, name };
        self.described_record(entry, event, &fields);
        true
    }

    /// Completes a shadow's decision with the label counters. Call it before the call is counted.
    pub(crate) fn shadow_decision<'r>(
        &self,
        grant: &Grant,
        ruling: &'r ShadowRuling,
    ) -> Option<ShadowDecision<'r>> {
        let (_, shadow) = self.shadows.evaluated_for(&self.stack_of(grant))?;
        if shadow.digest != ruling.digest {
            return None;
        }
        let decision = |rule: &ShadowRule| {
            let account = self.account_of(grant);
            let mut seen = rule.seen.iter();
            match seen.all(|(label, least)| self.label_total(&account, label) >= *least) {
                true if rule.asks => Some((1, "ask")),
                true => Some((0, "deny")),
                false => rule.has_uncounted_label.then_some((2, "unknown")),
            }
        };
        let rules = ruling.rules.iter();
        let applying = rules.filter_map(|rule| Some((decision(rule)?, &*rule.rule)));
        let first = applying.min_by_key(|((rank, _), _)| *rank);
        Some(ShadowDecision {
            decision: first.map_or("allow", |((_, decision), _)| decision),
            rule: first.map(|(_, rule)| rule),
        })
    }
}
