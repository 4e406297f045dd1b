//! `tollbook serve` and `demo`, and the errors of starting a node.

use std::io::ErrorKind;
use std::path::PathBuf;

use clap::Args;
use tokio::runtime::{Builder, Runtime};

use tollbook_control::cluster::bootstrap::BootstrapError;
use tollbook_daemon::node::NodeError;
use tollbook_raft::{self as raft, QuicError, StartError};
use tollbook_storage::EngineError;

use super::{Exit, Failure, out};
use crate::demo::{self, DemoError};
use crate::dev_gateway::DevGatewayError;
use crate::serve::{self, ServeError};

/// Run a node
///
/// Prints `ready data=… admin=… peer=…` on stderr once it is serving. Shuts down gracefully on
/// SIGTERM or SIGINT.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  \
    tollbook serve --dir /var/lib/tollbook\n  \
    tollbook serve --dir /var/lib/tollbook --config /etc/tollbook/tollbook.toml --init")]
pub(super) struct ServeArgs {
    /// Data directory of the node
    #[arg(long, value_name = "DIR", env = "TOLLBOOK_DIR")]
    dir: PathBuf,
    /// Configuration file that overrides the one in the data directory
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_CONFIG")]
    config: Option<PathBuf>,
    /// Create the data directory if it is missing or empty, as a single node or as part of the
    /// cluster in `[bootstrap]`
    #[arg(long)]
    init: bool,
    /// Wait for a signal without starting the node, so that `recover` or `backup restore` can run
    /// in its container
    #[arg(long)]
    maintenance: bool,
    /// Start even if the system clock is more than 90 days ahead of the audit log; this is recorded
    #[arg(long)]
    accept_clock: bool,
    /// Append each audit frame's number, first record and hash to this file or FIFO, for external
    /// comparison
    #[arg(long, value_name = "FILE")]
    frames_to: Option<PathBuf>,
}

/// Watch a scripted demo of policy decisions and audit log verification
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  tollbook demo\n  tollbook demo --nodes 3")]
pub(super) struct Demo {
    /// Number of nodes: 1, or 3 to show a failover
    #[arg(long, value_name = "N", default_value_t = 1)]
    nodes: u32,
}

pub(super) fn serve(serve: ServeArgs) -> Result<Exit, Failure> {
    let ServeArgs { dir, config, init, maintenance, accept_clock, frames_to } = serve;
    let asked = serve::Serve { config, init, accept_clock, frames_to };
    let ended = if maintenance {
        runtime()?.block_on(serve::wait_in_maintenance())
    } else {
        runtime()?.block_on(serve::run(&dir, asked))
    };
    match ended {
        Ok(()) => Ok(Exit::Done),
        Err(ServeError::Dir(error) | ServeError::Bootstrap(BootstrapError::Dir(error))) => {
            Err(Failure::Dir(error))
        }
        Err(ServeError::Bootstrap(error)) => {
            let exit = if let BootstrapError::Peers(QuicError::Bind { source, .. }) = &error {
                of_bind(source)
            } else if matches!(error, BootstrapError::Listen(_)) {
                Exit::Temporary
            } else {
                Exit::Usage
            };
            Err(failure("TB-NODE-BOOTSTRAP", exit, error))
        }
        Err(ServeError::Node(error)) => Err(of_node(error)),
        Err(error) => Err(failure("TB-SERVE", Exit::Failed, error)),
    }
}

pub(super) fn demo(demo: &Demo) -> Result<Exit, Failure> {
    let mut printed = Ok(());
    let mut show = |text: &str| {
        if printed.is_ok() {
            printed = out::text(&format!("{text}\n"));
        }
    };
    match runtime()?.block_on(demo::run(demo.nodes, &mut show)) {
        Ok(()) => printed.map(|()| Exit::Done),
        Err(DemoError::Trial(error)) => Err(of_trial(error)),
        Err(error @ DemoError::Nodes) => Err(failure("TB-USAGE", Exit::Usage, error)),
        Err(error) => Err(failure("TB-DEMO", Exit::Failed, error)),
    }
}

pub(super) fn of_trial(error: DevGatewayError) -> Failure {
    match error {
        DevGatewayError::Dir(error) => Failure::Dir(error),
        DevGatewayError::Node(error) => of_node(error),
        error @ (DevGatewayError::Change { .. }
        | DevGatewayError::Policy { .. }
        | DevGatewayError::Sample(_)) => failure("TB-TRIAL", Exit::Failed, error),
    }
}

pub(super) fn of_node(error: NodeError) -> Failure {
    let (code, exit) = match error {
        NodeError::Dir(error) => return Failure::Dir(error),
        NodeError::Bind { ref source, .. } => ("TB-NODE-BIND", of_bind(source)),
        NodeError::Clock { .. } => ("TB-NODE-CLOCK", Exit::Usage),
        NodeError::LogKey { .. } => ("TB-NODE-KEY", Exit::Usage),
        NodeError::Origin { .. } => ("TB-NODE-ORIGIN", Exit::Usage),
        NodeError::Plain { .. } | NodeError::PlainAdmin { .. } => ("TB-NODE-PLAIN", Exit::Usage),
        NodeError::Tls(_) => ("TB-NODE-TLS", Exit::Usage),
        NodeError::Peers(QuicError::Bind { ref source, .. }) => ("TB-NODE-PEERS", of_bind(source)),
        NodeError::Threads(_) => ("TB-RUNTIME", Exit::Failed),
        NodeError::Peers(_) => ("TB-NODE-PEERS", Exit::Usage),
        NodeError::Old { .. }
        | NodeError::Engine(EngineError::NewerFormat { .. })
        | NodeError::Start(StartError::Failure(raft::FatalFailure::Newer { .. })) => {
            ("TB-NODE-OLD", Exit::Failed)
        }
        NodeError::Engine(_) => ("TB-NODE-STORAGE", Exit::Failed),
        NodeError::Start(_) => ("TB-NODE-START", Exit::Failed),
        NodeError::Begin { .. } => ("TB-NODE-BEGIN", Exit::Failed),
    };
    failure(code, exit, error)
}

/// At boot an address can be unassigned, unresolvable or still in use, so a service manager should
/// try again. A missing permission needs an operator.
fn of_bind(error: &std::io::Error) -> Exit {
    if error.kind() == ErrorKind::PermissionDenied { Exit::Usage } else { Exit::Temporary }
}

pub(super) fn failure(
    code: &'static str,
    exit: Exit,
    source: impl std::error::Error + Send + Sync + 'static,
) -> Failure {
    Failure::Node { code, exit, source: Box::new(source) }
}

pub(super) fn runtime() -> Result<Runtime, Failure> {
    Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| failure("TB-RUNTIME", Exit::Failed, error))
}
