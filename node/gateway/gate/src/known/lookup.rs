//! Looks a call's values up in this node's copy of the sets. Admission checks again that the values
//! which were found are still there.

use tollbook_policy::{SetDefinition, ValueTest};
use tollbook_state::State;
use tollbook_state::command::{GrantId, Micros, SetHolder, ValueUse};

use super::keys::{ValueKey, ValueKeyError, ValueKeys};

/// The keys of the sets that one grant can test. A holder without a key has no values.
#[derive(Debug, Default)]
pub struct SetLookup {
    pub own: Option<ValueKey>,
    pub shared: Option<ValueKey>,
}

impl ValueKeys {
    /// Opens the keys that these sets need.
    pub(crate) fn lookup<'s>(
        &self,
        grant: &GrantId,
        sets: impl Iterator<Item = &'s SetDefinition>,
    ) -> Result<SetLookup, ValueKeyError> {
        let (own, shared) = sets.fold((false, false), |(own, shared), set| {
            (own || !set.is_shared, shared || set.is_shared)
        });
        let open = |holder: Option<SetHolder>| holder.map_or(Ok(None), |holder| self.open(holder));
        Ok(SetLookup {
            own: open(if own {
                self.replica.read(|state| state.directory.holder_of(grant))
            } else {
                None
            })?,
            shared: open(shared.then_some(SetHolder::Shared))?,
        })
    }

    /// Whether all of a test's values are in their sets now, for decisions that are not enforced.
    pub fn knows_all(&self, grant: &GrantId, test: &ValueTest) -> bool {
        let lookup = self.lookup(grant, test.sets.iter()).unwrap_or_default();
        let mut test = test.clone();
        let now = self.replica.now();
        self.replica
            .read(|state| lookup.remove_known(state, &mut test, now, &mut ValueUse::default()));
        test.values.is_empty()
    }
}

impl SetLookup {
    /// Moves the values that a set has from `test` to `used`.
    pub(crate) fn remove_known(
        &self,
        state: &State,
        test: &mut ValueTest,
        now: Micros,
        used: &mut ValueUse,
    ) {
        let find = |set: &SetDefinition, value: &str| {
            let key = if set.is_shared { &self.shared } else { &self.own }.as_ref()?;
            let hash = key.hash(set.kind, value);
            let is_known = state.known.contains(key.holder, &set.name, &hash, now.max(state.now()));
            is_known.then(|| (key.holder, set.name.as_str().into(), hash))
        };
        let unknown =
            test.unknown(|set, value| find(set, value).map(|it| used.known.push(it)).is_some());
        test.values = unknown.cloned().collect();
    }
}
