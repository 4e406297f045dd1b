//! `tollbook confine`: the internal launcher with which a node starts stdio servers in a sandbox.

use std::path::PathBuf;

use clap::{Args, Parser};

use tollbook_upstream::stdio::{NetworkSpec, SandboxSpec, SandboxTask, sandbox};

use super::{Exit, Failure};

/// Run a stdio server in a sandbox (internal)
#[derive(Debug, Parser)]
#[command(bin_name = "tollbook confine")]
pub(super) struct SandboxArgs {
    /// The server's own directory
    #[arg(long)]
    own: PathBuf,
    /// Directory to hide from the server
    #[arg(long)]
    private: PathBuf,
    /// Memory limit in bytes
    #[arg(long)]
    memory: usize,
    /// Additional writable directory
    #[arg(long = "write")]
    writes: Vec<PathBuf>,
    /// Other file or directory to hide from the server
    #[arg(long = "secret")]
    secrets: Vec<PathBuf>,
    /// Let the server read only its own code, system files and the `--read` directories
    #[arg(long)]
    limit_reads: bool,
    /// Readable directory
    #[arg(long = "read", requires = "limit_reads")]
    reads: Vec<PathBuf>,
    /// Directory in which the server starts
    #[arg(long)]
    directory: Option<PathBuf>,
    /// Do not filter the server's system calls
    #[arg(long)]
    unix_sockets: bool,
    /// Give the server a network namespace of its own
    #[arg(long)]
    limit_network: bool,
    /// Abstract socket of the node's relay
    #[arg(long, requires = "limit_network")]
    relay: Option<String>,
    /// TCP port that the node relays
    #[arg(long = "port", requires = "relay")]
    ports: Vec<u16>,
    /// Directory in which the node installs the command's package
    #[arg(long)]
    package: Option<PathBuf>,
    #[command(flatten)]
    task: SandboxTaskArgs,
    /// Command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

#[derive(Args, Debug)]
#[group(multiple = false)]
struct SandboxTaskArgs {
    /// Run without a sandbox
    #[arg(long)]
    unconfined: bool,
    /// Only check whether this machine can enforce the limits
    #[arg(long)]
    check: bool,
    /// Only check whether the data directory can be hidden on this machine
    #[arg(long)]
    can_hide: bool,
}

/// Runs the stdio server until it exits.
pub(super) fn run(given: SandboxArgs) -> Result<Exit, Failure> {
    let task = match given.task {
        SandboxTaskArgs { unconfined: true, .. } => SandboxTask::RunUnconfined,
        SandboxTaskArgs { check: true, .. } => SandboxTask::Check,
        SandboxTaskArgs { can_hide: true, .. } => SandboxTask::CheckHiding,
        SandboxTaskArgs { .. } => SandboxTask::Run,
    };
    let relay = given.relay;
    let ports = given.ports;
    let code = sandbox(&SandboxSpec {
        own: given.own,
        private: given.private,
        secrets: given.secrets,
        memory: given.memory,
        writes: given.writes,
        reads: given.limit_reads.then_some(given.reads),
        network: given.limit_network.then_some(NetworkSpec { relay, ports }),
        directory: given.directory,
        has_unix_sockets: given.unix_sockets,
        package: given.package,
        task,
        command: given.command,
    });
    let code = code.map_err(|error| Failure::Node {
        code: "TB-PROGRAM",
        exit: Exit::Failed,
        source: error.into(),
    })?;
    #[expect(clippy::exit, reason = "the node reports the server's own code, which is no `Exit`")]
    std::process::exit(code.into())
}
