//! `tollbook audit report`, `export` and `attach`: readable reports, evidence folders and witness
//! signatures.

use std::path::PathBuf;

use clap::Args;
use url::Url;

use tollbook_audit::dir;

use super::proof::failure;
use super::witness;
use crate::commands::{Exit, Failure, note};

mod download;
mod export;

pub(super) use self::export::{Export, export};

#[derive(Args, Debug)]
pub(in crate::commands) struct Attach {
    /// Data directory, or its log/ folder
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// File with the output of `tollbook-verify witness`, or the URL of a witness to ask
    #[arg(value_name = "CHECKPOINT|URL")]
    from: PathBuf,
    /// Trust file that lists the witness [default: DIR/trust.policy]
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
}

pub(super) fn attach(attach: &Attach) -> Result<Exit, Failure> {
    let trust = attach.trust.clone();
    let trust = trust.unwrap_or_else(|| dir::default_trust_path(&attach.dir));
    let url = attach.from.to_str().and_then(|from| Url::parse(from).ok());
    let cosigned = match url.filter(|url| ["http", "https"].contains(&url.scheme())) {
        Some(url) => witness::ask(&attach.dir, &url).map_err(|error| failure(error.exit(), error)),
        None => dir::read_cosigned(&attach.from).map_err(|error| failure(Exit::Failed, error)),
    };
    let size = dir::attach(&attach.dir, &cosigned?, &trust)
        .map_err(|error| failure(Exit::Failed, error))?;
    note(&format!("attached the witness's signature to the checkpoint at size {size}"));
    Ok(Exit::Done)
}
