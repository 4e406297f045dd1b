//! The OAuth authorization server where users' MCP clients sign in: its routes and metadata.
//!
//! A sign-in goes through `authorize` (request and consent), `callback` (return from the identity
//! provider) and `token`. Nothing is stored until the provider has authenticated the user: client
//! IDs and cookies carry all state, under keys that every member has. So any node can handle any
//! step.

mod authorize;
mod builtin_clients;
mod callback;
mod client_auth;
mod client_credentials;
mod clients;
mod documents;
mod flow;
mod id_jag;
mod keys;
mod page;
mod proofs;
mod rate_limit;
mod reauthenticate;
mod rejected;
mod token;

use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use http::header::{ALLOW, CACHE_CONTROL, HeaderValue, REFERRER_POLICY};
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use serde_json::{Value, json};

use tollbook_control::cluster::status::NodeStatusProbe;
use tollbook_control::config::is_name;
use tollbook_gate::inbound::is_aggregate_path;
use tollbook_gate::listen::{ALL_SERVERS, Routes};
use tollbook_state::command::{IssuerSettings, IssuerUse};
use tollbook_tokens::client_token::ClientTokenKey;

use self::builtin_clients::LOGIN_CODE;
use self::documents::ClientDocuments;
use self::keys::SignInKeys;
use self::rate_limit::RateLimit;
pub use self::reauthenticate::Reauthentication;
use self::rejected::{Rejected, json};
use crate::oauth::broker::TokenBroker;
use crate::oauth::dpop;
use tollbook_oauth::discovery::is_same_issuer;
use tollbook_oauth::form::Parameters;

/// The size limit of a form or a registration.
const BODY_BYTES_MAX: usize = 16 << 10;
/// The scope of every token. An additional `mcp:NAME` names the server for a client that sends no
/// `resource`.
const SCOPE: &str = "mcp";
const CLIENT_CREDENTIALS: &str = "client_credentials";
const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
const ID_JAG_PROFILE: &str = "urn:ietf:params:oauth:grant-profile:id-jag";
const RESOURCES: &str = "/.well-known/oauth-protected-resource/mcp/";
/// The path that `tollbook client sign-in` names as its resource, and that resource's metadata.
const HOOKS: &str = "/hooks/";
const HOOKS_RESOURCE: &str = "/.well-known/oauth-protected-resource/hooks/";
/// For clients that do not follow the metadata URL in the 401.
const ROOT_RESOURCE: &str = "/.well-known/oauth-protected-resource";
/// For clients that assume the MCP server is its own issuer.
const SERVER_METADATA: &str = "/.well-known/oauth-authorization-server/mcp/";
const METADATA: &str = "/.well-known/oauth-authorization-server";

/// The result of a route's handler.
type SsoRouteResult = Result<Response<Bytes>, Rejected>;

/// The OAuth authorization server on the SSO listener.
struct AuthorizationServer {
    broker: Arc<TokenBroker>,
    probe: Arc<NodeStatusProbe>,
    keys: SignInKeys,
    client_tokens: ClientTokenKey,
    documents: ClientDocuments,
    /// The page "My access" and its API.
    own_access: Router,
    /// For requests that need no token.
    strangers: RateLimit,
    /// For requests with a valid refresh token, so that anonymous traffic cannot lock users out.
    signed_in: RateLimit,
}

/// Builds the handler for all non-MCP routes of the SSO listener.
pub fn routes(
    broker: Arc<TokenBroker>,
    probe: Arc<NodeStatusProbe>,
    session_key: &[u8; 32],
    own_access: Router,
) -> Routes {
    let limit = || RateLimit::new(broker.sso.requests_per_second, probe.identity.clock);
    let server = Arc::new(AuthorizationServer {
        strangers: limit(),
        signed_in: limit(),
        keys: SignInKeys::new(session_key),
        client_tokens: ClientTokenKey::new(session_key),
        documents: ClientDocuments::default(),
        own_access,
        broker,
        probe,
    });
    Box::new(move |head, body| Box::pin(Arc::clone(&server).answer(head, body)))
}

fn parameters(bytes: &[u8]) -> Result<Parameters, Rejected> {
    Parameters::parse(bytes).ok_or_else(ambiguous)
}

fn form(bytes: &[u8]) -> Result<Parameters, Rejected> {
    Parameters::parse_body(bytes).ok_or_else(ambiguous)
}

fn ambiguous() -> Rejected {
    Rejected::request("a parameter has two different values")
}

/// The scopes of a token for this server.
fn scopes(server: &str) -> [String; 2] {
    [SCOPE.to_owned(), format!("{SCOPE}:{server}")]
}

/// The names in the scopes `mcp:NAME` of a list.
fn servers_in_scope(scope: &str) -> impl Iterator<Item = &str> {
    let all = scope.split_whitespace();
    all.filter_map(|scope| scope.strip_prefix(SCOPE)?.strip_prefix(':'))
}

impl AuthorizationServer {
    async fn answer(self: Arc<Self>, head: Parts, body: Incoming) -> Response<Bytes> {
        let path = head.uri.path();
        let is_for_scripts =
            matches!(path, "/register" | "/revoke" | "/token") || path.starts_with("/.well-known/");
        let mut response = match Box::pin(self.route(&head, body)).await {
            Ok(response) => response,
            Err(rejected) if is_for_scripts => rejected.as_json(),
            Err(rejected) => rejected.as_page(),
        };
        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
        response
    }

    async fn route(&self, head: &Parts, body: Incoming) -> SsoRouteResult {
        let whole = Limited::new(body, BODY_BYTES_MAX).collect();
        let body = match tokio::time::timeout(self.probe.gateway.deadlines().body, whole).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(_)) | Err(_) => {
                return Err(Rejected::request(
                    "the request body exceeds 16 KiB or arrived too slowly",
                ));
            }
        };
        let method = head.method.as_str();
        let path = head.uri.path();
        let headers = &head.headers;
        if (method, path) == ("POST", "/token") {
            return Box::pin(self.token(&form(&body)?, headers)).await;
        }
        self.strangers.take()?;
        if matches!(path.split('/').nth(1), Some("me" | "console")) {
            let response = Box::pin(self.pass_to_own_access(head, body)).await?;
            return Ok(Box::pin(self.reauthenticate_if_asked(response, headers)).await);
        }
        let query = || parameters(head.uri.query().unwrap_or_default().as_bytes());
        let named = |before| {
            path.strip_prefix(before).filter(|name| is_name(name.strip_suffix('/').unwrap_or(name)))
        };
        let for_all = |document| path.strip_prefix(document).filter(|it| is_aggregate_path(it));
        match (method, path, named(RESOURCES), named("/connect/")) {
            ("GET", ..) if let Some(path) = for_all(ROOT_RESOURCE) => {
                Ok(json(StatusCode::OK, &self.resource(path, Some(ALL_SERVERS))))
            }
            ("GET", ..) if for_all(METADATA).is_some() => {
                Ok(json(StatusCode::OK, &self.metadata()))
            }
            ("GET", METADATA, ..) => Ok(json(StatusCode::OK, &self.metadata())),
            ("GET", ..) if named(SERVER_METADATA).is_some() || self.is_below_prefix(path) => {
                Ok(json(StatusCode::OK, &self.metadata()))
            }
            ("GET", HOOKS_RESOURCE, ..) => Ok(json(StatusCode::OK, &self.resource(HOOKS, None))),
            ("GET", ROOT_RESOURCE, ..) => Ok(json(StatusCode::OK, &self.resource("", None))),
            ("GET", _, Some(name), _) => {
                Ok(json(StatusCode::OK, &self.resource(&format!("/mcp/{name}"), Some(name))))
            }
            ("GET", _, _, Some(server)) => self.connect(server.trim_end_matches('/'), headers),
            ("GET", "/authorize", ..) => Box::pin(self.authorize(&query()?, headers)).await,
            ("POST", "/authorize", ..) => {
                Box::pin(self.consented(&parameters(&body)?, headers)).await
            }
            ("GET", "/signed-in", ..) => Box::pin(self.signed_in(&query()?, headers)).await,
            ("GET", LOGIN_CODE, ..) => Ok(builtin_clients::code_page(&query()?)),
            ("GET", "/connected", ..) => Box::pin(self.connected(&query()?, headers)).await,
            ("POST", "/register", ..) => self.register(&body),
            ("POST", "/revoke", ..) => self.revoke(&form(&body)?, headers).await,
            (_, "/register" | "/revoke" | "/token", ..) => Ok(only_post()),
            _ => Err(Rejected::new(
                StatusCode::NOT_FOUND,
                "not_found",
                "there is nothing at this address; configure MCP clients with `/mcp` or \
                 `/mcp/SERVER`",
            )),
        }
    }

    /// Whether this is the one metadata URL that clients request below an issuer's path.
    fn is_below_prefix(&self, path: &str) -> bool {
        path == "/.well-known/openid-configuration" && !self.prefix().is_empty()
    }

    /// The path of `sso.url`, which may be empty.
    fn prefix(&self) -> String {
        let url = self.broker.url("");
        url.strip_prefix(&self.broker.origin()).unwrap_or_default().to_owned()
    }

    /// The authorization server metadata (RFC 8414).
    fn metadata(&self) -> Value {
        let provider = self.broker.provider().ok();
        // Clients prefer metadata documents if offered, so offer them only if some host is allowed.
        let documents =
            provider.as_ref().is_some_and(|known| !known.rules.client_documents.is_empty());
        let mut methods = vec!["none"];
        let has_clients = self.has_issuer(IssuerUse::Client, |_| true);
        methods.extend((documents || has_clients).then_some("private_key_jwt"));
        let has_grants = self.has_issuer(IssuerUse::Client, |it| !it.rules.is_empty());
        let takes_id_jag = provider.is_some_and(|known| {
            let is_provider =
                |it: &IssuerSettings| is_same_issuer(&it.issuer, &known.rules.provider.issuer);
            (documents || has_clients) && self.has_issuer(IssuerUse::IdJag, is_provider)
        });
        let mut grant_types = vec!["authorization_code", "refresh_token"];
        grant_types.extend(has_grants.then_some(CLIENT_CREDENTIALS));
        grant_types.extend(takes_id_jag.then_some(JWT_BEARER));
        let mut document = json!({
            "issuer": self.broker.url(""),
            "authorization_endpoint": self.broker.url("/authorize"),
            "token_endpoint": self.broker.url("/token"),
            "registration_endpoint": self.broker.url("/register"),
            "revocation_endpoint": self.broker.url("/revoke"),
            "scopes_supported": [SCOPE],
            "response_types_supported": ["code"],
            "response_modes_supported": ["query"],
            "grant_types_supported": grant_types,
            "code_challenge_methods_supported": ["S256"],
            "token_endpoint_auth_methods_supported": methods,
            "token_endpoint_auth_signing_alg_values_supported": dpop::ALGORITHMS,
            "revocation_endpoint_auth_methods_supported": methods,
            "revocation_endpoint_auth_signing_alg_values_supported": dpop::ALGORITHMS,
            "authorization_response_iss_parameter_supported": true,
            "client_id_metadata_document_supported": documents,
        });
        if let Some(fields) = document.as_object_mut()
            && takes_id_jag
        {
            let profiles = json!([ID_JAG_PROFILE]);
            fields.insert("authorization_grant_profiles_supported".into(), profiles);
        }
        self.with_dpop(document)
    }

    /// Whether a trusted issuer with this use and this server as its audience passes `test`.
    fn has_issuer(&self, usage: IssuerUse, test: impl Fn(&IssuerSettings) -> bool) -> bool {
        let paths: &[&str] = if usage == IssuerUse::Client { &["", "/token"] } else { &[""] };
        self.broker.store.replica.read(|state| {
            let mut all = state.issuers.iter().map(|issuer| &issuer.settings);
            all.any(|it| it.usage == usage && self.is_own_url(&it.audience, paths) && test(it))
        })
    }

    /// Whether `url` is one of these paths on the SSO listener. Clients may add a slash.
    fn is_own_url(&self, url: &str, paths: &[&str]) -> bool {
        let url = url.strip_suffix('/').unwrap_or(url);
        paths.iter().any(|path| self.broker.url(path) == url)
    }

    /// Whether a new sign-in can be bound to a key.
    fn offers_dpop(&self) -> bool {
        let sso = &self.broker.sso;
        sso.dpop || sso.require_dpop
    }

    /// Adds what RFC 9449 and RFC 9728 say about proofs of possession to a metadata document.
    fn with_dpop(&self, mut document: Value) -> Value {
        if let Some(members) = document.as_object_mut()
            && self.offers_dpop()
        {
            members.insert("dpop_signing_alg_values_supported".into(), json!(dpop::ALGORITHMS));
            if members.contains_key("resource") {
                let is_required = self.broker.sso.require_dpop;
                members.insert("dpop_bound_access_tokens_required".into(), is_required.into());
            }
        }
        document
    }

    /// The protected resource metadata (RFC 9728). The name is echoed as the client wrote it,
    /// because the client compares the two.
    fn resource(&self, path: &str, server: Option<&str>) -> Value {
        let scopes = server.map(|name| json!(scopes(name.trim_end_matches('/'))));
        self.with_dpop(json!({
            "resource": self.broker.url(path),
            "authorization_servers": [self.broker.url("")],
            "scopes_supported": scopes.unwrap_or_else(|| json!([SCOPE])),
            "bearer_methods_supported": ["header"],
        }))
    }
}

fn only_post() -> Response<Bytes> {
    let status = StatusCode::METHOD_NOT_ALLOWED;
    let mut response = Rejected::new(status, "invalid_request", "use the POST method").as_json();
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    response
}
