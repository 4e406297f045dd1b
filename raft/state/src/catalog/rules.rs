//! What each resource must state about its changes, and about its kinds of object. Nothing here has
//! a default, so an omission does not compile.
//!
//! Replicas must agree on every answer. To alter one for an existing command, keep the former
//! answer below the next cluster version.

use alloc::vec::Vec;

use tollbook_audit::actions::ObjectKind;

use crate::State;
use crate::audit::baseline_cursor::BaselineCursor;
use crate::audit::entry::Entry;
use crate::command::{GrantId, ServerId, TwoPersonMode};
use crate::teams::check::{TeamCheck, TeamCheckResult};

/// The meaning of one resource's changes, apart from how they are applied.
pub(crate) trait ChangeRules<'a> {
    fn approval(&self, state: &State) -> ApprovalClass;

    /// Whether a team may make the change.
    fn team_scope(&self, team: &mut TeamCheck<'_>) -> TeamCheckResult;

    fn consequences(&self) -> Consequences<'a>;
}

/// When a change needs two-person approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApprovalClass {
    /// A call, a sign-in, a decision on a request, or a node's own work. It never waits, and cannot
    /// be part of a change set.
    Routine,
    /// An administrator's change that cannot widen access.
    Immediate,
    /// It waits in this mode, and in every stricter one.
    WaitsFrom(TwoPersonMode),
}

impl ApprovalClass {
    pub(super) const fn unless(self, is_harmless: bool) -> Self {
        if is_harmless { Self::Immediate } else { self }
    }
}

/// What a change means for other objects than its own.
pub(crate) struct Consequences<'a> {
    /// A pending change ends when this user is renamed or removed.
    pub(crate) user: Option<NamedUser<'a>>,
    /// A plan shows a new policy as widening access only if some change gives it.
    pub(crate) gives: Option<GivenPolicies<'a>>,
    /// Whether it can break the terms of a call's approval. Admission checks the terms anyway; this
    /// lets affected requests become void at once, and stay void.
    pub(crate) voids_approvals: bool,
    /// What counts as managed by configuration files after `apply` has made the change.
    pub(crate) managed: Option<ManagedName<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NamedUser<'a> {
    /// Gets a grant, a credential or a role.
    Beneficiary(&'a str),
    /// Is changed in another way.
    Selected(&'a str),
}

/// The policies that a change gives to a grant or to users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GivenPolicies<'a> {
    Named(&'a str),
    /// Those in this document of SSO rules.
    InSsoRules(&'a str),
    /// Those in this JSON array of a team's SSO rules.
    InTeamRules(&'a str),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum ManagedName<'a> {
    Named(ObjectKind, &'a str),
    /// The only object of its kind.
    Setting(ObjectKind),
    Server(ServerId),
    Grant(GrantId),
    /// The role of this user, by a command that release 1.1.0 does not mark.
    Role(&'a str),
    CentralSsoRules,
}

/// The meaning of one kind of object.
pub(crate) struct KindRules {
    /// What the kind adds to [`State::configuration_digest`], the basis of plans before cluster
    /// version 29. A new kind adds nothing.
    pub(crate) digest: Option<fn(&State) -> DigestParts>,
    pub(crate) baseline: BaselinePart,
    /// Whether the object with this [`ManagedName`] exists. `None` if no such object can be
    /// removed.
    pub(crate) has_managed: Option<fn(&State, &str) -> bool>,
}

pub(crate) type DigestParts = Vec<Vec<u8>>;

/// How a baseline describes the objects of a kind.
pub(crate) enum BaselinePart {
    /// It has no records of its own.
    Absent,
    /// There are few, which are all described in the first step.
    Whole(fn(&State, &mut Entry)),
    /// One is described in each step, from this cursor on, if there is one.
    Paged(fn(&State) -> Option<BaselineCursor>),
}
