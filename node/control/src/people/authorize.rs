//! The beginning of a sign-in: a client's request, and the person's consent.
//!
//! The provider knows the gate alone and would remember a consent for all clients at once. So the
//! gate asks first, every time.

use http::{HeaderMap, StatusCode};
use sha2::{Digest as _, Sha256};
use url::Url;

use tollbook_state::command::ServerId;

use super::clients::is_loopback;
use super::flow::{Flow, FlowStep, OwnPage, WaitingClient, lost};
use super::rejected::Rejected;
use super::{AuthorizationServer, Routed, page};
use crate::oauth::client::Attempt;
use crate::oauth::form::Parameters;

/// Characters of a SHA-256 in base64url.
const CHALLENGE_CHARS: usize = 43;

impl AuthorizationServer {
    /// Until client and address are known to belong together, a refusal is a page.
    pub(super) async fn authorize(&self, asked: &Parameters, headers: &HeaderMap) -> Routed {
        let provider = self.broker.provider()?;
        let id = asked.get("client_id").unwrap_or_default();
        let known = match id {
            "console" => return self.authorize_own(OwnPage::Console, asked, headers),
            "my-access" => return self.authorize_own(OwnPage::Access, asked, headers),
            _ => self.client(id, &provider).await?,
        };
        let redirect = known.redirect(asked.get("redirect_uri"), &provider.rules);
        let unknown = || Rejected::request("the client has not registered this redirect address");
        let client = WaitingClient {
            id: Sha256::digest(id).into(),
            name: known.name(),
            redirect: redirect.ok_or_else(unknown)?,
            state: asked.get("state").map(str::to_owned),
            challenge: asked.get("code_challenge").unwrap_or_default().to_owned(),
        };
        let page = self.ask_consent(&client, asked, headers);
        Ok(page.unwrap_or_else(|rejected| self.refuse(&client, &rejected)))
    }

    fn ask_consent(
        &self,
        client: &WaitingClient,
        asked: &Parameters,
        headers: &HeaderMap,
    ) -> Routed {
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
        let (server, name) = self.resource_server(asked.get("resource").unwrap_or_default())?;
        let to = &client.redirect;
        let place = match (to.scheme(), to.host_str()) {
            _ if is_loopback(to) => "a program on this computer".to_owned(),
            ("https", Some(host)) => host.to_owned(),
            (scheme, host) => format!("{scheme}://{}", host.unwrap_or_default()),
        };
        let flow = Flow {
            step: FlowStep::Consent,
            attempt: Attempt::draw(),
            server,
            client: Some(client.clone()),
            own: None,
        };
        let facts = [
            ("It calls itself", &*client.name),
            ("Access goes to", &place),
            ("Server", &name),
        ];
        let title = format!("Let a client use {name} in your name?");
        self.begin(
            &flow,
            headers,
            page::consent(&title, &facts, &flow.attempt.state),
        )
    }

    /// The server that a `resource` (RFC 8707) names, and its name.
    pub(super) fn resource_server(&self, resource: &str) -> Result<(ServerId, String), Rejected> {
        let before = self.broker.url("/mcp/");
        let found = Url::parse(resource).ok().and_then(|url| {
            let name = url.as_str().strip_prefix(&before)?;
            let name = name.strip_suffix('/').unwrap_or(name);
            Some((self.server_id(name)?, name.to_owned()))
        });
        found.ok_or_else(|| {
            Rejected::bad(
                "invalid_target",
                &format!("`resource` must be a server of this gate, as `{before}NAME`"),
            )
        })
    }

    fn server_id(&self, name: &str) -> Option<ServerId> {
        self.broker
            .store
            .replica
            .read(|state| Some(state.server_by_name(name)?.id))
    }

    /// A person comes without a client, to let the gate call a server in their name.
    pub(super) fn connect(&self, name: &str, headers: &HeaderMap) -> Routed {
        self.broker.provider()?;
        let unknown = || {
            Rejected::new(
                StatusCode::NOT_FOUND,
                "not_found",
                "this gate has no such server",
            )
        };
        let flow = Flow {
            step: FlowStep::Consent,
            attempt: Attempt::draw(),
            server: self.server_id(name).ok_or_else(unknown)?,
            client: None,
            own: None,
        };
        let facts = [
            ("Access goes to", "this gate, for your calls"),
            ("Server", name),
        ];
        let title = format!("Connect your account at {name}?");
        self.begin(
            &flow,
            headers,
            page::consent(&title, &facts, &flow.attempt.state),
        )
    }

    /// The form of the consent page. Another site knows no `state` that this browser has a cookie
    /// for, so it cannot send it.
    pub(super) async fn consented(&self, form: &Parameters, headers: &HeaderMap) -> Routed {
        let flow = self.flow(form, headers)?;
        let FlowStep::Consent = flow.step else {
            return Err(lost());
        };
        let next = match form.get("decision") {
            Some("continue") => self.send_to_provider(&flow).await,
            Some(_) | None => Err(Rejected::denied("the sign-in was cancelled")),
        };
        Ok(self.leave(&flow, next))
    }

    async fn send_to_provider(&self, flow: &Flow) -> Routed {
        let provider = self.broker.provider()?;
        let client = self.broker.provider_client(&provider).await?;
        let next = flow.next(FlowStep::Provider(provider.rules.provider.issuer.clone()));
        self.remember(&next, page::redirect(&client.address(&next.attempt)?))
    }
}
