//! Decides whether an access token that was issued under earlier SSO rules still works. It does as
//! long as the active rules give its user exactly the access that the token's grant has.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::Deserialize;
use serde_json::Value;

use super::names::UserKey;
use crate::State;
use crate::audit::entry::Entry;
use crate::command::SsoUser;
use crate::command::{
    CLIENT_VIEWS, GrantId, IDENTITY as IDENTITY_VERSION, Micros, RELEASE_1_1, RELEASE_1_2, ServerId,
};
use crate::rows::{Row, SignInRules};
use crate::{Bound, Server};

/// The provider's settings that decide who a user is, and in which groups.
const IDENTITY: [&str; 6] =
    ["issuer", "client_id", "owner", "groups", "missing_groups", "trust_email"];

/// The part of the SSO rules that decides access to servers.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct AccessRules {
    #[serde(default)]
    provider: BTreeMap<String, Value>,
    grants: Vec<AccessRule>,
    #[serde(default)]
    redirects: Vec<String>,
    #[serde(default)]
    client_documents: Vec<String>,
    /// The positions in `grants` of the rules that name a group, a user, or nobody in particular.
    #[serde(skip)]
    by_group: BTreeMap<String, Vec<usize>>,
    #[serde(skip)]
    by_owner: BTreeMap<UserKey, Vec<(usize, String)>>,
    #[serde(skip)]
    for_everyone: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct AccessRule {
    server: String,
    policy: String,
    groups: Option<Vec<String>>,
    owners: Option<Vec<String>>,
    team: Option<String>,
    request: Option<RequestTerms>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct RequestTerms {
    max: String,
    description: Option<String>,
}

/// Access that an SSO grant rule offers to a user on request.
#[derive(Clone, Copy, Debug)]
pub struct AccessOffer<'s> {
    pub server: &'s Server,
    pub policy: &'s str,
    /// The longest duration, as the rule has it.
    pub max: &'s str,
    pub description: Option<&'s str>,
}

impl AccessRules {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut rules: Self = serde_json::from_str(text).ok()?;
        for (at, rule) in rules.grants.iter().enumerate() {
            for group in rule.groups.iter().flatten() {
                rules.by_group.entry(group.clone()).or_default().push(at);
            }
            for owner in rule.owners.iter().flatten() {
                rules.by_owner.entry(UserKey::of(owner)).or_default().push((at, owner.clone()));
            }
            if rule.groups.is_none() && rule.owners.is_none() {
                rules.for_everyone.push(at);
            }
        }
        Some(rules)
    }

    pub(crate) fn has_groups_claim(&self) -> bool {
        self.provider.get("groups").is_some_and(Value::is_string)
    }

    /// The issuer, which may be written with a trailing slash, and the groups claim.
    fn groups_source(&self) -> (Option<&str>, Option<&str>) {
        let text = |key: &str| self.provider.get(key).and_then(Value::as_str);
        let issuer = text("issuer").map(|it| it.trim_end_matches('/'));
        (issuer, text("groups"))
    }

    /// Whether the users and the clients that `old` admitted mean the same under these rules.
    fn continues(&self, old: &Self) -> bool {
        let covers = |new: &[String], old: &[String]| old.iter().all(|it| new.contains(it));
        IDENTITY.iter().all(|key| self.provider.get(*key) == old.provider.get(*key))
            && covers(&self.redirects, &old.redirects)
            && covers(&self.client_documents, &old.client_documents)
    }
}

impl State {
    pub(super) fn replace_rules(&mut self, entry: &mut Entry, rules: SignInRules) {
        let (old, revision) = (self.oauth.access.take(), rules.revision);
        self.oauth.set_rules(rules);
        let new = self.oauth.access.as_ref().filter(|it| it.has_groups_claim());
        let has_new_source = new
            .zip(old.as_ref())
            .is_some_and(|(new, old)| new.groups_source() != old.groups_source());
        if has_new_source && self.version() >= IDENTITY_VERSION {
            self.forget_reported_groups(entry);
        }
        if self.version() >= CLIENT_VIEWS {
            let both = self.oauth.access.as_ref().zip(old);
            let continues = both.is_some_and(|(new, old)| new.continues(&old));
            let since = self.oauth.tokens_since.unwrap_or_else(|| revision.saturating_sub(1));
            self.oauth.tokens_since = Some(if continues { since } else { revision });
            entry.touch(Row::TokensSince);
        }
    }

    /// Groups from another claim or provider say nothing about this one, so they become unknown.
    fn forget_reported_groups(&mut self, entry: &mut Entry) {
        for mut user in Vec::from_iter(self.sso_users().filter(|it| !it.removed).cloned()) {
            (user.groups, user.confirmed) = (Vec::new(), Micros(0));
            entry.touch(Row::OAuth(self.oauth.insert_sso_user(user)));
        }
    }

    /// `revision` is that of the rules under which a token for this SSO grant was issued.
    pub(super) fn has_same_access(&self, grant: &GrantId, revision: u64) -> bool {
        self.oauth.tokens_since.is_some_and(|since| since <= revision)
            && self.compare_access(grant) == Some(true)
    }

    /// A provisioned user's groups can change at any time, so each call compares the access. A
    /// suspended user passes here, and is then denied with the more helpful reason.
    pub(super) fn fits_provisioned_groups(&self, grant: &GrantId) -> bool {
        let owner = self.grant(grant).and_then(|grant| grant.owner.as_deref());
        let user = owner.and_then(|owner| self.scim_user_for(owner));
        user.is_none_or(|user| !user.profile.is_active) || self.compare_access(grant) == Some(true)
    }

    /// The usable grant rules that match a user, in order.
    fn rules_of<'s>(&'s self, user: &'s SsoUser) -> impl Iterator<Item = &'s AccessRule> {
        let matching = self.oauth.access.iter().flat_map(|rules| {
            let provisioned = self.provisioned_groups(&user.owner);
            let groups = provisioned.as_ref().unwrap_or(&user.groups);
            let of_groups = groups.iter().filter_map(|group| rules.by_group.get(group)).flatten();
            let named = rules.by_owner.get(&UserKey::of(&user.owner)).into_iter().flatten();
            let named = named.filter(|(_, name)| self.is_same_user(name, &user.owner));
            let all = of_groups.chain(named.map(|(at, _)| at)).chain(&rules.for_everyone);
            BTreeSet::from_iter(all).into_iter().filter_map(|at| rules.grants.get(*at))
        });
        matching
            .filter(|rule| self.is_rule_usable(rule.team.as_deref(), &rule.server, &rule.policy))
    }

    /// The policy that the rules give a user on a server without a request.
    pub(crate) fn standing_policy(&self, user: &str, server: ServerId) -> Option<&str> {
        let name = &self.server(&server)?.name;
        let mut rules = self.rules_of(self.sso_user(user)?);
        let rule = rules.find(|rule| rule.server == *name && rule.request.is_none())?;
        self.policy(&rule.policy).map(|policy| &*policy.name)
    }

    /// What a user can request. For each server and policy, the first rule decides.
    #[must_use]
    pub fn access_offers(&self, user: &str) -> Vec<AccessOffer<'_>> {
        let user = self.sso_user(user).filter(|user| !user.removed);
        let mut offers: Vec<AccessOffer<'_>> = Vec::new();
        for rule in user.into_iter().flat_map(|user| self.rules_of(user)) {
            if let Some(terms) = &rule.request
                && let Some(server) = self.server_by_name(&rule.server)
                && self.policy(&rule.policy).is_some()
                && !offers.iter().any(|it| it.server.id == server.id && it.policy == rule.policy)
            {
                let description = terms.description.as_deref();
                offers.push(AccessOffer {
                    server,
                    policy: &rule.policy,
                    max: &terms.max,
                    description,
                });
            }
        }
        offers
    }

    pub(crate) fn offers(&self, user: &str, server: ServerId, policy: &str) -> bool {
        self.access_offers(user).iter().any(|it| it.server.id == server && it.policy == policy)
    }

    /// The server and the policy of each grant rule.
    pub fn sso_rule_targets(&self) -> impl Iterator<Item = (&str, &str)> {
        let rules = self.oauth.access.iter().flat_map(|rules| &rules.grants);
        rules.map(|rule| (&*rule.server, &*rule.policy))
    }

    fn compare_access(&self, grant: &GrantId) -> Option<bool> {
        let grant = self.grant(grant)?;
        let user = self.sso_user(grant.owner.as_deref()?)?;
        let mut given = BTreeMap::new();
        for rule in self.rules_of(user).filter(|rule| rule.request.is_none()) {
            let server = self.server_by_name(&rule.server);
            // A hooks server needs a sign-in of its own. Members of an earlier version count it
            // among all servers anyway.
            let server = server.filter(|it| {
                !it.upstream.is_hooks()
                    || self.version() < IDENTITY_VERSION
                    || (it.id == grant.server && self.version() >= RELEASE_1_1)
            });
            if let Some(server) = server.map(|server| server.id)
                && [ServerId::ALL, server].contains(&grant.server)
                && !given.contains_key(&server)
                && self.check_unbarred(user, &server).is_ok()
            {
                given.insert(server, Some(&rule.policy));
            }
        }
        // A sign-in leaves out a server whose rule names a removed policy.
        if self.version() >= IDENTITY_VERSION {
            given.retain(|_, policy| policy.is_some_and(|name| self.policy(name).is_some()));
        }
        // So does one for whose grant there is no room. The user keeps their other servers.
        if self.version() >= RELEASE_1_2 && self.is_full(Bound::Grants) {
            given.retain(|server, _| user.grants.contains_key(server));
        }
        let parts = self.parts_of(grant).filter(|(_, part)| part.revoked_at.is_none());
        let held: BTreeMap<_, _> =
            parts.map(|(_, part)| (part.server, part.policy.as_ref())).collect();
        for server in held.keys() {
            let requested = self.requested_grant(&user.owner, *server);
            given.extend(requested.map(|grant| (*server, grant.policy.as_ref())));
        }
        Some(!given.is_empty() && given == held)
    }
}
