//! The token broker: holds the node's OAuth clients and supplies their tokens to calls.

mod access_tokens;
mod account;
mod exchange;
mod renew;
pub mod revoke;

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;
use url::Url;

pub use self::account::{Admission, ConfirmedAccount};

use tollbook_control::config::SsoSettings;
use tollbook_state::command::{Connector, ServerId};
use tollbook_state::{State, client_secret};
use tollbook_upstream::routes::Route;
use tollbook_upstream::secret::{Reference, SecretError, Secrets};

use super::provider::Provider;
use super::rules::Rules;
use super::store::TokenStore;
use tollbook_oauth::client::{ClientSettings, IssuerClient};
use tollbook_oauth::error::OAuthError;
use tollbook_oauth::fetch::Fetcher;

/// How long a caller waits for tokens. Longer than the renewal lease of a node that has crashed.
const TOKENS_WITHIN: Duration = Duration::from_secs(15);

/// Holds the node's OAuth clients, and supplies and renews their tokens.
#[derive(Debug)]
pub struct TokenBroker {
    pub store: TokenStore,
    /// For upstream servers and their issuers.
    pub fetcher: Fetcher,
    /// For the identity provider, which may have another private CA.
    pub provider_fetcher: Fetcher,
    /// `[sso]`, whose `url` is set wherever there is a listener.
    pub sso: SsoSettings,
    /// Reads a client secret from a file or an environment variable.
    secrets: Secrets,
    provider: Mutex<Option<Arc<Provider>>>,
    renewals: renew::Renewals,
    exchanged: exchange::ExchangedTokenCache,
    /// Renewals run as node tasks, off the thread that serves calls.
    pub tasks: TaskTracker,
    threads: Handle,
    this: Weak<Self>,
}

/// Parses the OAuth client settings that a connector stores.
pub fn settings(connector: &Connector) -> Result<ClientSettings, OAuthError> {
    serde_json::from_str(&connector.settings)
        .map_err(|_| OAuthError::Unreadable { what: "server's OAuth settings" })
}

impl TokenBroker {
    pub fn new(
        store: TokenStore,
        fetcher: Fetcher,
        provider_fetcher: Fetcher,
        sso: SsoSettings,
        secrets: Secrets,
        tasks: TaskTracker,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            store,
            fetcher,
            provider_fetcher,
            sso,
            secrets,
            provider: Mutex::default(),
            renewals: Mutex::default(),
            exchanged: Mutex::default(),
            tasks,
            threads: Handle::current(),
            this: Weak::clone(this),
        })
    }

    /// The URL of `path` on the SSO listener.
    pub fn url(&self, path: &str) -> String {
        format!("{}{path}", self.sso.url.as_deref().unwrap_or_default())
    }

    /// The origin of the SSO listener, as a browser sends it.
    pub fn origin(&self) -> String {
        let url = Url::parse(&self.url(""));
        url.map(|url| url.origin().ascii_serialization()).unwrap_or_default()
    }

    /// The active SSO rules, with their identity provider.
    pub fn provider(&self) -> Result<Arc<Provider>, OAuthError> {
        let mut known = self.provider.lock();
        let revision = known.as_ref().map(|known| known.revision);
        let newer = self.store.replica.read(|state| {
            state.sso_rules.get().filter(|rules| Some(rules.revision) != revision).cloned()
        });
        if let Some(row) = newer {
            let rules = Rules::parse(&row.text)
                .map_err(|_| OAuthError::Unreadable { what: "SSO rules" })?;
            *known = Some(Arc::new(Provider::new(rules, row.revision, &self.provider_fetcher)));
        }
        known.clone().ok_or(OAuthError::NoRules)
    }

    /// The gateway's OAuth client for the identity provider.
    pub async fn provider_client(&self, provider: &Provider) -> Result<IssuerClient, OAuthError> {
        let secret = match provider.rules.provider.client_secret.clone() {
            None => None,
            Some(reference) if reference.is_kept() => {
                Some(self.store.secret(&reference)?.ok_or(SecretError::Missing { reference })?)
            }
            Some(reference) => {
                let value = self.secrets.fetch(&reference).await?;
                Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
            }
        };
        provider.client(self.url("/signed-in"), secret).await
    }

    /// The gateway's OAuth client for a server's issuer, and the connector that configures it.
    pub fn server_client(
        &self,
        server: &ServerId,
    ) -> Result<(IssuerClient, Connector), OAuthError> {
        let read = || self.store.replica.read(|state| state.connectors.get(server).cloned());
        let connector = read().ok_or(OAuthError::Changed)?;
        let secret = self.store.secret(&Reference::Stored(client_secret(server)))?;
        // If the connector was replaced meanwhile, the new secret must not be sent to the old
        // issuer.
        if read().as_ref() != Some(&connector) {
            return Err(OAuthError::Changed);
        }
        let upstream = |state: &State| Some(state.servers.get(server)?.upstream.clone());
        let route = self.store.replica.read(upstream).and_then(|of| Route::new(&of).ok());
        let fetcher = self.fetcher.for_server(route.and_then(|route| route.target().cloned()));
        Ok((IssuerClient::new(&fetcher, settings(&connector)?, secret), connector))
    }

    pub fn server_name(&self, server: &ServerId) -> String {
        if *server == ServerId::ALL {
            return tollbook_gate::listen::ALL_SERVERS.to_owned();
        }
        self.store
            .replica
            .read(|state| Some(state.servers.get(server)?.name.clone()))
            .unwrap_or_default()
    }
}
