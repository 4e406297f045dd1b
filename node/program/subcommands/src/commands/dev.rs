//! `tollbook dev`: a development gateway in front of the sample server, or of the user's own.

mod advice;
mod decisions;
mod keys;
mod server;
mod setup;
mod workspace;

use std::path::PathBuf;

use clap::Args;
use tokio::sync::oneshot;

use tollbook_base::signals::StopSignal;
use tollbook_control::config::{LogConfig, LogFormat};
use tollbook_daemon::node::StartOptions;

use self::server::DevServerArgs;
use self::setup::DevSetup;
use super::run::{failure, of_trial, runtime};
use super::{Exit, Failure, out};
use crate::dev::{self, DevError};
use crate::dev_gateway::{DevPorts, start_node};
use crate::dev_home::{DevHome, LastStart};
use crate::serve::log::ProcessLog;

/// Also if the directory's own configuration says `unconfined`.
const SANDBOXED: &str = "[stdio]\nmode = \"confined\"\n";

/// Protect an MCP server on this machine, or try the sample server
///
/// With a command or a URL, it starts the server in the sandbox or connects to it, applies the
/// recommended policy, and shows each decision. It prints the configuration to paste into an MCP
/// client. Not for production.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  \
    tollbook dev\n  \
    tollbook dev --write ./docs -- npx -y @modelcontextprotocol/server-filesystem ./docs\n  \
    tollbook dev https://mcp.example.com/mcp --header 'Authorization: env:API_TOKEN'")]
pub(super) struct Dev {
    /// Data directory, to reuse the same ports and token at the next start [default: a temporary
    /// directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Port for MCP clients; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    port: u16,
    /// Add four servers and twenty users who keep making calls, to explore the console
    #[arg(long, conflicts_with = "own_server")]
    sample_data: bool,
    #[command(flatten)]
    server: DevServerArgs,
}

pub(super) fn run(asked: Dev) -> Result<Exit, Failure> {
    if asked.server.is_given() {
        return runtime()?.block_on(Box::pin(protect(asked)));
    }
    let mut printed = Ok(());
    let mut show = |text: &str| printed = out::text(text);
    let ran = runtime()?.block_on(dev::run(asked.dir, asked.port, asked.sample_data, &mut show));
    ran.map_err(of_dev).and(printed).map(|()| Exit::Done)
}

fn of_dev(error: DevError) -> Failure {
    match error {
        DevError::Trial(error) => of_trial(error),
        DevError::Temporary(_) | DevError::Signal(_) => failure("TB-DEV", Exit::Failed, error),
    }
}

/// Runs until a stop signal arrives, or the set-up fails.
async fn protect(asked: Dev) -> Result<Exit, Failure> {
    let read_only = asked.server.read_only;
    let server = asked.server.into_request()?;
    let mut stop = StopSignal::in_terminal().map_err(|error| of_dev(DevError::Signal(error)))?;
    let home = DevHome::new(asked.dir).map_err(|error| of_dev(DevError::Temporary(error)))?;
    let last = LastStart::read(&home.path).unwrap_or_default();
    let settings = if server.stdio.is_some() { SANDBOXED } else { "" };
    let start = StartOptions { is_dev: true, ..StartOptions::default() };
    let running = start_node(&home.path, asked.port, last.ports, settings, start).await;
    let running = running.map_err(of_trial)?;
    // The decisions say what goes wrong with the server.
    let log = ProcessLog::start(&LogConfig { level: "error".to_owned(), format: LogFormat::Text });
    let console = running.node.console_link().unwrap_or_default();
    let setup = DevSetup {
        server,
        read_only,
        dir: home.path.clone(),
        ports: DevPorts { data: running.data.port(), admin: running.admin.port(), ..last.ports },
        last,
        console: format!("{}{console}", running.node.admin_url(running.admin)),
        how_to_stop: home.how_to_stop(),
    };
    // The admin API's client blocks, and the thread ends when the node has stopped.
    let (done, ended) = oneshot::channel();
    let thread = std::thread::Builder::new().spawn(move || drop(done.send(setup.run())));
    let panicked = |error| Err(failure("TB-DEV", Exit::Failed, error));
    let ran = match thread {
        Err(error) => Err(failure("TB-RUNTIME", Exit::Failed, error)),
        Ok(_) => tokio::select! {
            () = stop.wait() => Ok(()),
            () = log.summarise_regularly() => Ok(()),
            ended = ended => ended.unwrap_or_else(panicked),
        },
    };
    // Also after an error, so that no process of the server is left.
    running.stop().await;
    ran.map(|()| Exit::Done)
}
