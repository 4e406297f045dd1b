//! Counts the votes of an approval request, against the approvers that its rules name.

use alloc::string::String;
use alloc::vec::Vec;

use crate::command::{GrantId, NamedApprovers, Permission};
use crate::rows::tools::{ApprovalRequest, ApprovalStatus, NamedVotes};
use crate::{State, UserKey};

/// Stands for the user in a client's confirmation, if the grant has no owner.
const UNNAMED_CLIENT_USER: &str = "(client)";

impl ApprovalRequest {
    /// Whether only the votes of named approvers can matter. Another rule can need more votes.
    pub(super) fn needs_only_named(&self) -> bool {
        self.named.iter().any(|named| named.list.count >= self.approver_count)
    }
}

impl State {
    /// The request's status. An approval waits again while it lacks the vote of an approver who is
    /// suspended, or has left the named group.
    #[must_use]
    pub fn status_now(&self, request: &ApprovalRequest) -> ApprovalStatus {
        let may_lack_votes =
            self.scim.has_suspensions() || self.locks.any() || !request.named.is_empty();
        let is_approved = request.status == ApprovalStatus::Approved;
        if is_approved && may_lack_votes && !self.has_enough_votes(request) {
            ApprovalStatus::Waiting
        } else {
            request.status
        }
    }

    pub(super) fn has_enough_votes(&self, request: &ApprovalRequest) -> bool {
        let is_active = |user: &&String| !self.is_shut_out(user, self.now());
        let is_met = |NamedVotes { list, votes }: &NamedVotes| {
            let valid = votes.iter().filter(|user| self.counts_for(user, list, request));
            valid.count() >= usize::from(list.count)
        };
        request.approvers.iter().filter(is_active).count() >= usize::from(request.approver_count)
            && request.named.iter().all(is_met)
    }

    /// Whether the user's vote still counts for this list of the request.
    #[must_use]
    pub fn counts_for(&self, user: &str, list: &NamedApprovers, request: &ApprovalRequest) -> bool {
        !self.is_shut_out(user, self.now())
            && (self.is_named(user, list) || self.is_confirmer(user, request))
    }

    /// Whether the user's vote is the owner's confirmation, which all of the rules allow.
    pub(super) fn is_confirmer(&self, user: &str, request: &ApprovalRequest) -> bool {
        let owner = self.grants.get(&request.grant).map(|grant| grant.owner.as_deref());
        request.options.owner.is_some()
            && owner.is_some_and(|owner| {
                self.is_owned_by(owner, user) || (owner.is_none() && user == UNNAMED_CLIENT_USER)
            })
    }

    /// The name under which a confirmation in the grant's client is recorded.
    #[must_use]
    pub fn client_user(&self, grant: &GrantId) -> String {
        let owner = self.grants.get(grant).and_then(|grant| grant.owner.as_deref());
        owner.unwrap_or(UNNAMED_CLIENT_USER).into()
    }

    /// Whether the list has the user, or one of their present groups. Unknown groups are none.
    #[must_use]
    pub fn is_named(&self, user: &str, list: &NamedApprovers) -> bool {
        if list.is_central() {
            return self.has_permission(user, None, Permission::Approve);
        }
        list.users.iter().any(|name| UserKey::matches(name, user))
            || self.named_group(user, list).is_some()
    }

    /// The first of the list's groups that the user is in.
    fn named_group<'l>(&self, user: &str, list: &'l NamedApprovers) -> Option<&'l String> {
        let own = list.groups.first().and_then(|_| self.stored_memberships(user))?.certain;
        list.groups.iter().find(|group| own.contains(group))
    }

    /// Adds the user's vote to the lists that it counts for. Returns the groups that it rests on.
    pub(super) fn add_named_votes(&self, user: &str, request: &mut ApprovalRequest) -> Vec<String> {
        let is_confirmer = self.is_confirmer(user, request);
        let mut groups = Vec::new();
        for NamedVotes { list, votes } in &mut request.named {
            if is_confirmer || self.is_named(user, list) {
                votes.push(user.into());
                groups.extend(self.named_group(user, list).cloned());
            }
        }
        groups.sort_unstable();
        groups.dedup();
        groups
    }
}
