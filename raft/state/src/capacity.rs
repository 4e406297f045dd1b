//! How much of each system limit is in use. Commands, metrics and health checks all ask here.

use alloc::collections::BTreeMap;

use crate::approvals::changes::ChangeQueue;
use crate::command::{LockSource, TeamObject};
use crate::errors::{Bound, SystemLimit};
use crate::{CommandResult, State};

/// The share of a limit from which operators are warned.
const WARNING_PERCENT: u64 = 80;

/// The use of one limit, of the cluster or of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitUse {
    /// What is counted, in the plural.
    pub unit: &'static str,
    pub used: u64,
    pub max: u64,
    /// See [`Bound::warns`].
    pub warns: bool,
}

impl LimitUse {
    #[must_use]
    pub const fn is_nearly_full(&self) -> bool {
        self.used.saturating_mul(100) >= self.max.saturating_mul(WARNING_PERCENT)
    }
}

impl State {
    #[must_use]
    pub fn limit(&self, bound: Bound) -> SystemLimit {
        let lowered = self.lowered_limit.filter(|limit| limit.bound == bound);
        lowered.unwrap_or_else(|| bound.in_version(self.version()))
    }

    /// Lets a test reach a limit. This is not replicated, so a node never calls it.
    pub const fn lower_limit(&mut self, bound: Bound, max: usize) {
        self.lowered_limit = Some(SystemLimit { bound, max });
    }

    /// The use of every limit. This reads large tables, so ask a copy of the state.
    pub fn limits_in_use(&self) -> impl Iterator<Item = LimitUse> {
        Bound::ALL.iter().map(|bound| LimitUse {
            unit: bound.unit(),
            used: self.count_lasting(*bound) as u64,
            max: self.limit(*bound).max as u64,
            warns: bound.warns(),
        })
    }

    /// Like [`Self::count`], without the ended rows that are deleted as soon as room is needed.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other tables retain no such rows")]
    fn count_lasting(&self, bound: Bound) -> usize {
        let now = self.now();
        let ended = match bound {
            Bound::Grants => self.ended.due(|(end, _)| *end <= now).count(),
            Bound::JoinTokens => self.join_tokens().filter(|token| token.expires <= now).count(),
            Bound::Nodes => self.starts.len().saturating_sub(self.cluster.members.nodes.len()),
            Bound::Staff => {
                let expired = self.staff().filter(|role| role.expires <= now);
                expired.filter(|role| self.is_sso_role(&role.user)).count()
            }
            Bound::Tickets => {
                self.console.tickets.values().filter(|ticket| ticket.until <= now).count()
            }
            _ => 0,
        };
        self.count(bound).saturating_sub(ended)
    }

    /// What counts against a limit. For a limit on each object, that of the fullest one.
    #[must_use]
    pub fn count(&self, bound: Bound) -> usize {
        let is_access = |queue: &ChangeQueue<'_>| matches!(queue, ChangeQueue::AccessOf(_));
        let is_team = |queue: &ChangeQueue<'_>| matches!(queue, ChangeQueue::Team(_));
        match bound {
            Bound::AccessRequests => self.queues_of_pending().filter(is_access).count(),
            Bound::AccessRequestsOfUser => most_of_one(self.queues_of_pending().filter(is_access)),
            Bound::Changes => {
                self.queues_of_pending().filter(|queue| *queue == ChangeQueue::Central).count()
            }
            Bound::TeamChanges => most_of_one(self.queues_of_pending().filter(is_team)),
            Bound::Checks => self.checks.len(),
            Bound::Counters => self.counters.len(),
            Bound::Credentials => self.credentials.set.count,
            Bound::CredentialsBytes => self.credentials.set.bytes,
            Bound::DayKeys => self.day_keys.len(),
            Bound::Destinations => self.destinations.len(),
            Bound::GrantServers => self.highest_part_count(),
            Bound::Grants => self.grants.len(),
            Bound::Groups => self.oauth.groups_bytes,
            Bound::Handles => self.handles.len(),
            Bound::StateHolders => self.holders.len(),
            Bound::HookFacts => self.hooks.highest_count(),
            Bound::Issuers => self.issuers.len(),
            Bound::JoinTokens => self.join_tokens.len(),
            Bound::KnownValues | Bound::LearnedValues => self.known.count,
            Bound::LegalHolds => self.legal_holds.len(),
            Bound::Locks => self.highest_lock_count(),
            Bound::Marks => self.marks.all.len(),
            Bound::MarksOfUser => self.highest_mark_count(),
            Bound::Nodes => self.starts.len(),
            Bound::Open => self.open.len(),
            Bound::OpenPerGrant => self.open_of.values().copied().max().unwrap_or(0),
            Bound::OwnerLabels => self.highest_label_count(),
            Bound::OwnersWithSums => self.tools.sums.len(),
            Bound::Policies => self.policies.len(),
            Bound::Removals => self.access.evictable.len(),
            Bound::Requests => self.tools.requests.len(),
            Bound::RequestsBytes => self.tools.request_bytes,
            Bound::Rounds => self.rounds.len(),
            Bound::ScimGroups => self.scim.groups.len(),
            Bound::ScimMappedGroups => {
                self.scim_setting().map_or(0, |setting| setting.groups.len())
            }
            Bound::ScimMemberships => self.scim.members.len(),
            Bound::ScimUsers => self.scim.users.len(),
            Bound::Servers => self.servers.len(),
            Bound::SetValues => self.known.highest_count(),
            Bound::Settled => self.settled.len(),
            Bound::SignIns => self.oauth.by_end.len(),
            Bound::SsoRulesBytes => self.sign_in_rules().map_or(0, |rules| rules.text.len()),
            Bound::SsoUsers => self.oauth.sso_users.len(),
            Bound::Staff => self.tools.staff.len(),
            Bound::Teams => self.teams.descriptions.len(),
            Bound::Tickets => self.console.tickets.len(),
            Bound::TokenRows => self.credentials.oauth.count,
            Bound::TokenRowsBytes => self.credentials.oauth.bytes,
            Bound::UsedProofs => self.senders.proofs.len(),
        }
    }

    #[must_use]
    pub fn is_full(&self, bound: Bound) -> bool {
        !self.has_room(bound, 1)
    }

    pub(crate) fn has_room(&self, bound: Bound, more: usize) -> bool {
        self.count(bound).saturating_add(more) <= self.limit(bound).max
    }

    pub(crate) fn check_room(&self, bound: Bound, more: usize) -> Result<(), CommandResult> {
        if self.has_room(bound, more) { Ok(()) } else { Err(self.full(bound)) }
    }

    /// The result of a command for which there is no room.
    #[must_use]
    pub fn full(&self, bound: Bound) -> CommandResult {
        CommandResult::Full(self.limit(bound))
    }

    /// A team's locks share their limit with the central ones from the same source.
    fn highest_lock_count(&self) -> usize {
        let of = |source| {
            let teams = || {
                let locks = self.locks.all().filter(move |lock| lock.terms.source == source);
                locks.map(|lock| self.team_of(&TeamObject::Lock(lock.terms.id)))
            };
            teams().filter(Option::is_none).count().saturating_add(most_of_one(teams().flatten()))
        };
        of(LockSource::Administrator).max(of(LockSource::Responder))
    }
}

/// How often the most frequent item occurs.
fn most_of_one<T: Ord>(items: impl Iterator<Item = T>) -> usize {
    let mut counts = BTreeMap::<T, usize>::new();
    for item in items {
        let count = counts.entry(item).or_default();
        *count = count.saturating_add(1);
    }
    counts.into_values().max().unwrap_or(0)
}
