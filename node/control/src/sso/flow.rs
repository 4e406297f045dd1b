//! The state of a sign-in in progress. All of it is in an encrypted cookie named by the `state` of
//! the current step, so a response is valid only in the browser that began the sign-in.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, Response};
use serde::{Deserialize, Serialize};
use url::Url;

use tollbook_state::command::{ServerId, SignInId, TokenHash};

use super::rejected::Rejected;
use super::{AuthorizationServer, Routed, page};
use crate::oauth::client::Attempt;
use crate::oauth::form::Parameters;
use crate::times::after;

/// For each step.
pub(super) const STEP_WITHIN: Duration = Duration::from_mins(10);
/// Cookies from which on a browser's oldest sign-ins make room: clients begin several at once.
const OPEN_MAX: usize = 8;
/// Browsers drop a cookie of more than 4,096 bytes.
const COOKIE_BYTES_MAX: usize = 3900;
/// Cookies that one sign-in may be split into: hosted clients send a `state` of several kilobytes.
const PARTS_MAX: usize = 3;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Flow {
    pub(super) step: FlowStep,
    pub(super) attempt: Attempt,
    pub(super) server: ServerId,
    /// None: the person came to `/connect/SERVER`.
    pub(super) client: Option<WaitingClient>,
    /// The client is a page of the gate's own, and `server` is none.
    #[serde(default)]
    pub(super) own: Option<OwnPage>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum OwnPage {
    Access,
    Console,
    /// `tollbook login`.
    Login,
}

/// Where the browser is.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum FlowStep {
    Consent,
    /// At the company's provider, which has this name.
    Provider(String),
    /// At the issuer of the server. Who has signed in stands in the state, under `ticket`: a
    /// removed member still has the key of cookies, and could write any name here.
    Issuer {
        ticket: SignInId,
        connector: [u8; 16],
    },
}

/// What an MCP client has asked for.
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
    /// What only this step's cookie can show for its ticket. No code of a client has such a proof.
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
            attempt: Attempt::draw(),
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
    /// How names of cookies begin, and what they end with. Browsers take `__Host-` by `https` only.
    fn cookie_form(&self) -> (&'static str, &'static str) {
        if self.broker.url("").starts_with("https:") {
            ("__Host-tollbook-", "; Secure")
        } else {
            ("tollbook-", "")
        }
    }

    /// Sets the cookies of a step. With no `life` they are removed.
    fn set_cookies(
        &self,
        response: &mut Response<Bytes>,
        flow: &Flow,
        life: Duration,
    ) -> Option<()> {
        let until = after(self.broker.store.now(), life);
        let sealed = self
            .keys
            .seal(&serde_json::to_vec(&(until.0, flow)).ok()?)?;
        if sealed.len() > PARTS_MAX * COOKIE_BYTES_MAX {
            return None;
        }
        let ((prefix, secure), life) = (self.cookie_form(), life.as_secs());
        for (number, part) in sealed.as_bytes().chunks(COOKIE_BYTES_MAX).enumerate() {
            let name = part_name(&flow.attempt.state, number);
            let value = str::from_utf8(part)
                .ok()
                .filter(|_| life > 0)
                .unwrap_or_default();
            // With `Strict` it would be missing when the provider sends the browser back.
            let cookie = format!(
                "{prefix}{name}={value}; Max-Age={life}; Path=/; HttpOnly; SameSite=Lax{secure}"
            );
            response
                .headers_mut()
                .append(SET_COOKIE, cookie.parse().ok()?);
        }
        Some(())
    }

    /// What this browser has open, the newest first, each with the number of its cookies.
    fn flows(&self, headers: &HeaderMap) -> Vec<(Flow, usize)> {
        let (now, (prefix, _)) = (self.broker.store.now(), self.cookie_form());
        let lines = headers.get_all(COOKIE).iter();
        let cookies: BTreeMap<&str, &str> = lines
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
            .filter_map(|cookie| {
                str::from_utf8(cookie)
                    .ok()?
                    .trim_ascii()
                    .strip_prefix(prefix)
            })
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

    /// The sign-in that an answer belongs to.
    pub(super) fn flow(&self, answer: &Parameters, headers: &HeaderMap) -> Result<Flow, Rejected> {
        self.flows(headers)
            .into_iter()
            .map(|(flow, _)| flow)
            .find(|flow| answer.get("state") == Some(&flow.attempt.state))
            .ok_or_else(lost)
    }

    /// Gives the browser the cookie for a step.
    pub(super) fn remember(&self, flow: &Flow, mut response: Response<Bytes>) -> Routed {
        self.set_cookies(&mut response, flow, STEP_WITHIN)
            .ok_or_else(|| {
                Rejected::request("`state` and `redirect_uri` together exceed 8,000 bytes")
            })?;
        Ok(response)
    }

    /// The same for a first step, for which the oldest sign-ins make room.
    pub(super) fn begin(
        &self,
        flow: &Flow,
        headers: &HeaderMap,
        mut page: Response<Bytes>,
    ) -> Routed {
        let mut cookies = 0;
        for (old, parts) in self.flows(headers) {
            cookies += parts;
            if cookies >= OPEN_MAX {
                self.set_cookies(&mut page, &old, Duration::ZERO);
            }
        }
        self.remember(flow, page)
    }

    /// Ends a step: its cookie goes, and a client that waits is told of a refusal.
    pub(super) fn leave(&self, flow: &Flow, next: Routed) -> Response<Bytes> {
        let mut response = next.unwrap_or_else(|rejected| match &flow.client {
            Some(client) => self.refuse(client, &rejected),
            None => rejected.as_page(),
        });
        self.set_cookies(&mut response, flow, Duration::ZERO);
        response
    }

    pub(super) fn refuse(&self, client: &WaitingClient, rejected: &Rejected) -> Response<Bytes> {
        // Many clients show their user nothing of this.
        tracing::info!(
            client = client.name,
            reason = rejected.why,
            "a sign-in was rejected"
        );
        self.send_back(
            client,
            &[
                ("error", rejected.error),
                ("error_description", &rejected.why),
            ],
        )
    }

    /// Sends the browser to the client, with `state` and `iss` (RFC 9207) beside the answer.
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
