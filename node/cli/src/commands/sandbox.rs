//! `tollbook confine`: the internal launcher with which a node starts stdio servers in a sandbox.

use std::path::PathBuf;

use clap::Parser;

use tollbook_upstream::stdio::{self, sandbox};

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
    /// Run without a sandbox
    #[arg(long)]
    unconfined: bool,
    /// Only check whether the data directory can be hidden on this machine
    #[arg(long)]
    can_hide: bool,
    /// Command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Runs the stdio server until it exits.
pub(super) fn run(given: SandboxArgs) -> Result<Exit, Failure> {
    let SandboxArgs {
        own,
        private,
        memory,
        writes,
        unconfined,
        can_hide,
        command,
    } = given;
    let ended = sandbox(&stdio::SandboxSpec {
        own,
        private,
        memory,
        writes,
        unconfined,
        can_hide,
        command,
    });
    ended.map_err(|error| Failure::Node {
        code: "TB-PROGRAM",
        exit: Exit::Failed,
        source: error.into(),
    })?;
    Ok(Exit::Done)
}
