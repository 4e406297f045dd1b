//! The authorization endpoint: validates a client's request and asks for the user's consent.
//!
//! The identity provider sees only the gateway as its client, and would remember one consent for
//! all MCP clients. So the gateway asks first, every time.

use std::collections::BTreeSet;

use http::{HeaderMap, StatusCode};
use url::Url;

use tollbook_gate::inbound::is_aggregate_path;
use tollbook_gate::listen::ALL_SERVERS;
use tollbook_state::command::ServerId;

use super::client_auth::sign_in_hash;
use super::clients::is_loopback;
use super::flow::{BuiltinClient, Flow, FlowStep, WaitingClient, lost};
use super::proofs::bound_challenge;
use super::rejected::Rejected;
use super::{AuthorizationServer, HOOKS, SsoRouteResult, page, servers_in_scope};
use tollbook_oauth::client::AuthorizationAttempt;
use tollbook_oauth::form::Parameters;

/// A placeholder until the user has chosen a server. No server has this ID.
const NO_SERVER: ServerId = ServerId([0; 16]);
/// What the consent page calls the choice of all servers. No server's name has a space.
const EVERY_SERVER: &str = "all of your servers";
/// Characters of a SHA-256 in base64url.
const CHALLENGE_CHARS: usize = 43;

impl AuthorizationServer {
    /// Errors are shown as a page, not redirected, until the client and its redirect URI are
    /// validated.
    pub(super) async fn authorize(
        &self,
        asked: &Parameters,
        headers: &HeaderMap,
    ) -> SsoRouteResult {
        let provider = self.broker.provider()?;
        let id = asked.get("client_id").unwrap_or_default();
        let known = match id {
            "console" => return self.authorize_own(BuiltinClient::Console, asked, headers),
            "login" => return self.authorize_own(BuiltinClient::Login, asked, headers),
            "my-access" => return self.authorize_own(BuiltinClient::Access, asked, headers),
            _ => self.client(id, &provider).await?,
        };
        let client = WaitingClient {
            id: sign_in_hash(id, known.keys.is_some()),
            name: known.name(),
            redirect: known.redirect(asked.get("redirect_uri"), &provider.rules)?,
            state: asked.get("state").map(str::to_owned),
            // Some clients include the base64 padding.
            challenge: asked
                .get("code_challenge")
                .unwrap_or_default()
                .trim_end_matches('=')
                .to_owned(),
        };
        let page = self.ask_consent(&client, asked, headers);
        Ok(page.unwrap_or_else(|rejected| self.refuse(&client, &rejected)))
    }

    fn ask_consent(
        &self,
        client: &WaitingClient,
        asked: &Parameters,
        headers: &HeaderMap,
    ) -> SsoRouteResult {
        if asked.get("response_type") != Some("code") {
            return Err(Rejected::bad(
                "unsupported_response_type",
                "`response_type` must be `code`",
            ));
        }
        if asked.get("code_challenge_method") != Some("S256")
            || client.challenge.len() != CHALLENGE_CHARS
        {
            return Err(Rejected::request("PKCE with `S256` is required"));
        }
        let mut waiting = client.clone();
        if let Some(key) = asked.get("dpop_jkt")
            && self.offers_dpop()
        {
            waiting.challenge = bound_challenge(&client.challenge, key.trim_end_matches('='));
        }
        let choices = self.servers_meant(asked)?;
        let only = if choices.len() == 1 { choices.first() } else { None };
        let to = &client.redirect;
        let place = match (to.scheme(), to.host_str()) {
            _ if is_loopback(to) => "an application on this computer".to_owned(),
            ("https", Some(host)) => host.to_owned(),
            (scheme, host) => format!("{scheme}://{}", host.unwrap_or_default()),
        };
        let flow = Flow {
            step: FlowStep::Consent,
            attempt: AuthorizationAttempt::draw(),
            server: only.and_then(|name| self.chosen_id(name)).unwrap_or(NO_SERVER),
            client: Some(waiting),
            own: None,
        };
        let mut facts =
            vec![("Client name (unverified)", &*client.name), ("Access goes to", &place)];
        let document = asked.get("client_id").and_then(|id| Url::parse(id).ok());
        let publisher = document.as_ref().and_then(Url::host_str);
        facts.extend(publisher.map(|host| ("Client published by", host)));
        facts.extend(only.map(|name| ("Server", &**name)));
        let title = format!(
            "Allow a client to use {} on your behalf?",
            only.map_or("a server", |name| name)
        );
        let choices = if only.is_none() { Vec::from_iter(&choices) } else { Vec::new() };
        self.begin(
            &flow,
            headers,
            page::consent(&title, &facts, &choices, &flow.attempt.state, &self.prefix()),
        )
    }

    /// The servers that a request may mean, at least one: the one in `resource`, else the one in
    /// `scope`, else all that the rules give access to.
    fn servers_meant(&self, asked: &Parameters) -> Result<BTreeSet<String>, Rejected> {
        if self.asks_for_hooks(asked) {
            return self.hooks_servers();
        }
        if let Some((_, name)) = self.resource_server(asked)? {
            return Ok([name].into());
        }
        let named = asked.all("scope").flat_map(servers_in_scope);
        let existing = |names: &mut dyn Iterator<Item = &str>| -> BTreeSet<String> {
            let names = names.filter(|name| self.server_id(name).is_some());
            names.map(str::to_owned).collect()
        };
        let own = |name: &&str| *name != ALL_SERVERS;
        let named: Vec<&str> = named.collect();
        let mut found = existing(&mut named.iter().copied().filter(own));
        let offers_all = self.server_id(EVERY_SERVER).is_some();
        if found.is_empty()
            && offers_all
            && (named.contains(&ALL_SERVERS) || self.asks_for_all(asked))
        {
            return Ok([EVERY_SERVER.to_owned()].into());
        }
        if found.is_empty() {
            let provider = self.broker.provider()?;
            found = existing(&mut provider.rules.grants.iter().map(|rule| &*rule.server));
            if found.len() > 1 && offers_all {
                found.insert(EVERY_SERVER.to_owned());
            }
        }
        if found.is_empty() {
            return Err(Rejected::denied("no rule gives access to a server; ask an administrator"));
        }
        Ok(found)
    }

    pub(super) fn asks_for_hooks(&self, asked: &Parameters) -> bool {
        asked.get("resource") == Some(&self.broker.url(HOOKS))
    }

    /// The hooks servers that the rules give access to, at least one.
    fn hooks_servers(&self) -> Result<BTreeSet<String>, Rejected> {
        let provider = self.broker.provider()?;
        let names = provider.rules.grants.iter().map(|rule| rule.server.clone());
        let found = BTreeSet::from_iter(names.filter(|name| self.hooks_server_id(name).is_some()));
        if found.is_empty() {
            return Err(Rejected::denied(
                "no rule gives access to a hooks server; ask an administrator",
            ));
        }
        Ok(found)
    }

    pub(super) fn hooks_server_id(&self, name: &str) -> Option<ServerId> {
        self.broker.store.replica.read(|state| {
            let server = state.servers.by_name(name)?;

            server.upstream.is_hooks().then_some(server.id)
        })
    }

    /// The server that a consent page names.
    fn chosen_id(&self, name: &str) -> Option<ServerId> {
        self.server_id(name).or_else(|| self.hooks_server_id(name))
    }

    /// The server that `resource` (RFC 8707) names, and its name. `None` if there is no `resource`,
    /// or it names only the gateway.
    pub(super) fn resource_server(
        &self,
        asked: &Parameters,
    ) -> Result<Option<(ServerId, String)>, Rejected> {
        let wrong = || {
            let example = self.broker.url("/mcp/NAME");
            let why = format!("`resource` must be one server of this gateway, such as `{example}`");
            Rejected::bad("invalid_target", &why)
        };
        let mut found = None;
        for resource in asked.all("resource") {
            let server = self.resource_named(resource).ok_or_else(wrong)?;
            if !server.1.is_empty() && *found.get_or_insert_with(|| server.clone()) != server {
                return Err(wrong());
            }
        }
        Ok(found)
    }

    /// The server with this URL, and its name. The gateway itself is all servers, without a name.
    pub(super) fn resource_named(&self, resource: &str) -> Option<(ServerId, String)> {
        let mut url = Url::parse(resource).ok()?;
        url.set_query(None);
        url.set_fragment(None);
        let text = url.as_str().trim_end_matches('/');
        if text == self.broker.url("") || text == self.broker.origin() || self.is_for_all(text) {
            return Some((ServerId::ALL, String::new()));
        }
        let name = text.strip_prefix(&self.broker.url("/mcp/"))?;
        Some((self.server_id(name)?, name.to_owned()))
    }

    fn is_for_all(&self, resource: &str) -> bool {
        let path = resource.strip_prefix(&self.broker.url(""));
        path.is_some_and(is_aggregate_path)
    }

    pub(super) fn asks_for_all(&self, asked: &Parameters) -> bool {
        asked.all("resource").any(|it| self.is_for_all(it))
    }

    pub(super) fn server_id(&self, name: &str) -> Option<ServerId> {
        self.broker.store.replica.read(|state| match name {
            EVERY_SERVER => Some(ServerId::ALL),
            _ => Some(state.servers.by_name(name).filter(|it| !it.upstream.is_hooks())?.id),
        })
    }

    /// Starts a flow without a client, in which a user lets the gateway call a server on their
    /// behalf.
    pub(super) fn connect(&self, name: &str, headers: &HeaderMap) -> SsoRouteResult {
        self.broker.provider()?;
        let unknown =
            || Rejected::new(StatusCode::NOT_FOUND, "not_found", "this gateway has no such server");
        let flow = Flow {
            step: FlowStep::Consent,
            attempt: AuthorizationAttempt::draw(),
            server: self.server_id(name).ok_or_else(unknown)?,
            client: None,
            own: None,
        };
        let facts = [("Access goes to", "this gateway, for your calls"), ("Server", name)];
        let title = format!("Connect your account at {name}?");
        self.begin(
            &flow,
            headers,
            page::consent(&title, &facts, &[], &flow.attempt.state, &self.prefix()),
        )
    }

    /// Handles the consent form. Another site cannot forge it, because it does not know a `state`
    /// for which this browser has a cookie.
    pub(super) async fn consented(&self, form: &Parameters, headers: &HeaderMap) -> SsoRouteResult {
        let flow = self.flow(form, headers)?;
        let FlowStep::Consent = flow.step else {
            return Err(lost());
        };
        let next = match form.get("decision") {
            Some("continue") => self.send_to_provider(&flow, form).await,
            Some(_) | None => Err(Rejected::denied("the sign-in was cancelled")),
        };
        Ok(self.leave(&flow, next))
    }

    async fn send_to_provider(&self, flow: &Flow, form: &Parameters) -> SsoRouteResult {
        let provider = self.broker.provider()?;
        let client = self.broker.provider_client(&provider).await?;
        let mut next = flow.next(FlowStep::Provider(provider.rules.provider.issuer.clone()));
        if flow.server == NO_SERVER && flow.own.is_none() {
            let chosen = form.get("server").and_then(|name| self.chosen_id(name));
            next.server = chosen.ok_or_else(|| Rejected::request("no server was chosen"))?;
        }
        self.remember(&next, page::redirect(&client.address(&next.attempt)?))
    }
}
