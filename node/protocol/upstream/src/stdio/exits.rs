//! Logs each unexpected end of a server's process or stream, and remembers the last ones.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

use tollbook_base::clock::Moment;
use tollbook_commands::command::{CallId, Micros, ServerId};
use tollbook_commands::limits;

use super::ProcessOwner;
use super::advice::SandboxRefusal;
use super::child::Child;
use super::output::summary;

/// A process closes its stdout a moment before its last stderr lines have been read.
const CAUSE_WAIT: Duration = Duration::from_millis(1500);

/// An unexpected end of a server's process or stream. Nothing in it contains a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildExit {
    pub owner: ProcessOwner,
    pub time: Micros,
    /// The rest of a sentence that begins with "the server".
    pub reason: String,
    /// The calls that it had not responded to.
    pub calls: Vec<CallId>,
    pub stderr: String,
    /// Whether it had received a user's arguments, which `stderr` may repeat.
    pub has_seen_arguments: bool,
    moment: Moment,
}

/// The last exit of each server, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ChildExits {
    last: Mutex<VecDeque<ChildExit>>,
    noted: Notify,
}

impl ChildExits {
    pub(super) fn note(&self, child: &Child, reason: String, stderr: String) {
        let history = child.routing.lock().history.clone();
        let server = &child.server_name;
        if history.was_only_probed {
            tracing::debug!(
                server,
                reason,
                "a server ended at `server/discover`, as older ones do"
            );
            return;
        }
        let owner = child.tenant.owner;
        let calls = history.unanswered.iter().map(|call| Uuid::from_bytes(call.0).to_string());
        // After a call, stderr may repeat its arguments, which only auditors may read.
        let words = (!history.has_seen_arguments).then(|| stderr.replace('\n', " | "));
        let advice =
            format!("an auditor can read its stderr with `tollbook server show {server} --stderr`");
        // Support bundles leave out the field `words`.
        tracing::warn!(
            server,
            grant = owner.grant_text(),
            call = Some(Vec::from_iter(calls).join(",")).filter(|calls| !calls.is_empty()),
            status = reason,
            advice = (words.is_none() && !stderr.is_empty()).then_some(advice),
            words,
            "{}",
            if child.tenant.is_stream {
                "the stream of an HTTP+SSE server ended unexpectedly"
            } else {
                "a stdio server exited unexpectedly"
            }
        );
        let mut last = self.last.lock();
        last.retain(|exit| exit.owner.server != owner.server);
        if last.len() >= limits::SERVERS {
            last.pop_front();
        }
        last.push_back(ChildExit {
            owner,
            time: child.clock.wall(),
            reason,
            calls: history.unanswered,
            stderr,
            has_seen_arguments: history.has_seen_arguments,
            moment: child.clock.moment(),
        });
        self.noted.notify_waiters();
    }

    pub(crate) fn last_of(&self, server: ServerId) -> Option<ChildExit> {
        self.last.lock().iter().find(|exit| exit.owner.server == server).cloned()
    }

    /// Why the owner's last start failed. Waits briefly if that has not happened since `since`.
    pub(crate) async fn failed_start(&self, owner: ProcessOwner, since: Moment) -> Option<String> {
        // The result becomes a warning, which needs no right to read payloads.
        let is_it = |exit: &ChildExit| exit.owner == owner && !exit.has_seen_arguments;
        let last = || self.last_of(owner.server).filter(is_it);
        let arrived = async {
            loop {
                let noted = self.noted.notified();
                if last().is_some_and(|exit| exit.moment >= since) {
                    break;
                }
                noted.await;
            }
        };
        tokio::time::timeout(CAUSE_WAIT, arrived).await.unwrap_or_default();
        let ChildExit { reason, stderr, .. } = last()?;
        let advice = SandboxRefusal::guess(&stderr).map(|it| format!("; {it}")).unwrap_or_default();
        Some(match summary(&stderr) {
            stderr if stderr.is_empty() => format!("it {reason}"),
            stderr => format!("it {reason}; stderr: {stderr}{advice}"),
        })
    }
}
