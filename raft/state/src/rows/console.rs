//! The rows of two-person approval and policy history.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::tools::ApprovalStatus;
use crate::codec::{CodecError, decode, encode};
use crate::command::{Micros, ProposedChange, TwoPersonMode};
use crate::times::micros;

/// A request for two-person approval of a change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeRequest {
    pub id: String,
    pub change: ProposedChange,
    /// When the change was proposed.
    #[serde(with = "micros")]
    pub asked: Micros,
    /// When the request expires.
    #[serde(with = "micros")]
    pub until: Micros,
    /// `Approved` means that the change has been applied or, for an action, may now be carried out.
    pub status: ApprovalStatus,
    /// The names of the approvers so far, one per line.
    pub approver: Option<String>,
    /// Set for a team's change. In the row it follows all other fields.
    #[serde(skip)]
    pub team: Option<TeamOrigin>,
    /// Set from cluster version 29 on. In the row it follows the team.
    #[serde(skip)]
    pub basis: Option<RequestBasis>,
}

/// The objects that a request has read or would change, each as `KIND/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestBasis {
    /// With their digests at the time of the proposal. Emptied once the request is decided.
    pub(crate) objects: BTreeMap<String, Option<[u8; 16]>>,
    /// Those whose change has voided the request.
    pub changed: Vec<String>,
}

/// The team for which a change is proposed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamOrigin {
    pub team: String,
    /// Only a central administrator can approve the change.
    pub needs_central: bool,
}

impl ChangeRequest {
    pub(crate) fn to_row(&self) -> Vec<u8> {
        match (&self.team, &self.basis) {
            (team, Some(basis)) => encode(&(self, team, basis)),
            (Some(team), None) => encode(&(self, team)),
            (None, None) => encode(self),
        }
    }

    pub(crate) fn from_row(row: &[u8]) -> Result<Self, CodecError> {
        let with_team = |(request, team)| Self { team: Some(team), ..request };
        let with_basis = |(request, team, basis)| Self { team, basis: Some(basis), ..request };
        let earlier = decode(row).or_else(|_trailing| decode(row).map(with_team));
        earlier.or_else(|_trailing| decode(row).map(with_basis))
    }

    /// The team for which the change is proposed.
    #[must_use]
    pub fn team_name(&self) -> Option<&str> {
        self.team.as_ref().map(|origin| &*origin.team)
    }

    /// The users who have approved the change so far.
    pub fn approvers(&self) -> impl Iterator<Item = &str> {
        self.approver.iter().flat_map(|all| all.lines())
    }
}

/// The author of each retained revision of a policy, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PolicyAuthors {
    pub(crate) name: String,
    pub(crate) authors: Vec<(u64, String)>,
}

/// A use of break-glass, which changes the two-person setting without approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BreakGlassUse {
    #[serde(with = "micros")]
    pub time: Micros,
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeControl {
    pub(crate) setting: TwoPersonMode,
    pub(crate) broken: Option<BreakGlassUse>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerText {
    pub(crate) name: String,
    pub(crate) revision: u64,
    pub(crate) text: String,
    #[serde(with = "micros")]
    pub(crate) replaced: Micros,
}
