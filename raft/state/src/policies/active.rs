//! Stores the active revision of each policy, as plain tables.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::Deserialize;
use serde::de::IgnoredAny;

use tollbook_audit::actions::AdminAction;
use tollbook_audit::text_files::without_mark;

use crate::audit::admin_records::AdminChange;
use crate::audit::describe::{DescribedFields, digest};
use crate::audit::entry::Entry;
use crate::cluster::genesis::too_large;
use crate::command::TeamObject;
use crate::command::{LimitRow, PolicyPut, RuleRow};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::errors::TeamFault;
use crate::grants::indexes::in_use_by;
use crate::rows::encoding::raw_key;
use crate::rows::{PastRevision, Policy, Row, Rows, row, table};
use crate::topics::Topic;
use crate::{State, limits};

/// The part of a policy that names its marks.
#[derive(Default, Deserialize)]
struct DeclaredMarks {
    #[serde(default)]
    marks: BTreeMap<String, IgnoredAny>,
}

/// The active revision of each policy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PolicyTable {
    pub(crate) rows: Rows<row::Policy>,
}

table! {
    Policy: String => Policy, in policies.rows;
    key: b"p" + raw_key;
    codec: value(|policy| policy.name.clone());
    kind: Policy;
    archive: WriteOnce;
    topics: |_, name, changed| changed.insert(Topic::Policy(name.clone()));
}

impl PolicyTable {
    pub(crate) fn share(&mut self, from: &Self, name: &String) {
        self.rows.share(&from.rows, name);
    }

    pub(crate) fn is_active(&self, put: &PolicyPut) -> bool {
        self.get(&put.name).is_some_and(|policy| policy.digest == put.digest)
    }

    pub(crate) fn fields(&self, name: &str) -> DescribedFields {
        digest(self.get(name).map(|policy| &policy.digest.0))
    }

    /// The active revision of a policy.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Policy> {
        self.rows.get(name)
    }

    /// All policies, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &Policy> {
        self.rows.values()
    }

    /// The names of the marks that a policy declares.
    #[must_use]
    pub fn declared_marks(&self, name: &str) -> Vec<String> {
        let text = self.get(name).map_or("", |it| without_mark(&it.text));
        let declared: DeclaredMarks = serde_json::from_str(text).unwrap_or_default();
        declared.marks.into_keys().collect()
    }
}

impl State {
    pub(crate) fn policy_put(&mut self, entry: &mut Entry, put: PolicyPut) -> CommandResult {
        if let Err(rejection) = check(&put) {
            return CommandResult::Rejected(rejection);
        }
        let old = self.policies.rows.get(&put.name);
        if let Some(old) = old.filter(|old| old.digest == put.digest) {
            return CommandResult::Put { revision: old.revision, changed: false };
        }
        let revision = old.map_or(0, |old| old.revision);
        if put.expected.is_some_and(|expected| expected != revision) {
            return CommandResult::Conflict { revision };
        }
        if old.is_none() && self.is_full(Bound::Policies) {
            return self.full(Bound::Policies);
        }
        let revision = revision.saturating_add(1);
        let policy = Policy {
            name: put.name.clone(),
            revision,
            digest: put.digest,
            text: put.text,
            rules: put.rules,
            limits: put.limits,
            applied: entry.t,
            past: old.map(Policy::history).unwrap_or_default(),
        };
        let row = Row::Policy(put.name.clone());
        let before = self.row_digest(&row);
        let old = self.policies.fields(&put.name);
        if let Some(former) = self.policies.rows.insert(entry, put.name.clone(), policy) {
            self.keep_former(entry, former);
        }
        self.keep_author(entry, &put.name, (revision, put.actor.clone()));
        self.changes.void_of_policy(entry, Some(&put.name));
        self.void_outdated_requests(entry);
        let after = self.row_digest(&row);
        if revision == 1 {
            // A rule that already names this policy gives access from now on.
            entry.changed.insert(Topic::SsoAccess);
        }
        self.described_change(
            entry,
            &(old, self.policies.fields(&put.name)),
            &AdminChange {
                actor: &put.actor,
                action: AdminAction::PolicyPut,
                target: &put.name,
                name: &put.name,
                revision,
                before,
                after,
            },
        );
        if let Some(policy) = self.policies.get(&put.name) {
            self.record_text(entry, "policy", &policy.digest.0, &policy.text);
        }
        if self.shadows.get(&put.name).is_some_and(|shadow| shadow.digest == put.digest) {
            self.shadow_remove(entry, &put.actor, &put.name);
        }
        CommandResult::Put { revision, changed: true }
    }

    /// Fails while an unrevoked grant uses the policy, because that grant would then deny every
    /// call.
    pub(crate) fn policy_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
        expected: Option<u64>,
    ) -> CommandResult {
        let Some(revision) = self.policies.rows.get(name).map(|policy| policy.revision) else {
            return CommandResult::NotFound;
        };
        if expected.is_some_and(|expected| expected != revision) {
            return CommandResult::Conflict { revision };
        }
        if let Some(in_use) = in_use_by(self.grants.with_policy(name)) {
            return in_use;
        }
        if self.teams.is_guardrail(name) {
            return TeamFault::Attached.into();
        }
        self.set_team(entry, actor, TeamObject::Policy(name.into()), None);
        self.remove_former_marks(entry, actor, name);
        self.shadow_remove(entry, actor, name);
        let row = Row::Policy(name.into());
        let before = self.row_digest(&row);
        let old = self.policies.fields(name);
        self.policies.rows.remove(entry, name);
        self.policy_history.forget_former(entry, name, u64::MAX);
        self.policy_history.forget_authors(entry, name);
        self.changes.void_of_policy(entry, Some(name));
        self.described_change(
            entry,
            &(old, self.policies.fields(name)),
            &AdminChange {
                actor,
                action: AdminAction::PolicyRemove,
                target: name,
                name,
                revision,
                before,
                after: None,
            },
        );
        CommandResult::Put { revision, changed: true }
    }
}

impl Policy {
    /// The `past` of this policy's next revision.
    fn history(&self) -> Vec<PastRevision> {
        let forget = self.past.len().saturating_add(1).saturating_sub(limits::POLICY_HISTORY);
        let revision = self.revision;
        let digest = self.digest;
        let applied = self.applied;
        let this = PastRevision { revision, digest, applied };
        self.past.iter().copied().skip(forget).chain([this]).collect()
    }
}

pub(crate) fn check(put: &PolicyPut) -> Result<(), Rejection> {
    too_large("actor", put.actor.len(), limits::NAME_BYTES)?;
    too_large("name", put.name.len(), limits::NAME_BYTES)?;
    too_large("text", put.text.len(), limits::POLICY_BYTES)?;
    let rows = put.rules.len().saturating_add(put.limits.len());
    too_large("rows", rows, limits::POLICY_ROWS)?;
    for RuleRow { rule, pointer, message } in &put.rules {
        check_texts(rule, pointer, message.as_deref())?;
    }
    for LimitRow { rule, pointer, message, counter, max, window: _, scope: _ } in &put.limits {
        check_texts(rule, pointer, message.as_deref())?;
        too_large("counter", counter.len(), limits::COUNTER_BYTES)?;
        if *max > limits::AMOUNT_MAX {
            return Err(Rejection::Max);
        }
    }
    Ok(())
}

fn check_texts(rule: &str, pointer: &str, message: Option<&str>) -> Result<(), Rejection> {
    for text in [rule, pointer, message.unwrap_or_default()] {
        too_large("row text", text.len(), limits::POLICY_TEXT_BYTES)?;
    }
    Ok(())
}
