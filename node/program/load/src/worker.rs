//! One thread's connection pool for one endpoint. Due calls queue for the next free connection, and
//! their latency includes that wait.
//!
//! A call takes the most recently used connection, so that at a low rate few are in use and none of
//! those idles until the server closes it. If all are busy, more are opened, up to a limit.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use crate::clock::{Timer, now};
use crate::connection::{ConnectionReuse, LoadConnection, ResponseDetails, SendResult};
use crate::fault::{CallFault, words};
use crate::plan::{DueCall, NextAction};
use crate::probe::LoadSession;
use crate::requests::EncodedRequest;
use crate::run::{LoadEndpoint, LoadRun};
use crate::stats::ResponseSize;

/// Calls that may wait for a connection, in each thread.
const WAITING_MAX: usize = 1 << 20;
/// Connections that are opened at once before the run: servers have short queues for new ones.
const OPENING_MAX: usize = 16;
/// The delay before retrying a failed connection attempt.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The timeout for reading the rest of a stream after its response.
const SETTLE_WITHIN: Duration = Duration::from_secs(1);
/// Connections that a call is tried on, if the server closes them before a byte was sent.
const TRIES: usize = 3;

pub(crate) struct EndpointWorker {
    run: Arc<LoadRun>,
    thread: usize,
    site: usize,
    queue: Mutex<DueQueue>,
    wake: Notify,
}

#[derive(Debug, Default)]
struct DueQueue {
    due: VecDeque<DueCall>,
    lines: usize,
    /// Of the `lines` connections, how many wait for a call, and how many are still connecting.
    idle: usize,
    opening: usize,
    /// The number of calls started so far, in a closed loop.
    taken: u64,
    /// No more calls will be due.
    closed: bool,
}

/// A connection and its session. Either may be missing.
#[derive(Default)]
pub(crate) struct OpenConnection {
    connection: Option<LoadConnection>,
    session: Option<(LoadSession, EncodedRequest)>,
}

impl EndpointWorker {
    pub(crate) fn new(run: Arc<LoadRun>, thread: usize, site: usize) -> Arc<Self> {
        Arc::new(Self { run, thread, site, queue: Mutex::default(), wake: Notify::new() })
    }

    fn site(&self) -> &LoadEndpoint {
        self.run.site(self.site)
    }

    /// Opens the initial connections. Failed ones are retried during the run.
    pub(crate) async fn prepare(&self) -> Vec<OpenConnection> {
        let lines = self.run.share(self.site().lines_at_first, self.thread);
        let opened = stream::iter(0..lines).map(|_| async {
            let mut open = OpenConnection::default();
            self.make_ready(&mut open).await;
            open
        });
        opened.buffer_unordered(OPENING_MAX).collect().await
    }

    /// Makes all calls that are due, and returns when the last has ended.
    pub(crate) async fn work(
        self: Arc<Self>,
        ready: Vec<OpenConnection>,
        timer: Timer,
    ) -> io::Result<()> {
        let lines = TaskTracker::new();
        self.queue.lock().lines = ready.len();
        for open in ready {
            lines.spawn(Arc::clone(&self).serve(open));
        }
        let released = if self.site().plan.calls().is_some() {
            self.release(&timer, &lines).await
        } else {
            Ok(())
        };
        {
            let mut queue = self.queue.lock();
            queue.closed = true;
            queue.idle = 0;
        }
        self.wake.notify_waiters();
        lines.close();
        lines.wait().await;
        self.run.tally(self.thread, self.site).lines = self.queue.lock().lines;
        released
    }

    /// Queues each call when it is due.
    async fn release(self: &Arc<Self>, timer: &Timer, lines: &TaskTracker) -> io::Result<()> {
        for due in self.run.schedule(self.thread, self.site) {
            let at = self.run.begin() + due.at;
            if now() < at {
                let waited = self.run.stop.run_until_cancelled(timer.until(at)).await;
                waited.transpose()?;
            }
            if self.run.stop.is_cancelled() {
                break;
            }
            let behind = now().saturating_sub(at) / 1_000;
            self.run.tally(self.thread, self.site).behind.record(behind);
            if self.offer(due) {
                lines.spawn(Arc::clone(self).serve(OpenConnection::default()));
            }
        }
        Ok(())
    }

    /// Queues a call, and returns whether another connection should be opened for it.
    fn offer(&self, due: DueCall) -> bool {
        let mut queue = self.queue.lock();
        if queue.due.len() >= WAITING_MAX {
            drop(queue);
            self.failed(&due, CallFault::Unsent, &[]);
            return false;
        }
        queue.due.push_back(due);
        if queue.idle > 0 {
            queue.idle -= 1;
            // Wake the connection that became idle last.
            self.wake.notify_last();
            return false;
        }
        let lines_max = self.run.share(self.site().lines_max, self.thread);
        let is_wanted = queue.lines < lines_max && queue.opening < queue.due.len();
        if is_wanted {
            queue.lines += 1;
            queue.opening += 1;
        }
        is_wanted
    }

    /// Makes one call after another until there are no more.
    async fn serve(self: Arc<Self>, mut open: OpenConnection) {
        if open.connection.is_none() && self.site().plan.calls().is_some() {
            // Meanwhile another connection may take the call that this one is opened for.
            self.make_ready(&mut open).await;
            let mut queue = self.queue.lock();
            queue.opening = queue.opening.saturating_sub(1);
        }
        while let Some(due) = self.next().await {
            let called = timeout(self.site().within, self.call(&mut open, &due)).await;
            let message = open.connection.as_ref().map_or(&[][..], LoadConnection::message);
            match called.unwrap_or(Err(CallFault::Late)) {
                Ok((response, check_response)) => {
                    if let Some(timing) = response.timing {
                        self.run.tally(self.thread, self.site).steps.record(timing);
                    }
                    match check_response {
                        Ok(()) => self.right(&due, message.len(), response.before),
                        Err(fault) => self.failed(&due, fault, message),
                    }
                    self.settle(&mut open).await;
                }
                Err(fault) => {
                    self.failed(&due, fault, message);
                    open.connection = None;
                    if fault == CallFault::NoConnection {
                        sleep(RECONNECT_PAUSE).await;
                    }
                }
            }
        }
        if let Some((session, _)) = open.session.take().filter(|(session, _)| session.has_id()) {
            drop(timeout(SETTLE_WITHIN, self.connect(&mut open)).await);
            if let Some(connection) = &mut open.connection {
                session.end(connection, &self.site().template).await;
            }
        }
    }

    /// Waits for the next due call. `None` when the run is over.
    async fn next(&self) -> Option<DueCall> {
        if self.site().plan.calls().is_none() {
            return self.next_at_once().await;
        }
        loop {
            if let Some(due) = self.take() {
                return Some(due);
            }
            {
                let mut queue = self.queue.lock();
                if queue.closed {
                    return None;
                }
                queue.idle += 1;
            }
            self.wake.notified().await;
        }
    }

    /// Takes the call that has waited longest. Calls past the timeout are counted as unsent.
    fn take(&self) -> Option<DueCall> {
        loop {
            let due = self.queue.lock().due.pop_front()?;
            let waited = now().saturating_sub(self.run.begin() + due.at);
            if Duration::from_nanos(waited) < self.site().within {
                return Some(due);
            }
            self.failed(&due, CallFault::Unsent, &[]);
        }
    }

    /// In a closed loop, the next call is due as soon as the connection is free.
    async fn next_at_once(&self) -> Option<DueCall> {
        loop {
            if self.run.stop.is_cancelled() {
                return None;
            }
            let at = now().saturating_sub(self.run.begin());
            match self.site().plan.next(at) {
                NextAction::Call(slice) => {
                    let mut queue = self.queue.lock();
                    let number = self.run.number(queue.taken, self.thread);
                    queue.taken += 1;
                    return Some(DueCall { number, at, slice });
                }
                NextAction::Wait(until) => {
                    let turn = sleep(Duration::from_nanos(until.saturating_sub(at)));
                    self.run.stop.run_until_cancelled(turn).await?;
                }
                NextAction::Over => return None,
            }
        }
    }

    /// Makes one call, connecting first if necessary. Returns the response's metadata, and whether
    /// it was successful.
    async fn call(
        &self,
        open: &mut OpenConnection,
        due: &DueCall,
    ) -> Result<(ResponseDetails, Result<(), CallFault>), CallFault> {
        for _ in 0..TRIES {
            self.open(open).await?;
            let (Some(connection), Some((_, request))) = (&mut open.connection, &mut open.session)
            else {
                break;
            };
            let id = request.number(due.number);
            let response = match connection.round_trip(request, id.text()).await {
                SendResult::Heard(response) => response,
                SendResult::Fault(fault) => return Err(fault),
                SendResult::Not => {
                    open.connection = None;
                    continue;
                }
            };
            let check_response = connection.check_response(&response, id.text());
            if response.status == StatusCode::NOT_FOUND {
                // The server has forgotten the session.
                open.session = None;
            }
            let is_accepted = self.site().accept_errors
                && matches!(check_response, Err(CallFault::Error | CallFault::ToolError));
            return Ok((response, if is_accepted { Ok(()) } else { check_response }));
        }
        Err(CallFault::NoConnection)
    }

    /// Connects before a call needs it. If that fails, the next call retries and records the fault.
    async fn make_ready(&self, open: &mut OpenConnection) {
        drop(timeout(self.site().within, self.open(open)).await);
        if self.site().kept == ConnectionReuse::No {
            open.connection = None;
        }
    }

    /// Connects, unless there is a connection.
    async fn connect(&self, open: &mut OpenConnection) -> Result<(), CallFault> {
        if open.connection.as_mut().is_none_or(|connection| !connection.is_open()) {
            let LoadEndpoint { contact, kept, .. } = self.site();
            let connected = contact.place.connect(*kept).await;
            open.connection = Some(connected.map_err(|_refused| CallFault::NoConnection)?);
        }
        Ok(())
    }

    /// Connects and starts a session, unless that is already done.
    async fn open(&self, open: &mut OpenConnection) -> Result<(), CallFault> {
        let site = self.site();
        self.connect(open).await?;
        if let (Some(connection), None) = (&mut open.connection, &open.session) {
            let session = LoadSession::begin(connection, &site.contact.factory).await?;
            let request = session.encode(&site.template);
            open.session = Some((session, request));
        }
        Ok(())
    }

    /// Makes the connection ready for the next call, or closes it.
    async fn settle(&self, open: &mut OpenConnection) {
        let Some(connection) = &mut open.connection else {
            return;
        };
        let is_settled = connection.is_settled()
            || matches!(timeout(SETTLE_WITHIN, connection.settle()).await, Ok(Ok(())));
        if !is_settled || self.site().kept == ConnectionReuse::No {
            open.connection = None;
        }
    }

    fn right(&self, due: &DueCall, bytes: usize, before: u64) {
        let at = now().saturating_sub(self.run.begin());
        let came = self.site().plan.slice(at);
        let us = at.saturating_sub(due.at) / 1_000;
        let weight = ResponseSize { bytes, before };
        let mut tally = self.run.tally(self.thread, self.site);
        tally.right(due.slice, us, came, weight);
    }

    fn failed(&self, due: &DueCall, fault: CallFault, message: &[u8]) {
        let at = now().saturating_sub(self.run.begin());
        let us = at.saturating_sub(due.at) / 1_000;
        let mut tally = self.run.tally(self.thread, self.site);
        tally.failed(due.slice, us, fault, || words(message, self.site().secret()));
    }
}
