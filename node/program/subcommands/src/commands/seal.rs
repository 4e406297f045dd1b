//! `tollbook seal`: status and rotation of the keys that encrypt stored credentials.

use bytes::Bytes;
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use tollbook_api::{RecoveryKey, SealStatus};

use super::{Exit, Failure, NodeArgs, Output, note, out};
use crate::client::ClientError;

#[derive(Debug, Subcommand)]
pub(super) enum SealCommand {
    /// Show whether this node can decrypt stored credentials, and which keys are in use
    #[command(after_help = "Example:\n  tollbook seal status")]
    Status(SealNodeArgs),
    /// Re-encrypt all credentials with a new data key, in the background
    #[command(after_help = "Examples:\n  tollbook seal rotate\n  tollbook seal rotate --leaked")]
    Rotate(SealRotateArgs),
    /// Print the recovery key, which is shown only once; store it offline
    #[command(after_help = "Example:\n  tollbook seal recovery-key")]
    RecoveryKey(SealNodeArgs),
}

#[derive(Args, Debug)]
pub(super) struct SealRotateArgs {
    /// Also replace the key-encryption key and the recovery key, if they may be compromised
    #[arg(long)]
    leaked: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct SealNodeArgs {
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(seal: SealCommand, output: Output) -> Result<Exit, Failure> {
    match seal {
        SealCommand::Status(SealNodeArgs { node }) => {
            show(&node.client()?.get(&["seal"])?, output)?;
        }
        SealCommand::Rotate(SealRotateArgs { leaked, node }) => {
            let why = leaked.then_some(("leaked", "true"));
            let client = node.client()?;
            let status = client.with(Method::POST, &["seal", "rotate"], why, Bytes::new())?;
            show(&status, output)?;
            if leaked {
                note(
                    "print the new recovery key with `tollbook seal recovery-key`; the old keys \
                     still decrypt earlier backups and Raft logs, so replace the credentials too",
                );
            }
        }
        SealCommand::RecoveryKey(SealNodeArgs { node }) => {
            let client = node.client()?;
            let path = ["seal", "recovery-key"];
            let recovery: RecoveryKey = client.send(Method::POST, &path, &json!({}))?;
            match output {
                Output::Table => out::line(&recovery.key)?,
                Output::Json | Output::Jsonl => out::json(&recovery)?,
            }
            // Confirm that the key was printed, so that the node never shows it again.
            match client.delete::<SealStatus>(&path) {
                Err(ClientError::Pending(change)) => note(&format!(
                    "once the key is stored safely, have an approver run `tollbook approval \
                     approve {}`, so that it is never shown again",
                    change.request
                )),
                confirmed => {
                    confirmed?;
                    note(
                        "the recovery key is shown only once; it decrypts all credentials in a \
                         backup",
                    );
                }
            }
        }
    }
    Ok(Exit::Done)
}

fn show(status: &SealStatus, output: Output) -> Result<(), Failure> {
    let keys: Vec<String> = status.keys.iter().map(u32::to_string).collect();
    let keys = Some(keys.join(", ")).filter(|keys| !keys.is_empty());
    let yes = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    let rows = [
        ("can decrypt", yes(status.opens)),
        ("credentials", status.credentials.to_string()),
        ("data keys", out::or_dash(keys.as_deref())),
        ("recovery key shown", yes(status.recovery_shown)),
    ];
    out::object(output, status, &rows)
}
