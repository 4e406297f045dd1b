//! `tollbook confine`: what a node starts its servers' programs with.

use std::path::PathBuf;

use clap::Args;

use tollbook_upstream::stdio::{self, confine};

use super::{Exit, Failure};

/// Runs a program with less than this process may do
#[derive(Args, Debug)]
pub(super) struct ConfineArgs {
    /// Its own folder
    #[arg(long)]
    own: PathBuf,
    /// The folder that it must not see
    #[arg(long)]
    private: PathBuf,
    /// Bytes of memory
    #[arg(long)]
    memory: usize,
    /// Another folder that it may write to
    #[arg(long = "write")]
    writes: Vec<PathBuf>,
    /// Let it do all that this user may
    #[arg(long)]
    unconfined: bool,
    /// Only say whether the node's directory can be hidden here
    #[arg(long)]
    can_hide: bool,
    /// The program and its arguments
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Runs the program to its end.
pub(super) fn run(given: ConfineArgs) -> Result<Exit, Failure> {
    let ConfineArgs {
        own,
        private,
        memory,
        writes,
        unconfined,
        can_hide,
        command,
    } = given;
    let ended = confine(&stdio::Confine {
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
