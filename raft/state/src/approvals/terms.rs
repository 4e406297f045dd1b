//! What an approval depends on besides its call, policy and tool: the server's definition, the
//! credentials sent with the call, the grant's owner, and the approvers' roles.

use alloc::string::String;
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use crate::State;
use crate::audit::entry::Entry;
use crate::codec::encode;
use crate::command::{APPROVAL_TERMS, ServerId, Upstream};
use crate::rows::Grant;
use crate::rows::tools::{ApprovalRequest, ApprovalStatus, ApprovalTerms};

/// What has changed since a request was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutdatedPart {
    Grant,
    Policy,
    Tool,
    /// Where, or as whom, the call would run.
    Target,
    Approver,
}

impl State {
    /// The terms of a new request under this grant.
    pub(crate) fn new_terms(&self, grant: &Grant) -> Option<ApprovalTerms> {
        (self.version() >= APPROVAL_TERMS).then(|| ApprovalTerms {
            target: self.call_target(grant),
            used_by: None,
            message: None,
        })
    }

    /// `None` if the call would still run against the approved target, and all its approvers may
    /// still approve.
    pub(super) fn broken_term(
        &self,
        request: &ApprovalRequest,
        grant: &Grant,
    ) -> Option<OutdatedPart> {
        let may_approve = |name: &String| {
            (self.is_confirmer(name, request) || self.may_decide_for(name, &grant.id))
                && !self.is_barred(name, request)
        };
        if request.terms.as_ref()?.target != self.call_target(grant) {
            return Some(OutdatedPart::Target);
        }
        let do_votes_count =
            request.status == ApprovalStatus::Refused || request.approvers.iter().all(may_approve);
        (!do_votes_count).then_some(OutdatedPart::Approver)
    }

    /// Voids the approval requests for a server after an OAuth account was connected, for one user
    /// or for all. It may be a different account, and the tokens cannot show that, because each
    /// renewal changes them too.
    pub(crate) fn void_requests_at(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        user: Option<&str>,
    ) {
        let mut affected = match user {
            Some(user) => {
                let grants = self.grants_of_owner(user).filter(|grant| grant.server == server);
                grants.flat_map(|grant| self.requests.of_grant(grant.id)).collect()
            }
            None => self.requests.of_grants(self.grants.ids_on(&server)),
        };
        affected.retain(|request| request.terms.is_some());
        let affected = affected.into_iter().cloned().collect();
        self.void(entry, affected, "an account was connected to its server");
    }

    /// Binds the requests of earlier versions to their servers as they are now.
    pub(crate) fn migrate_requests(&mut self, entry: &mut Entry) {
        for mut request in self.requests.iter().cloned().collect::<Vec<_>>() {
            let grant = self.grants.get(&request.grant);
            request.terms = grant.and_then(|grant| self.new_terms(grant));
            self.requests.put(entry, request);
        }
    }

    fn call_target(&self, grant: &Grant) -> [u8; 32] {
        let upstream = self.servers.get(&grant.server).map(|server| &server.upstream);
        let mut credentials = Vec::new();
        for text in upstream.into_iter().flat_map(texts_with_references) {
            for (scheme, owner) in [("stored:", None), ("own:", grant.owner.as_deref())] {
                let named = text.split(scheme).skip(1).map(|rest| {
                    let is_of_name = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
                    rest.split(|c| !is_of_name(c)).next().unwrap_or_default()
                });
                let stored = named.map(|name| self.credential(owner, name));
                credentials.extend(stored.map(|one| one.map(|one| (one.id, one.version))));
            }
        }
        let account = self.account_of(grant);
        let connector = self.connectors.get(&grant.server);
        let target = (grant.server, upstream, credentials, connector, account);
        let mut hash = Sha256::new_with_prefix(encode(&target));
        // The request's rules are numbered by these policies, and its values are for their sets.
        let stack = self.stack_of(grant);
        hash.update(stack.namespace.unwrap_or_default());
        for guardrail in stack.guardrails {
            hash.update(encode(&(&guardrail.name, guardrail.digest)));
        }
        hash.finalize().into()
    }
}

fn texts_with_references(upstream: &Upstream) -> impl Iterator<Item = &str> {
    let stdio = upstream.stdio();
    let values = stdio.map_or_else(|| upstream.headers(), |stdio| stdio.environment);
    let values = values.iter().map(|(_, value)| value.as_str());
    values.chain(upstream.url())
}
