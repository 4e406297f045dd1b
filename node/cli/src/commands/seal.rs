//! `tollbook seal …`.

use bytes::Bytes;
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use tollbook_control::admin::api::{RecoveryKey, SealStatus};

use super::{Exit, Failure, NodeArgs, Output, note, out};

#[derive(Debug, Subcommand)]
pub(super) enum SealCommand {
    /// Whether this node opens the credentials, and by which keys
    Status(OfNode),
    /// Seal all credentials by another key, while everybody goes on working
    Rotate(SealRotateArgs),
    /// Print the key for emergencies, once; keep it on paper, away from the nodes
    RecoveryKey(OfNode),
}

#[derive(Args, Debug)]
pub(super) struct SealRotateArgs {
    /// Somebody else may have the keys: replace the sealing key and the recovery key, too
    #[arg(long)]
    leaked: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct OfNode {
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(seal: SealCommand, output: Output) -> Result<Exit, Failure> {
    match seal {
        SealCommand::Status(OfNode { node }) => show(&node.client()?.get(&["seal"])?, output)?,
        SealCommand::Rotate(SealRotateArgs { leaked, node }) => {
            let why = leaked.then_some(("leaked", "true"));
            let client = node.client()?;
            let status = client.with(Method::POST, &["seal", "rotate"], why, Bytes::new())?;
            show(&status, output)?;
            if leaked {
                note(
                    "print the new recovery key with `tollbook seal recovery-key`; backups and \
                     logs of before open with the old keys: replace the credentials, too",
                );
            }
        }
        SealCommand::RecoveryKey(OfNode { node }) => {
            let client = node.client()?;
            let path = ["seal", "recovery-key"];
            let recovery: RecoveryKey = client.send(Method::POST, &path, &json!({}))?;
            match output {
                Output::Table => out::line(&recovery.key)?,
                Output::Json | Output::Jsonl => out::json(&recovery)?,
            }
            // It was printed: from here on it is shown to nobody.
            let _status: SealStatus = client.delete(&path)?;
            note("the recovery key is shown this once; it opens all credentials of a backup");
        }
    }
    Ok(Exit::Done)
}

fn show(status: &SealStatus, output: Output) -> Result<(), Failure> {
    let keys: Vec<String> = status.keys.iter().map(u32::to_string).collect();
    let keys = Some(keys.join(", ")).filter(|keys| !keys.is_empty());
    let yes = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    let rows = [
        ("opens here", yes(status.opens)),
        ("credentials", status.credentials.to_string()),
        ("data keys", out::or_dash(keys.as_deref())),
        ("recovery key shown", yes(status.recovery_shown)),
    ];
    out::object(output, status, &rows)
}
