//! Fetches and caches client metadata documents, with the keys of confidential clients.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;
use url::Url;

use tollbook_base::clock::Moment;

use super::AuthorizationServer;
use super::clients::{ClientMetadata, invalid};
use super::rejected::Rejected;
use crate::oauth::id_token::key_set;
use crate::oauth::provider::Provider;

const DOCUMENTS_MAX: usize = 256;

/// Documents by their URL, each with its expiry.
pub(super) type ClientDocuments = Mutex<HashMap<String, (ClientMetadata, Moment)>>;

impl AuthorizationServer {
    /// The client with this ID, from its registration or its document.
    pub(super) async fn client(
        &self,
        id: &str,
        provider: &Provider,
    ) -> Result<ClientMetadata, Rejected> {
        if let Some(client) = self.registered(id)? {
            return Ok(client);
        }
        check_host(id, "document", provider)?;
        let now = self.probe.identity.clock.moment();
        if let Some((client, until)) = self.documents.lock().get(id)
            && now < *until
        {
            return Ok(client.clone());
        }
        let (document, lifetime) =
            Box::pin(provider.fetcher.document(id)).await?.unwrap_or_default();
        // The earlier document no longer counts in an outage, even if this one is rejected.
        let read = Box::pin(read_client(id, &document, lifetime, provider)).await;
        let (client, lifetime) = read.inspect_err(|_| {
            self.documents.lock().remove(id);
        })?;
        let mut documents = self.documents.lock();
        if documents.len() >= DOCUMENTS_MAX {
            documents.clear();
        }
        documents.insert(id.to_owned(), (client.clone(), now.after(lifetime)));
        Ok(client)
    }

    /// Whether the last document that this node has read for the ID was a public client's.
    pub(super) fn was_public(&self, id: &str) -> bool {
        self.documents.lock().get(id).is_some_and(|(client, _)| client.keys.is_none())
    }
}

fn check_host(url: &str, what: &str, provider: &Provider) -> Result<(), Rejected> {
    let url = Url::parse(url).ok();
    let host = url.as_ref().and_then(Url::host_str).unwrap_or_default();
    let mut allowed = provider.rules.client_documents.iter();
    if allowed.any(|named| named.eq_ignore_ascii_case(host)) {
        return Ok(());
    }
    Err(invalid(&format!("the host of this client's {what} is not in `client_documents`")))
}

/// The client that a document describes, and how long it may be cached with its keys.
async fn read_client(
    id: &str,
    document: &Value,
    mut lifetime: Duration,
    provider: &Provider,
) -> Result<(ClientMetadata, Duration), Rejected> {
    let is_own = document.get("client_id").is_some_and(|own| own == id);
    let client = ClientMetadata::deserialize(document).ok();
    let client = if is_own { client } else { None };
    let mut client = client.ok_or_else(|| {
        invalid("this client's metadata document is missing or belongs to another client")
    })?;
    if is_confidential(document)? {
        let keys = if let Some(url) = document.get("jwks_uri").and_then(Value::as_str) {
            check_host(url, "`jwks_uri`", provider)?;
            let (set, of_keys) = provider.fetcher.document(url).await?.unwrap_or_default();
            lifetime = lifetime.min(of_keys);
            key_set(&set)
        } else {
            document.get("jwks").and_then(key_set)
        };
        client.keys = Some(keys.filter(|keys| !keys.is_empty()).ok_or_else(|| {
            invalid("this client is confidential, so it must publish a key in `jwks` or `jwks_uri`")
        })?);
    }
    Ok((client, lifetime))
}

/// Whether a client must authenticate with a key. Fails if it has any other kind of credential.
fn is_confidential(document: &Value) -> Result<bool, Rejected> {
    let field = |name: &str| document.get(name).filter(|value| !value.is_null());
    let has_secret = field("client_secret").is_some();
    match field("token_endpoint_auth_method").map(Value::as_str) {
        Some(Some("none")) if !has_secret => Ok(false),
        Some(Some("private_key_jwt")) if !has_secret => Ok(true),
        None if !has_secret => Ok(match field("token_endpoint_auth_methods_supported") {
            Some(methods) => {
                methods.as_array().is_none_or(|all| all.iter().all(|one| one != "none"))
            }
            None => field("jwks").is_some() || field("jwks_uri").is_some(),
        }),
        Some(_) | None => Err(invalid(
            "the gateway cannot authenticate this client; its document must have no secret, and \
             the `token_endpoint_auth_method` `none` or `private_key_jwt`",
        )),
    }
}
