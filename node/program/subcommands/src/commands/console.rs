//! `tollbook console`: opens the web console with a single-use link.

use clap::Args;
use http::Method;

use tollbook_api::ConsoleLink;

use super::run::runtime;
use super::{Exit, Failure, NodeArgs, Output, note, out};
use crate::browser;

#[derive(Args, Debug)]
pub(super) struct OpenConsole {
    /// Print the link instead of opening a browser
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(asked: OpenConsole, output: Output) -> Result<Exit, Failure> {
    let client = asked.node.client()?;
    let ConsoleLink { path } = client.send(Method::POST, &["session", "links"], &())?;
    let link = client.origin() + &path;
    match output {
        Output::Table => out::line(&link)?,
        Output::Json | Output::Jsonl => out::json(&serde_json::json!({ "link": link }))?,
    }
    note("the link works once, within 10 minutes");
    if !asked.print {
        runtime()?.block_on(async { browser::open(&link) });
    }
    Ok(Exit::Done)
}
