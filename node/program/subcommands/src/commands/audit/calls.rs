//! `tollbook audit calls`: lists calls, one row each.

use std::path::PathBuf;

use clap::Args;

use tollbook_evidence::calls::{ArgumentFilter, CallLine, CallQuery};
use tollbook_verify::calls::{self, CallListArgs, search_failure};

pub(in crate::commands) use self::source::BackupKeyArgs;
pub(super) use self::source::named_copy;
pub(in crate::commands) use self::source::{CallSource, CallSourceArgs};
use crate::client::AdminClient;
use crate::commands::{Exit, Failure, Output, note};

mod condition;
pub(super) mod show;
mod source;

#[derive(Args, Debug)]
pub(in crate::commands) struct CallsArgs {
    /// Backup, or copy of an audit log, to read instead of asking a node
    #[arg(value_name = "COPY", conflicts_with_all = ["dir", "addr"])]
    copy: Option<PathBuf>,
    #[command(flatten)]
    list: CallListArgs,
    /// Value that an argument must have, such as `amount=12000` or `items[*].sku=A1`; repeatable.
    /// Needs the role `auditor`
    #[arg(long, value_name = "PATH=VALUE")]
    arg: Vec<String>,
    /// Include each call's arguments. Needs the role `auditor`
    #[arg(long)]
    arguments: bool,
    /// Include each call's result. Needs the role `auditor`
    #[arg(long)]
    results: bool,
    #[command(flatten)]
    source: CallSourceArgs,
}

pub(super) fn run(args: CallsArgs, output: Output) -> Result<Exit, Failure> {
    let (query, format) = args.list.read(output)?;
    let query = CallQuery {
        args: (args.arg.iter().map(|text| argument(text))).collect::<Result<_, _>>()?,
        arguments: args.arguments,
        results: args.results,
        ..query
    };
    query.check().map_err(search_failure)?;
    let mut source = CallSource::open(args.copy, args.source)?;
    calls::list(&query, format, |row| source.search(&query, row))
}

/// Prints a note if other users have had this name. The record stream cannot carry that note, so
/// this runs a call search that matches nothing.
pub(super) fn note_other_holders(client: &AdminClient, user: String) {
    let mut query = CallQuery::default();
    (query.filter.user, query.filter.until_index) = (Some(user), Some(0));
    // Errors are ignored here; the following request for the records reports them.
    drop(client.post_lines(&["audit", "calls"], &query, |line| {
        if let Ok(CallLine::End(end)) = serde_json::from_slice(line)
            && let Some(text) = end.note
        {
            note(&text);
        }
        Ok::<_, Failure>(())
    }));
}

/// Splits at the first `=`. The error leaves the text out, since it may be the value alone.
fn argument(text: &str) -> Result<ArgumentFilter, Failure> {
    let (path, value) = text.split_once('=').ok_or_else(|| Failure::Argument {
        name: "--arg",
        found: "…".to_owned(),
        wanted: "a path, `=` and a value, such as `amount=12000`",
    })?;
    Ok(ArgumentFilter { path: path.to_owned(), value: value.to_owned() })
}
