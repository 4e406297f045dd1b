//! Supplies the access token for a call, or the message for its client if there is none.

use std::time::Duration;

use futures_util::future::BoxFuture;

use tollbook_state::command::{GrantId, ServerId, SignInId};
use tollbook_upstream::broker::{Broker, NoToken};
use tollbook_upstream::secret::{
    CredentialStore, Reference, SecretError, SecretValue, StoredCredential,
};
use tollbook_upstream::stdio::{GATEWAY_GRANT, ProcessOwner};

use super::{TOKENS_WITHIN, TokenBroker};
use crate::oauth::store::{StoredTokens, TokenSlot};
use tollbook_oauth::error::OAuthError;

/// How long a call waits for a renewal while the current token is still usable.
const EARLY_WAIT_MAX: Duration = Duration::from_secs(1);
/// How often an idle stream checks an account whose tokens could not be renewed.
const UNCONFIRMED_CHECK_EVERY: Duration = Duration::from_mins(1);
/// A server that rejects every token causes one renewal in this interval, not one per call.
const REFUSED_AGAIN_WITHIN: Duration = Duration::from_secs(10);

/// The server of a call, and the owner of its grant.
#[derive(Debug, PartialEq, Eq)]
struct TokenRequester {
    server: ServerId,
    owner: Option<String>,
    /// The ID of the server's connector, and whether each user has their own tokens there.
    connector: Option<([u8; 16], bool)>,
}

fn no_token(text: &str) -> NoToken {
    NoToken(text.to_owned())
}

fn late() -> NoToken {
    no_token("the token for the server could not be renewed; try again later")
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn undecryptable(error: OAuthError) -> NoToken {
    tracing::warn!(error = error.explained(), "cannot get an OAuth token for a call to a server");
    no_token("this node cannot decrypt the token for the server")
}

impl TokenRequester {
    fn owner(&self) -> Result<String, NoToken> {
        self.owner.clone().ok_or_else(|| {
            no_token(
                "the server needs a per-user token, but this grant has no owner, or is for a \
                 trusted issuer",
            )
        })
    }

    /// Selects the tokens to use. A per-user server never falls back to shared or another user's
    /// tokens.
    fn slot(&self) -> Result<TokenSlot, NoToken> {
        let each_owner = self.connector.is_some_and(|(_, each_owner)| each_owner);
        Ok(TokenSlot::Server(self.server, each_owner.then(|| self.owner()).transpose()?))
    }
}

impl TokenBroker {
    /// `url` is the call's destination, if it is already determined.
    fn borrower(&self, caller: ProcessOwner, url: Option<&str>) -> Result<TokenRequester, NoToken> {
        self.store.replica.read(|state| {
            // The gateway lists a server's tools for no user, and before the server has a grant.
            let owner = if caller.grant == GATEWAY_GRANT {
                None
            } else {
                let grant = state.grants.get(&caller.grant);
                let grant = grant.ok_or_else(|| no_token("the grant is no longer active"))?;
                state.acting_user(grant).map(str::to_owned)
            };
            let connector = state.connectors.get(&caller.server);
            let url = url.or_else(|| state.servers.get(&caller.server)?.upstream.url());
            if connector.is_some_and(|connector| Some(&*connector.url) != url) {
                return Err(no_token(
                    "the server's URL has changed since it was connected; an administrator must \
                     run `tollbook server connect-oauth`",
                ));
            }
            let connector = connector.map(|connector| (connector.id, connector.each_owner));
            Ok(TokenRequester { server: caller.server, owner, connector })
        })
    }

    fn signed_out(&self, slot: &TokenSlot, server: &ServerId) -> NoToken {
        let name = self.server_name(server);
        NoToken(match slot.owner() {
            Some(_) => {
                format!("open {}{name} in a browser to connect your account", self.url("/connect/"))
            }
            None => format!(
                "the gateway is signed out of the server; an administrator must run `tollbook \
                 server connect-oauth {name}`"
            ),
        })
    }

    /// Returns unexpired tokens, after renewing them if that was due.
    async fn current(&self, slot: &TokenSlot, server: &ServerId) -> Result<StoredTokens, NoToken> {
        let signed_out = || self.signed_out(slot, server);
        let clock = self.fetcher.clock;
        let mut stored = self.store.tokens(slot).map_err(undecryptable)?.ok_or_else(signed_out)?;
        if stored.tokens.is_due(clock.wall()) {
            let would_do = stored.tokens.left(clock.wall()) > 2 * EARLY_WAIT_MAX;
            let within = if would_do { EARLY_WAIT_MAX } else { TOKENS_WITHIN };
            stored = self
                .renew(slot, stored, false, within)
                .await
                .map_err(undecryptable)?
                .ok_or_else(signed_out)?;
        }
        match (stored.tokens.left(clock.wall()).is_zero(), stored.tokens.can_renew()) {
            (false, _) => Ok(stored),
            (true, true) => Err(late()),
            (true, false) => Err(signed_out()),
        }
    }

    async fn prepare_all(&self, caller: ProcessOwner, audiences: Vec<&str>) -> Result<(), NoToken> {
        let borrower = self.borrower(caller, None)?;
        if borrower.connector.is_some() {
            self.current(&borrower.slot()?, &borrower.server).await?;
        }
        for audience in audiences {
            let owner = borrower.owner()?;
            let own = self.current(&TokenSlot::Provider(owner.clone()), &borrower.server).await?;
            let exchanged = self.exchange(&owner, &own, audience).await;
            exchanged.map_err(|error| {
                NoToken(format!("token exchange for the server failed: {error}"))
            })?;
        }
        Ok(())
    }
}

impl TokenBroker {
    /// Whether the SSO rules name this as the gateway's client secret.
    pub fn is_client_secret(&self, reference: &Reference) -> bool {
        self.provider()
            .is_ok_and(|sso| sso.rules.provider.client_secret.as_ref() == Some(reference))
    }
}

impl Broker for TokenBroker {
    fn prepare<'a>(
        &'a self,
        caller: ProcessOwner,
        audiences: Vec<&'a str>,
    ) -> BoxFuture<'a, Result<(), NoToken>> {
        Box::pin(async move {
            let prepared = tokio::time::timeout(TOKENS_WITHIN, self.prepare_all(caller, audiences));
            prepared.await.unwrap_or_else(|_| Err(late()))
        })
    }

    fn user_claims(&self, owner: &str) -> Option<serde_json::Map<String, serde_json::Value>> {
        let provider = self.provider_of(owner).ok()?;
        let names = provider.rules.provider.claims.as_ref()?;
        let stored = self.store.tokens(&TokenSlot::Provider(owner.to_owned()));
        let mut claims = stored.ok()??.tokens.claims;
        claims.retain(|name, _| names.contains(name));
        Some(claims)
    }

    fn bearer(&self, caller: ProcessOwner, url: &str) -> Result<StoredCredential, NoToken> {
        let borrower = self.borrower(caller, Some(url))?;
        let slot = borrower.slot()?;
        let stored = self
            .store
            .tokens(&slot)
            .map_err(undecryptable)?
            .ok_or_else(|| self.signed_out(&slot, &borrower.server))?;
        // If the connector was replaced meanwhile, the tokens may be for another URL.
        if self.borrower(caller, Some(url))? != borrower {
            return Err(late());
        }
        Ok(StoredCredential { value: stored.tokens.header("Bearer "), version: stored.at.version })
    }

    fn replace<'a>(
        &'a self,
        caller: ProcessOwner,
        refused: &'a StoredCredential,
    ) -> BoxFuture<'a, Result<bool, NoToken>> {
        Box::pin(async move {
            let borrower = self.borrower(caller, None)?;
            let slot = borrower.slot()?;
            let signed_out = || self.signed_out(&slot, &borrower.server);
            let stored = self.store.tokens(&slot).map_err(undecryptable)?.ok_or_else(signed_out)?;
            let tokens = &stored.tokens;
            let at = stored.at;
            let now = self.fetcher.clock.wall();
            if tokens.header("Bearer ") != refused.value {
                return Ok(true);
            }
            if !tokens.can_renew() {
                return Err(signed_out());
            }
            let is_early = !tokens.is_due(now);
            if is_early && tokens.after_refusal && tokens.age(now) < REFUSED_AGAIN_WITHIN {
                return Ok(false);
            }
            let renewed =
                self.renew(&slot, stored, is_early, TOKENS_WITHIN).await.map_err(undecryptable)?;
            if renewed.ok_or_else(signed_out)?.at == at { Err(late()) } else { Ok(true) }
        })
    }

    fn confirm(&self, sign_in: SignInId) -> BoxFuture<'_, Option<Duration>> {
        Box::pin(async move {
            let found = self.store.replica.read(|state| {
                let sign_in = state.sign_ins.get(&sign_in)?;
                let parts = state.parts_of(state.grants.get(&sign_in.grant)?);
                let parts = parts.map(|(_, part)| Some((part.server, part.policy.clone()?)));
                Some((sign_in.clone(), parts.collect::<Option<Vec<_>>>()?))
            });
            let (sign_in, parts) = found?;
            let admission = self.admit_again(&sign_in).await.ok()??;
            if !parts.iter().all(|part| admission.servers.contains(part)) {
                return None;
            }
            let now = self.store.now();
            let confirmed = self
                .store
                .replica
                .read(|state| Some(state.sso_user(&admission.owner)?.confirmed))?;
            let unconfirmed_for = Duration::from_micros(now.0.saturating_sub(confirmed.0));
            let grace_left = self.provider().ok()?.rules.grace.checked_sub(unconfirmed_for);
            let stored = self.store.tokens(&TokenSlot::Provider(admission.owner)).ok()??;
            let interval = self.sso.account_check;
            // Older tokens have no refresh token, or the provider is unreachable.
            let retry = interval.min(UNCONFIRMED_CHECK_EVERY).min(grace_left.unwrap_or(interval));
            let fresh_for = interval.checked_sub(stored.tokens.age(now)).unwrap_or(retry);
            Some(fresh_for.min(Duration::from_micros(admission.ends.0.saturating_sub(now.0))))
        })
    }
}

impl CredentialStore for TokenBroker {
    fn value(
        &self,
        grant: &GrantId,
        reference: &Reference,
    ) -> Result<StoredCredential<SecretValue>, SecretError> {
        let found = if let Reference::Exchange(audience) = reference {
            self.exchanged(grant, audience).map(|token| StoredCredential {
                value: SecretValue::Line(token.value),
                version: token.version,
            })
        } else {
            self.store.vault.value(grant, reference)?
        };
        found.ok_or_else(|| SecretError::Missing { reference: reference.clone() })
    }
}
