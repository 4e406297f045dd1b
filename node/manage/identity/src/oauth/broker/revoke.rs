//! Revokes tokens at their issuers. Tokens are read and then deleted locally first, so an
//! unresponsive issuer cannot prolong a user's access.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;

use tollbook_state::command::ServerId;
use tollbook_state::server_tokens;

use super::TokenBroker;
use crate::oauth::provider::Provider;
use crate::oauth::store::TokenSlot;
use tollbook_oauth::client::{IssuerClient, Tokens};
use tollbook_oauth::error::OAuthError;

/// The timeout for all requests together, because an administrator is waiting.
const REVOKED_WITHIN: Duration = Duration::from_secs(20);
/// Concurrent revocation requests.
const AT_ONCE: usize = 16;

/// One set of tokens to revoke, or the reason why it cannot be revoked.
#[derive(Debug)]
pub struct Revocation(Result<(Revoker, Tokens), OAuthError>);

#[derive(Debug)]
enum Revoker {
    Provider(Arc<Provider>),
    Server(Box<IssuerClient>),
}

impl TokenBroker {
    /// All tokens for a server.
    pub fn tokens_of_server(&self, server: ServerId) -> Vec<Revocation> {
        let name = server_tokens(&server);
        let slots: Vec<TokenSlot> = self.store.replica.read(|state| {
            let all = state.credentials.named(&name);
            all.map(|one| TokenSlot::Server(server, one.owner.clone())).collect()
        });
        slots.iter().filter_map(|slot| self.revocation(slot)).collect()
    }

    /// All tokens of a user.
    pub fn tokens_of_owner(&self, owner: &str) -> Vec<Revocation> {
        let slots: Vec<TokenSlot> = self.store.replica.read(|state| {
            let all = state
                .connectors
                .iter()
                .map(|one| TokenSlot::Server(one.server, Some(owner.to_owned())));
            all.chain([TokenSlot::Provider(owner.to_owned())]).collect()
        });
        slots.iter().filter_map(|slot| self.revocation(slot)).collect()
    }

    fn revocation(&self, slot: &TokenSlot) -> Option<Revocation> {
        let stored = self.store.tokens(slot).transpose()?;
        Some(Revocation(stored.and_then(|stored| {
            let by = match slot {
                TokenSlot::Provider(owner) => Revoker::Provider(self.provider_of(owner)?),
                TokenSlot::Server(server, _) => {
                    Revoker::Server(self.server_client(server)?.0.into())
                }
            };
            Ok((by, stored.tokens))
        })))
    }

    /// Revokes the tokens. Returns the number of sets that were not revoked, by reason.
    pub async fn revoke(&self, all: Vec<Revocation>) -> BTreeMap<String, usize> {
        let mut left = all.len();
        let mut failed = BTreeMap::new();
        let asked = futures_util::stream::iter(all).map(|one| self.revoke_one(one));
        let mut answers = Box::pin(
            asked.buffer_unordered(AT_ONCE).take_until(tokio::time::sleep(REVOKED_WITHIN)),
        );
        while let Some(answer) = answers.next().await {
            left -= 1;
            let why = match answer {
                Ok(true) => continue,
                Ok(false) => "the issuer has no revocation endpoint".to_owned(),
                Err(error) => error.explained(),
            };
            *failed.entry(why).or_default() += 1;
        }
        if left > 0 {
            failed.insert("the issuer did not answer in time".to_owned(), left);
        }
        failed
    }

    async fn revoke_one(&self, revocation: Revocation) -> Result<bool, OAuthError> {
        let (by, tokens) = revocation.0?;
        let client = match by {
            Revoker::Provider(provider) => self.provider_client(&provider).await?,
            Revoker::Server(client) => *client,
        };
        client.revoke(&tokens).await
    }
}
