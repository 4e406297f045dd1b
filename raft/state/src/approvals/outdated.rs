//! Voids the approval requests that a change has outdated, so that reverting the change does not
//! revive them. It reads only the requests that depend on the changed rows.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::terms::OutdatedPart;
use crate::approvals::calls::RequestTable;
use crate::audit::entry::Entry;
use crate::command::{GrantId, RELEASE_1_2, TeamObject};
use crate::rows::{MarkedRows, Row};
use crate::table::KeyTable;
use crate::{ApprovalRequest, ApprovalStatus, State};

impl RequestTable {
    /// The requests of these grants. It reads the grants or the requests, whichever are fewer.
    pub(crate) fn of_grants(&self, grants: Option<&KeyTable<GrantId>>) -> Vec<&ApprovalRequest> {
        match grants {
            None => Vec::new(),
            Some(grants) if grants.len() < self.rows.len() => {
                grants.iter().flat_map(|grant| self.of_grant(*grant)).collect()
            }
            Some(grants) => self.iter().filter(|it| grants.contains(&it.grant)).collect(),
        }
    }
}

impl State {
    /// Has the requests checked when the present command is done.
    pub(crate) fn void_outdated_requests(&mut self, entry: &mut Entry) {
        if self.version() >= RELEASE_1_2 {
            entry.may_outdate_requests = true;
        } else {
            // Members of an earlier version check all requests at once, and so also void those
            // whose grant has expired.
            self.void_outdated(entry, self.outdated_among(self.requests.iter()));
        }
    }

    pub(crate) fn void_outdated_requests_of(&mut self, entry: &mut Entry, grant: GrantId) {
        self.void_outdated(entry, self.outdated_among(self.requests.of_grant(grant)));
    }

    /// Runs before a grant changes. Its expiry has changed no row, and a later one must not revive
    /// its requests.
    pub(crate) fn void_requests_if_expired(&mut self, entry: &mut Entry, grant: GrantId) {
        let expires = self.grants.get(&grant).and_then(|grant| grant.expires);
        if self.version() >= RELEASE_1_2 && expires.is_some_and(|end| end <= entry.t) {
            self.void_outdated_requests_of(entry, grant);
        }
    }

    /// The row of a removed credential no longer says whose it was, so its command does.
    pub(crate) fn void_requests_with_credential(&mut self, entry: &mut Entry, owner: Option<&str>) {
        if self.version() < RELEASE_1_2 {
            return;
        }
        let outdated = match owner {
            Some(owner) => {
                let grants = self.grants_of_owner(owner);
                self.outdated_among(grants.flat_map(|grant| self.requests.of_grant(grant.id)))
            }
            None => self.outdated_among(self.requests.iter()),
        };
        self.void_outdated(entry, outdated);
    }

    /// Runs after a command that has called [`Self::void_outdated_requests`].
    pub(crate) fn void_requests_of_changed_rows(&mut self, entry: &mut Entry) {
        let outdated = match self.dependent_requests(&entry.dirty) {
            Some(requests) => self.outdated_among(requests.into_iter()),
            None => self.outdated_among(self.requests.iter()),
        };
        self.void_outdated(entry, outdated);
    }

    /// `None` if any request may depend on these rows.
    #[expect(clippy::wildcard_enum_match_arm, reason = "`is_current` reads only these rows")]
    fn dependent_requests(&self, rows: &MarkedRows) -> Option<Vec<&ApprovalRequest>> {
        // Roles, names and marks decide only whether the votes still count.
        let voted = self.requests.voted.iter();
        let mut found = Vec::from_iter(voted.filter_map(|id| self.requests.get(id)));
        let mut objects = BTreeSet::new();
        for row in rows.sorted() {
            objects.insert(match row {
                Row::Grant(grant) => {
                    found.extend(self.requests.of_grant(*grant));
                    continue;
                }
                // The accounts decide which spellings of a name share their credentials.
                Row::SsoUser(name) => {
                    found.extend(
                        self.grants_of_owner(name).flat_map(|it| self.requests.of_grant(it.id)),
                    );
                    continue;
                }
                Row::Policy(name) if self.teams.is_guardrail(name) => return None,
                Row::Policy(name) => TeamObject::Policy(name.clone()),
                Row::Server(server)
                | Row::Connector(server)
                | Row::Inventory(server)
                | Row::Pinned(server)
                | Row::Tool((server, _))
                | Row::Variants((server, _)) => TeamObject::Server(*server),
                Row::Guardrails(_) => return None,
                Row::TeamObject(object) => object.clone(),
                _ => continue,
            });
        }
        for object in objects {
            found.extend(self.requests.of_grants(match object {
                TeamObject::Server(id) => self.grants.ids_on(&id),
                TeamObject::Policy(name) => self.grants.ids_with_policy(&name),
                TeamObject::Credential(_) | TeamObject::Lock(_) => None,
            }));
        }
        Some(found)
    }

    fn void_outdated(&mut self, entry: &mut Entry, requests: Vec<ApprovalRequest>) {
        if requests.is_empty() {
            return;
        }
        // A request stores only one digest of its target, so the change tells which part differs.
        let is_of_credential =
            entry.dirty.in_any_order().any(|row| matches!(row, Row::Credential(_)));
        for request in requests {
            let reason = match self.outdated_part(&request) {
                Some(OutdatedPart::Grant) => "its grant was revoked or has expired",
                Some(OutdatedPart::Policy) => "its policy has changed",
                Some(OutdatedPart::Tool) => "its tool's definition has changed",
                Some(OutdatedPart::Approver) => "one of its approvers may no longer approve it",
                Some(OutdatedPart::Target) if is_of_credential => {
                    "a credential that the call is sent with has changed"
                }
                Some(OutdatedPart::Target) | None => "its server, guardrails or user have changed",
            };
            self.void(entry, Vec::from([request]), reason);
        }
    }

    fn outdated_among<'s>(
        &self,
        requests: impl Iterator<Item = &'s ApprovalRequest>,
    ) -> Vec<ApprovalRequest> {
        let open = requests.filter(|request| request.status != ApprovalStatus::Void);
        open.filter(|request| !self.is_current(request)).cloned().collect()
    }
}
