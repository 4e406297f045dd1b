//! The admission step for known values: completes the `not_known` conditions of allowed calls, and
//! notes the values that the calls supply.

use std::collections::BTreeSet;
use std::time::Duration;

use tollbook_policy::ValueKind;
use tollbook_state::command::{GrantId, ValueUse};
use tollbook_state::{Grant as StoredGrant, State};

use super::policies::{BatchDecision, Policies};
use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::grants::Grant;
use crate::known::ValueKeyError;

/// For a user with more grants, all kinds of values are noted, so that a call's cost is bounded.
const GRANTS_READ_MAX: usize = 256;
/// An estimate for finding the supplied values, which examines at most one candidate for each byte.
const SUPPLIED_COST_PER_BYTE: Duration = Duration::from_micros(1);

impl From<ValueKeyError> for Refusal {
    fn from(error: ValueKeyError) -> Self {
        match error {
            ValueKeyError::Sealed => Self::NoPayloadKey,
            ValueKeyError::NotStored => Self::NoQuorum,
        }
    }
}

/// The kinds of values that results can add to the sets of a grant's user. The other grants count
/// too, because an agent could save a draft with one and list it with another.
pub fn learned_kinds(
    state: &State,
    grant: &GrantId,
    mut add_kinds_of: impl FnMut(&str, &mut BTreeSet<ValueKind>),
) -> BTreeSet<ValueKind> {
    let mut kinds = BTreeSet::new();
    let holder = state.directory.holder_of(grant);
    let mut grants = holder.into_iter().flat_map(|it| state.grants_of_holder(it));
    let is_active = |grant: &&StoredGrant| grant.revoked_at.is_none();
    for name in
        grants.by_ref().take(GRANTS_READ_MAX).filter(is_active).filter_map(|it| it.policy.as_ref())
    {
        add_kinds_of(name, &mut kinds);
    }
    if grants.next().is_some() {
        kinds.extend(ValueKind::ALL);
    }
    kinds
}

impl Policies {
    /// Drops the deferred rules whose values are all known.
    pub(super) fn look_up_values(
        &self,
        grant: &Grant,
        calls: &[&Call],
        decided: &mut BatchDecision,
    ) -> Result<(), Refusal> {
        for (call, ruled) in calls.iter().zip(&mut decided.rulings) {
            if ruled.value_tests().is_empty() {
                continue;
            }
            let sets = ruled.value_tests().iter().flat_map(|(_, test)| &*test.sets);
            let lookup = self.keys.lookup(&grant.id, sets)?;
            let used = decided.values.get_or_insert_default();
            let now = self.keys.replica.now();
            let digest = || self.approvals.digest(grant, call);
            self.keys
                .replica
                .read(|state| ruled.look_up(state, now, grant.id, &lookup, digest, used));
        }
        Ok(())
    }

    /// Adds the fingerprints of the calls' new values to the intent.
    pub(super) async fn note_supplied(
        &self,
        grant: &Grant,
        calls: &[&Call],
        decided: &mut BatchDecision,
        within: Duration,
    ) -> Result<(), Refusal> {
        let replica = &self.keys.replica;
        let (holder, kinds) = replica.read(|state| {
            let kinds = learned_kinds(state, &grant.id, |name, kinds| {
                let Some(stored) = state.policies.get(name) else {
                    return;
                };
                match self.compiled(&stored.digest) {
                    Some(policy) => kinds.extend(policy.learned_kinds()),
                    None if stored.text.contains("\"remember\"") => kinds.extend(ValueKind::ALL),
                    None => {}
                }
            });
            (state.directory.holder_of(&grant.id), kinds)
        });
        let Some(holder) = holder else {
            return Ok(());
        };
        if kinds.is_empty() {
            return Ok(());
        }
        let key = match self.keys.open(holder)? {
            Some(key) => key,
            None => Box::pin(tokio::time::timeout(within, self.keys.obtain(holder)))
                .await
                .map_err(|_late| Refusal::PastAdmit)??,
        };
        let params =
            calls.iter().filter_map(|call| call.message()?.params()).flat_map(|it| it.entries());
        let params = params.filter(|(name, _)| !name.is_str("_meta") && !name.is_str("name"));
        let values = Vec::from_iter(params.map(|(_, value)| value));
        let bytes: usize = values.iter().map(|value| value.raw().len()).sum();
        let cost = SUPPLIED_COST_PER_BYTE.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX));
        let turn = self.costly.turn(grant.party, cost, within).await.ok_or(Refusal::Busy)?;
        let mut new = turn.run(|| key.supplied(&kinds, &values));
        replica.read(|state| new.retain(|it| !state.known.is_supplied(holder, *it)));
        let used: &mut ValueUse = decided.values.get_or_insert_default();
        used.supplied = Some((key.stored.id, new));
        Ok(())
    }
}
