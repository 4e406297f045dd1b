//! Identifies the client of a token or revocation request, and authenticates a confidential client
//! by its assertion (`private_key_jwt`, RFC 7523).

use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use tollbook_gate::issuers::VerifiedJwt;
use tollbook_state::Micros;
use tollbook_state::command::{IssuerUse, SenderCommand, UsedProof};
use tollbook_tokens::fault::JwtFault;
use tollbook_tokens::jwt::UnverifiedJwt;

use super::AuthorizationServer;
use super::clients::invalid;
use super::rejected::Rejected;
use crate::oauth::id_token::{Claims, check_claims, reason};
use crate::oauth::store::is_applied;
use tollbook_oauth::form::Parameters;

const ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
/// A used assertion is remembered until it expires.
const ASSERTION_SECONDS_MAX: u64 = 3600;
const CLOCK_SKEW_SECONDS: u64 = 60;
/// The prefix of a confidential client's hash. Sign-ins store it, so it must not change.
const CONFIDENTIAL: [u8; 8] = *b"key-auth";
/// The same for a public client with a metadata document.
const WITH_DOCUMENT: [u8; 8] = *b"document";

/// The client of a token request.
pub(super) struct TokenClient {
    pub(super) id: String,
    pub(super) is_confidential: bool,
    /// The client's assertion, if the client is a trusted issuer.
    pub(super) trusted: Option<VerifiedJwt>,
}

/// The hash by which codes and sign-ins identify their client. A confidential client's hash is
/// marked, because a request can omit the client ID, and a document can change.
pub(super) fn client_hash(id: &str, is_confidential: bool) -> [u8; 32] {
    let mut hash: [u8; 32] = Sha256::digest(id).into();
    if let Some(start) = hash.first_chunk_mut()
        && is_confidential
    {
        *start = CONFIDENTIAL;
    }
    hash
}

/// The [`client_hash`] for a sign-in with refresh tokens, which also marks a public client that has
/// a document.
pub(super) fn sign_in_hash(id: &str, is_confidential: bool) -> [u8; 32] {
    let mut hash = client_hash(id, is_confidential);
    if let Some(start) = hash.first_chunk_mut()
        && !is_confidential
        && url::Url::parse(id).is_ok()
    {
        *start = WITH_DOCUMENT;
    }
    hash
}

/// Whether a request's client may use a sign-in of `owner`. Only a public one can omit its ID.
pub(super) fn is_same_client(client: Option<[u8; 32]>, owner: &[u8; 32]) -> bool {
    let is_confidential = owner.starts_with(&CONFIDENTIAL);
    // Not every stored hash of a client with a document has that prefix.
    let prefix = WITH_DOCUMENT.len();
    client.map_or(!is_confidential, |hash| {
        hash.starts_with(&CONFIDENTIAL) == is_confidential
            && hash.get(prefix..) == owner.get(prefix..)
    })
}

/// Whether a refresh must name its client. Only the ID leads to the client's document, which may
/// be gone or ask for a key by now.
pub(super) fn needs_client_id(owner: &[u8; 32]) -> bool {
    owner.starts_with(&WITH_DOCUMENT)
}

/// The client ID in `Authorization: Basic`. Clients here have no secret, so the password is
/// ignored.
fn basic_id(headers: &HeaderMap) -> Option<String> {
    let (scheme, both) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let both = Base64::decode_vec(both.trim()).ok();
    let both = both?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    // An id that is a URL has colons, and not every client encodes them.
    let (id, _secret) = str::from_utf8(&both).ok()?.rsplit_once(':')?;
    let mut decoded = url::form_urlencoded::parse(id.as_bytes());
    decoded.next().map(|(id, _)| id.into_owned())
}

fn rejected(why: &str) -> Rejected {
    invalid(&format!("the client assertion was rejected: {why}"))
}

/// The error for a JWT of a trusted issuer. `permanent` makes it, unless trying again can help.
pub(super) fn jwt_rejected(fault: JwtFault, permanent: fn(&str) -> Rejected) -> Rejected {
    if fault == JwtFault::KeysUnavailable {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        return Rejected::new(status, "temporarily_unavailable", fault.advice());
    }
    permanent(fault.advice())
}

impl AuthorizationServer {
    /// The client ID that a request states, which proves nothing.
    pub(super) fn named_client(form: &Parameters, headers: &HeaderMap) -> Option<String> {
        let in_form = form.get("client_id").map(str::to_owned);
        in_form.or_else(|| basic_id(headers))
    }

    /// The client that has signed the request's assertion; `None` if there is no assertion.
    pub(super) async fn asserted_client(
        &self,
        form: &Parameters,
        headers: &HeaderMap,
    ) -> Result<Option<TokenClient>, Rejected> {
        let Some(assertion) = form.get("client_assertion") else {
            return Ok(None);
        };
        if form.get("client_assertion_type") != Some(ASSERTION_TYPE) {
            return Err(rejected(&format!("its type must be `{ASSERTION_TYPE}`")));
        }
        let named = Self::named_client(form, headers);
        self.authenticate(assertion, named.as_deref()).await.map(Some)
    }

    /// Whether an administrator has registered this client ID as a trusted issuer.
    pub(super) fn is_trusted_client(&self, id: &str) -> bool {
        self.broker.store.replica.read(|state| {
            let mut all = state.issuers.iter().map(|issuer| &issuer.settings);
            all.any(|it| it.usage == IssuerUse::Client && it.issuer == id)
        })
    }

    /// Whether `aud` is exactly one of these paths on the SSO listener. Another audience in the
    /// list could use the JWT here.
    pub(super) fn is_only_audience(&self, claims: &Claims, paths: &[&str]) -> bool {
        let audience =
            claims.get("aud").and_then(|named| match named.as_array().map(Vec::as_slice) {
                Some([only]) => only.as_str(),
                _ => named.as_str(),
            });
        audience.is_some_and(|url| self.is_own_url(url, paths))
    }

    async fn authenticate_trusted(&self, assertion: &str) -> Result<VerifiedJwt, Rejected> {
        let issuers = &self.probe.gateway.issuers;
        let verified = issuers.verify(assertion.as_bytes(), IssuerUse::Client).await;
        let verified = verified.map_err(|it| jwt_rejected(it.fault, rejected))?;
        let id = &verified.proof.subject;
        let claims = &verified.claims;
        if claims.get("iss").is_none_or(|issuer| issuer != id) {
            return Err(rejected("its `iss` must be the client ID"));
        }
        if !self.is_only_audience(claims, &["", "/token"]) {
            return Err(rejected("its only `aud` must be `sso.url`"));
        }
        self.use_assertion(id, claims, rejected).await?;
        Ok(verified)
    }

    /// The [`sign_in_hash`] of a request's client; `None` if the request names no client.
    pub(super) async fn client_of(
        &self,
        form: &Parameters,
        headers: &HeaderMap,
    ) -> Result<Option<[u8; 32]>, Rejected> {
        if let Some(client) = self.asserted_client(form, headers).await? {
            return Ok(Some(client_hash(&client.id, true)));
        }
        let named = Self::named_client(form, headers);
        let Some(id) = named.as_deref() else {
            return Ok(None);
        };
        if self.registered(id)?.is_none() {
            let client = self.client(id, &*self.broker.provider()?).await;
            match client.map(|client| client.keys) {
                Ok(Some(_)) => {
                    return Err(invalid(
                        "this client is confidential, so it must send a `client_assertion`",
                    ));
                }
                Err(error) if !error.is_temporary() || !self.was_public(id) => return Err(error),
                // An outage of the document's host stops no client that was last seen as public.
                // The hash below matches only codes and sign-ins that began as public.
                Ok(None) | Err(_) => {}
            }
        }
        Ok(Some(sign_in_hash(id, false)))
    }

    async fn authenticate(
        &self,
        assertion: &str,
        named: Option<&str>,
    ) -> Result<TokenClient, Rejected> {
        // Its claims only select the client whose keys must have signed it.
        let jwt = UnverifiedJwt::parse(assertion.as_bytes());
        let jwt = jwt.map_err(|fault| rejected(reason(fault)))?;
        let id = jwt.text("sub");
        let id = id.filter(|id| named.is_none_or(|named| named == *id));
        let id = id.ok_or_else(|| rejected("its `sub` must be the client ID"))?;
        let client = |trusted| TokenClient { id: id.to_owned(), is_confidential: true, trusted };
        if self.is_trusted_client(id) {
            return Ok(client(Some(self.authenticate_trusted(assertion).await?)));
        }
        let provider = self.broker.provider().ok();
        let has_document = url::Url::parse(id).is_ok();
        let provider = if has_document { provider } else { None };
        let provider = provider.ok_or_else(|| {
            rejected("a key needs a trusted issuer with the use `client`, or a metadata document")
        })?;
        let urls = ["", "/token", "/revoke"].map(|path| self.broker.url(path));
        let audiences = urls.each_ref().map(String::as_str);
        let leeway = Duration::from_secs(CLOCK_SKEW_SECONDS);
        for is_retry in [false, true] {
            if is_retry {
                // The client may have a new key.
                self.documents.lock().remove(id);
            }
            let keys = self.client(id, &provider).await?.keys.ok_or_else(|| {
                rejected("the client is public; a key needs a client metadata document")
            })?;
            if jwt.check_signature(&keys).is_ok() {
                let checked =
                    check_claims(&jwt, &[id], &audiences, self.broker.store.now(), leeway);
                checked.map_err(|fault| rejected(reason(fault)))?;
                self.use_assertion(id, &jwt.claims, rejected).await?;
                return Ok(client(None));
            }
        }
        Err(rejected("it is not signed by any of the client's keys"))
    }

    /// Consumes an assertion, so that it works only once in the whole cluster.
    pub(super) async fn use_assertion(
        &self,
        id: &str,
        claims: &Claims,
        rejected: fn(&str) -> Rejected,
    ) -> Result<(), Rejected> {
        let store = &self.broker.store;

        let latest = store.now().0 / 1_000_000 + ASSERTION_SECONDS_MAX + CLOCK_SKEW_SECONDS;
        let expires = claims.get("exp").and_then(Value::as_u64);
        let both = claims.get("jti").zip(expires.filter(|it| *it <= latest));
        let (jti, expires) =
            both.ok_or_else(|| rejected("it needs a `jti`, and an `exp` within one hour"))?;
        let mut used =
            UsedProof { until: Micros((expires + CLOCK_SKEW_SECONDS) * 1_000_000), hash: [0; 16] };
        blake3::Hasher::new()
            .update(json!([id, jti]).to_string().as_bytes())
            .finalize_xof()
            .fill(&mut used.hash);
        let is_new = is_applied(&store.commit(SenderCommand::UseProof(used)).await?)?;
        if is_new {
            Ok(())
        } else {
            Err(rejected("it was used before; send a new one with each request"))
        }
    }
}
