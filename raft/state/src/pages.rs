//! Reads the large tables from a key on, so that a page of a list costs about its size.

use alloc::string::String;
use core::ops::Bound::{Excluded, Unbounded};

use crate::command::{GrantId, Micros, RoleAssignment, SignInId, SsoUser};
use crate::{ApprovalRequest, ChangeRequest, Credential, Grant, SignIn, State, UserKey};

impl State {
    /// The grants with a higher ID, including revoked ones.
    pub fn grants_after_id(&self, id: GrantId) -> impl Iterator<Item = &Grant> {
        self.grants.range((Excluded(id), Unbounded)).map(|(_, grant)| grant)
    }

    /// The sign-ins with a higher ID.
    pub fn sign_ins_after(&self, id: SignInId) -> impl Iterator<Item = &SignIn> {
        self.oauth.sign_ins.range((Excluded(id), Unbounded)).map(|(_, sign_in)| sign_in)
    }

    /// One grant's sign-ins with a higher ID.
    pub fn sign_ins_of_grant_after(
        &self,
        grant: GrantId,
        id: SignInId,
    ) -> impl Iterator<Item = &SignIn> {
        let later = self.oauth.by_grant.range((Excluded((grant, id)), Unbounded));
        later.take_while(move |(of, _)| *of == grant).filter_map(|(_, id)| self.sign_in(id))
    }

    /// The role assignments of the users with a later name.
    pub fn roles_after(&self, user: String) -> impl Iterator<Item = &RoleAssignment> {
        self.tools.staff.range((Excluded(user), Unbounded)).map(|(_, role)| role)
    }

    /// The later approval requests for calls, by expiry and then by ID.
    pub fn requests_after(
        &self,
        until: Micros,
        id: String,
    ) -> impl Iterator<Item = &ApprovalRequest> {
        let later = self.tools.requests_by_end.range((Excluded((until, id)), Unbounded));
        later.filter_map(|(_, id)| self.request(id))
    }

    /// The later approval requests for changes, by expiry and then by ID.
    pub fn change_requests_after(
        &self,
        until: Micros,
        id: String,
    ) -> impl Iterator<Item = &ChangeRequest> {
        let later = self.console.changes_by_end.range((Excluded((until, id)), Unbounded));
        later.filter_map(|(_, id)| self.console.changes.get(id))
    }

    /// The SSO users with this key or a later one.
    pub fn sso_users_from(&self, key: UserKey) -> impl Iterator<Item = &SsoUser> {
        self.oauth.sso_users.range((key, String::new())..).map(|(_, user)| user)
    }

    /// The later credentials, by their owner's key and then by name. Shared ones come first.
    pub fn credentials_after(
        &self,
        owner: Option<String>,
        name: String,
    ) -> impl Iterator<Item = &Credential> {
        let key = (owner.as_deref().map(UserKey::of), name, owner);
        let later = self.credentials.names.range((Excluded(key), Unbounded));
        later.filter_map(|(_, id)| self.credentials.get(id))
    }
}
