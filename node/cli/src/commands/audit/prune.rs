//! `tollbook audit prune`: how long records are kept.

use clap::Args;
use http::Method;

use tollbook_audit::evidence::When;
use tollbook_control::admin::api::{Prunable, Pruning};

use super::proof::failure;
use crate::commands::{Exit, Failure, NodeArgs, Output, note, out};

/// Lets the nodes delete old records, whole segments of them, within seconds. What stands for them
/// in the tree stays, so the rest verifies, and the book says who did it.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  tollbook audit prune --before 2025-01-01 --yes")]
pub(in crate::commands) struct PruneArgs {
    /// All that go are older than this: `365d`, a date, or an instant
    #[arg(long, value_name = "TIME")]
    before: String,
    /// Do it; without this, say what would go
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn prune(prune: PruneArgs, output: Output) -> Result<Exit, Failure> {
    let before = When::read(&prune.before).map_err(|error| failure(Exit::Usage, error))?;
    let asked = Pruning {
        before_us: before.begin.0,
        sure: prune.yes,
    };
    let client = prune.node.client()?;
    let done: Prunable = client.send(Method::POST, &["audit", "prunings"], &asked)?;
    let first = done.first_kept;
    match output {
        Output::Table => match done.record {
            Some(record) => out::line(&format!(
                "records before {first} go at each node; on record as {record}"
            ))?,
            None => {
                out::line(&format!("records before {first} would go"))?;
                note("nothing was changed: say --yes, and they cannot be had back");
            }
        },
        Output::Json | Output::Jsonl => out::json(&done)?,
    }
    Ok(Exit::Done)
}
