//! Compares the recorded decisions of a shadow policy with those that were enforced.

use std::collections::BTreeMap;
use std::io;

use tokio_util::sync::CancellationToken;

use crate::replay::evaluate::{Replayer, recorded_decision};
use tollbook_api::{ShadowChange, ShadowReport};
use tollbook_audit::dir::Records;
use tollbook_audit::read::IntentView;
use tollbook_audit::{Head, Micros};
use tollbook_policy::Policy;
use tollbook_state::ShadowPolicy;

use super::subject::ReplaySubject;
use crate::audit_log::AuditLog;
use crate::background;
use crate::counts::is_of_call;

/// Agents choose the names of tools, so there could be any number of rows.
const CHANGES_MAX: usize = 1000;
/// The tool name under which all rows beyond the limit are combined.
const OTHER_TOOLS: &str = "(other tools)";

/// Reads the audit log from the shadow's own record on, or from `since` if that is later. Blocks.
pub fn compare(
    audit_log: &AuditLog,
    shadow: &ShadowPolicy,
    compiled: &Policy,
    since: Micros,
    abandoned: &CancellationToken,
) -> io::Result<ShadowReport> {
    let replica = &audit_log.gateway.replica;
    let clock = &audit_log.identity.clock;
    let since = since.max(shadow.applied);
    let end = clock.moment().after(super::REPLAY_DONE_WITHIN);
    let size = replica.read(|state| state.head().map_or(0, Head::size));
    let subject = replica.read(|state| ReplaySubject::of(state, &shadow.name));
    let mut counter = Replayer::new(&subject, compiled, audit_log.gateway.value_keys().clone());
    let begins = counter.begins(since).max(shadow.applied);
    let mut changes = BTreeMap::<_, ShadowChange>::new();
    let mut report = ShadowReport {
        since: since.0,
        until: since.0,
        is_complete: true,
        ..ShadowReport::default()
    };
    for record in Records::since(audit_log.whole_log(), begins)? {
        let (index, bytes) = record.map_err(io::Error::other)?;
        background::give_way(index);
        report.is_complete = !abandoned.is_cancelled() && clock.moment() < end;
        if index >= size || !report.is_complete {
            break;
        }
        if index < shadow.index || !is_of_call(&bytes) {
            continue;
        }
        let Some(call) = IntentView::parse(&bytes).ok().filter(|call| subject.evaluated(call))
        else {
            counter.observe(&bytes).map_err(io::Error::other)?;
            continue;
        };
        let active = recorded_decision(&call);
        let shadowed = counter.shadowed(&call);
        report.until = call.t.max(since.0);
        match shadowed {
            _ if call.t < since.0 => {}
            None => report.not_evaluated += 1,
            Some((decision, _)) if decision == active => report.unchanged += 1,
            Some((decision, rule)) => {
                let tool = call.tool.as_deref().unwrap_or(&call.method).to_owned();
                let rule = rule.or_else(|| call.rule().map(String::from));
                let mut key = (tool, active, decision, rule);
                if changes.len() >= CHANGES_MAX && !changes.contains_key(&key) {
                    (key.0, key.3) = (OTHER_TOOLS.to_owned(), None);
                }
                let change = changes.entry(key).or_default();
                (change.calls, change.last_call) = (change.calls + 1, call.call.into());
            }
        }
    }
    let named = |((tool, active, shadow, rule), counts): ((_, &str, _, _), _)| ShadowChange {
        tool,
        active: active.to_owned(),
        shadow,
        rule,
        ..counts
    };
    report.locks = counter.locks_placed();
    report.changes = changes.into_iter().map(named).collect();
    report.changes.sort_by_key(|change| std::cmp::Reverse(change.calls));
    Ok(report)
}
