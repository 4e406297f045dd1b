//! `tollbook completion` and `tollbook man`: both are generated from the command line's definition.

use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;

use super::{Exit, Failure, out};

#[cfg(test)]
mod tests;

/// Print a completion script for a shell
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  source <(tollbook completion bash)")]
pub(super) struct CompletionArgs {
    /// The shell
    shell: Shell,
}

/// Write the man pages of all commands into a directory
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  tollbook man ~/.local/share/man/man1")]
pub(super) struct ManArgs {
    /// The directory; it is created if needed
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

pub(super) fn completion(asked: &CompletionArgs, mut command: Command) -> Result<Exit, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(asked.shell, &mut command, "tollbook", &mut script);
    out::bytes(&script)?;
    Ok(Exit::Done)
}

pub(super) fn man(asked: ManArgs, command: Command) -> Result<Exit, Failure> {
    let path = asked.folder;
    let written =
        std::fs::create_dir_all(&path).and_then(|()| clap_mangen::generate_to(command, &path));
    written.map_err(|source| Failure::Write { path, source })?;
    Ok(Exit::Done)
}
