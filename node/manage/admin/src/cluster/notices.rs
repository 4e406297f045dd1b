//! `/api/v1/notices`: what needs a look, although nothing is broken. `status` and the console's
//! Overview print the same list.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;

use tollbook_api::Notice;
use tollbook_audit::execution::Execution;
use tollbook_base::times::time;
use tollbook_control::counts::table::{CallSum, CountKey};
use tollbook_control::doctor;
use tollbook_state::{Micros, State as ClusterState};

use crate::AdminContext;
use crate::approvals::queue;
use crate::audit::counts::is_in_view;
use crate::grants::usage::count_needing_attention;
use crate::web::problem::AdminApiError;
use crate::web::respond;

const HOUR_US: u64 = 3_600_000_000;
/// How long the use of break-glass is listed.
const BREAK_GLASS_US: u64 = 7 * 24 * HOUR_US;
/// A rule that has denied this many calls to one server within an hour may be wrong.
const MANY_DENIALS: u64 = 20;

pub(super) async fn list(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let notices = respond::blocking(move || collect(&context)).await?;
    respond::object(StatusCode::OK, &notices, None)
}

fn notice(check: &str, message: String) -> Notice {
    Notice { check: check.to_owned(), message, ..Notice::default() }
}

fn counted(count: u64, one: &str, several: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { several })
}

fn collect(context: &AdminContext) -> Vec<Notice> {
    let now = respond::now(context);
    let state = context.replica.read(ClusterState::clone);
    let mut notices = Vec::new();
    let broken = state.changes.last_break_glass();
    if let Some(broken) = broken.filter(|it| now.0.saturating_sub(it.time.0) < BREAK_GLASS_US) {
        let at = time(broken.time);
        let reason = &broken.reason;
        let message =
            format!("two-person approval was overridden by break-glass at {at}: {reason}");
        notices.push(notice("break_glass", message));
    }
    if let Some((count, until)) = queue::pending(context) {
        let requests = counted(count as u64, "request is", "requests are");
        let message = format!("{requests} pending approval; the next expires at {}", time(until));
        notices.push(notice("approvals", message));
    }
    let servers = recent_calls(context, &state, now);
    notices.extend(servers.iter().filter_map(|(server, calls)| calls.without_answer(server)));
    let quarantines = doctor::quarantines(&state).into_iter();
    notices.extend(
        quarantines.map(|(server, message)| Notice {
            server: Some(server),
            ..notice("quarantine", message)
        }),
    );
    notices.extend(servers.iter().flat_map(|(server, calls)| calls.many_denials(server)));
    if let count @ 1.. = count_needing_attention(&state, now) {
        let grants = counted(count as u64, "grant expires soon or is", "grants expire soon or are");
        notices.push(notice("grants", format!("{grants} near a limit")));
    }
    notices
}

/// The calls to one server in the last hour.
#[derive(Default)]
struct RecentCalls {
    succeeded: u64,
    failed: u64,
    may_have_run: u64,
    /// By rule: the number of denials, and the record of one.
    denials: BTreeMap<String, (u64, u64)>,
}

fn recent_calls(
    context: &AdminContext,
    state: &ClusterState,
    now: Micros,
) -> BTreeMap<String, RecentCalls> {
    let mut servers = BTreeMap::<String, RecentCalls>::new();
    let is_central = context.replica.team().is_none();
    let counts = context.console.counts.lock();
    for (start, key, sum) in counts.table.rows(now.0.saturating_sub(HOUR_US)) {
        if let Some(server) = state.servers.by_name(&key.server)
            && (is_central || is_in_view(state, start, key))
        {
            let calls = servers.entry(server.name.clone()).or_default();
            calls.add(key, sum, server.upstream.is_hooks());
        }
    }
    drop(counts);
    servers
}

impl RecentCalls {
    fn add(&mut self, key: &CountKey, sum: &CallSum, is_hooks: bool) {
        match &*key.outcome {
            // A quarantine has a notice of its own.
            "denied" if key.is_asked || key.rule.starts_with("/pin/") => {}
            "denied" => {
                let (count, record) = self.denials.entry(key.rule.to_string()).or_default();
                *count += sum.count;
                *record = sum.index;
            }
            // Those calls run in clients, which need not report them.
            _ if is_hooks => {}
            "ok" => self.succeeded += sum.count,
            _ if key.execution(sum.cause.as_deref()) == Execution::MayHaveRun.name() => {
                self.may_have_run += sum.count;
            }
            _ => self.failed += sum.count,
        }
    }

    fn without_answer(&self, server: &str) -> Option<Notice> {
        let found = if self.may_have_run > 0 {
            let calls = counted(self.may_have_run, "call", "calls");
            notice(
                "may_have_run",
                format!("server `{server}`: {calls} may have run without an answer"),
            )
        } else if self.failed > 0 && self.succeeded == 0 {
            notice("errors", format!("server `{server}`: no call has succeeded in the last hour"))
        } else {
            return None;
        };
        Some(Notice { server: Some(server.to_owned()), ..found })
    }

    fn many_denials(&self, server: &str) -> impl Iterator<Item = Notice> {
        let many = self.denials.iter().filter(|(_, (count, _))| *count >= MANY_DENIALS);
        many.map(move |(rule, (count, record))| Notice {
            server: Some(server.to_owned()),
            rule: Some(rule.clone()),
            record: Some(*record),
            ..notice("denials", format!("{count} calls to `{server}` were denied by `{rule}`"))
        })
    }
}
