//! `tollbook signing-key`: lists and rotates the keys that sign assertions and receipts.

use clap::Subcommand;
use http::Method;

use tollbook_api::{SigningKeyRotation, SigningKeys};

use super::{Exit, Failure, NodeArgs, Output, note, out};

#[derive(Debug, Subcommand)]
pub(super) enum SigningKeyCommand {
    /// Show the issuer, the JWKS URL and the signing keys
    #[command(after_help = "Example:\n  tollbook signing-key list")]
    #[command(alias = "ls")]
    List {
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Publish a new signing key, which signs after the overlap
    ///
    /// The previous key stays published for 15 minutes after that.
    #[command(after_help = "Examples:\n  \
        tollbook signing-key rotate\n  \
        tollbook signing-key rotate --overlap 0s")]
    Rotate {
        /// Time for servers to fetch the new key; `0s` withdraws all other keys immediately
        #[arg(long, value_name = "TIME", default_value = "15m")]
        overlap: String,
        #[command(flatten)]
        node: NodeArgs,
    },
}

pub(super) fn run(command: SigningKeyCommand, output: Output) -> Result<Exit, Failure> {
    let all: SigningKeys = match command {
        SigningKeyCommand::List { node } => node.client()?.get(&["signing-keys"])?,
        SigningKeyCommand::Rotate { overlap, node } => {
            let overlap = Some(overlap);
            let path = ["signing-keys", "rotate"];
            node.client()?.send(Method::POST, &path, &SigningKeyRotation { overlap })?
        }
    };
    let rows = [("issuer", all.issuer.clone()), ("jwks", all.jwks_url.clone())];
    out::object(output, &all, &rows)?;
    if output == Output::Table && all.keys.is_empty() {
        note("the first key is created when a request or a receipt must be signed");
    } else if output == Output::Table {
        out::line("")?;
        out::list(output, &all.keys, &["id", "status", "signs from"], |key| {
            vec![out::or_dash(key.id.as_deref()), key.status.clone(), key.signs_from.clone()]
        })?;
    }
    Ok(Exit::Done)
}
