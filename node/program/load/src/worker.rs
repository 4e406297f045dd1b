//! One thread's connection pool for one URL. Due calls queue for the next free connection, and
//! their latency includes that wait.
//!
//! A call takes the most recently used connection, so that at a low rate few are in use and none of
//! those idles until the server closes it. If all are busy, more are opened, up to a limit.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use crate::clock::{Timer, now};
use crate::connection::{ConnectionReuse, LoadConnection};
use crate::endpoint::{LoadClient, LoadEndpoint, OPENING_MAX};
use crate::fault::CallFault;
use crate::plan::{DueCall, LoadPlan, NextAction};
use crate::run::StageRun;
use crate::stats::{EndedCall, LoadTally};

/// Calls that may wait for a connection, in each worker.
const WAITING_MAX: usize = 1 << 20;
/// The delay before retrying a failed connection attempt.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The timeout for reading the rest of a stream after its response.
const SETTLE_WITHIN: Duration = Duration::from_secs(1);

pub(crate) struct LoadWorker<'r> {
    run: &'r StageRun,
    endpoint: &'r LoadEndpoint,
    plan: &'r LoadPlan,
    tally: &'r Mutex<LoadTally>,
    share: WorkerShare,
    queue: RefCell<DueQueue>,
    wake: Notify,
}

/// A worker's place among those of its endpoint, which divide the calls and connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkerShare {
    pub(crate) index: usize,
    pub(crate) of: usize,
}

#[derive(Debug, Default)]
struct DueQueue {
    /// When the stage began, on the clock of [`now`].
    begin: u64,
    due: VecDeque<DueCall>,
    connections: usize,
    /// Of the connections, how many wait for a call, and how many are still connecting.
    idle: usize,
    opening: usize,
    /// The number of calls started so far, in a closed loop.
    taken: u64,
    /// No more calls will be due.
    closed: bool,
}

impl WorkerShare {
    /// This worker's part of an endpoint's connections. Each needs one at least.
    fn part_of(self, connections: usize) -> usize {
        (connections / self.of + usize::from(self.index < connections % self.of)).max(1)
    }
}

impl<'r> LoadWorker<'r> {
    pub(crate) fn new(
        run: &'r StageRun,
        endpoint: &'r LoadEndpoint,
        plan: &'r LoadPlan,
        tally: &'r Mutex<LoadTally>,
        share: WorkerShare,
    ) -> Self {
        Self { run, endpoint, plan, tally, share, queue: RefCell::default(), wake: Notify::new() }
    }

    /// Opens the initial connections. Failed ones are retried during the stage.
    pub(crate) async fn connect(&self) -> Vec<LoadClient<'r>> {
        let connections = self.share.part_of(self.run.settings.connections_at_first);
        let opened = stream::iter(0..connections).map(|_| self.new_client());
        opened.buffer_unordered(OPENING_MAX).collect().await
    }

    /// Connects before a call needs it. If that fails, the next call retries and records the fault.
    async fn new_client(&self) -> LoadClient<'r> {
        let mut client = self.endpoint.client(self.share.index);
        if self.endpoint.reuse == ConnectionReuse::Yes {
            drop(timeout(self.endpoint.within, client.connect()).await);
        }
        client
    }

    /// Makes all calls that are due, and returns when the last has ended.
    pub(crate) async fn work(&self, begin: u64, clients: Vec<LoadClient<'r>>) -> io::Result<()> {
        self.queue.replace(DueQueue { begin, connections: clients.len(), ..DueQueue::default() });
        let mut serving =
            FuturesUnordered::from_iter(clients.into_iter().map(|it| self.serve(Some(it))));
        let connections_max = self.share.part_of(self.run.settings.connections_max);
        let (open_another, mut wanted) = mpsc::channel(connections_max);
        let mut released = pin!(self.release(open_another));
        let released = loop {
            tokio::select! {
                biased;
                released = &mut released => break released,
                Some(()) = wanted.recv() => serving.push(self.serve(None)),
                Some(()) = serving.next() => {}
            }
        };
        while wanted.try_recv().is_ok() {
            serving.push(self.serve(None));
        }
        self.queue.borrow_mut().closed = true;
        self.wake.notify_waiters();
        while serving.next().await.is_some() {}
        self.tally.lock().connections += self.queue.borrow().connections;
        released
    }

    /// Queues each call when it is due. In a closed loop there is no schedule.
    async fn release(&self, open_another: mpsc::Sender<()>) -> io::Result<()> {
        let timer = Timer::new()?;
        let begin = self.queue.borrow().begin;
        for due in self.plan.schedule(self.share.index as u64, self.share.of as u64) {
            let at = begin + due.at;
            if now() < at {
                self.run.stop.run_until_cancelled(timer.until(at)).await.transpose()?;
            }
            if self.run.stop.is_cancelled() {
                break;
            }
            self.tally.lock().behind.record(now().saturating_sub(at) / 1_000);
            if self.offer(due) {
                // The channel has room for every connection.
                open_another.try_send(()).unwrap_or_default();
            }
        }
        Ok(())
    }

    /// Queues a call, and returns whether another connection should be opened for it.
    fn offer(&self, due: DueCall) -> bool {
        if self.queue.borrow().due.len() >= WAITING_MAX {
            self.record_unsent(&due);
            return false;
        }
        let mut queue = self.queue.borrow_mut();
        queue.due.push_back(due);
        if queue.idle > 0 {
            queue.idle -= 1;
            // Wake the connection that became idle last.
            self.wake.notify_last();
            return false;
        }
        let connections_max = self.share.part_of(self.run.settings.connections_max);
        let is_wanted = queue.connections < connections_max && queue.opening < queue.due.len();
        if is_wanted {
            queue.connections += 1;
            queue.opening += 1;
        }
        is_wanted
    }

    /// Makes one call after another until there are no more, on a new connection if none is given.
    async fn serve(&self, client: Option<LoadClient<'r>>) {
        let mut client = match client {
            Some(client) => client,
            None => {
                // Meanwhile another connection may take the call that this one is opened for.
                let client = self.new_client().await;
                self.queue.borrow_mut().opening -= 1;
                client
            }
        };
        while let Some(due) = self.next().await {
            self.call(&mut client, &due).await;
        }
    }

    /// Makes a call, records it, and makes the connection ready for the next or closes it.
    async fn call(&self, client: &mut LoadClient<'r>, due: &DueCall) {
        let number = self.run.settings.first_number + due.number;
        let called = timeout(self.endpoint.within, client.call(number)).await;
        let (response, fault) = match called.unwrap_or(Err(CallFault::Late)) {
            Ok((response, checked)) => (Some(response), checked.err()),
            Err(fault) => (None, Some(fault)),
        };
        let has_response = response.is_some();
        let ended = EndedCall {
            tool: client.buffers.call.tool(),
            message: client.message(),
            before: response.as_ref().map_or(0, |response| response.before),
            timing: response.and_then(|response| response.timing),
            secret: self.endpoint.user_of(number).secret(),
            ..self.ended_now(due, fault)
        };
        self.tally.lock().record(ended);

        let is_reusable = has_response
            && self.endpoint.reuse == ConnectionReuse::Yes
            && (client.connection.as_ref().is_some_and(LoadConnection::is_settled)
                || timeout(SETTLE_WITHIN, client.settle()).await == Ok(Ok(())));
        if !is_reusable {
            client.connection = None;
        }
        if fault == Some(CallFault::NoConnection) {
            sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Waits for the next due call. `None` when the stage is over.
    async fn next(&self) -> Option<DueCall> {
        if self.plan.calls().is_none() {
            return self.next_at_once().await;
        }
        loop {
            if let Some(due) = self.take() {
                return Some(due);
            }
            if self.queue.borrow().closed {
                return None;
            }
            self.queue.borrow_mut().idle += 1;
            self.wake.notified().await;
        }
    }

    /// Takes the call that has waited longest. Calls past the timeout are counted as unsent.
    fn take(&self) -> Option<DueCall> {
        loop {
            let due = self.queue.borrow_mut().due.pop_front()?;
            let waited = Duration::from_nanos(self.elapsed().saturating_sub(due.at));
            if waited < self.endpoint.within {
                return Some(due);
            }
            self.record_unsent(&due);
        }
    }

    /// In a closed loop, the next call is due as soon as the connection is free.
    async fn next_at_once(&self) -> Option<DueCall> {
        loop {
            if self.run.stop.is_cancelled() {
                return None;
            }
            let at = self.elapsed();
            match self.plan.next(at) {
                NextAction::Call(slice) => {
                    let mut queue = self.queue.borrow_mut();
                    let number = queue.taken * self.share.of as u64 + self.share.index as u64;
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

    /// Nanoseconds since the stage began.
    fn elapsed(&self) -> u64 {
        now().saturating_sub(self.queue.borrow().begin)
    }

    fn ended_now(&self, due: &DueCall, fault: Option<CallFault>) -> EndedCall<'static> {
        let at = self.elapsed();
        EndedCall {
            slice: due.slice,
            ended_in: self.plan.slice(at),
            us: at.saturating_sub(due.at) / 1_000,
            fault,
            is_expected: fault.is_none_or(|fault| self.run.settings.expected.contains(fault)),
            ..EndedCall::default()
        }
    }

    fn record_unsent(&self, due: &DueCall) {
        self.tally.lock().record(self.ended_now(due, Some(CallFault::Unsent)));
    }
}
