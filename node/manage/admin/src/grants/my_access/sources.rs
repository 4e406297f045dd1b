//! Searches the audit log for the labelled data that a user's agents read before a call.

use std::io;
use std::time::Duration;

use tollbook_api::{LabelledSource, LabelledSources};
use tollbook_evidence::calls::{self, CallFilter, CallLine, CallQuery, CallRow, CallsError};
use tollbook_state::Micros;

use crate::AdminContext;
use crate::audit::log_search;
use crate::web::problem::AdminApiError;
use crate::web::respond;

/// Label counters cover the current hour and the 24 before it.
const SOURCES_PERIOD_US: u64 = 25 * 3_600_000_000;
/// The search ends after this many of the user's calls, or after this time.
const SOURCES_CALLS_MAX: u64 = 1000;
const SOURCES_WITHIN: Duration = Duration::from_secs(3);

pub(super) async fn read_before(
    context: &AdminContext,
    user: String,
    time: Micros,
) -> Result<LabelledSources, AdminApiError> {
    // All users count as one caller, so that they leave room for administrators and auditors.
    let read = context.readers.open("")?;
    let query = CallQuery {
        filter: CallFilter {
            selected_user: log_search::select_user(context, Some(&user)).await?,
            user: Some(user),
            decision: Some("allow".to_owned()),
            since: Some(time.0.saturating_sub(SOURCES_PERIOD_US)),
            until: Some(time.0),
            ..CallFilter::default()
        },
        limit: Some(SOURCES_CALLS_MAX),
        newest_first: true,
        ..CallQuery::default()
    };
    let has_whole_log = context.audit_log.cluster.reach().borrow().whole;
    let mut log = log_search::open(context).await?;
    let clock = context.identity.clock;
    let deadline = clock.moment().after(SOURCES_WITHIN);
    let turn = read.turn().await;
    respond::blocking(move || {
        let _held = (read, turn);
        let mut found = LabelledSources::default();
        let searched = calls::search(&mut log, &query, None, &mut |line| {
            match line {
                CallLine::Call(call) => add(&mut found.sources, *call),
                CallLine::End(end) => {
                    found.is_complete = has_whole_log && end.calls < SOURCES_CALLS_MAX;
                }
                CallLine::Progress(_) | CallLine::Error(_) => {}
            }
            if clock.moment() < deadline { Ok(()) } else { Err(io::ErrorKind::TimedOut.into()) }
        });
        match searched {
            Ok(()) | Err(CallsError::Output(_)) => Ok(found),
            Err(error) => Err(respond::unreadable(error)),
        }
    })
    .await?
}

fn add(sources: &mut Vec<LabelledSource>, call: CallRow) {
    let server = call.server;
    let tool = call.tool.unwrap_or(call.method);
    let labels = call.labels;
    let is_same =
        |it: &LabelledSource| it.server == server && it.tool == tool && it.labels == labels;
    if !labels.is_empty() && !sources.iter().any(is_same) {
        sources.push(LabelledSource { server, tool, labels, last_read: call.t });
    }
}
