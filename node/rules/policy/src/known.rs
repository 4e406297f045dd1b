//! Known values: the sets that a policy declares, and the arguments that it tests against them. The
//! sets' contents are in the replicated state, so a test is completed at admission.

mod kinds;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::ControlFlow;

pub use self::kinds::ValueKind;
use crate::json::{Kind, Value};
use crate::limits::{KNOWN_VALUE_BYTES, TESTED_VALUES};

/// One entry of a policy's `sets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetDefinition {
    pub name: String,
    pub kind: ValueKind,
    /// All users have the same values, which only administrators add.
    pub is_shared: bool,
    /// The lifetime of a value from an approval or a result.
    pub expires_seconds: u32,
    /// The size from which approvals add no more values.
    pub max: u32,
}

/// A `not_known` condition. It is true if any of the values is in none of the sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueTest {
    /// The condition's path, as written.
    pub path: String,
    /// At least one. All have the same kind.
    pub sets: Arc<[SetDefinition]>,
    pub values: Vec<TestedValue>,
}

/// An argument, or one element of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestedValue {
    /// The value as the agent sent it, shortened for display. Empty if it cannot be read.
    pub sent: String,
    /// The form in which sets hold it. `None` if it is not of their kind, and so is never known.
    pub normal: Option<String>,
}

impl ValueTest {
    /// The values that no set has. `has` says whether a set has a value in its normal form.
    pub fn unknown(
        &self,
        mut has: impl FnMut(&SetDefinition, &str) -> bool,
    ) -> impl Iterator<Item = &TestedValue> {
        self.values.iter().filter(move |value| {
            let normal = value.normal.as_deref();
            !normal.is_some_and(|normal| self.sets.iter().any(|set| has(set, normal)))
        })
    }

    /// The set to which "approve and remember" adds: the first that is not shared.
    pub fn remembering_set(&self) -> Option<&SetDefinition> {
        self.sets.iter().find(|set| !set.is_shared)
    }

    /// Adds a value, or an unreadable one for `None`. Breaks once there are too many.
    pub(crate) fn add(&mut self, value: Option<Value<'_>>) -> ControlFlow<()> {
        let set = if self.values.len() <= TESTED_VALUES { self.sets.first() } else { None };
        let Some(kind) = set.map(|set| set.kind) else {
            return ControlFlow::Break(());
        };
        let is_empty = |value: Value<'_>| {
            value.is_str("") || (value.kind() == Kind::Array && value.is_empty())
        };
        // One unreadable value stands for all that are over the limit.
        let value = if self.values.len() < TESTED_VALUES { value } else { None };
        match value {
            // Models fill in optional arguments, such as `cc`, with an empty value.
            Some(value) if kind == ValueKind::Email && is_empty(value) => {}
            Some(value) => self.values.push(TestedValue::of(kind, value)),
            None => self.values.push(TestedValue::default()),
        }
        ControlFlow::Continue(())
    }
}

impl TestedValue {
    fn of(kind: ValueKind, value: Value<'_>) -> Self {
        let text = value.as_str().unwrap_or_else(|| value.raw().into());
        let (shown, rest) = text.split_at(text.floor_char_boundary(KNOWN_VALUE_BYTES));
        Self {
            sent: [shown, if rest.is_empty() { "" } else { "…" }].concat(),
            normal: kind.read(value),
        }
    }
}

/// The name under which a set that a team's policy declares is stored.
pub fn team_set(team: &str, set: &str) -> String {
    alloc::format!("{team}:{set}")
}

/// The team in a stored set's name, if it has one, and the name that policies use.
pub fn team_of_set(set: &str) -> (Option<&str>, &str) {
    set.split_once(':').map_or((None, set), |(team, name)| (Some(team), name))
}

impl SetDefinition {
    /// The definition under its stored name, if its policy belongs to this team.
    #[must_use]
    pub fn of_team(&self, team: Option<&str>) -> Self {
        let name = team.map_or_else(|| self.name.clone(), |team| team_set(team, &self.name));
        Self { name, ..*self }
    }
}

impl ValueTest {
    /// Makes the test read this team's sets.
    pub fn move_to_team(&mut self, team: &str) {
        self.sets = self.sets.iter().map(|set| set.of_team(Some(team))).collect();
    }
}
