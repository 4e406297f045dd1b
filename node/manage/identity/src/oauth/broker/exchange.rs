//! Token exchange: tokens from the identity provider for one user and one audience. They are cached
//! in memory only.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use tollbook_base::clock::Moment;
use tollbook_state::PROVIDER_TOKENS;
use tollbook_state::command::{CredentialId, GrantId};
use tollbook_upstream::secret::StoredCredential;

use super::TokenBroker;
use crate::oauth::store::StoredTokens;
use tollbook_oauth::client::Tokens;
use tollbook_oauth::error::OAuthError;

/// The cache size. When it is reached, tokens due for renewal are evicted, and all tokens if that
/// does not free enough.
const KEPT_MAX: usize = 524_288;
/// A token's assumed lifetime in seconds, if the provider states none.
const ASSUMED_LIFE_S: u64 = 300;
/// The pause after a failure, before the provider is asked again.
const PROVIDER_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Exchanged tokens, keyed by the credential with the user's own tokens and by audience. So no
/// entry is usable after a sign-out, or by a later user with the same name.
pub(super) type ExchangedTokenCache =
    Mutex<HashMap<(CredentialId, String), Arc<ExchangedTokenEntry>>>;

#[derive(Debug, Default)]
pub(super) struct ExchangedTokenEntry {
    tokens: Mutex<Option<Tokens>>,
    /// Locked by the one call that performs the exchange. Holds the last failure and when it
    /// expires.
    asking: tokio::sync::Mutex<Option<(Moment, Arc<OAuthError>)>>,
}

impl TokenBroker {
    /// Returns once a token for this audience is cached.
    pub(super) async fn exchange(
        &self,
        owner: &str,
        own: &StoredTokens,
        audience: &str,
    ) -> Result<(), Arc<OAuthError>> {
        let kept = self.for_audience(own.at.id, audience);
        let clock = self.fetcher.clock;
        let mut failure = kept.asking.lock().await;
        if kept.tokens.lock().as_ref().is_some_and(|tokens| !tokens.is_due(clock.wall())) {
            return Ok(());
        }
        if let Some((_, error)) = failure.as_ref().filter(|(until, _)| clock.moment() < *until) {
            return Err(Arc::clone(error));
        }
        let asked = Box::pin(async {
            let provider = self.provider_of(owner)?;
            let client = self.provider_client(&provider).await?;
            provider.exchange(&client, &own.tokens, audience).await
        });
        let mut tokens = asked.await.map_err(Arc::new).inspect_err(|error| {
            tracing::warn!(owner, audience, error = error.explained(), "token exchange failed");
            *failure = Some((clock.moment().after(PROVIDER_RETRY_PAUSE), Arc::clone(error)));
        })?;
        tokens.life_s.get_or_insert(ASSUMED_LIFE_S);
        *kept.tokens.lock() = Some(tokens);
        Ok(())
    }

    fn for_audience(&self, own: CredentialId, audience: &str) -> Arc<ExchangedTokenEntry> {
        let mut all = self.exchanged.lock();
        if all.len() >= KEPT_MAX {
            let now = self.fetcher.clock.wall();
            all.retain(|_, kept| kept.tokens.lock().as_ref().is_some_and(|one| !one.is_due(now)));
            if all.len() >= KEPT_MAX / 2 {
                all.clear();
            }
        }
        Arc::clone(all.entry((own, audience.to_owned())).or_default())
    }

    /// The token that was exchanged for the grant's owner. Its version is its issue time in
    /// seconds.
    pub(super) fn exchanged(&self, grant: &GrantId, audience: &str) -> Option<StoredCredential> {
        let own = self.store.replica.read(|state| {
            let owner = state.acting_user(state.grants.get(grant)?)?;
            Some(state.credential(Some(owner), PROVIDER_TOKENS)?.id)
        })?;
        let kept = self.for_audience(own, audience);
        let tokens = kept.tokens.lock();
        tokens.as_ref().map(|tokens| StoredCredential {
            value: tokens.header(""),
            version: tokens.obtained_us / 1_000_000,
        })
    }
}
