//! `tollbook load`: load tests of any endpoint, and of throwaway nodes.

use clap::Subcommand;

use tollbook_load::LoadTestError;

use super::run::failure;
use super::{Exit, Failure, Output};

mod capacity;
mod demand;
mod display;
mod endpoint;
mod flags;
mod reports;
mod workload;

#[derive(Debug, Subcommand)]
pub(super) enum Load {
    Capacity(Box<capacity::CapacityArgs>),
    Run(Box<endpoint::LoadRunArgs>),
    Report(reports::Compare),
}

pub(super) fn run(load: Load, output: Output) -> Result<Exit, Failure> {
    match load {
        Load::Capacity(asked) => capacity::run(&asked, output),
        Load::Run(asked) => endpoint::run(&asked, output),
        Load::Report(asked) => reports::show_saved(&asked, output),
    }
}

impl From<LoadTestError> for Failure {
    fn from(error: LoadTestError) -> Self {
        let (code, exit) = match &error {
            LoadTestError::Answer { .. } | LoadTestError::Revision { .. } => {
                ("TB-LOAD-ANSWER", Exit::Failed)
            }
            LoadTestError::Argument { .. } | LoadTestError::NoTool { .. } => {
                ("TB-LOAD-TOOL", Exit::Usage)
            }
            LoadTestError::Calls { .. } => ("TB-LOAD-CALLS", Exit::Usage),
            LoadTestError::Connect { .. } => ("TB-LOAD-CONNECT", Exit::Failed),
            LoadTestError::FirstCall { .. } => ("TB-LOAD-FIRST-CALL", Exit::Negative),
            LoadTestError::Late { .. } => ("TB-LOAD-TIMEOUT", Exit::Failed),
            LoadTestError::Stopped | LoadTestError::System(_) => ("TB-LOAD-SYSTEM", Exit::Failed),
            LoadTestError::Token { .. } => ("TB-LOAD-TOKEN", Exit::NotPermitted),
            LoadTestError::NoUrl => ("TB-LOAD-URL", Exit::Usage),
        };
        failure(code, exit, error)
    }
}
