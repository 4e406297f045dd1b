//! Sends one hook message to the gateway, and reads its decision.

use std::time::Duration;
use std::{env, io};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use tokio::runtime::Builder;
use url::Url;

use tollbook_clients::System;
use tollbook_clients::managed::HOOK_TOKEN_VARIABLE;
use tollbook_connect::client::{ClientError, NodeTrust, SingleRequest};
use tollbook_connect::connect::sign_in::GatewayAccess;
use tollbook_connect::token_file;
use tollbook_hooks::{
    HookHandling, HookPhase, MANAGED_SERVER_HEADER, PASS, RolloutStage, STAGE_HEADER,
    UNREPORTED_HEADER,
};
use tollbook_upstream::tls::explain_handshake;
use tollbook_upstream::{ServerTrust, Target, with_causes};

use super::arguments::HookArgs;
use super::outages::OutageFiles;
use crate::gateway::{hook_sign_in, sign_in_command, trusted_cas};

/// The further attempts to connect to a gateway that restarts, and the pause before each.
const RETRIES: u64 = 60;
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// How long a pilot waits for the name, the connection and the TLS handshake together.
const PILOT_CONNECTS_WITHIN: Duration = Duration::from_secs(1);

pub(super) enum HookDecision {
    Pass,
    /// The client asks its user. Has the response that makes it do so.
    Prompt(String),
    Deny(String),
}

/// Why there is no decision.
#[derive(Debug, thiserror::Error)]
pub(super) enum RelayFailure {
    /// Blocks in every stage: the message is wrong, or the gateway has refused its user.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Late(String),
    /// The machine lacks a valid token, sign-in or CA, so a later attempt fails too.
    #[error("{0}")]
    Unauthenticated(String),
    #[error("{0}")]
    Unavailable(String),
}

impl From<String> for RelayFailure {
    fn from(cause: String) -> Self {
        Self::Invalid(cause)
    }
}

struct HookRelay<'a> {
    asked: &'a HookArgs,
    url: Url,
    trust: ServerTrust,
    message: Bytes,
}

pub(super) fn send(
    asked: &HookArgs,
    phase: HookPhase,
    message: Bytes,
    outages: &OutageFiles,
) -> Result<HookDecision, RelayFailure> {
    if asked.stage == RolloutStage::Pilot && outages.is_paused() {
        let cause = format!("{} did not respond a moment ago", asked.gateway);
        return Err(RelayFailure::Unavailable(cause));
    }
    let mut url = asked.gateway.clone();
    url.set_path(&format!("{}hooks/{}", url.path(), asked.client.name()));
    let trust =
        trusted_cas(&url, asked.ca_file.as_deref()).map_err(RelayFailure::Unauthenticated)?;
    let relay = HookRelay { asked, url, trust, message };
    let unreported = (phase == HookPhase::Before).then(|| outages.unreported()).flatten();
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let response = runtime.block_on(relay.exchange(unreported.as_ref().map(|calls| calls.count)));
    // A name lookup may still be running.
    runtime.shutdown_background();
    let response = response?;
    if let (Some(calls), Some(HookHandling::Recorded)) = (unreported, handling(&response)) {
        calls.mark_reported();
    }
    relay.decision(phase, &response)
}

fn handling(response: &Response<Bytes>) -> Option<HookHandling> {
    HookHandling::from_name(response.headers().get(HookHandling::HEADER)?.to_str().ok()?)
}

impl HookRelay<'_> {
    /// A message that may have arrived is not sent again, because it would count twice.
    async fn exchange(&self, unreported: Option<u64>) -> Result<Response<Bytes>, RelayFailure> {
        let mut refused = None;
        loop {
            let token = (!self.asked.sign_in).then(|| self.static_token()).transpose()?;
            // Connect first, so that a refresh is attempted only while the gateway is there.
            let connection = self.connect().await?;
            let access = match token {
                Some(token) => token,
                None => self.signed_in(refused.as_ref()).await?,
            };
            let mut request = Request::builder().method(Method::POST);
            let headers = self.headers(&access, unreported)?;
            request.headers_mut().into_iter().for_each(|all| all.clone_from(&headers));
            let response = connection.send(request, self.message.clone()).await;
            let response = response.map_err(|error| self.unreachable(&error))?;
            let is_rejected = handling(&response) == Some(HookHandling::Unauthenticated);
            if !is_rejected || !self.asked.sign_in || refused.is_some() {
                return Ok(response);
            }
            refused = Some(access.authorization);
        }
    }

    async fn connect(&self) -> Result<SingleRequest<'_>, RelayFailure> {
        let trust = NodeTrust::Custom(std::sync::Arc::clone(&self.trust.config));
        let attempt = || SingleRequest::connect(&self.url, &trust);
        if self.asked.stage == RolloutStage::Pilot {
            let late =
                |_| RelayFailure::Late(format!("cannot reach {} in time", self.asked.gateway));
            let connected = tokio::time::timeout(PILOT_CONNECTS_WITHIN, attempt()).await;
            return connected.map_err(late)?.map_err(|error| self.unreachable(&error));
        }
        let mut retries = 0..RETRIES.min(2 * self.asked.timeout);
        loop {
            match attempt().await {
                Err(ClientError::Connect { source, .. })
                    if source.kind() == io::ErrorKind::ConnectionRefused
                        && retries.next().is_some() =>
                {
                    tokio::time::sleep(RETRY_AFTER).await;
                }
                connected => return connected.map_err(|error| self.unreachable(&error)),
            }
        }
    }

    fn unreachable(&self, error: &ClientError) -> RelayFailure {
        let text = |cause| format!("cannot reach {}: {cause}", self.asked.gateway);
        // The error's own advice is for a node's administrator.
        if let ClientError::Tls { error, .. } = error {
            let cause = text(explain_handshake(error, "pass its CA with `--ca-file`"));
            let is_untrusted = error.kind() == io::ErrorKind::InvalidData;
            return match is_untrusted {
                true => RelayFailure::Unauthenticated(cause),
                false => RelayFailure::Unavailable(cause),
            };
        }
        let source = std::error::Error::source(error);
        let cause = source.map_or_else(|| "no complete response".to_owned(), with_causes);
        let advice = "try again later, or tell the gateway's administrator";
        RelayFailure::Unavailable(text(format!("{cause}; {advice}")))
    }

    fn static_token(&self) -> Result<GatewayAccess, RelayFailure> {
        let advice = "set it to your hook token, and restart the client";
        let variable = env::var(HOOK_TOKEN_VARIABLE).unwrap_or_default();
        let token = match (&self.asked.token_file, variable.trim()) {
            (Some(file), _) => token_file::read(file).map_err(|error| with_causes(&error)),
            (None, "") => Err(format!("`{HOOK_TOKEN_VARIABLE}` is not set; {advice}")),
            (None, text) => token_file::parse(text).map_err(|error| {
                format!("`{HOOK_TOKEN_VARIABLE}` is not valid: {error}; {advice}")
            }),
        };
        Ok(GatewayAccess::from_token(&token.map_err(RelayFailure::Unauthenticated)?))
    }

    async fn signed_in(
        &self,
        refused: Option<&HeaderValue>,
    ) -> Result<GatewayAccess, RelayFailure> {
        let client = hook_sign_in(&self.asked.gateway, &self.trust);
        let saved = client.map_err(RelayFailure::Unauthenticated)?.saved(refused).await;
        let saved = saved.map_err(|error| {
            let cause = format!("cannot renew the sign-in: {}", with_causes(&error));
            if error.is_denial() {
                RelayFailure::Invalid(cause)
            } else {
                RelayFailure::Unavailable(cause)
            }
        })?;
        saved
            .ok_or_else(|| self.must_sign_in("the user is not signed in, or the sign-in has ended"))
    }

    fn must_sign_in(&self, why: &str) -> RelayFailure {
        let executable = env::current_exe().unwrap_or_else(|_| "tollbook".into());
        let ca_file = self.asked.ca_file.as_deref().map(|file| file.to_string_lossy());
        let executable = executable.to_string_lossy();
        let gateway = &self.asked.gateway;
        let command = sign_in_command(System::HERE, &executable, gateway, ca_file.as_deref());
        RelayFailure::Unauthenticated(format!("{why}; run `{command}` in a terminal"))
    }

    fn headers(
        &self,
        access: &GatewayAccess,
        unreported: Option<u64>,
    ) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(STAGE_HEADER, HeaderValue::from_static(self.asked.stage.name()));
        if let Some(count) = unreported {
            headers.insert(UNREPORTED_HEADER, count.into());
        }
        if let Some(server) = &self.asked.managed_server {
            let name = server.parse().map_err(|_| "`--managed-server` has a control character")?;
            headers.insert(MANAGED_SERVER_HEADER, name);
        }
        let target = Target::parse(self.url.as_str()).map_err(|error| with_causes(&error))?;
        access.add_to(&mut headers, &Method::POST, &target);
        Ok(headers)
    }

    fn decision(
        &self,
        phase: HookPhase,
        response: &Response<Bytes>,
    ) -> Result<HookDecision, RelayFailure> {
        let client = self.asked.client;
        let status = response.status();
        let body = response.body();
        if status == StatusCode::OK && body.trim_ascii() == PASS.as_bytes() {
            return Ok(HookDecision::Pass);
        }
        if let Some(question) = client.prompt_reason(body) {
            return Ok(HookDecision::Prompt(client.prompt(&question)));
        }
        let Some(reason) = client.denial_reason(body) else {
            let listener = if self.asked.sign_in {
                "SSO listener of Tollbook 1.1"
            } else {
                "data listener of Tollbook 0.12"
            };
            return Err(RelayFailure::Unavailable(format!(
                "the response from {} (HTTP {status}) is not a decision; check that this is the \
                 {listener} or later",
                self.asked.gateway
            )));
        };
        let is_pilot = self.asked.stage == RolloutStage::Pilot;
        match handling(response) {
            Some(HookHandling::Unauthenticated) if self.asked.sign_in => {
                Err(self.must_sign_in("the gateway does not accept the sign-in"))
            }
            Some(HookHandling::Unauthenticated) if is_pilot => Err(RelayFailure::Unauthenticated(
                "the gateway does not accept the hook token; ask its administrator".to_owned(),
            )),
            Some(HookHandling::Unavailable) if is_pilot => {
                Err(RelayFailure::Unavailable("the gateway is busy or not ready".to_owned()))
            }
            Some(_) | None if phase == HookPhase::Before => Ok(HookDecision::Deny(reason)),
            Some(_) | None => Err(reason.into()),
        }
    }
}
