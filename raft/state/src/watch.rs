//! The topics on which a grant's access depends, and those of the rows about grants and locks.
//!
//! They must agree with the `topics` that tables declare: an idle stream checks its access only
//! when one of its topics changes. If that check reads a row, one of the row's topics must be among
//! the grant's.

use alloc::vec::Vec;

use crate::State;
use crate::command::{GrantId, LockId, Micros, SignInId};
use crate::rows::oauth::PROVIDER_TOKENS;
use crate::topics::{Changed, Topic};

/// Everything that can change a grant's access, servers, policies or accepted tools.
#[derive(Debug)]
pub struct AccessBasis {
    pub topics: Vec<Topic>,
    /// The times at which the access changes without an entry. Some may have passed.
    pub expiries: Vec<Micros>,
}

impl State {
    /// The topics of a grant and of its user. A suspension, and a lock on either, changes one.
    pub fn grant_topics(&self, id: GrantId) -> impl Iterator<Item = Topic> {
        let parent = self.parent_of(&id).map(|parent| Topic::Grant(parent.id));
        let owner = self.grants.get(&id).and_then(|grant| grant.owner.as_deref()).map(Topic::owner);
        let user =
            self.directory.grant_history(&id).and_then(|history| history.user).map(Topic::User);
        [Some(Topic::Grant(id)), parent, owner, user].into_iter().flatten()
    }

    /// The basis of a grant or a part, which may be used through a sign-in.
    #[must_use]
    pub fn access_basis(&self, id: GrantId, sign_in: Option<SignInId>, now: Micros) -> AccessBasis {
        let mut topics = Vec::from_iter(self.grant_topics(id));
        let mut expiries = Vec::new();
        let Some(grant) = self.grants.get(&id) else {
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
            expiries.extend(self.sign_ins.get(&sign_in).map(|sign_in| sign_in.ends));
            // A deleted row no longer names its user, so these two are watched by their IDs.
            let owner = grant.owner.as_deref().unwrap_or_default();
            topics.extend(self.scim.user_for(owner).map(|user| Topic::ScimUser(user.id)));
            let tokens = self.credential(Some(owner), PROVIDER_TOKENS);
            topics.extend(tokens.map(|tokens| Topic::Credential(tokens.id)));
        }
        AccessBasis { topics, expiries }
    }

    pub(crate) fn add_grant_topics(&self, id: GrantId, changed: &mut Changed) {
        changed.extend(self.grant_topics(id));
        // The grant may have passed to a user who is locked or suspended.
        if self.locks.any() || self.is_grant_suspended(&id) {
            changed.insert(Topic::Locks);
        }
    }

    pub(crate) fn add_lock_topics(&self, id: LockId, changed: &mut Changed) {
        changed.insert(Topic::Lock(id));
        let Some(lock) = self.locks.get(id) else {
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
}
