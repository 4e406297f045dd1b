//! `/api/v1/servers/NAME/oauth`: connects and disconnects upstream OAuth for a server.
//!
//! The node talks to the issuer. The administrator's machine sees only a URL and an authorization
//! code, which is useless without the PKCE verifier that stays on the node.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;
use parking_lot::Mutex;

use tollbook_api::{BrowserAnswer, ConnectBegun, Disconnected};
use tollbook_base::clock::Moment;
use tollbook_control::vault::new_id;
use tollbook_identity::oauth::store::TokenSlot;
use tollbook_oauth::client::{AuthorizationAttempt, IssuerClient, Tokens};
use tollbook_oauth::connector::{ConnectOptions, KnownClients, discover};
use tollbook_oauth::error::OAuthError;
use tollbook_oauth::form::Parameters;
use tollbook_state::command::{Connector, OAuthCommand, ServerId};
use tollbook_state::{CommandResult, Server, client_secret, server_tokens};
use tollbook_upstream::routes::Route;
use tollbook_upstream::secret::{Reference, given};

use super::operations::{find, oauth_target};
use super::{handlers, hooks};
use crate::AdminContext;
use crate::change::keys::KeysNeeded;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError, SecretExposure};
use crate::web::respond::{self, JsonBody};

/// The timeout for all requests of OAuth discovery together.
const DISCOVERED_WITHIN: Duration = Duration::from_secs(40);
/// The timeout for the authorization response from the browser.
const ANSWERED_WITHIN: Duration = Duration::from_mins(10);
/// The maximum number of pending authorizations. The oldest is evicted.
const WAITING_MAX: usize = 64;

/// Pending authorizations. They exist only in this node's memory, so each `state` is valid once.
pub(crate) type PendingAuthorizations = Mutex<VecDeque<PendingUpstreamAuthorization>>;

#[derive(Debug)]
pub(crate) struct PendingUpstreamAuthorization {
    server: Server,
    client: IssuerClient,
    attempt: AuthorizationAttempt,
    until: Moment,
}

async fn server(context: &AdminContext, name: &str) -> Result<Server, AdminApiError> {
    respond::catch_up(context).await?;
    context.replica.read(|state| {
        let server = find(state, name)?;
        hooks::refuse(state, server.id, hooks::NO_OAUTH)?;
        Ok(server.clone())
    })
}

pub(crate) async fn begin(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    JsonBody(mut options): JsonBody<ConnectOptions>,
) -> Result<Response, AdminApiError> {
    let server = server(&context, &name).await?;
    let broker = &context.broker;
    let each_owner = options.each_owner;
    let target = oauth_target(Route::new(&server.upstream).map_err(AdminApiError::ServerInvalid)?)?;
    if server.upstream.exposes_credentials(true) && server.upstream.plain_http().is_none() {
        return Err(SecretExposure::PlainHttp.into());
    }
    if each_owner {
        broker.sso.url.as_ref().ok_or(AdminApiError::SsoOff)?;
        broker.provider()?;
        options.redirect = broker.url("/connected");
    }

    if let Some(secret) = &mut options.client_secret {
        let plain = given(secret.as_bytes(), &Reference::Stored("client-secret".to_owned()));
        *secret =
            String::from_utf8_lossy(plain.map_err(AdminApiError::CredentialValue)?.as_bytes())
                .into_owned();
    }
    let found = Box::pin(discover(&broker.fetcher, &target, options, known(&context, server.id)));
    let client =
        tokio::time::timeout(DISCOVERED_WITHIN, found).await.map_err(|_| OAuthError::Late)??;
    // Create the keys before the browser flow starts, so that a failure does not waste the consent.
    submit::create_keys(&context, &admin, KeysNeeded::VAULT).await?;
    let begun = if each_owner {
        store(&context, &admin, &server, &client, None).await?;
        ConnectBegun { address: broker.url("/connect/") + &server.name, state: None }
    } else if client.settings.client_credentials {
        let tokens = client.own_tokens().await?;
        store(&context, &admin, &server, &client, Some(&tokens)).await?;
        ConnectBegun { address: String::new(), state: None }
    } else {
        await_browser(&context, server, client)?
    };
    respond::object(StatusCode::OK, &begun, None)
}

fn await_browser(
    context: &AdminContext,
    server: Server,
    client: IssuerClient,
) -> Result<ConnectBegun, OAuthError> {
    let attempt = AuthorizationAttempt::draw();
    let until = context.identity.clock.moment().after(ANSWERED_WITHIN);
    let begun =
        ConnectBegun { address: client.address(&attempt)?, state: Some(attempt.state.clone()) };
    let mut waiting = context.connecting.lock();
    waiting.truncate(WAITING_MAX - 1);
    waiting.push_front(PendingUpstreamAuthorization { server, client, attempt, until });
    Ok(begun)
}

fn known(context: &AdminContext, server: ServerId) -> KnownClients {
    let all: Vec<ServerId> =
        context.replica.read(|state| state.connectors.iter().map(|one| one.server).collect());
    let client = |server: &ServerId| Some(context.broker.server_client(server).ok()?.0);
    let name = server_tokens(&server);
    KnownClients {
        own: client(&server),
        has_users: context
            .replica
            .read(|state| state.credentials.named(&name).any(|tokens| tokens.owner.is_some())),
        others: all.iter().filter_map(client).collect(),
    }
}

pub(crate) async fn finish(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    JsonBody(answer): JsonBody<BrowserAnswer>,
) -> Result<Response, AdminApiError> {
    let id = server(&context, &name).await?.id;
    let now = context.identity.clock.moment();
    let wrong = |what| OAuthError::Answer { what };
    let answer = Parameters::parse(answer.query.as_bytes())
        .ok_or_else(|| wrong("has a duplicate parameter"))?;
    let found = {
        let mut waiting = context.connecting.lock();
        waiting.retain(|one| now < one.until);
        let at = waiting
            .iter()
            .position(|one| one.server.id == id && answer.get("state") == Some(&one.attempt.state));
        at.and_then(|at| waiting.remove(at))
    };
    let mut begun =
        found.ok_or_else(|| wrong("has a `state` that is wrong, already used or expired"))?;
    let tokens = begun.client.redeem(&begun.attempt, &answer).await?;
    let expiry = &mut begun.client.settings.expiry;
    *expiry = tokens.final_expiry().or(*expiry);
    store(&context, &admin, &begun.server, &begun.client, Some(&tokens)).await?;
    handlers::show(State(context), Path(name)).await
}

/// Stores the connection. Without `tokens`, each user connects their own account.
async fn store(
    context: &AdminContext,
    admin: &Actor,
    server: &Server,
    client: &IssuerClient,
    tokens: Option<&Tokens>,
) -> Result<(), AdminApiError> {
    let store = &context.broker.store;
    let settings = &client.settings;
    let mut connector = Connector {
        server: server.id,
        id: new_id().map_err(OAuthError::from)?.0,
        each_owner: tokens.is_none(),
        url: server.upstream.url().unwrap_or_default().to_owned(),
        settings: serde_json::to_string(settings).unwrap_or_default(),
    };
    // Users keep their tokens if only the client secret or the scopes change.
    if let Ok((before, old)) = context.broker.server_client(&server.id)
        && (old.each_owner, &old.url) == (connector.each_owner, &connector.url)
        && before.settings.has_issuer_of(settings)
        && before.settings.client_id == settings.client_id
    {
        connector.id = old.id;
    }
    let put = || -> Result<_, OAuthError> {
        let mut credentials = Vec::new();
        if let Some(secret) = &client.secret {
            let name = client_secret(&server.id);
            let secret = secret.secret().as_bytes();
            credentials.push(context.vault.seal(&admin.0, &name, None, secret, None)?);
        }
        if let Some(tokens) = tokens {
            credentials.push(store.seal(&TokenSlot::Server(server.id, None), tokens, None)?);
        }
        Ok(OAuthCommand::ConnectorPut {
            actor: admin.0.clone(),
            connector: connector.clone(),
            credentials,
        })
    };
    let title = format!("connect upstream OAuth for {}", server.name);
    submit::unless_approval_is_needed(context, admin, title, &[put()?.into()]).await?;
    store.apply(put).await?;
    context.probe.wait_until_applied().await;
    Ok(())
}

pub(crate) async fn disconnect(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    let server = server(&context, &name).await?.id;
    let tokens = context.broker.tokens_of_server(server);
    let remove = OAuthCommand::ConnectorRemove { actor: admin.0, server };
    let result = context.replica.commit(&remove.into()).await?;
    if result == CommandResult::NotFound {
        return Err(AdminApiError::OAuthUnknown);
    }
    problem::recorded(result)?;
    context.probe.wait_until_applied().await;
    let ended =
        Disconnected { deleted: tokens.len(), not_revoked: context.broker.revoke(tokens).await };
    respond::object(StatusCode::OK, &ended, None)
}
