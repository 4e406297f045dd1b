//! The state of a sign-in in progress. All of it is in an encrypted cookie named by the `state` of
//! the current step, so a response is valid only in the browser that began the sign-in.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, Response};
use serde::{Deserialize, Serialize};
use url::Url;

use tollbook_base::times::after;
use tollbook_state::command::{ServerId, SignInId, TokenHash};

use super::rejected::Rejected;
use super::{AuthorizationServer, SsoRouteResult, page};
use tollbook_oauth::client::AuthorizationAttempt;
use tollbook_oauth::form::Parameters;

/// The timeout for each step.
pub(super) const STEP_WITHIN: Duration = Duration::from_mins(10);
/// At this many cookies, a browser's oldest sign-ins are evicted. Clients begin several at once.
const OPEN_MAX: usize = 8;
/// Browsers drop a cookie of more than 4,096 bytes.
const COOKIE_BYTES_MAX: usize = 3900;
/// Cookies that one sign-in may be split into: hosted clients send a `state` of several kilobytes.
const PARTS_MAX: usize = 3;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Flow {
    pub(super) step: FlowStep,
    pub(super) attempt: AuthorizationAttempt,
    pub(super) server: ServerId,
    /// `None` if the user came to `/connect/SERVER`.
    pub(super) client: Option<WaitingClient>,
    /// Set for a built-in client. `server` is then unused.
    #[serde(default)]
    pub(super) own: Option<BuiltinClient>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum BuiltinClient {
    Access,
    Console,
    /// `tollbook login`.
    Login,
}

/// The current step of a sign-in.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum FlowStep {
    Consent,
    /// At the identity provider with this issuer name.
    Provider(String),
    /// At the identity provider, where a signed-in user authenticates again to confirm a call.
    Reauthenticate {
        issuer: String,
        user: String,
        /// In seconds since the Unix epoch.
        started: u64,
    },
    /// At the server's issuer. The user's name is in the replicated state under `ticket`, because a
    /// removed member still has the cookie key and could forge any name here.
    Issuer {
        ticket: SignInId,
        connector: [u8; 16],
    },
}

/// An MCP client's authorization request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct WaitingClient {
    /// Hash of its id.
    pub(super) id: [u8; 32],
    pub(super) name: String,
    pub(super) redirect: Url,
    pub(super) state: Option<String>,
    pub(super) challenge: String,
}

impl Flow {
    /// Binds a ticket to this step's cookie. No client's authorization code can have such a proof.
    pub(super) fn proof(&self) -> TokenHash {
        TokenHash(blake3::derive_key(
            "tollbook sign-in ticket 1",
            self.attempt.verifier.secret().as_bytes(),
        ))
    }

    /// The next step, with secrets of its own.
    pub(super) fn next(&self, step: FlowStep) -> Self {
        Self {
            step,
            attempt: AuthorizationAttempt::draw(),
            server: self.server,
            client: self.client.clone(),
            own: self.own,
        }
    }
}

fn part_name(state: &str, number: usize) -> String {
    match number {
        0 => state.to_owned(),
        _ => format!("{state}.{number}"),
    }
}

pub(super) fn lost() -> Rejected {
    Rejected::request("this sign-in has expired or was started in another browser; start it again")
}

impl AuthorizationServer {
    /// The cookies' name prefix and extra attribute. Browsers accept `__Host-` only over `https`.
    fn cookie_form(&self) -> (&'static str, &'static str) {
        if self.broker.url("").starts_with("https:") {
            ("__Host-tollbook-", "; Secure")
        } else {
            ("tollbook-", "")
        }
    }

    /// Sets the cookies of a step. A zero `life` removes them.
    fn set_cookies(
        &self,
        response: &mut Response<Bytes>,
        flow: &Flow,
        life: Duration,
    ) -> Option<()> {
        let until = after(self.broker.store.now(), life);
        let sealed = self.keys.seal(&serde_json::to_vec(&(until.0, flow)).ok()?)?;
        if sealed.len() > PARTS_MAX * COOKIE_BYTES_MAX {
            return None;
        }
        let (prefix, secure) = self.cookie_form();
        let life = life.as_secs();
        for (number, part) in sealed.as_bytes().chunks(COOKIE_BYTES_MAX).enumerate() {
            let name = part_name(&flow.attempt.state, number);
            let value = if life > 0 { str::from_utf8(part).unwrap_or_default() } else { "" };
            // With `Strict`, the cookie would be missing when the provider sends the browser back.
            let cookie = format!(
                "{prefix}{name}={value}; Max-Age={life}; Path=/; HttpOnly; SameSite=Lax{secure}"
            );
            response.headers_mut().append(SET_COOKIE, cookie.parse().ok()?);
        }
        Some(())
    }

    /// This browser's sign-ins in progress, newest first, each with the number of its cookies.
    fn flows(&self, headers: &HeaderMap) -> Vec<(Flow, usize)> {
        let now = self.broker.store.now();
        let (prefix, _) = self.cookie_form();
        let lines = headers.get_all(COOKIE).iter();
        let cookies: BTreeMap<&str, &str> = lines
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
            .filter_map(|cookie| str::from_utf8(cookie).ok()?.trim_ascii().strip_prefix(prefix))
            .filter_map(|cookie| cookie.split_once('='))
            .collect();
        let open = |state: &&str| {
            let parts = (0..PARTS_MAX).map_while(|number| cookies.get(&*part_name(state, number)));
            let parts: Vec<&str> = parts.copied().collect();
            let (until, flow): (u64, Flow) =
                serde_json::from_slice(&self.keys.open(&parts.concat())?).ok()?;
            (now.0 < until && flow.attempt.state == *state).then_some((until, (flow, parts.len())))
        };
        let mut flows: Vec<_> = cookies.keys().filter_map(open).collect();
        flows.sort_by_key(|(until, _)| *until);
        flows.into_iter().rev().map(|(_, flow)| flow).collect()
    }

    /// The sign-in that a response belongs to.
    pub(super) fn flow(&self, answer: &Parameters, headers: &HeaderMap) -> Result<Flow, Rejected> {
        self.flows(headers)
            .into_iter()
            .map(|(flow, _)| flow)
            .find(|flow| answer.get("state") == Some(&flow.attempt.state))
            .ok_or_else(lost)
    }

    /// Gives the browser the cookie for a step.
    pub(super) fn remember(&self, flow: &Flow, mut response: Response<Bytes>) -> SsoRouteResult {
        self.set_cookies(&mut response, flow, STEP_WITHIN).ok_or_else(|| {
            Rejected::request("`state` and `redirect_uri` together exceed 8,000 bytes")
        })?;
        Ok(response)
    }

    /// Like [`Self::remember`], for a first step. Also evicts the oldest sign-ins if there are too
    /// many.
    pub(super) fn begin(
        &self,
        flow: &Flow,
        headers: &HeaderMap,
        mut page: Response<Bytes>,
    ) -> SsoRouteResult {
        let mut cookies = 0;
        for (old, parts) in self.flows(headers) {
            cookies += parts;
            if cookies >= OPEN_MAX {
                self.set_cookies(&mut page, &old, Duration::ZERO);
            }
        }
        self.remember(flow, page)
    }

    /// Ends a step: removes its cookie, and reports a rejection to the waiting client, if there is
    /// one.
    pub(super) fn leave(&self, flow: &Flow, next: SsoRouteResult) -> Response<Bytes> {
        let mut response = next.unwrap_or_else(|rejected| match &flow.client {
            Some(client) => self.refuse(client, &rejected),
            None => rejected.as_page(),
        });
        self.set_cookies(&mut response, flow, Duration::ZERO);
        response
    }

    pub(super) fn refuse(&self, client: &WaitingClient, rejected: &Rejected) -> Response<Bytes> {
        // Log the reason, because many clients do not show it to their user.
        tracing::info!(client = client.name, reason = rejected.why, "a sign-in was rejected");
        self.send_back(client, &[("error", rejected.error), ("error_description", &rejected.why)])
    }

    /// Redirects the browser to the client, adding `state` and `iss` (RFC 9207) to the response.
    pub(super) fn send_back(
        &self,
        client: &WaitingClient,
        answer: &[(&str, &str)],
    ) -> Response<Bytes> {
        let mut to = client.redirect.clone();
        to.query_pairs_mut()
            .extend_pairs(answer)
            .extend_pairs(client.state.iter().map(|state| ("state", state)))
            .append_pair("iss", &self.broker.url(""));
        page::redirect(to.as_str())
    }
}
