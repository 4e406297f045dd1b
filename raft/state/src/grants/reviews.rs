//! Records the decisions and totals of access reviews. They are in the audit log only.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::hex;

use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::DescribedFields;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::codec::encode;
use crate::command::{ReviewDecision, ReviewSummary, ReviewedAccess};
use crate::effects::CommandResult;
use crate::{State, limits};

impl State {
    /// The ID of a review's row. It stays the same when the terms of a grant or role change.
    #[must_use]
    pub fn review_id(&self, access: &ReviewedAccess) -> String {
        match access {
            ReviewedAccess::Grant(id) => format!("grant-{}", text::grant(id)),
            ReviewedAccess::Role(user) => format!("role-{}", self.user_id_field(user).1),
            ReviewedAccess::SsoRule { hash, .. } => format!("rule-{}", hex(hash)),
        }
    }

    /// A hash of the terms that a reviewer certifies. `None` if the access does not exist.
    #[must_use]
    pub fn review_fingerprint(&self, access: &ReviewedAccess) -> Option<[u8; 8]> {
        let hash = Sha256::digest(encode(&self.reviewed_fields(access)?));
        hash.first_chunk().copied()
    }

    /// Leaves out what changes with a new token or a new sign-in.
    fn reviewed_fields(&self, access: &ReviewedAccess) -> Option<DescribedFields> {
        let (mut fields, policy) = match access {
            ReviewedAccess::Grant(id) => {
                let grant = self.grants.get(id).filter(|it| it.revoked_at.is_none())?;
                let server = self.servers.get(&grant.server)?;
                let mut fields = self.grant_fields(id);
                let left_out = ["old_token_until", "status", "certificate", "networks"];
                fields.retain(|(name, _)| !left_out.contains(name));
                fields.extend(self.senders.binding_fields(&self.token_holder(grant).id));
                fields.push(("server_revision", server.revision.to_string()));
                // The issuer's rules decide which workloads use the grant.
                let issuer = self.token_holder(grant).issuer();
                let issuer = issuer.and_then(|name| self.issuers.get(name));
                fields.extend(issuer.map(|it| ("issuer_revision", it.revision.to_string())));
                (fields, grant.policy.as_ref())
            }
            ReviewedAccess::Role(user) => {
                let name = self.role_assignment_of(user)?.user.clone();
                let mut fields = self.role_fields(user);
                let is_from_sso = self.is_sso_role(user);
                fields.retain(|(name, _)| !is_from_sso || *name != "expires");
                fields.push(("user", name));
                (fields, None)
            }
            ReviewedAccess::SsoRule { summary, policy, .. } => {
                let revision = self.sso_rules.get()?.revision.to_string();
                let fields = [("rule", summary.clone()), ("rules_revision", revision)];
                let mut fields = Vec::from(fields);
                let scim = self.scim.setting().filter(|it| it.is_enabled && !it.groups.is_empty());
                let mapping = scim.map(|it| hex(&Sha256::digest(encode(&it.groups))));
                fields.extend(mapping.map(|digest| ("scim_digest", digest)));
                (fields, policy.as_ref())
            }
        };
        let policy = policy.and_then(|name| self.policies.get(name));
        fields.extend(policy.map(|policy| ("policy_digest", hex(&policy.digest.0))));
        fields.retain(|(_, value)| !value.is_empty());
        Some(fields)
    }

    /// Whether this grant or role may belong to the user.
    #[must_use]
    pub fn is_own_access(&self, user: &str, access: &ReviewedAccess) -> bool {
        let owner = match access {
            ReviewedAccess::Grant(id) => self.grants.get(id).and_then(|grant| grant.owner.as_ref()),
            ReviewedAccess::Role(owner) => Some(owner),
            ReviewedAccess::SsoRule { .. } => None,
        };
        owner.is_some_and(|owner| self.may_be_named(user, owner))
    }

    /// `Stale`: the access has changed or ended. `Conflict`: the access is the reviewer's own.
    pub(crate) fn review_decide(
        &self,
        entry: &mut Entry,
        decision: ReviewDecision,
    ) -> CommandStepResult {
        within("actor", decision.actor.len(), limits::NAME_BYTES)?;
        within("review", decision.review.len(), limits::NAME_BYTES)?;
        within("reason", decision.reason.len(), limits::REASON_BYTES)?;
        let access = &decision.access;
        if let ReviewedAccess::SsoRule { summary, .. } = access {
            within("rule", summary.len(), limits::REASON_BYTES)?;
        }
        if self.review_fingerprint(access) != Some(decision.fingerprint) {
            return Err(CommandResult::Stale);
        }
        if self.is_own_access(&decision.actor, access) {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        let word = if decision.revokes { "revoke" } else { "keep" };
        let mut fields = Vec::from([
            ("decision", word.into()),
            ("reason", decision.reason),
            ("fingerprint", hex(&decision.fingerprint)),
        ]);
        fields.extend(self.reviewed_fields(access).into_iter().flatten());
        let event = AdminEvent {
            actor: &decision.actor,
            action: AdminAction::ReviewDecide,
            target: &self.review_id(access),
            name: &decision.review,
        };
        Ok(self.described_record(entry, event, &(Vec::new(), fields)))
    }

    pub(crate) fn review_totals(
        &self,
        entry: &mut Entry,
        summary: ReviewSummary,
    ) -> CommandStepResult {
        within("actor", summary.actor.len(), limits::NAME_BYTES)?;
        within("review", summary.review.len(), limits::NAME_BYTES)?;
        within("reviewers", summary.reviewers.len(), limits::REASON_BYTES)?;
        let fields = Vec::from([
            ("reviewers", summary.reviewers),
            ("kept", summary.kept.to_string()),
            ("revoked", summary.revoked.to_string()),
            ("not_revoked", summary.not_revoked.to_string()),
            ("undecided", summary.undecided.to_string()),
        ]);
        let event = AdminEvent {
            actor: &summary.actor,
            action: AdminAction::ReviewTotals,
            target: "review",
            name: &summary.review,
        };
        Ok(self.described_record(entry, event, &(Vec::new(), fields)))
    }
}
