//! The life cycle of an SSO sign-in: authorization code, token refreshes and end.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{
    AuthorizationCode, GrantId, GrantPut, Micros, ServerId, SignInEnd, SignInId, SignInTerms,
    SignedIn, SsoUser, TokenHash,
};
use crate::dispatch::oauth::GATEWAY_ACTOR;
use crate::effects::{Bound, CommandResult};
use crate::rows::encoding::raw_key;
use crate::rows::oauth::SignIn;
use crate::rows::{Grant, Rows, row, table};
use crate::table::KeyTable;
use crate::topics::Topic;
use crate::users::token_access::SsoRuleTables;
use crate::{State, limits};

/// The placeholder token hash of an SSO grant. No token hashes to it.
const NO_TOKEN: TokenHash = TokenHash([0; 32]);

impl Grant {
    /// Whether the grant was created by SSO, and so has no token of its own.
    #[must_use]
    pub fn is_of_sign_ins(&self) -> bool {
        self.token == NO_TOKEN
    }

    /// What a user's SSO grant for a server will be after their first sign-in, apart from its ID
    /// and name.
    #[must_use]
    pub fn of_future_sign_in(owner: &str, server: ServerId, policy: &str, now: Micros) -> Self {
        Self {
            id: GrantId([b'0'; 12]),
            label: String::new(),
            owner: Some(owner.into()),
            server,
            policy: Some(policy.into()),
            token: NO_TOKEN,
            former: None,
            not_before: None,
            expires: None,
            created: now,
            revoked_at: None,
            revision: 0,
            options: Vec::new(),
        }
    }
}

/// The authorization codes and the sign-ins.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SignInTables {
    pub(super) codes: Rows<row::Code>,
    rows: Rows<row::SignIn>,
    by_grant: KeyTable<(GrantId, SignInId)>,
    /// Authorization codes and sign-ins, ordered by expiry.
    by_end: KeyTable<(Micros, SignInId)>,
}

table! {
    Code: SignInId => AuthorizationCode, in sign_ins.codes;
    key: b"C" + raw_key;
    codec: value(|code| code.id);
    kind: Session;
    archive: Elsewhere;
    insert: |state, entry, _, code| state.sign_ins.insert_code(entry, code);
}

table! {
    SignIn: SignInId => SignIn, in sign_ins.rows;
    key: b"S" + raw_key;
    codec: value(|sign_in| sign_in.id);
    kind: Session;
    archive: Elsewhere;
    insert: |state, entry, _, sign_in| state.sign_ins.insert(entry, sign_in);
    topics: |_, id, changed| changed.insert(Topic::SignIn(*id));
}

impl SignInTables {
    pub(super) fn insert_code(&mut self, entry: &mut Entry, code: AuthorizationCode) {
        self.by_end.insert((code.until, code.id));
        self.codes.insert(entry, code.id, code);
    }

    fn insert(&mut self, entry: &mut Entry, sign_in: SignIn) {
        let id = sign_in.id;
        self.remove(entry, id);
        self.by_end.insert((sign_in.ends, id));
        self.by_grant.insert((sign_in.grant, id));
        self.rows.insert(entry, id, sign_in);
    }

    fn remove(&mut self, entry: &mut Entry, id: SignInId) -> Option<SignIn> {
        let old = self.rows.remove(entry, &id)?;
        self.by_end.remove(&(old.ends, id));
        self.by_grant.remove(&(old.grant, id));
        Some(old)
    }

    fn of_grant(&self, grant: GrantId) -> Vec<SignInId> {
        let all = (grant, SignInId([0; 12]))..=(grant, SignInId([u8::MAX; 12]));
        self.by_grant.range(all).map(|(_, id)| *id).collect()
    }

    /// The number of sign-ins and authorization codes together.
    pub(crate) fn count_with_codes(&self) -> usize {
        self.by_end.len()
    }

    /// The sign-ins with a higher ID.
    pub fn after(&self, id: SignInId) -> impl Iterator<Item = &SignIn> {
        self.rows.range((Excluded(id), Unbounded)).map(|(_, sign_in)| sign_in)
    }

    /// One grant's sign-ins with a higher ID.
    pub fn of_grant_after(&self, grant: GrantId, id: SignInId) -> impl Iterator<Item = &SignIn> {
        let later = self.by_grant.range((Excluded((grant, id)), Unbounded));
        later.take_while(move |(of, _)| *of == grant).filter_map(|(_, id)| self.get(id))
    }

    /// An authorization code that has not been redeemed. It may have expired.
    #[must_use]
    pub fn code(&self, id: &SignInId) -> Option<&AuthorizationCode> {
        self.codes.get(id)
    }

    /// A sign-in that has not been ended. It may have expired.
    #[must_use]
    pub fn get(&self, id: &SignInId) -> Option<&SignIn> {
        self.rows.get(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &SignIn> {
        self.rows.values()
    }

    pub(crate) fn remove_code(&mut self, entry: &mut Entry, id: SignInId) {
        if let Some(code) = self.codes.remove(entry, &id) {
            self.by_end.remove(&(code.until, id));
        }
    }
}

impl SsoRuleTables {
    pub(crate) fn has_revision(&self, revision: u64) -> bool {
        self.get().is_some_and(|rules| rules.revision == revision)
    }
}

impl State {
    /// Whether the sign-in covers this grant, has not expired, and has the access that the active
    /// SSO rules give.
    #[must_use]
    pub fn is_signed_in(&self, under: SignedIn, grant: &GrantId, now: Micros) -> bool {
        let covers = |own: GrantId| {
            own == *grant || self.parent_of(grant).is_some_and(|parent| parent.id == own)
        };
        let lasts = |sign_in: &SignIn| covers(sign_in.grant) && now < sign_in.ends;
        let sign_in = self.sign_ins.get(&under.id);
        let sign_in = sign_in.filter(|sign_in| lasts(sign_in) && self.is_assertion_intact(under));
        let outdated = sign_in.and_then(|it| self.outdated_servers(&it.grant, under.rules));
        outdated.is_some_and(|servers| {
            servers
                .iter()
                .all(|server| self.grants.get(grant).is_some_and(|it| it.server != *server))
        })
    }

    /// The servers of a sign-in's grant that its access token no longer opens, because their team
    /// has changed the user's access.
    #[must_use]
    pub fn servers_closed_to(&self, under: SignedIn) -> Vec<ServerId> {
        let sign_in = self.sign_ins.get(&under.id);
        sign_in.and_then(|it| self.outdated_servers(&it.grant, under.rules)).unwrap_or_default()
    }

    pub(crate) fn check_code(
        &self,
        sso_user: &SsoUser,
        code: &AuthorizationCode,
    ) -> Result<(), CommandResult> {
        within("client", code.client_name.len(), limits::ADDRESS_BYTES)?;
        self.check_not_blocked(sso_user, &code.server)?;
        self.scim.check_not_suspended(&sso_user.owner)?;
        if self.sign_ins.code(&code.id).is_some() || self.sign_ins.get(&code.id).is_some() {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        self.check_room(Bound::SignIns, 1)
    }

    pub(crate) fn code_put(
        &mut self,
        entry: &mut Entry,
        code: AuthorizationCode,
    ) -> CommandStepResult {
        let sso_user = self.sso_user(&code.owner).ok_or(CommandResult::NotFound)?;
        self.check_code(sso_user, &code)?;
        self.sign_ins.insert_code(entry, code);
        Ok(DONE)
    }

    pub(crate) fn redeem(
        &mut self,
        entry: &mut Entry,
        id: SignInId,
        proof: TokenHash,
        new_grant: GrantId,
        terms: SignInTerms,
    ) -> CommandStepResult {
        if self.sign_ins.get(&id).is_some_and(|begun| begun.proof == proof) {
            self.end_sign_in(entry, GATEWAY_ACTOR, id, SignInEnd::Reused);
            return Ok(CommandResult::NotFound);
        }
        let code =
            self.sign_ins.code(&id).filter(|code| code.proof == proof && entry.t < code.until);
        let code = code.ok_or(CommandResult::NotFound)?.clone();
        if !self.sso_rules.has_revision(terms.tokens.rules) {
            return Err(CommandResult::Stale);
        }
        let owner = code.owner.clone();
        self.begin_sign_in(entry, code, new_grant, terms)?;
        let event = AdminEvent {
            actor: GATEWAY_ACTOR,
            action: AdminAction::SignIn,
            target: &text::sign_in(&id),
            name: &owner,
        };
        Ok(self.plain_record(entry, event))
    }

    /// Creates or updates the grant, and replaces the code with a sign-in.
    pub(super) fn begin_sign_in(
        &mut self,
        entry: &mut Entry,
        code: AuthorizationCode,
        new_grant: GrantId,
        terms: SignInTerms,
    ) -> Result<(), CommandResult> {
        let id = code.id;
        let proof = code.proof;
        let grant =
            self.sso_user_grant(entry, &code.owner, code.server, new_grant, Some(terms.policy))?;
        self.sign_ins.remove_code(entry, id);
        let others = self.sign_ins.of_grant(grant);
        let idlest = others.iter().min_by_key(|id| self.sign_ins.get(id).map(SignIn::used));
        if let Some(idlest) = idlest
            && others.len() >= limits::SIGN_INS_PER_GRANT
        {
            self.end_sign_in(entry, GATEWAY_ACTOR, *idlest, SignInEnd::Expired);
        }
        let sign_in = SignIn {
            id,
            grant,
            proof,
            client: code.client,
            client_name: code.client_name,
            tokens: Vec::from([terms.tokens]),
            created: entry.t,
            ends: terms.ends,
        };
        self.sign_ins.insert(entry, sign_in);
        Ok(())
    }

    /// Creates or updates the user's SSO grant for a server, with this policy. `new` is the ID for
    /// a new grant. Requested access takes the place of that policy, which is empty if the user has
    /// the server only on request.
    pub(crate) fn sso_user_grant(
        &mut self,
        entry: &mut Entry,
        owner: &str,
        server: ServerId,
        new: GrantId,
        policy: Option<String>,
    ) -> Result<GrantId, CommandResult> {
        let mut sso_user = self.sso_user(owner).ok_or(CommandResult::NotFound)?.clone();
        self.check_not_blocked(&sso_user, &server)?;
        self.scim.check_not_suspended(owner)?;
        let requested = self.requested_grant(owner, server).map(|grant| grant.policy.clone());
        let old = sso_user.grants.get(&server).and_then(|id| self.grants.get(id)?.access_end());
        if let Some((_, id)) = old
            && requested.is_none()
        {
            self.end_access(entry, GATEWAY_ACTOR, id);
        }
        let (name, policy) = match self.servers.get(&server) {
            Some(server) => (&*server.name, requested.unwrap_or(policy)),
            None if server == ServerId::ALL => ("all", None),
            None => return Err(CommandResult::NotFound),
        };
        let old = sso_user.grants.get(&server).and_then(|id| self.grants.get(id));
        let grant = old.map_or(new, |old| old.id);
        let put = GrantPut {
            actor: GATEWAY_ACTOR.into(),
            grant,
            label: format!("{name}-{}", text::grant(&grant)),
            owner: Some(sso_user.owner.clone()),
            server,
            policy,
            token: NO_TOKEN,
            not_before: None,
            expires: None,
            expected: old.map_or(0, |old| old.revision),
        };
        applied(self.grant_put(entry, put, Vec::new()))?;
        if sso_user.grants.insert(server, grant).is_none() {
            self.sso_users.insert(entry, sso_user);
        }
        Ok(grant)
    }

    /// Makes a grant without a token its user's SSO grant for its server. This changes only the
    /// memory, so it is for the replay of an archive, and never for a node.
    pub fn link_sso_grant(&mut self, id: GrantId) {
        let grant = self.grants.get(&id).filter(|grant| grant.is_of_sign_ins());
        let Some((owner, server)) = grant.and_then(|it| Some((it.owner.clone()?, it.server)))
        else {
            return;
        };
        let known = self.sso_user(&owner).cloned();
        let mut sso_user = known.unwrap_or_else(|| SsoUser { owner, ..SsoUser::default() });
        sso_user.grants.insert(server, id);
        let entry = &mut Entry::uncommitted(self.now());
        self.sso_users.insert(entry, sso_user);
    }

    /// Returns `Stale` if another refresh, or a change of the SSO rules, came first.
    pub(crate) fn refresh(
        &mut self,
        entry: &mut Entry,
        id: SignInId,
        presented: TokenHash,
        terms: SignInTerms,
    ) -> CommandStepResult {
        let sign_in = self.sign_ins.get(&id).filter(|sign_in| entry.t < sign_in.ends);
        let mut sign_in = sign_in.ok_or(CommandResult::NotFound)?.clone();
        let newest = sign_in.tokens.last().map(|pair| pair.refresh);
        if newest != Some(presented) || !self.sso_rules.has_revision(terms.tokens.rules) {
            return Err(CommandResult::Stale);
        }
        let grant = self.grants.get(&sign_in.grant).ok_or(CommandResult::NotFound)?;
        let owner = grant.owner.clone().unwrap_or_default();
        let server = grant.server;
        self.sso_user_grant(entry, &owner, server, sign_in.grant, Some(terms.policy))?;
        if sign_in.tokens.len() >= limits::TOKEN_PAIRS {
            sign_in.tokens.remove(0);
        }
        sign_in.tokens.push(terms.tokens);
        sign_in.ends = terms.ends;
        self.sign_ins.insert(entry, sign_in);
        Ok(DONE)
    }

    pub(crate) fn end_sign_in(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: SignInId,
        why: SignInEnd,
    ) -> CommandResult {
        let Some(ended) = self.sign_ins.remove(entry, id) else {
            return CommandResult::NotFound;
        };
        self.senders.remove_sign_in(entry, id);
        let action = match why {
            SignInEnd::Asked => AdminAction::SignInEnd,
            SignInEnd::Closed => AdminAction::SignInClosed,
            SignInEnd::Denied => AdminAction::SignInDenied,
            SignInEnd::Expired => AdminAction::SignInExpired,
            SignInEnd::Reused => AdminAction::SignInReused,
        };
        let owner = self.grants.get(&ended.grant).and_then(|grant| grant.owner.clone());
        let event = AdminEvent {
            actor,
            action,
            target: &text::sign_in(&id),
            name: &owner.unwrap_or_default(),
        };
        self.plain_record(entry, event)
    }

    pub(crate) fn end_sign_ins(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        grant: GrantId,
        why: SignInEnd,
    ) {
        for id in self.sign_ins.of_grant(grant) {
            self.end_sign_in(entry, actor, id, why);
        }
    }

    /// Removes a batch of expired authorization codes and sign-ins.
    pub(crate) fn forget_sign_ins(&mut self, entry: &mut Entry) {
        for _ in 0..limits::FORGET_SIGN_INS {
            let first = self.sign_ins.by_end.first().copied();
            let Some((_, id)) = first.filter(|(end, _)| *end <= entry.t) else {
                return;
            };
            self.sign_ins.remove_code(entry, id);
            self.end_sign_in(entry, GATEWAY_ACTOR, id, SignInEnd::Expired);
        }
    }
}
