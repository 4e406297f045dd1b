//! The questions with which the catalog decides whether a team may make a change.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use crate::State;
use crate::command::{GrantId, LockId, RELEASE_1_2, ServerId, TeamObject};
use crate::errors::TeamFault;

/// Whether a team may give this name to a new object. With a namespace of its own, it can neither
/// take another's name nor learn that one exists.
#[must_use]
pub fn is_name_of_team(team: &str, name: &str) -> bool {
    name.strip_prefix(team).is_some_and(|rest| rest.starts_with('.'))
}

/// Checks the commands of one change in order, so that each can use what the earlier ones create.
pub(crate) struct TeamCheck<'a> {
    pub(crate) state: &'a State,
    /// The team's name.
    pub(crate) name: &'a str,
    created: BTreeSet<TeamObject>,
    /// The new grants, and whether each has an owner.
    pub(crate) new_grants: BTreeMap<GrantId, bool>,
    /// Whether a central administrator must approve the change.
    pub(crate) needs_central: bool,
    /// The actor and the object of the last [`Self::claim`].
    pub(crate) claimed: Option<(String, TeamObject)>,
}

pub(crate) type TeamCheckResult = Result<(), TeamFault>;

pub(crate) const fn allowed_if(is_allowed: bool) -> TeamCheckResult {
    if is_allowed { Ok(()) } else { Err(TeamFault::Central) }
}

impl<'a> TeamCheck<'a> {
    pub(crate) const fn new(state: &'a State, name: &'a str) -> Self {
        Self {
            state,
            name,
            created: BTreeSet::new(),
            new_grants: BTreeMap::new(),
            needs_central: false,
            claimed: None,
        }
    }

    /// If the change creates this object, the object becomes the team's.
    pub(crate) fn claim(&mut self, actor: &str, object: TeamObject) {
        self.claimed = Some((actor.into(), object));
    }

    pub(crate) fn set(&self, set: &str) -> TeamCheckResult {
        allowed_if(is_set_of_team(self.name, set))
    }

    pub(crate) fn own(&self, object: &TeamObject) -> TeamCheckResult {
        allowed_if(
            self.state.teams.team_of(object) == Some(self.name) || self.created.contains(object),
        )
    }

    pub(crate) fn server(&self, id: ServerId) -> TeamCheckResult {
        self.own(&TeamObject::Server(id))
    }

    pub(crate) fn policy(&self, name: &str) -> TeamCheckResult {
        self.own(&TeamObject::Policy(name.into()))
    }

    pub(crate) fn may_name(&self, name: &str) -> TeamCheckResult {
        if is_name_of_team(self.name, name) { Ok(()) } else { Err(TeamFault::Name) }
    }

    /// Changes one of the team's objects, or creates one.
    pub(crate) fn put(&mut self, actor: &str, object: TeamObject, name: &str) -> TeamCheckResult {
        self.claim(actor, object.clone());
        if self.own(&object).is_ok() {
            return Ok(());
        }
        self.may_name(name)?;
        allowed_if(self.state.object_name(&object).is_none())?;
        self.created.insert(object);
        Ok(())
    }

    pub(crate) fn has_part_of(&self, id: &GrantId) -> bool {
        self.state
            .grants
            .get(id)
            .is_some_and(|grant| self.state.team_parts(grant, self.name).next().is_some())
    }

    /// A token, its binding and its expiry count for all of a grant's servers.
    pub(crate) fn whole_grant(&self, id: &GrantId) -> TeamCheckResult {
        let grant = self.state.grants.get(id).filter(|grant| grant.has_token());
        let team = grant.and_then(|grant| self.state.team_of_grant(grant));
        if team == Some(self.name) || self.new_grants.contains_key(id) {
            return Ok(());
        }
        Err(if self.has_part_of(id) { TeamFault::SharedGrant } else { TeamFault::Central })
    }

    /// Access for a user outside the groups to which the team is limited needs the centre.
    pub(crate) fn gives_access_to(&mut self, user: &str) {
        let groups = self.state.groups_for_rules(Some(user)).unwrap_or_default();
        // Only its user can collect a grant's token, so a team without listed groups may offer one.
        let has_limit = self.state.sso_rules.groups_of_team(self.name).is_some();
        self.needs_central |= has_limit && !self.state.may_team_give_access(self.name, &groups);
    }

    /// A lock of the team. One from before a move stops calls that are no longer the team's.
    pub(crate) fn lock(&self, id: LockId) -> TeamCheckResult {
        self.own(&TeamObject::Lock(id))?;
        let server = self
            .state
            .locks
            .get(id)
            .and_then(|lock| self.state.servers.get(&lock.terms.target.server?));
        let server = if self.state.version() >= RELEASE_1_2 { server } else { None };
        server.map_or(Ok(()), |server| self.server(server.id))
    }

    pub(crate) fn request(&self, id: &str) -> TeamCheckResult {
        allowed_if(self.state.team_of_request(id) == Some(self.name))
    }
}

/// Whether a stored set belongs to this team.
pub(crate) fn is_set_of_team(team: &str, set: &str) -> bool {
    set.strip_prefix(team).is_some_and(|rest| rest.starts_with(':'))
}
