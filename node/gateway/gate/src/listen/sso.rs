//! The SSO listener. It serves MCP by server name, and hooks, through the same steps as any other
//! call. It delegates the sign-in routes to a handler outside this crate.
//!
//! It has its own origin because many clients ignore a static token once they discover OAuth.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use hyper::body::Incoming;
use uuid::Uuid;

use tollbook_state::Micros;

use super::cors;
use crate::answer::refusal::{self, RequesterInfo};
use crate::answer::reply::{AnswerBody, Reply};
use crate::gateway::Gateway;
use crate::inbound::{RequestPath, SsoRequest, check_head, check_host, last_segment};
use crate::sender::{SenderFault, VerifiedProof};

/// Stands for all servers in the scope `mcp:NAME`.
pub const ALL_SERVERS: &str = "*";

/// Handles all non-MCP requests. It runs to completion even if the client disconnects.
pub type Routes = Box<dyn Fn(Parts, Incoming) -> BoxFuture<'static, Response<Bytes>> + Send + Sync>;

/// Verifies the proof of possession in a request with this method and URL, and perhaps this access
/// token.
pub type ProofCheck =
    fn(&HeaderMap, &Method, &str, Option<&str>, Micros) -> Result<VerifiedProof, SenderFault>;

/// The settings and handlers that the SSO listener has in addition to the MCP listener's.
pub struct SsoEndpoint {
    /// The listener's public URL, possibly with a path, and without a trailing slash.
    pub url: String,
    /// The authorization server.
    pub routes: Routes,
    pub check_proof: ProofCheck,
    /// Whether an access token without such a proof is rejected.
    pub requires_proof: bool,
}

impl fmt::Debug for SsoEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeopleDoor({})", self.url)
    }
}

impl SsoEndpoint {
    pub(super) async fn answer(
        &self,
        gateway: &Arc<Gateway>,
        mut request: Request<Incoming>,
        source: Option<IpAddr>,
    ) -> Response<AnswerBody> {
        if let Some(local) = self.without_prefix(request.uri()) {
            *request.uri_mut() = local;
        }
        let uri = request.uri().clone();
        let name = match RequestPath::parse(uri.path()) {
            RequestPath::Ready => return super::ready(gateway, request.method()).into(),
            RequestPath::OAuth | RequestPath::Keys | RequestPath::Unknown => {
                return self.sign_in(gateway, request).await.into();
            }
            // The response to a hook is never a 401, so it needs no name for a challenge.
            RequestPath::Aggregate(_) | RequestPath::Hook(_) => ALL_SERVERS,
            RequestPath::Server(_) | RequestPath::Named => {
                let name = last_segment(uri.path()).unwrap_or_default();
                let server = gateway.replica.read(|state| Some(state.servers.by_name(name)?.id.0));
                // No server has the nil UUID, so an unauthenticated client cannot probe for names.
                let path = format!("/mcp/{}", Uuid::from_bytes(server.unwrap_or_default()));
                let mut parts = uri.clone().into_parts();
                parts.path_and_query = path.parse().ok();
                *request.uri_mut() = Uri::from_parts(parts).unwrap_or_default();
                name
            }
        };
        let proof = self.proof(&request, uri.path(), gateway.replica.now());
        request.extensions_mut().insert(SsoRequest(proof));
        let has_token = request.headers().contains_key(AUTHORIZATION);
        let mut response = super::answer(gateway, request, source).await;
        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(challenge) = self.challenge(uri.path(), name, has_token)
        {
            // Clients look for the metadata in the first challenge.
            let headers = response.headers_mut();
            let own = headers.insert(WWW_AUTHENTICATE, challenge);
            let own = own.filter(|own| own.as_bytes().starts_with(b"DPoP"));
            let offer = self.requires_proof.then(|| HeaderValue::from_static("DPoP"));
            if let Some(of_proof) = own.or(offer) {
                headers.append(WWW_AUTHENTICATE, of_proof);
            }
        }
        response
    }

    /// The verified proof of a request whose token has the scheme `DPoP`.
    fn proof(
        &self,
        request: &Request<Incoming>,
        path: &str,
        now: Micros,
    ) -> Result<Option<VerifiedProof>, SenderFault> {
        let value = request.headers().get(AUTHORIZATION);
        match value.and_then(|value| value.to_str().ok()?.split_once(' ')) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("dpop") => {
                let url = format!("{}{path}", self.url);
                (self.check_proof)(
                    request.headers(),
                    request.method(),
                    &url,
                    Some(token.trim()),
                    now,
                )
                .map(Some)
            }
            Some(_) if self.requires_proof => Err(SenderFault::ProofMissing),
            Some(_) | None => Ok(None),
        }
    }

    /// Strips the public URL's path from the request's URI. A reverse proxy may remove that prefix
    /// or leave it. `None` if the request does not have it.
    fn without_prefix(&self, uri: &Uri) -> Option<Uri> {
        let prefix = self.url.get(self.url.match_indices('/').nth(2)?.0..)?;
        let whole = uri.path_and_query()?.as_str();
        // In a well-known URI, the prefix follows the document's name (RFC 8414, section 3.1).
        let at = match whole.strip_prefix("/.well-known/") {
            Some(rest) => whole.len() - rest.len() + rest.find('/')?,
            None => 0,
        };
        let (before, rest) = whole.split_at(at);
        let rest = rest.strip_prefix(prefix)?;
        if !rest.is_empty() && !rest.starts_with(['/', '?']) {
            return None;
        }
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = Some(format!("{before}{rest}").parse().ok()?);
        Uri::from_parts(parts).ok()
    }

    /// Tells a client where to sign in (RFC 9728, section 5.1).
    fn challenge(&self, path: &str, name: &str, has_token: bool) -> Option<HeaderValue> {
        if path.contains(['"', '\\']) {
            return None;
        }
        let metadata = format!("{}/.well-known/oauth-protected-resource{path}", self.url);
        let error = if has_token { r#", error="invalid_token""# } else { "" };
        // The second scope names the server for clients that send no `resource`.
        let scope = format!("mcp mcp:{name}");
        let challenge = format!(r#"Bearer resource_metadata="{metadata}", scope="{scope}"{error}"#);
        challenge.try_into().ok()
    }

    /// `Origin` is not checked here: the consent form sends `null`, and its cookie protects it.
    async fn sign_in(&self, gateway: &Gateway, request: Request<Incoming>) -> Reply {
        let (head, body) = request.into_parts();
        let page = cors::origin(&head.headers, &gateway.door.names());
        let checked = check_head(&head).and_then(|()| check_host(&head, &gateway.door.names()));
        let mut reply = if let Err(refusal) = checked {
            gateway.metrics.refused(&refusal);
            gateway.door.refused(&refusal, &head);
            refusal.reply(&RequesterInfo::UNREAD)
        } else if page.is_some() && cors::is_preflight(&head) {
            cors::answer(&head.headers)
        } else {
            let task = gateway.tasks.spawn_on((self.routes)(head, body), &gateway.places.elsewhere);
            match task.await.map(Response::into_parts) {
                Ok((head, body)) => {
                    Reply { status: head.status, headers: head.headers, body: body.into() }
                }
                Err(_panicked) => Reply::empty(StatusCode::INTERNAL_SERVER_ERROR),
            }
        };
        refusal::common_headers(&mut reply.headers);
        cors::show(&mut reply.headers, page);
        reply
    }
}
