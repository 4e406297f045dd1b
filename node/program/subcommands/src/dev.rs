//! `tollbook dev`: a development node in front of the built-in sample server.

use std::path::PathBuf;

use tollbook_base::signals::StopSignal;
use tollbook_control::config::{LogConfig, LogFormat};
use tollbook_daemon::node::StartOptions;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_gate::tool_poll::survey;
use tollbook_state::command::TwoPersonMode;

use crate::dev_gateway::{DevGateway, DevGatewayError, DevGrant};
use crate::dev_home::{DevHome, LastStart, client_configuration, shell_word};
use crate::sample_workload::SampleWorkload;
use crate::serve::log::ProcessLog;

/// The policy of the development grant, and its name.
const POLICY: &str = include_str!("../../../../deploy/policies/refund-over-100-unsafe.json");
const NAME: &str = "refund-over-100";

/// Only problems and restarts of servers, so that the instructions stay on the screen.
const LOG_LEVEL: &str = "warn,tollbook_upstream::stdio=info";

const LOCKED_NOTICE: &str = "The two-person mode is `everything`, so no sample data is added and \
    the grant is not renewed.\nIf it has expired, request `tollbook grant extend dev`.\n";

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
    let home = DevHome::new(dir).map_err(DevError::Temporary)?;
    let last = LastStart::read(&home.path).unwrap_or_default();
    let start = StartOptions { is_dev: true, ..StartOptions::default() };
    let trial = DevGateway::start_with(&home.path, port, last.ports, start).await?;
    let log =
        ProcessLog::start(&LogConfig { level: LOG_LEVEL.to_owned(), format: LogFormat::Text });
    let served = tokio::select! {
        served = Box::pin(serve(&trial, &home, &last, has_sample_data, stop, show)) => served,
        () = log.summarise_regularly() => Ok(()),
    };
    // Also after an error: a node must not outlive its runtime.
    trial.stop().await;
    Ok(served?)
}

async fn serve(
    trial: &DevGateway,
    home: &DevHome,
    last: &LastStart,
    has_sample_data: bool,
    mut stop: StopSignal,
    show: &mut dyn FnMut(&str),
) -> Result<(), DevGatewayError> {
    // A policy that two users have approved is not reset.
    let cluster = &trial.running.node.cluster;
    if cluster.read(|state| state.changes.two_person_mode() == TwoPersonMode::Never) {
        trial.apply(NAME, POLICY).await?;
    }
    if let Err(reason) = survey(&trial.running.node.gateway, trial.server).await {
        tracing::warn!(reason, "the sample server did not list its tools");
    }
    let grant = grant(trial, last).await?;
    let token = grant.token.expose().to_owned();
    let now = LastStart { ports: trial.ports(), token, server: "sample".to_owned() };
    now.write(&home.path)?;
    let scene = if has_sample_data && !trial.is_locked() {
        Some(Box::pin(SampleWorkload::create(trial)).await?)
    } else {
        None
    };
    // Without a sign-in link, the user enters the admin token in the console.
    let console = trial.running.node.console_link().unwrap_or_default();
    let mut text = what_to_try(trial, &grant, home, &console);
    text.push_str(now.change_since(last));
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
async fn grant(trial: &DevGateway, last: &LastStart) -> Result<DevGrant, DevGatewayError> {
    if matches!(&*last.server, "" | "sample")
        && let Ok(token) = Token::parse_as(TokenClass::Grant, &last.token)
        && let Some(grant) = trial.renew(token).await?
    {
        return Ok(grant);
    }
    let cluster = &trial.running.node.cluster;
    if let Some(old) = cluster.read(|state| Some(state.grants.by_label("dev")?.id))
        && !trial.is_locked()
    {
        trial.revoke(old).await?;
    }
    trial.grant("dev", trial.server, Some(NAME)).await
}

fn what_to_try(trial: &DevGateway, grant: &DevGrant, home: &DevHome, console: &str) -> String {
    let endpoint = &grant.endpoint;
    let token = grant.token.expose();
    format!(
        "DEV MODE: not for production. A gateway in front of the sample server at {sample}.\n\n\
         endpoint   {endpoint}\n\
         token      {token}\n\
         admin      http://{admin}   (token in {dir}/admin.token)\n\
         console    http://{admin}{console}\n\
         policy     {NAME}: refunds up to 100\n\n\
         {clients}\n\
         allowed\n  tollbook call create_refund charge_id=ch_105 amount=50 --dir {dir}\n\
         denied\n  tollbook call create_refund charge_id=ch_105 amount=500000 --dir {dir}\n\n\
         list the calls, then show one with its arguments\n  \
         tollbook audit calls --dir {dir}\n  \
         tollbook audit show CALL --dir {dir}\n\n\
         {stop} To protect your own server, run `tollbook dev -- COMMAND`.\n",
        sample = trial.sample.url(),
        admin = trial.running.admin,
        dir = shell_word(&home.path.to_string_lossy()),
        clients = client_configuration("tollbook", endpoint, token),
        stop = home.how_to_stop(),
    )
}
