//! `tollbook audit show`: everything that the audit log has about one call.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use tollbook_evidence::calls::{CallFilter, CallQuery, CallRow, STORED};
use tollbook_verify::calls::{TimedCall, not_searched, search_failure};
use tollbook_verify::failure::CommandFailure;

use super::source::{CallSource, CallSourceArgs, KEY_HELP};
use crate::call_details::story;
use crate::client::ClientError;
use crate::commands::{Exit, Failure, Output, note, out};

const ROLE_HELP: &str = "reading it needs the role `auditor`; see `tollbook role add`";

#[derive(Args, Debug)]
pub(in crate::commands) struct CallShowArgs {
    /// Call ID, or a prefix of at least 8 digits that only one call has
    #[arg(value_name = "CALL")]
    call: String,
    /// Backup, or copy of an audit log, to read instead of asking a node
    #[arg(value_name = "COPY", conflicts_with_all = ["dir", "addr"])]
    copy: Option<PathBuf>,
    #[command(flatten)]
    source: CallSourceArgs,
}

pub(in crate::commands) fn run(args: CallShowArgs, output: Output) -> Result<Exit, Failure> {
    let mut query = CallQuery {
        filter: CallFilter { call: Some(args.call.trim().to_owned()), ..CallFilter::default() },
        approvals: true,
        limit: Some(2),
        ..CallQuery::default()
    };
    query.check().map_err(search_failure)?;
    let mut source = CallSource::open(args.copy, args.source)?;
    // Search without payloads first, so that an ID prefix never reads another call's payloads.
    let mut row = only_call(&mut source, &query)?;
    query.filter.call = Some(row.call.clone());
    query.limit = None;
    query.arguments = row.arguments_status == STORED;
    query.results = row.result_status == STORED;
    let condition = super::condition::deciding(&source, &row);
    let mut help = None;
    if query.reads_payloads() && source.lacks_keys() {
        help = Some(KEY_HELP);
    } else if query.reads_payloads() {
        match only_call(&mut source, &query) {
            Ok(whole) => row = whole,
            Err(Failure::Client(ClientError::Problem(problem)))
                if problem.code == "TB-ADMIN-ROLE" =>
            {
                help = Some(ROLE_HELP);
            }
            Err(failure) => {
                print(&row, condition.as_deref(), output, Some("the error below says why"))?;
                return Err(failure);
            }
        }
    }
    print(&row, condition.as_deref(), output, help)?;
    Ok(Exit::Done)
}

#[derive(Serialize)]
struct ExplainedCall<'a> {
    #[serde(flatten)]
    call: TimedCall<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<&'a str>,
}

fn print(
    row: &CallRow,
    condition: Option<&str>,
    output: Output,
    help: Option<&str>,
) -> Result<(), Failure> {
    if output == Output::Table {
        return out::text(&story(row, condition, help));
    }
    if let Some(help) = help {
        note(&format!("a stored payload is not shown: {help}"));
    }
    out::json(&ExplainedCall { call: TimedCall::new(row), condition })
}

fn only_call(source: &mut CallSource, query: &CallQuery) -> Result<Box<CallRow>, Failure> {
    let mut rows = Vec::new();
    let end = source.search(query, |row| {
        rows.push(row);
        Ok(())
    })?;
    let given = query.filter.call.as_deref().unwrap_or_default();
    let text = match (rows.pop(), rows.pop()) {
        (Some(row), None) => return Ok(row),
        (Some(second), Some(first)) => format!(
            "several calls begin with `{given}`, such as {} and {}; give more of the ID",
            first.call, second.call
        ),
        (None, _) => format!(
            "no call has the ID `{given}`{}; `tollbook audit calls` lists IDs",
            not_searched(&end)
        ),
    };
    Err(CommandFailure::of_search(Exit::NotFound, text).into())
}
