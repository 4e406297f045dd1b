//! Fetches the documents of trusted issuers, for the verifier of their JWTs.

use futures_util::future::BoxFuture;
use http::header::{ACCEPT, HeaderMap, HeaderValue};
use serde_json::Value;

use tollbook_commands::command::IssuerSettings;
use tollbook_tokens::keys::KeyFetcher;
use tollbook_upstream::tls::PrivateCa;

use crate::error::OAuthError;
use crate::fetch::Fetcher;

/// A Kubernetes API server serves its keys only as a JWK set, and its discovery document as JSON.
const JSON_OR_KEYS: HeaderValue =
    HeaderValue::from_static("application/json, application/jwk-set+json");

impl KeyFetcher for Fetcher {
    fn fetch<'a>(
        &'a self,
        settings: &'a IssuerSettings,
        url: &'a str,
    ) -> BoxFuture<'a, Result<Value, String>> {
        Box::pin(async move {
            let explained = |error: OAuthError| error.explained();
            let fetcher = self.reaching(&settings.networks);
            let ca = settings.ca.as_ref().map(|pem| PrivateCa::parse(pem.as_bytes()));
            let ca = ca.transpose().map_err(|_| "the issuer's `ca` is not usable")?;
            let target = fetcher.target(url).map_err(explained)?.issued_by(ca);
            let headers = HeaderMap::from_iter([(ACCEPT, JSON_OR_KEYS)]);
            fetcher.get(&target, headers).await.map_err(explained)
        })
    }
}
