//! Checks at admission that the caller and the time are still those of the evaluation.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::commitment::commit;
use tollbook_audit::limits::{CLAIMS_BYTES_MAX, GROUPS_BYTES_MAX, LOCAL_TIME_SKEW_US};
use tollbook_audit::record::RecordedInputs;

use crate::State;
use crate::cluster::genesis::too_large;
use crate::command::{DecisionInputs, Micros};
use crate::effects::Rejection;
use crate::rows::Grant;

/// Identifies a user's groups. Unknown groups differ from no groups.
#[must_use]
pub fn groups_digest(groups: Option<&[String]>) -> [u8; 32] {
    groups.map_or([0; 32], |groups| {
        let add = |digest, group: &String| commit(&digest, group.as_bytes());
        groups.iter().fold([1; 32], add)
    })
}

impl State {
    /// The groups that policies see for a grant's owner. `None` if they are unknown.
    #[must_use]
    pub fn groups_for_rules(&self, owner: Option<&str>) -> Option<Vec<String>> {
        self.groups_of(owner?)
    }

    pub(super) fn are_inputs_current(
        &self,
        grant: &Grant,
        used: &DecisionInputs,
        t: Micros,
    ) -> bool {
        let digest = || groups_digest(self.groups_for_rules(grant.owner.as_deref()).as_deref());
        let is_recent = |(time, _): &(u64, String)| time.abs_diff(t.0) <= LOCAL_TIME_SKEW_US;
        used.owner == grant.owner
            && used.groups_digest.is_none_or(|used| used == digest())
            && used.time.as_ref().is_none_or(is_recent)
    }
}

pub(super) fn check_inputs(used: &DecisionInputs) -> Result<(), Rejection> {
    let groups = used.groups.as_ref().map_or(0, String::len);
    too_large("groups", groups, GROUPS_BYTES_MAX)?;
    let claims = used.claims.as_ref().map_or(0, |(_, it)| it.0.len());
    too_large("claims", claims.saturating_mul(2), CLAIMS_BYTES_MAX)
}

pub(super) fn recorded_inputs(used: &DecisionInputs) -> RecordedInputs<'_> {
    RecordedInputs {
        groups: used.groups.as_deref(),
        local_time: used.time.as_ref().map(|(_, text)| &**text),
        claims: used.claims.as_ref().map(|(commitment, ciphertext)| (commitment, &*ciphertext.0)),
    }
}
