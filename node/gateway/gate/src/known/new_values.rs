//! The values of a call that no set has, as approvers see and remember them. They are stored as
//! JSON in the third encrypted part of the approval request.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use tollbook_policy::{ValueKind, ValueTest};
use tollbook_state::command::{Micros, SealedValues};

use super::keys::{ValueKey, expiry};

/// A value that made a rule ask for approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewValue {
    /// The path of the rule's condition.
    pub path: String,
    /// The value as the agent sent it, shortened. Empty if it cannot be read.
    pub sent: String,
    /// The set and the normal form to remember, such as the host of a URL. `None` if the value is
    /// malformed, or the rule has only shared sets.
    pub remember: Option<(RememberingSet, String)>,
}

/// A set as the policy declares it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RememberingSet {
    pub name: String,
    pub kind: String,
    /// The lifetime of a remembered value.
    pub seconds: u32,
    pub max: u32,
}

impl NewValue {
    /// The JSON of as many values as fit in `bytes`. A last entry counts the others, which are not
    /// remembered.
    pub(crate) fn encode(all: &[Self], bytes: usize) -> Option<String> {
        let json = |value: &Self| serde_json::to_string(value).ok();
        let others = |count: usize| {
            json(&Self {
                path: "args".to_owned(),
                sent: format!("and {count} more new values"),
                remember: None,
            })
        };
        let mut room = bytes.checked_sub(others(all.len())?.len() + 2)?;
        let mut items = Vec::from_iter(all.iter().map_while(|value| {
            let item = json(value)?;
            room = room.checked_sub(item.len() + 1)?;
            Some(item)
        }));
        if items.len() < all.len() {
            items.push(others(all.len() - items.len())?);
        }
        Some(format!("[{}]", items.join(",")))
    }

    /// `test` must have only values that are not known.
    pub(crate) fn all_of(test: &ValueTest) -> impl Iterator<Item = Self> {
        let set = test.remembering_set().map(|set| RememberingSet {
            name: set.name.clone(),
            kind: set.kind.name().to_owned(),
            seconds: set.expires_seconds,
            max: set.max,
        });
        test.values.iter().map(move |value| Self {
            path: test.path.clone(),
            sent: value.sent.clone(),
            remember: set.clone().zip(value.normal.clone()),
        })
    }
}

impl ValueKey {
    /// Encrypts the values that "approve and remember" adds.
    pub fn remembered(&self, values: &[NewValue], now: Micros) -> Vec<SealedValues> {
        let mut by_set = BTreeMap::<_, BTreeSet<&str>>::new();
        for (set, value) in values.iter().filter_map(|value| value.remember.as_ref()) {
            by_set.entry(set).or_default().insert(value);
        }
        let sealed = by_set.into_iter().filter_map(|(set, values)| {
            Some(self.seal(
                &set.name,
                ValueKind::named(&set.kind)?,
                Some(expiry(now, set.seconds)),
                set.max,
                values,
            ))
        });
        sealed.collect()
    }
}
