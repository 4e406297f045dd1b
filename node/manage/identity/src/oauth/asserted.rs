//! Finds the SSO user that an identity provider's assertion (ID-JAG) stands for, and their groups.

use tollbook_base::times::after;
use tollbook_state::command::{AssertedGroups, ServerId, Subject};
use tollbook_state::{Micros, State, is_unknown_claim};

use super::broker::TokenBroker;
use super::claims::UserClaims;
use super::id_token::Claims;
use super::provider::Provider;
use tollbook_oauth::error::OAuthError;

/// An account, as an assertion describes it.
#[derive(Debug)]
pub(crate) struct AssertedAccount {
    pub(crate) subject: Subject,
    /// The stored name of a known account, which only a browser sign-in changes.
    pub(crate) known_name: Option<String>,
    /// The name in the assertion, unless it is an unverified e-mail address.
    pub(crate) claimed_name: Option<String>,
    pub(crate) groups: Option<AssertedGroups>,
}

impl TokenBroker {
    /// Reads the account from verified claims, as the SSO rules say.
    pub(crate) fn asserted_account(
        &self,
        provider: &Provider,
        id: &str,
        issued: Micros,
        claims: &Claims,
    ) -> Result<AssertedAccount, OAuthError> {
        let given = &provider.rules.provider;
        let claims = UserClaims(vec![claims.clone()]);
        let subject = Subject { issuer: given.issuer.clone(), id: id.to_owned() };
        let name_of = |state: &State| state.directory.of_account(&subject)?.names.last().cloned();
        let known_name = self.store.replica.read(name_of);
        let is_trusted =
            given.trust_email == Some(true) || !claims.is_unverified_email(&given.owner);
        let claimed_name = if is_trusted { claims.text(&given.owner) } else { None };
        // `missing_groups` describes ID tokens. Most assertions have no groups claim at all.
        let has_groups = given.groups.iter().any(|name| claims.find(name).is_some());
        let groups = has_groups.then(|| provider.groups(&claims)).transpose()?;
        let name = known_name.as_deref().or(claimed_name);
        let stored = name.and_then(|name| self.stored_subject(name, &subject));
        Ok(AssertedAccount {
            subject: stored.unwrap_or(subject),
            claimed_name: claimed_name.map(str::to_owned),
            known_name,
            groups: groups.flatten().map(|groups| AssertedGroups { groups, issued }),
        })
    }

    /// The stored groups, if the provider has confirmed them within `sso.account_check`. Asks the
    /// provider again if a browser sign-in has left a refresh token.
    pub(crate) async fn fresh_groups(&self, owner: &str) -> Option<Vec<String>> {
        let asked = self.store.now();
        self.account(owner).await.ok()?.ok()?;
        self.store.replica.read(|state| {
            let user = state.sso_user(owner)?;
            let is_fresh = asked <= after(user.confirmed, self.sso.account_check);
            (is_fresh && !is_unknown_claim(&user.groups)).then(|| user.groups.clone())
        })
    }

    /// Whether a user's groups could change what the rules give them for this server.
    pub(crate) fn depends_on_groups(
        &self,
        provider: &Provider,
        server: ServerId,
        owner: &str,
    ) -> bool {
        let name = self.server_name(&server);
        let rules = &provider.rules;
        let mut for_groups = rules.grants.iter().enumerate().filter(|(_, rule)| {
            (server == ServerId::ALL || rule.server == name)
                && rule.groups.as_ref().is_some_and(|all| !all.is_empty())
        });
        for_groups.any(|(at, rule)| {
            let without = rules.decide(&rule.server, self.is_user(owner), &[]);
            without.is_none_or(|(decides, _)| at < decides)
        })
    }
}
