//! `tollbook audit prune`: deletes audit records that are past their retention.

use clap::Args;
use http::Method;

use tollbook_api::{Prunable, Pruning};
use tollbook_audit::time_input::TimeInput;

use super::proof::failure;
use crate::commands::{Exit, Failure, NodeArgs, Output, note, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct PruneArgs {
    /// Delete only records older than this, such as `365d` or `2025-01-01`
    #[arg(long, value_name = "TIME")]
    before: String,
    /// Delete the records; without this flag, only show what would be deleted
    #[arg(long)]
    yes: bool,
    /// Also delete records that an export has not received; the reason is recorded
    #[arg(long, value_name = "REASON")]
    skip_exports: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn prune(prune: PruneArgs, output: Output) -> Result<Exit, Failure> {
    let before = TimeInput::read(&prune.before).map_err(|error| failure(Exit::Usage, error))?;
    let asked =
        Pruning { before_us: before.begin.0, sure: prune.yes, skip_exports: prune.skip_exports };
    let client = prune.node.client()?;
    let done: Prunable = client.send(Method::POST, &["audit", "prunings"], &asked)?;
    let first = done.first_kept;
    match output {
        Output::Table => match done.record {
            Some(record) => out::line(&format!(
                "every node is deleting the records before {first}; recorded as {record}"
            ))?,
            None => {
                out::line(&format!("records before {first} would be deleted"))?;
                note("nothing was changed; pass `--yes` to delete them permanently");
            }
        },
        Output::Json | Output::Jsonl => out::json(&done)?,
    }
    Ok(Exit::Done)
}
