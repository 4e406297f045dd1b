//! `tollbook dev`: a development node in front of the built-in sample server.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use tollbook_base::signals::StopSignal;
use tollbook_control::config::{LogConfig, LogFormat};
use tollbook_control::dir::{read_secret, write_atomically};
use tollbook_daemon::node::StartOptions;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_gate::tool_poll::survey;
use tollbook_state::command::TwoPersonMode;

use crate::dev_gateway::{DevGateway, DevGatewayError, DevGrant, DevPorts};
use crate::sample_workload::SampleWorkload;
use crate::serve::log::ProcessLog;

/// The policy of the development grant, and its name.
const POLICY: &str = include_str!("../../../../deploy/policies/refund-over-100-unsafe.json");
const NAME: &str = "refund-over-100";

/// The file in the directory that holds [`LastStart`].
const LAST_START: &str = "dev.json";
/// Only problems and restarts of servers, so that the instructions stay on the screen.
const LOG_LEVEL: &str = "warn,tollbook_upstream::stdio=info";

const LOCKED_NOTICE: &str = "The two-person mode is `everything`, so no sample data is added and \
    the grant is not renewed.\nIf it has expired, request `tollbook grant extend dev`.\n";

/// The ports and token that clients were configured with, which the next start reuses.
#[derive(Default, Serialize, Deserialize)]
struct LastStart {
    ports: DevPorts,
    token: String,
}

/// Why the development node failed.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    #[error("cannot create a temporary directory; pass one with `--dir`")]
    Temporary(#[source] std::io::Error),
    /// The gateway failed.
    #[error(transparent)]
    Trial(#[from] DevGatewayError),
    #[error("cannot listen for signals")]
    Signal(#[source] std::io::Error),
}

/// Runs until a stop signal arrives or the terminal closes; `show` gets the usage instructions.
/// Without `dir`, a temporary directory is created, and removed at the end. A named directory is
/// retained, and the next start has the same addresses and token.
pub async fn run(
    dir: Option<PathBuf>,
    port: u16,
    has_sample_data: bool,
    show: &mut dyn FnMut(&str),
) -> Result<(), DevError> {
    let stop = StopSignal::in_terminal().map_err(DevError::Signal)?;
    let home = match dir {
        Some(dir) => Home::Kept(dir),
        None => {
            Home::Temporary(TempDir::with_prefix("tollbook-dev-").map_err(DevError::Temporary)?)
        }
    };
    let file = home.path().join(LAST_START);
    let last = read_secret(&file).ok();
    let last: Option<LastStart> = last.and_then(|text| serde_json::from_str(&text).ok());
    let last = last.unwrap_or_default();
    let start = StartOptions { is_dev: true, ..StartOptions::default() };
    let trial = DevGateway::start_with(&home.path(), (port, last.ports), start).await?;
    let log =
        ProcessLog::start(&LogConfig { level: LOG_LEVEL.to_owned(), format: LogFormat::Text });
    let served = tokio::select! {
        served = Box::pin(serve(&trial, (&home, &last), has_sample_data, stop, show)) => served,
        () = log.summarise_regularly() => Ok(()),
    };
    // Also after an error: a node must not outlive its runtime.
    trial.stop().await;
    Ok(served?)
}

async fn serve(
    trial: &DevGateway,
    (home, last): (&Home, &LastStart),
    has_sample_data: bool,
    mut stop: StopSignal,
    show: &mut dyn FnMut(&str),
) -> Result<(), DevGatewayError> {
    // A policy that two users have approved is not reset.
    let cluster = &trial.running.node.cluster;
    if cluster.read(|state| state.two_person() == TwoPersonMode::Never) {
        trial.apply(NAME, POLICY).await?;
    }
    if let Err(reason) = survey(&trial.running.node.gateway, trial.server).await {
        tracing::warn!(reason, "the sample server did not list its tools");
    }
    let grant = grant(trial, &last.token).await?;
    let now = LastStart { ports: trial.ports(), token: grant.token.expose().to_owned() };
    let text = serde_json::to_vec(&now).unwrap_or_default();
    write_atomically(&home.path().join(LAST_START), &text, 0o600)?;
    let has_changed = (last.ports.data, &last.token) != (now.ports.data, &now.token);
    let scene = if has_sample_data && !trial.is_locked() {
        Some(Box::pin(SampleWorkload::create(trial)).await?)
    } else {
        None
    };
    // Without a sign-in link, the user enters the admin token in the console.
    let console = trial.running.node.console_link().unwrap_or_default();
    let mut text = what_to_try(trial, &grant, home, &console);
    if has_changed && !last.token.is_empty() {
        text.push_str(
            "The endpoint or the token differs from the last start: update your clients.\n",
        );
    }
    if trial.is_locked() {
        text.push_str(LOCKED_NOTICE);
    }
    show(&text);
    match scene {
        Some(mut scene) => tokio::select! {
            () = stop.wait() => {}
            () = scene.keep_calling() => {}
        },
        None => stop.wait().await,
    }
    Ok(())
}

/// The grant of the last start if its token still works, or else a new one in its place.
async fn grant(trial: &DevGateway, token: &str) -> Result<DevGrant, DevGatewayError> {
    if let Ok(token) = Token::parse_as(TokenClass::Grant, token)
        && let Some(grant) = trial.renew(token).await?
    {
        return Ok(grant);
    }
    let cluster = &trial.running.node.cluster;
    if let Some(old) = cluster.read(|state| Some(state.grant_by_label("dev")?.id))
        && !trial.is_locked()
    {
        trial.revoke(old).await?;
    }
    trial.grant("dev", trial.server, Some(NAME)).await
}

enum Home {
    Kept(PathBuf),
    Temporary(TempDir),
}

impl Home {
    fn path(&self) -> PathBuf {
        match self {
            Self::Kept(dir) => dir.clone(),
            Self::Temporary(dir) => dir.path().join("node"),
        }
    }
}

fn what_to_try(trial: &DevGateway, grant: &DevGrant, home: &Home, console: &str) -> String {
    let (endpoint, token) = (&grant.endpoint, grant.token.expose());
    let call = |amount: u32| {
        format!(
            "curl -s {endpoint} -H 'Authorization: Bearer {token}' \\\n    \
             -H 'Content-Type: application/json' \\\n    \
             -H 'Accept: application/json, text/event-stream' \\\n    \
             -H 'MCP-Protocol-Version: 2026-07-28' -H 'Mcp-Method: tools/call' \\\n    \
             -H 'Mcp-Name: create_refund' -d '{{\"jsonrpc\":\"2.0\",\"id\":1,\
             \"method\":\"tools/call\",\"params\":{{\"name\":\"create_refund\",\
             \"arguments\":{{\"charge_id\":\"ch_105\",\"amount\":{amount}}},\"_meta\":{{\
             \"io.modelcontextprotocol/protocolVersion\":\"2026-07-28\",\
             \"io.modelcontextprotocol/clientCapabilities\":{{}}}}}}}}'"
        )
    };
    format!(
        "DEV MODE: not for production. A gateway in front of the sample server at {sample}.\n\n\
         endpoint   {endpoint}\n\
         token      {token}\n\
         admin      http://{admin}   (token in {dir}/admin.token)\n\
         console    http://{admin}{console}\n\
         policy     {NAME}: refunds up to 100\n\n\
         Claude Code\n  claude mcp add --transport http tollbook {endpoint} \\\n    \
         --header 'Authorization: Bearer {token}'\n\
         Cursor (.cursor/mcp.json)\n  {{\"mcpServers\":{{\"tollbook\":{{\"url\":\"{endpoint}\",\
         \"headers\":{{\"Authorization\":\"Bearer {token}\"}}}}}}}}\n\
         Codex (~/.codex/config.toml)\n  [mcp_servers.tollbook]\n  url = \"{endpoint}\"\n  \
         http_headers = {{ Authorization = \"Bearer {token}\" }}\n\n\
         allowed\n  {allowed}\n\
         denied\n  {denied}\n\n\
         list the calls, then show one with its arguments\n  \
         tollbook audit calls --dir {dir}\n  \
         tollbook audit show CALL --dir {dir}\n\n\
         Ctrl-C stops it{kept}.\n",
        sample = trial.sample.url(),
        admin = trial.running.admin,
        dir = home.path().display(),
        allowed = call(50),
        denied = call(500_000),
        kept = match home {
            Home::Kept(_) => "",
            Home::Temporary(_) => " and deletes its data",
        },
    )
}
