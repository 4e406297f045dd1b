//! The topics that each row belongs to, and the topics on which a grant's access depends.
//!
//! The two must agree: an idle stream checks its access only when one of its topics changes. If
//! that check reads a row, one of the row's topics must be among the grant's.

use alloc::vec::Vec;

use crate::command::{GrantId, GuardrailScope, LockId, Micros, SignInId, TeamObject};
use crate::rows::oauth::{OAuthRow, PROVIDER_TOKENS};
use crate::rows::tools::ToolRow;
use crate::rows::{ReachRow, Row, ScimRow, SenderRow, TeamRow};
use crate::topics::{Changed, Topic};
use crate::{State, UserKey};

/// Everything that can change a grant's access, servers, policies or accepted tools.
#[derive(Debug)]
pub struct AccessBasis {
    pub topics: Vec<Topic>,
    /// The times at which the access changes without an entry. Some may have passed.
    pub expiries: Vec<Micros>,
}

fn owner_topic(name: &str) -> Topic {
    Topic::Owner(UserKey::of(name))
}

impl State {
    /// The topics of a grant and of its user. A suspension, and a lock on either, changes one.
    pub fn grant_topics(&self, id: GrantId) -> impl Iterator<Item = Topic> {
        let parent = self.parent_of(&id).map(|parent| Topic::Grant(parent.id));
        let owner = self.grant(&id).and_then(|grant| grant.owner.as_deref()).map(owner_topic);
        let user = self.grant_history(&id).and_then(|history| history.user).map(Topic::User);
        [Some(Topic::Grant(id)), parent, owner, user].into_iter().flatten()
    }

    /// The basis of a grant or a part, which may be used through a sign-in.
    #[must_use]
    pub fn access_basis(&self, id: GrantId, sign_in: Option<SignInId>, now: Micros) -> AccessBasis {
        let mut topics = Vec::from_iter(self.grant_topics(id));
        let mut expiries = Vec::new();
        let Some(grant) = self.grant(&id) else {
            return AccessBasis { topics, expiries };
        };
        expiries.extend(grant.expires);
        expiries.extend(self.token_holder(grant).former.map(|former| former.until));
        for (_, part) in self.parts_of(grant) {
            topics.push(Topic::Server(part.server));
            topics.extend(part.policy.clone().map(Topic::Policy));
            let guardrails = self.guardrails_on(part.server);
            topics.extend(guardrails.iter().map(|policy| Topic::Policy(policy.name.clone())));
            if let Some(lock) = self.lock_on(part.server, Some(&part.id), None, now) {
                topics.push(Topic::Lock(lock.terms.id));
                expiries.extend(lock.terms.until);
            }
        }
        if let Some(sign_in) = sign_in {
            topics.extend([Topic::SsoAccess, Topic::SignIn(sign_in)]);
            expiries.extend(self.sign_in(&sign_in).map(|sign_in| sign_in.ends));
            // A deleted row no longer names its user, so these two are watched by their IDs.
            let owner = grant.owner.as_deref().unwrap_or_default();
            topics.extend(self.scim_user_for(owner).map(|user| Topic::ScimUser(user.id)));
            let tokens = self.credential(Some(owner), PROVIDER_TOKENS);
            topics.extend(tokens.map(|tokens| Topic::Credential(tokens.id)));
        }
        AccessBasis { topics, expiries }
    }

    /// Adds the topics of a row that has been written or deleted.
    #[inline]
    pub(crate) fn add_topics(&self, row: &Row, changed: &mut Changed) {
        match row {
            Row::Cluster | Row::LogKeyChanges | Row::Origin => changed.insert(Topic::Cluster),
            Row::Credential(id) => {
                changed.insert(Topic::Credential(*id));
                let owner = self.credential_by_id(id).map(|stored| stored.owner.as_deref());
                changed.extend(owner.map(|it| it.map_or(Topic::SharedCredentials, owner_topic)));
            }
            Row::Grant(id)
            | Row::GrantHistory(id)
            | Row::Parts(id)
            | Row::Sender(SenderRow::Binding(id)) => self.add_grant_topics(*id, changed),
            // The removal of a membership comes with a SCIM row, which has its topic.
            Row::Access(row) => {
                changed.extend(matches!(**row, ReachRow::TeamReach(_)).then_some(Topic::SsoAccess));
            }
            Row::Issuer(_) => changed.insert(Topic::All),
            Row::Lock(id) => self.add_lock_topics(*id, changed),
            Row::OAuth(OAuthRow::Connector(id)) => changed.insert(Topic::Server(*id)),
            Row::OAuth(OAuthRow::Rules) | Row::TokensSince => changed.insert(Topic::SsoAccess),
            Row::OAuth(OAuthRow::SignIn(id))
            | Row::Sender(SenderRow::Assertion(id) | SenderRow::Key(id)) => {
                changed.insert(Topic::SignIn(*id));
            }
            Row::OAuth(OAuthRow::SsoUser(name)) => changed.insert(owner_topic(name)),
            Row::Policy(name) => changed.insert(Topic::Policy(name.clone())),
            Row::Scim(row) => self.add_scim_topics(row, changed),
            // A rule may give a server of this name to users who do not have it yet.
            Row::Server(id) => changed.extend([Topic::Server(*id), Topic::SsoAccess]),
            Row::Team(row) => add_team_topics(row, changed),
            // Any caller's list can write this row. A decision on a tool adds its own topic.
            Row::Tools(ToolRow::Inventory(_)) => {}
            Row::User(id) => changed.insert(Topic::User(*id)),
            Row::Vault => changed.insert(Topic::Vault),
            Row::Annotations
            | Row::Baseline
            | Row::Capture
            | Row::Census
            | Row::Check(_)
            | Row::Console(_)
            | Row::Counted(_)
            | Row::Counter(_)
            | Row::DayKey(..)
            | Row::Denials(_)
            | Row::Destination(_)
            | Row::Evicted
            | Row::GrantDays(_)
            | Row::Gs(_)
            | Row::Handle(..)
            | Row::Holder(_)
            | Row::Hook(_)
            | Row::JoinToken(_)
            | Row::Known(_)
            | Row::LegalHold(_)
            | Row::Managed(_)
            | Row::Manifest(_)
            | Row::Mark(_)
            | Row::Meta
            | Row::OAuth(OAuthRow::Code(_) | OAuthRow::Lease(_))
            | Row::Open(_)
            | Row::PayloadFile
            | Row::Pruned
            | Row::Round(..)
            | Row::Seen(..)
            | Row::Sender(SenderRow::Proof(_))
            | Row::Recovery
            | Row::Setting(_)
            | Row::Settled(_)
            | Row::Shadow(_)
            | Row::Software(_)
            | Row::Start(_)
            | Row::Sweep
            | Row::TaskCall(..)
            | Row::Tools(
                ToolRow::Pinned(_)
                | ToolRow::Request(_)
                | ToolRow::RoleTerms(_)
                | ToolRow::Staff(_)
                | ToolRow::Sums(_)
                | ToolRow::Task(..)
                | ToolRow::TaskPolicy(_)
                | ToolRow::Tool(..)
                | ToolRow::Variants(..),
            )
            | Row::UserImport
            | Row::Written => {}
        }
    }

    fn add_grant_topics(&self, id: GrantId, changed: &mut Changed) {
        changed.extend(self.grant_topics(id));
        // The grant may have passed to a user who is locked or suspended.
        if self.has_locks() || self.is_grant_suspended(&id) {
            changed.insert(Topic::Locks);
        }
    }

    fn add_lock_topics(&self, id: LockId, changed: &mut Changed) {
        changed.insert(Topic::Lock(id));
        let Some(lock) = self.lock(id) else {
            return;
        };
        changed.insert(Topic::Locks);
        // A request must match every field of the target, so the narrowest field is enough.
        let target = &lock.terms.target;
        if let Some(grant) = target.grant {
            changed.extend(self.grant_topics(grant));
        } else if let Some(user) = target.user {
            changed.insert(Topic::User(user));
        } else {
            changed.insert(target.server.map_or(Topic::All, Topic::Server));
        }
    }

    fn add_scim_topics(&self, row: &ScimRow, changed: &mut Changed) {
        match row {
            ScimRow::Setting => changed.insert(Topic::SsoAccess),
            ScimRow::User(id) => {
                changed.insert(Topic::ScimUser(*id));
                for name in self.scim_names(*id) {
                    changed.insert(owner_topic(name));
                    changed.extend(self.is_suspended(name).then_some(Topic::Locks));
                }
            }
            ScimRow::Member(_, user) => changed.insert(Topic::ScimUser(*user)),
            // A group's row changes with each of its members. Any other change adds its own topic.
            ScimRow::Group(_) | ScimRow::Refusals => {}
        }
    }
}

fn add_team_topics(row: &TeamRow, changed: &mut Changed) {
    match row {
        TeamRow::Guardrails(GuardrailScope::All | GuardrailScope::Team(_)) => {
            changed.insert(Topic::All);
        }
        TeamRow::Guardrails(GuardrailScope::Server(id)) => changed.insert(Topic::Server(*id)),
        TeamRow::Object(TeamObject::Server(id)) => {
            changed.extend([Topic::Server(*id), Topic::SsoAccess]);
        }
        TeamRow::Object(TeamObject::Policy(name)) => {
            changed.extend([Topic::Policy(name.clone()), Topic::SsoAccess]);
        }
        TeamRow::Object(TeamObject::Credential(_) | TeamObject::Lock(_))
        | TeamRow::FormerMarks(_)
        | TeamRow::Namespace(_)
        | TeamRow::Roles(_)
        | TeamRow::Team(_) => {}
    }
}
