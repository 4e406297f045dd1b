//! A call is denied by a lock exactly if one that is active matches it. An acknowledged lock is in
//! the audit log, so with `acknowledged`, no node admits a matching call afterwards.

use std::collections::BTreeMap;

use tollbook_state::CommandResult;
use tollbook_state::command::{Command, LockCommand, LockTerms};

use super::{Evidence, InvariantMonitor};
use crate::audit_log::{grant_text, server_text};
use crate::workload::whole_grant;

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut proposed = BTreeMap::new();
    let mut unseen = BTreeMap::new();
    for attempt in &evidence.history.attempts {
        if let Command::Lock(command) = &attempt.command
            && let LockCommand::Add { terms, .. } = &**command
        {
            proposed.insert(terms.id.to_string(), terms);
            if let Some(CommandResult::Put { .. }) = attempt.result() {
                unseen.insert(terms.id.to_string(), attempt.node);
            }
        }
    }
    // Each lock, and the ID of each grant's user, as of the current record.
    let mut locks = BTreeMap::<&str, &LockTerms>::new();
    let mut users = BTreeMap::new();
    for (index, entry) in evidence.audit_log.entries.iter().enumerate() {
        let target = entry.text("target");
        match entry.text("action") {
            "lock_add" => {
                locks.extend(proposed.get(target).map(|terms| (target, *terms)));
                unseen.remove(target);
            }
            "lock_remove" => drop(locks.remove(target)),
            _ => {}
        }
        if entry.text("action").starts_with("grant_") || entry.text("object") == "grant" {
            let fields = entry.value.get("fields").and_then(|it| it.as_array());
            let mut fields = fields.into_iter().flatten().filter_map(|it| it.as_array());
            let user = fields.find(|field| field.first().is_some_and(|name| name == "owner_id"));
            users.insert(target, user.and_then(|field| field.last()?.as_str()));
        }
        if entry.kind() != "intent" {
            continue;
        }
        let grant = entry.text("grant");
        let user = users.get(grant).copied().flatten();
        let is_locked = locks.values().any(|LockTerms { target, until, .. }| {
            until.is_none_or(|until| entry.number("t") < until.0)
                && target.server.is_none_or(|it| server_text(it) == entry.text("server"))
                && target.tool.as_ref().is_none_or(|it| it == entry.text("tool"))
                && target.user.is_none_or(|it| user == Some(&it.to_string()))
                && target
                    .grant
                    .map(grant_text)
                    .is_none_or(|it| it == grant || it == whole_grant(grant))
        });
        if is_locked != (entry.text("reason") == "locked") {
            let fault = if is_locked { "ignores a lock" } else { "is denied without a lock" };
            return Err(format!("the call of grant {grant} in record {index} {fault}"));
        }
    }
    unseen.pop_first().map_or(Ok(()), |(id, node)| {
        Err(format!("node {node} acknowledged lock {id}, which is not in the audit log"))
    })
}
