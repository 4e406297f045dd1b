//! Describes changes of sets, for plans and approvers. Values are decrypted from the commands, so
//! an approver sees exactly what would be stored.

use tollbook_api::PlanAction::{Add, Remove};
use tollbook_api::{PlanAction, PlanItem};
use tollbook_base::times::time;
use tollbook_gate::known::ValueKey;
use tollbook_state::State;
use tollbook_state::catalog::{SetChange, StateChange};
use tollbook_state::command::{SealedValues, SetHolder, ValueHash};

use crate::declarative::items::{item, unknown, weakening};

/// What the reader of a plan can see of values. A change set has the values of only one holder.
pub(crate) struct ValueView {
    pub(crate) key: Option<ValueKey>,
    /// Whether stored values are named, or only counted. Added values are always named.
    pub(crate) shows_stored: bool,
}

/// Such as `user anna@example.com`.
pub(super) fn holder_name(state: &State, holder: SetHolder) -> String {
    let name = match holder {
        SetHolder::Shared => Some("all users".to_owned()),
        SetHolder::Marks => None,
        SetHolder::User(id) => state.directory.get(&id).map(|it| format!("user {}", it.name())),
        SetHolder::Grant(id) => state.grants.get(&id).map(|it| format!("grant {}", it.label)),
    };
    name.unwrap_or_else(|| holder.target())
}

/// The set to which a change adds values, or from which it removes them.
pub(crate) fn subject(change: StateChange<'_>) -> Option<(PlanAction, SetHolder, &str)> {
    let StateChange::Set(change) = change else {
        return None;
    };
    match change {
        SetChange::Add(values) => Some((Add, values.holder, &values.set)),
        SetChange::Remove { holder, set, .. } => Some((Remove, holder, set)),
        SetChange::ResetSupplied(_) | SetChange::RestoreSupplied => None,
    }
}

/// Whether two commands are parts of one addition or removal.
pub(crate) fn is_one_change(one: &StateChange<'_>, next: &StateChange<'_>) -> bool {
    subject(*one).is_some_and(|first| Some(first) == subject(*next))
}

impl ValueView {
    /// Describes the `group` of commands that begins with `first`.
    pub(crate) fn change(
        &self,
        state: &State,
        first: SetChange<'_>,
        group: &[StateChange<'_>],
    ) -> PlanItem {
        if let SetChange::ResetSupplied(holder) = first {
            let result = "results can then add values that agents supplied or that were removed";
            let holder = holder_name(state, holder);
            return weakening("supplied values of", &holder, result, Vec::new());
        }
        let Some((action, holder, set)) = subject(StateChange::Set(first)) else {
            return unknown();
        };
        let mut lines = Vec::new();
        for change in group {
            if let StateChange::Set(SetChange::Add(values)) = change {
                lines.extend(self.added(values));
            } else if let StateChange::Set(SetChange::Remove { values, .. }) = change {
                let stored = state.known.values_of(holder, set);
                let removed = values.iter().filter_map(|hash| Some((hash, stored.get(hash)?)));
                lines.extend(removed.map(|(hash, it)| self.line(&it.kind, hash, &it.sealed)));
            }
        }
        lines.sort();
        let mut details =
            vec![format!("for: {}", holder_name(state, holder)), format!("count: {}", lines.len())];
        if action == Add || self.shows_stored {
            details.extend(lines);
        }
        item(action, "values of set", set, details)
    }

    /// The value ends its line, so that it cannot imitate an expiry.
    fn added(&self, new: &SealedValues) -> Vec<String> {
        let terms = match new.until {
            Some(until) => format!("{} until {}", new.kind, time(until)),
            None => format!("{} without expiry", new.kind),
        };
        new.values.iter().map(|(hash, sealed)| self.line(&terms, hash, sealed)).collect()
    }

    fn line(&self, terms: &str, hash: &ValueHash, sealed: &[u8]) -> String {
        match self.key.as_ref().and_then(|key| key.decrypt(hash, sealed)) {
            Some(value) => format!("{terms}: {value}"),
            None => "a value that cannot be decrypted; reject this change".to_owned(),
        }
    }
}
