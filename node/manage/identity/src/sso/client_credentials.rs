//! MCP's client credentials extension: a client that an administrator has registered as a trusted
//! issuer exchanges a signed assertion for an access token to its grant.

use std::time::Duration;

use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use tollbook_base::times::after;
use tollbook_gate::listen::ALL_SERVERS;
use tollbook_state::command::{GrantId, IssuerProof, SenderCommand, ServerId};
use tollbook_state::{Micros, State};
use tollbook_tokens::client_token::ClientToken;

use super::clients::invalid;
use super::rejected::{Rejected, json};
use super::{AuthorizationServer, SsoRouteResult, scopes, servers_in_scope};
use crate::oauth::store::is_applied;
use tollbook_oauth::error::OAuthError;
use tollbook_oauth::form::Parameters;
use tollbook_oauth::random::random_text;

/// The lifetime of an access token, unless `sso.access_max` or the grant's is shorter.
const ACCESS_FOR: Duration = Duration::from_mins(15);

fn unauthorized(why: &str) -> Rejected {
    Rejected::bad("unauthorized_client", why)
}

/// When the grant expires, if it is active and has this server.
fn check_grant(
    state: &State,
    id: GrantId,
    server: ServerId,
    now: Micros,
) -> Result<Option<Micros>, Rejected> {
    let grant = state.grants.get(&id).filter(|grant| {
        grant.not_before.is_none_or(|from| from <= now)
            && grant.expires.is_none_or(|expires| now < expires)
    });
    let grant = grant.ok_or_else(|| {
        unauthorized("the client's grant is not active; see `tollbook grant show`")
    })?;
    let mut parts = state.parts_of(grant);
    if [ServerId::ALL, grant.server].contains(&server) || parts.any(|(_, it)| it.server == server) {
        return Ok(grant.expires);
    }
    Err(Rejected::bad(
        "invalid_target",
        "the client's grant does not have this server; see `tollbook grant show`",
    ))
}

impl AuthorizationServer {
    pub(super) async fn client_credentials(
        &self,
        form: &Parameters,
        headers: &HeaderMap,
    ) -> SsoRouteResult {
        let client = self.asserted_client(form, headers).await?.ok_or_else(|| {
            invalid(
                "send a `client_assertion` (`private_key_jwt`); client secrets are not accepted",
            )
        })?;
        let trusted = client.trusted.and_then(|it| Some((it.grant?, it.proof)));
        let (grant, proof) = trusted.ok_or_else(|| {
            unauthorized("no issuer's rule gives this client a grant; see `tollbook issuer list`")
        })?;
        let key = self.proven_key(headers, None).await?;
        let server = self.requested_server(form)?.unwrap_or(ServerId::ALL);
        let store = &self.broker.store;
        let now = self.broker.store.now();
        let expires = store.replica.read(|state| check_grant(state, grant, server, now))?;
        let until = after(now, ACCESS_FOR.min(self.broker.sso.access_max));
        let until = expires.map_or(until, |expires| expires.min(until));
        let token = ClientToken {
            secret: random_text(),
            proof: IssuerProof { until, ..proof },
            grant,
            server: Some(server).filter(|server| *server != ServerId::ALL),
            key,
        };
        let signed = self.client_tokens.sign(&token);
        let (text, entry) = signed.ok_or(OAuthError::Changed)?;
        if !is_applied(&store.commit(SenderCommand::UseProof(entry)).await?)? {
            return Err(OAuthError::Changed.into());
        }
        // The next request may reach any node.
        self.probe.wait_until_applied().await;
        let response = self.access_response(&text, token.key.is_some(), server, until);
        Ok(json(StatusCode::OK, &response))
    }

    /// The server that a token request names in `resource`, or else in `scope`.
    pub(super) fn requested_server(&self, form: &Parameters) -> Result<Option<ServerId>, Rejected> {
        if let Some((server, _)) = self.resource_server(form)? {
            return Ok(Some(server));
        }
        let named = Vec::from_iter(form.all("scope").flat_map(servers_in_scope));
        let server = match named.as_slice() {
            [] => return Ok(self.asks_for_all(form).then_some(ServerId::ALL)),
            [ALL_SERVERS] => Some(ServerId::ALL),
            [name] => self.server_id(name),
            _ => None,
        };
        let why = "`scope` must name one server of this gateway as `mcp:NAME`, or all as `mcp:*`";
        server.map(Some).ok_or_else(|| Rejected::bad("invalid_scope", why))
    }

    /// A token response without a refresh token. `is_bound` is true for a `DPoP` token.
    pub(super) fn access_response(
        &self,
        token: &str,
        is_bound: bool,
        server: ServerId,
        until: Micros,
    ) -> Value {
        let name = self.broker.server_name(&server);
        let path = match server {
            ServerId::ALL => "/mcp".to_owned(),
            _ => format!("/mcp/{name}"),
        };
        json!({
            "access_token": token,
            "token_type": if is_bound { "DPoP" } else { "Bearer" },
            "expires_in": until.0.saturating_sub(self.broker.store.now().0).div_ceil(1_000_000),
            "scope": scopes(&name).join(" "),
            "resource": self.broker.url(&path),
        })
    }
}
