//! The settings of a load test, and why one may not begin.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;

use tollbook_mcp::Version;
use tollbook_upstream::Target;

use crate::calls::CallMix;
use crate::connection::ConnectionReuse;
use crate::fault::ExpectedFaults;
use crate::pace::Pace;
use crate::requests::CALLS_MAX;

/// The default number of connections in a closed loop, and at the start of any other stage.
const CONNECTIONS: usize = 16;
/// The default limit on connections in a stage with a schedule.
const CONNECTIONS_MAX: usize = 512;

/// A user's token, as an `Authorization` header value.
#[derive(Clone, Debug)]
pub struct BearerHeader(pub(crate) HeaderValue);

#[derive(Debug)]
pub struct LoadOptions {
    /// One endpoint, or the direct server and the gateway.
    pub endpoints: Vec<EndpointOptions>,
    pub calls: LoadCalls,
    /// Shorter requests are padded to this size. A mix has been prepared for it.
    pub request_bytes: usize,
    /// Whether denials and a server's errors count as successes.
    pub accept_errors: bool,
    pub pace: Pace,
    /// The length of the run, or of each stage of a search.
    pub length: Duration,
    /// The highest p99 at which a rate counts as sustained.
    pub p99_max: Option<Duration>,
    /// The MCP revision. `None` selects the newest that the endpoint supports.
    pub revision: Option<Version>,
    pub connections: Option<usize>,
    pub threads: usize,
    pub reuse: ConnectionReuse,
    /// The timeout for a response.
    pub within: Duration,
}

#[derive(Debug)]
pub struct EndpointOptions {
    /// They share the calls equally.
    pub urls: Vec<Target>,
    /// One for each user. Without any, requests have no token.
    pub tokens: Vec<BearerHeader>,
}

/// What a load test repeats.
#[derive(Debug)]
pub enum LoadCalls {
    /// A read-only tool that needs no arguments, or else `tools/list`.
    Harmless,
    /// `arguments` is a JSON object.
    One {
        tool: String,
        arguments: String,
    },
    Mix(Arc<CallMix>),
}

/// Why nothing was measured.
#[derive(Debug, thiserror::Error)]
pub enum LoadTestError {
    /// The endpoint does not speak MCP.
    #[error(
        "{url} does not respond as an MCP server: {said}; check the path, which is often `/mcp`"
    )]
    Answer { url: String, said: String },
    /// A required argument of the tool is missing.
    #[error("tool `{tool}` needs the argument `{missing}`; pass `--arguments JSON`")]
    Argument { tool: String, missing: String },
    /// The run needs more request IDs than there are.
    #[error(
        "the run would make {calls} calls, but the limit is {CALLS_MAX}; shorten it or lower the \
         rate"
    )]
    Calls { calls: u64 },
    /// The connection could not be opened.
    #[error("{url}: {said}")]
    Connect { url: String, said: String },
    /// The first call failed, so the others would too.
    #[error("the first call to {url} failed: {said}; nothing was measured")]
    FirstCall { url: String, said: String },
    /// The endpoint did not respond in time.
    #[error(
        "{url} did not respond within {} s; check the server, or raise `--timeout`",
        within.as_secs_f64()
    )]
    Late { url: String, within: Duration },
    #[error("the server has no tool `{tool}`; it has: {has}")]
    NoTool { tool: String, has: String },
    #[error("an endpoint has no URL; pass one")]
    NoUrl,
    /// The server speaks another revision.
    #[error("{url} does not support {wanted}; it offers {agreed}")]
    Revision { url: String, wanted: &'static str, agreed: &'static str },
    /// A signal came before the first call.
    #[error("stopped before anything was measured")]
    Stopped,
    /// A local resource could not be set up.
    #[error("cannot set up threads, timers or a temporary file")]
    System(#[from] io::Error),
    /// The endpoint requires authentication.
    #[error("{url} requires a valid token; pass `--token-file FILE`")]
    Token { url: String },
}

impl BearerHeader {
    /// `None` unless the token has only visible ASCII characters.
    pub fn new(token: &str) -> Option<Self> {
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let mut header = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
        header.set_sensitive(true);
        Some(Self(header))
    }

    pub(crate) fn secret(&self) -> &str {
        let text = self.0.to_str().unwrap_or_default();
        text.strip_prefix("Bearer ").unwrap_or(text)
    }
}

impl LoadOptions {
    /// A mix of real calls has some that the policy stops, so those are no failure of the test.
    pub(crate) const fn expected_faults(&self) -> ExpectedFaults {
        match self.calls {
            _ if self.accept_errors => ExpectedFaults::DecisionsAndErrors,
            LoadCalls::Mix(_) => ExpectedFaults::Decisions,
            LoadCalls::Harmless | LoadCalls::One { .. } => ExpectedFaults::None,
        }
    }

    /// The most connections to each endpoint.
    pub(crate) fn connections_max(&self) -> usize {
        let default = if self.pace == Pace::Closed { CONNECTIONS } else { CONNECTIONS_MAX };
        self.connections.unwrap_or(default).max(self.threads)
    }

    /// The connections that are open when a stage begins.
    pub(crate) fn connections_at_first(&self) -> usize {
        match self.pace {
            Pace::Closed => self.connections_max(),
            Pace::Steady(_) | Pace::Steps { .. } | Pace::Ramp { .. } | Pace::Search => {
                self.connections_max().min(CONNECTIONS)
            }
        }
    }
}
