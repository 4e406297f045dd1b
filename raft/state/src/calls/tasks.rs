//! Records which call and tool started a task, and under which policy, because its result may be
//! fetched days later from any node.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use tollbook_audit::execution::OutcomeCause;

use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::entry::Entry;

use crate::command::{
    CallId, Element, GrantId, Handle, IntentParts, Micros, Outcome, OutcomeField, OutcomeParts,
    PolicyDigest, TaskOrigin, TaskReport,
};
use crate::dispatch::tools::ToolTables;
use crate::effects::CommandResult;
use crate::rows::OpenCall;
use crate::rows::Row;
use crate::rows::tools::{TaskPolicy, ToolRow};
use crate::times::micros;
use crate::{State, limits};

/// The call that started a task. It is stored as long as the task's handle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskCall {
    pub(crate) grant: GrantId,
    pub(crate) handle: Handle,
    pub(crate) call: CallId,
    tool: Option<String>,
    #[serde(with = "micros")]
    admitted: Micros,
}

impl ToolTables {
    pub(crate) fn insert_task(&mut self, origin: TaskOrigin) -> ToolRow {
        let grant = origin.grant;
        let handle = origin.handle;
        self.tasks.insert((grant, handle), origin);
        ToolRow::Task(grant, handle)
    }

    pub(crate) fn insert_task_policy(&mut self, policy: TaskPolicy) -> ToolRow {
        let digest = policy.digest;
        self.task_policies.insert(digest, policy);
        ToolRow::TaskPolicy(digest)
    }

    /// Removes the oldest texts until there is room for one more.
    fn make_room_for_policy(&mut self, entry: &mut Entry) {
        loop {
            let all = &self.task_policies;
            let bytes: usize = all.values().map(|policy| policy.text.len()).sum();
            let is_full = all.len() >= limits::POLICIES || bytes > limits::TASK_POLICIES_BYTES;
            let oldest = if is_full { all.values().min_by_key(|policy| policy.kept) } else { None };
            let Some(digest) = oldest.map(|policy| policy.digest) else {
                return;
            };
            self.task_policies.remove(&digest);
            entry.touch(Row::Tools(ToolRow::TaskPolicy(digest)));
        }
    }
}

impl State {
    /// The tool and policy that started a task; `None` if that call had no filtering rules or
    /// labels.
    #[must_use]
    pub fn task_origin(&self, grant: GrantId, handle: Handle) -> Option<&TaskOrigin> {
        self.tools.tasks.get(&(grant, handle))
    }

    /// The text of a policy under which tasks were started, unless it was evicted.
    #[must_use]
    pub fn task_policy(&self, digest: &PolicyDigest) -> Option<&str> {
        Some(&self.tools.task_policies.get(digest)?.text)
    }

    /// Gives a task to a grant, and stores the tool and policy that started it. That is one step,
    /// so that the task's result is never delivered without that policy's response filters.
    pub(crate) fn task_put(
        &mut self,
        entry: &mut Entry,
        origin: TaskOrigin,
        text: Option<String>,
    ) -> CommandStepResult {
        within("tool", origin.tool.as_ref().map_or(0, String::len), limits::TOOL_NAME_BYTES)?;
        if self.task_policy(&origin.policy).is_none() {
            let text = text.ok_or(CommandResult::Stale)?;
            within("text", text.len(), limits::POLICY_BYTES)?;
            self.tools.make_room_for_policy(entry);
            let policy = TaskPolicy { digest: origin.policy, text, kept: entry.t };
            entry.touch(Row::Tools(self.tools.insert_task_policy(policy)));
        }
        applied(self.handles_put(entry, origin.grant, [origin.handle].into()))?;
        entry.touch(Row::Tools(self.tools.insert_task(origin)));
        Ok(DONE)
    }

    /// The task that a call is about.
    pub(super) fn task_of(&self, parts: &IntentParts, call: CallId) -> Option<&TaskCall> {
        self.task_calls.get(&(parts.asked.intent.grant, parts.context(call)?.task?))
    }

    /// The tool whose call started a task.
    #[must_use]
    pub fn tool_of_task(&self, grant: GrantId, task: Handle) -> Option<&str> {
        self.task_calls.get(&(grant, task))?.tool.as_deref()
    }

    /// The tool that a lock is compared with. A lock on a tool also stops the requests about its
    /// tasks, except those that cancel one.
    pub(crate) fn locked_tool<'a>(
        &'a self,
        parts: &IntentParts,
        element: &'a Element,
    ) -> Option<&'a str> {
        element.tool.as_deref().or_else(|| {
            let task = if element.method == "tasks/cancel" {
                None
            } else {
                self.task_of(parts, element.call)
            };
            task?.tool.as_deref()
        })
    }

    /// Remembers that `open` has started a task, or records a task's end as the late outcome of the
    /// call that started it. Only the first report of the end is recorded.
    pub(super) fn note_task(
        &mut self,
        entry: &mut Entry,
        open: &OpenCall,
        (handle, report): &(Handle, TaskReport),
        bytes: u64,
    ) {
        let grant = open.grant;
        let handle = *handle;
        match (report, self.task_calls.get(&(grant, handle))) {
            (TaskReport::Ended(status), Some(task)) => {
                let outcome = Outcome {
                    call: task.call,
                    status: *status,
                    never_reached: false,
                    bytes,
                    duration_us: entry.t.0.saturating_sub(task.admitted.0),
                    result_commitment: None,
                };
                let said =
                    OutcomeParts::new([OutcomeField::Cause(OutcomeCause::Task.name().into())]);
                self.late_outcome(entry, &outcome, &said);
            }
            (TaskReport::Started(tool), _) if self.owns_handle(&grant, &handle) => {
                let tool = tool.clone().filter(|it| it.len() <= limits::LOCKED_TOOL_BYTES);
                let task =
                    TaskCall { grant, handle, call: open.call, tool, admitted: open.admitted };
                self.task_calls.insert((grant, handle), task);
                entry.touch(Row::TaskCall(grant, handle));
            }
            (TaskReport::Ended(_), None) | (TaskReport::Started(_), _) => {}
        }
    }

    pub(crate) fn forget_task(&mut self, entry: &mut Entry, grant: GrantId, handle: Handle) {
        if self.task_calls.remove(&(grant, handle)).is_some() {
            entry.touch(Row::TaskCall(grant, handle));
        }
        if self.tools.tasks.remove(&(grant, handle)).is_some() {
            entry.touch(Row::Tools(ToolRow::Task(grant, handle)));
        }
    }
}
