//! `tollbook log-key` and `tollbook admin-token`: the audit log's signing key, and a node's token.

use clap::Subcommand;
use http::Method;
use serde_json::json;

use tollbook_api::{LogKeyRotationRequest, LogKeyStatus, RotatedAdminToken};

use super::{Exit, Failure, NodeArgs, Output, note, out};

#[derive(Debug, Subcommand)]
pub(super) enum LogKeyCommand {
    /// Show the key that signs checkpoints, and its recent changes
    #[command(after_help = "Examples:\n  \
        tollbook log-key show\n  \
        tollbook log-key show --trust-file")]
    Show {
        /// Print the current trust file instead
        #[arg(long)]
        trust_file: bool,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Replace the key that signs checkpoints
    ///
    /// Both keys sign the change, so auditors keep their trust files.
    #[command(after_help = "Examples:\n  \
        tollbook log-key rotate\n  \
        tollbook log-key rotate --plugin-key 02\n  \
        tollbook log-key rotate --leaked")]
    Rotate {
        /// The current key is lost or has leaked; auditors then need a new trust file
        #[arg(long)]
        leaked: bool,
        /// Use this Ed25519 key of the HSM or KMS behind `[seal] program`
        #[arg(long, value_name = "NAME")]
        plugin_key: Option<String>,
        /// Leave the HSM or KMS, and generate a key in `keys/log.key`
        #[arg(long, conflicts_with = "plugin_key")]
        file: bool,
        #[command(flatten)]
        node: NodeArgs,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum AdminTokenCommand {
    /// Write a new token to a running node's `admin.token`
    ///
    /// The former token and its console sessions stop working. Other nodes keep their tokens.
    #[command(after_help = "Example:\n  tollbook admin-token rotate")]
    Rotate {
        #[command(flatten)]
        node: NodeArgs,
    },
}

pub(super) fn log_key(command: LogKeyCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        LogKeyCommand::Show { trust_file, node } => {
            let status: LogKeyStatus = node.client()?.get(&["log-key"])?;
            match &status.trust {
                Some(text) if trust_file => out::text(text)?,
                Some(_) | None => print(&status, output)?,
            }
        }
        LogKeyCommand::Rotate { leaked, plugin_key, file, node } => {
            let request = LogKeyRotationRequest { leaked, plugin_key, file };
            let path = ["log-key", "rotate"];
            print(&node.client()?.send(Method::POST, &path, &request)?, output)?;
            if leaked {
                note(
                    "earlier trust files no longer work; give auditors and witnesses the output \
                     of `tollbook log-key show --trust-file`",
                );
            }
        }
    }
    Ok(Exit::Done)
}

fn print(status: &LogKeyStatus, output: Output) -> Result<(), Failure> {
    let place = status.plugin_key.as_ref().map_or_else(
        || "keys/log.key on each node".to_owned(),
        |name| format!("the seal plugin, as `{name}`"),
    );
    out::object(output, status, &[("key", status.key.clone()), ("held in", place)])?;
    if output != Output::Table || status.changes.is_empty() {
        return Ok(());
    }
    out::line("")?;
    let heads = ["time", "actor", "record", "former key", "new key", "reason"];
    let id = |key: &str| out::or_dash(key.split('+').nth(1));
    out::list(output, &status.changes, &heads, |change| {
        vec![
            change.time.clone(),
            change.actor.clone(),
            change.record.to_string(),
            id(&change.former),
            id(&change.key),
            if change.leaked { "leaked" } else { "planned" }.to_owned(),
        ]
    })
}

pub(super) fn admin_token(command: AdminTokenCommand, output: Output) -> Result<Exit, Failure> {
    let AdminTokenCommand::Rotate { node } = command;
    let path = ["admin-token", "rotate"];
    let rotated: RotatedAdminToken = node.client()?.send(Method::POST, &path, &json!({}))?;
    let rows = [
        ("node", rotated.node.clone()),
        ("token ID", rotated.token_id.clone()),
        ("admin token", rotated.token_file.clone()),
    ];
    out::object(output, &rotated, &rows)?;
    Ok(Exit::Done)
}
