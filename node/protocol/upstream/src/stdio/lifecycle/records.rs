//! What the lifecycle knows of each process and each session.

use std::collections::BTreeMap;

use tollbook_base::clock::Moment;
use tollbook_commands::command::Handle;

use super::terms::{ChildId, RestartNote, StopReason, Tenant};

/// The most task IDs and request states that are remembered of one process.
const HANDLES_MAX: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChildPhase {
    Serving,
    /// It gets no further requests, and stops after its open ones.
    Retiring(StopReason),
    /// It has been told to stop, and its slot is free.
    Stopping,
}

/// The most that a process has done for its session, which decides how long it stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ChildUse {
    Nothing,
    /// It has only told its era.
    Probed,
    /// Another process would do just as well.
    Connected,
    /// It has a subscription, or may have state from a tool call.
    Stateful,
}

#[derive(Debug)]
pub(super) struct ChildRecord {
    pub(super) tenant: Tenant,
    pub(super) phase: ChildPhase,
    pub(super) usage: ChildUse,
    /// Whether it has returned a result, so that its exit is no failed start.
    pub(super) has_worked: bool,
    /// Whether it has had a tool call that may have left state.
    pub(super) was_called: bool,
    /// Its open requests, and how many of them a user asked for.
    pub(super) open: usize,
    pub(super) open_work: usize,
    /// The start of its idle time.
    pub(super) used: Moment,
    /// The end of its last request, even of one that does not renew its idle time.
    pub(super) touched: Moment,
    /// The end of its last request that a user asked for.
    pub(super) worked: Moment,
    /// The task IDs and request states that it has issued, and until when each keeps it running.
    pub(super) handles: BTreeMap<Handle, Moment>,
    /// The latest deadline of its requests.
    pub(super) deadline: Moment,
    /// It has been silent since a request was abandoned, and counts as hung from this time on.
    pub(super) hung_at: Option<Moment>,
}

/// The loss of a session's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateLoss {
    Untold,
    /// A call was refused at this time. Calls that had arrived by then also relied on the state.
    Told(Moment),
}

#[derive(Debug)]
pub(super) struct SessionRecord {
    /// Its processes that are not stopping. Only in the modern era can several be serving.
    pub(super) children: Vec<ChildId>,
    pub(super) claims: usize,
    pub(super) listeners: usize,
    /// When it last lost a process, if this node knows of that.
    pub(super) vacated: Option<Moment>,
    pub(super) restart: Option<RestartNote>,
    pub(super) loss: Option<StateLoss>,
}

impl ChildRecord {
    pub(super) const fn new(tenant: Tenant, now: Moment) -> Self {
        Self {
            tenant,
            phase: ChildPhase::Serving,
            usage: ChildUse::Nothing,
            has_worked: false,
            was_called: false,
            open: 0,
            open_work: 0,
            used: now,
            touched: now,
            worked: now,
            handles: BTreeMap::new(),
            deadline: now,
            hung_at: None,
        }
    }

    pub(super) fn has_state(&self) -> bool {
        self.usage == ChildUse::Stateful
    }

    pub(super) fn keep_for(&mut self, handle: Handle, until: Moment) {
        self.handles.insert(handle, until);
        if self.handles.len() > HANDLES_MAX
            && let Some((&oldest, _)) = self.handles.iter().min_by_key(|(_, until)| **until)
        {
            self.handles.remove(&oldest);
        }
    }

    /// Whether a client is expected back with a task ID or a request state.
    pub(super) fn is_awaited(&self, now: Moment) -> bool {
        self.handles.values().any(|until| now < *until)
    }
}

impl SessionRecord {
    pub(super) const EMPTY: Self = Self {
        children: Vec::new(),
        claims: 0,
        listeners: 0,
        vacated: None,
        restart: None,
        loss: None,
    };

    pub(super) const fn is_in_use(&self) -> bool {
        !self.children.is_empty() || self.claims > 0 || self.listeners > 0
    }

    pub(super) fn lose_process(&mut self, note: RestartNote, now: Moment) {
        self.vacated = Some(now);
        // A harmless restart must not hide an earlier one that the client has not heard of.
        self.restart = self.restart.filter(|earlier| earlier.is_state_lost).or(Some(note));
    }

    /// The session has had a process. If nothing is known of that, it may have had state.
    pub(super) fn assume_earlier_process(&mut self, is_stateless: bool, now: Moment) {
        if self.vacated.is_none() {
            self.vacated = Some(now);
            let note = RestartNote { reason: StopReason::Node, is_state_lost: !is_stateless };
            self.restart = Some(note);
        }
    }

    /// Whether to refuse a tool call because it may rely on state that is lost.
    pub(super) fn refuses_call(&mut self, received: Moment, now: Moment) -> bool {
        match self.loss {
            None => false,
            Some(StateLoss::Told(at)) => received <= at,
            Some(StateLoss::Untold) => {
                self.loss = Some(StateLoss::Told(now));
                true
            }
        }
    }
}
